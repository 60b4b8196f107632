//! Oracles for the ways to state a scenario: equivalent inputs give equal results, and no input is dropped.

use rand::seq::{IndexedRandom, SliceRandom};
use serde_json::Value;

use super::case::{Case, Failure, Means, OracleResult, items, must_be_valid, require};
use super::draw::{DESIGNS, POLICIES, SETTINGS};

/// An option that a sweep varies.
struct Axis {
    /// The text before the values, such as `--servers `.
    prefix: String,
    values: Vec<String>,
}

/// Draws two axes with two values each.
fn draw_axes(case: &mut Case) -> Vec<Axis> {
    let &(key, values) = SETTINGS.choose(&mut case.stream).expect("settings");
    let mut axes = vec![Axis {
        prefix: "--fault ".to_owned(),
        values: vec!["none".to_owned(), case.draw_fault()],
    }];
    for (prefix, values) in [
        ("--design ", DESIGNS),
        ("--heartbeat ", "50ms 200ms 1s"),
        ("--balancers ", "1 3"),
        ("--policy ", POLICIES),
        ("--servers ", "3 6"),
        (&format!("--set {key}="), values),
    ] {
        let values = case.sample(values, 2).into_iter().map(str::to_owned);
        axes.push(Axis {
            prefix: prefix.to_owned(),
            values: values.collect(),
        });
    }

    axes.shuffle(&mut case.stream);
    axes.truncate(2);
    axes
}

/// Each point of a sweep over two axes equals `run` with its values, and has the same notes.
pub fn point_equals_run(case: &mut Case) -> OracleResult<()> {
    let mut base = case.draw_system(true);
    let axes = draw_axes(case);
    base.retain(|option| axes.iter().all(|axis| !option.starts_with(&axis.prefix)));

    let mut options = base.clone();
    for axis in &axes {
        options.push(format!("{}{}", axis.prefix, axis.values.join(",")));
    }
    let sweep = case.sweep_json(&options.join(" "))?;
    let compares_designs = axes.iter().any(|axis| axis.prefix.starts_with("--design"));

    for _ in 0..2 {
        let mut options = base.clone();
        for axis in &axes {
            let value = axis.values.choose(&mut case.stream).expect("two values");
            options.push(format!("{}{value}", axis.prefix));
        }
        let run = case.run_json(&options.join(" "))?;
        check_run_is_in_sweep(&run, &sweep, compares_designs)?;
    }
    Ok(())
}

/// Checks that the JSON of a sweep has the metrics and the warnings of a run. If the sweep
/// `compares_designs`, a warning that restates the design is a note there, which may lack the advice.
fn check_run_is_in_sweep(run: &Value, sweep: &Value, compares_designs: bool) -> OracleResult<()> {
    let alone = Means::new(&run["points"][0]);
    // Beside points with an incident, a point without one gives the values of its whole run for each period.
    let is_equal = |point: &Value| {
        let means = Means::new(point);
        let is_filled_in = |name: &String| {
            let of_whole_run = name
                .trim_start_matches("during_")
                .trim_start_matches("afterward_");
            alone.known(name).is_none() && means.known(name) == alone.known(of_whole_run)
        };
        means.differences(&alone).iter().all(is_filled_in)
    };
    require!(
        items(&sweep["points"]).iter().any(is_equal),
        "no point equals the last run"
    );

    for note in items(&run["notes"]) {
        // These notes depend on the other points, or on how a command has stated its values.
        let is_relative = note["kind"] == "no_value" || note["kind"] == "keys_not_read";
        if note["level"] == "warning" && !is_relative {
            let message = &note["message"];
            let is_same_note = |other: &Value| {
                let texts = message.as_str().zip(other["message"].as_str());
                texts.is_some_and(|(full, start)| full.starts_with(start))
            };
            let is_note = compares_designs && items(&sweep["notes"]).iter().any(is_same_note);
            require!(
                is_note || items(&sweep["warnings"]).contains(message),
                "only the last run warns: {message}"
            );
        }
    }
    Ok(())
}

/// The file of `new` gives what its options give, and so do the options in another order.
pub fn file_equals_options(case: &mut Case) -> OracleResult<()> {
    let has_duration = case.chance(0.6);
    let mut options = case.draw_system(has_duration);
    let expected = case.run(&options.join(" "))?;

    must_be_valid(case.lbsim(&format!("new file.toml {}", options.join(" ")), &[]))?;
    let differences = must_be_valid(case.run("file.toml"))?.differences(&expected);
    require!(
        differences.is_empty(),
        "the file differs in {differences:?}"
    );

    // The order of the faults decides which random targets each gets.
    let faults: Vec<String> = options
        .extract_if(.., |option| option.starts_with("--fault"))
        .collect();
    options.push(faults.join(" "));
    options.retain(|option| !option.is_empty());
    options.shuffle(&mut case.stream);
    let differences = must_be_valid(case.run(&options.join(" ")))?.differences(&expected);
    require!(differences.is_empty(), "the order changes {differences:?}");
    Ok(())
}

/// A `--set` that must change the control traffic does so, or gets an error or a warning.
pub fn set_is_not_dropped(case: &mut Case) -> OracleResult<()> {
    let design = case.pick(DESIGNS);
    let options = case.draw_fleet(design, "round_robin").options + " --duration 4s";
    let before = case.run(&options)?.known("control_bytes_per_s");

    for setting in [
        "gossip.interval=50ms",
        "subset.random.size=2",
        "heartbeat.fanout.home=1",
        "heartbeat.loss=50%",
    ] {
        let changed = format!("{options} --set {setting}");
        match case.run(&changed) {
            Ok(means) if means.known("control_bytes_per_s") == before => {
                let screen = case.lbsim(&format!("run {changed}"), &[])?;
                require!(
                    screen.contains("no effect"),
                    "{setting} changes nothing, silently"
                );
            }
            Ok(_) | Err(Failure::Refused(_)) => {}
            Err(wrong) => return Err(wrong),
        }
    }
    Ok(())
}
