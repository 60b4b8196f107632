//! Oracles for `--why`.

use rand::seq::SliceRandom;

use super::case::{Case, Failure, Means, OracleResult, items, must_be_valid, require};
use super::draw::{DESIGNS, POLICIES};

/// `--why` accepts what `run` accepts. Its labels are valid settings, and the `--set` arguments of a row
/// give the numbers of that row.
pub fn why_reproduces(case: &mut Case) -> OracleResult<()> {
    let options = case.draw_system(true).join(" ");
    if case.run(&options)?.get("errors") == 0.0 {
        return Err(Failure::Refused("there is nothing to explain".to_owned()));
    }

    let run = format!("run {options} --threads 1");
    let result = must_be_valid(case.json(&run, &["--why"]))?;
    let mut rows = items(&result["why"]["experiments"]).to_vec();

    for row in &rows {
        let label = row["description"].as_str().expect("a label");
        if label.contains('=') && !label.contains(' ') {
            must_be_valid(case.lbsim(
                &format!("check {options}"),
                &["--set", label.trim_matches('`')],
            ))?;
        }
    }

    rows.shuffle(&mut case.stream);
    for row in rows.iter().take(3) {
        let settings = items(&row["set"]).iter();
        let extra: Vec<&str> = settings
            .flat_map(|setting| ["--set", setting.as_str().expect("text")])
            .collect();
        let means = Means::new(&must_be_valid(case.json(&run, &extra))?["points"][0]);
        for name in ["error_rate", "latency_ms_p99"] {
            require!(
                means.known(name) == row[name].as_f64(),
                "{} has another {name}",
                row["description"]
            );
        }
    }
    Ok(())
}

/// `--why` in a sweep explains the point with the highest error rate, unless queues or errors keep growing
/// at another.
pub fn why_explains_the_worst(case: &mut Case) -> OracleResult<()> {
    let mut drawn = case.draw_system(true);
    drawn.retain(|option| !option.starts_with("--policy"));
    let system = drawn.join(" ");
    let designs = case.sample(DESIGNS, 2).join(",");
    let policies = case.sample(POLICIES, 2).join(",");
    let options = format!("{system} --design {designs} --policy {policies}");

    let sweep = case.sweep_json(&options)?;
    let points = items(&sweep["points"]);
    let worst = points
        .iter()
        .map(|point| Means::new(point).get("error_rate"))
        .fold(0.0, f64::max);
    if worst < 0.01 {
        return Err(Failure::Refused("there is nothing to explain".to_owned()));
    }

    let result = must_be_valid(case.json(
        &format!("sweep {options} --threads 1 --out out"),
        &["--why"],
    ))?;
    let explained = result["why"]["baseline"]["error_rate"].as_f64();
    let point = &points[result["why"]["point"].as_u64().expect("a point") as usize];
    let goes_on =
        point["verdict"] == "backlogged" || point["metrics"]["downtime_s"]["censored"] == true;
    require!(
        explained == Some(worst) || goes_on,
        "it explains an error rate of {explained:?}, and not {worst}"
    );
    Ok(())
}
