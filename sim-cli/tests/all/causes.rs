//! Checks the causes and remedies that `lbsim run` names for scenarios whose cause is known.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::sandbox::{ROOT, Sandbox, assert_contains, files, lbsim, run};

#[derive(Deserialize)]
struct Cases {
    base: String,
    cases: BTreeMap<String, Case>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    set: String,
    cause: String,
    remedy: Option<String>,
    never: Option<String>,
}

fn cases() -> Cases {
    toml::from_str(include_str!("../causes.toml")).expect("valid cases")
}

/// Runs the base scenario with one override per line. Returns the rows with these labels, unwrapped.
fn rows(sandbox: &Sandbox, overrides: &str, labels: &[&str]) -> Vec<String> {
    let mut command = sandbox.command("run small.toml --threads 1");
    for line in overrides.lines() {
        command.args(["--set", line]);
    }
    let (code, stdout, stderr) = run(&mut command);
    assert_eq!(code, 0, "{overrides}\n{stderr}");
    let text = stdout.replace("\n ", " ");
    let rows = (text.lines()).filter(|row| labels.iter().any(|label| row.starts_with(label)));
    let unwrap = |row: &str| row.split_whitespace().collect::<Vec<_>>().join(" ");
    rows.map(unwrap).collect()
}

#[test]
fn known_causes_are_named_with_their_evidence() {
    let Cases { base, cases } = cases();
    let sandbox = Sandbox::with_scenario(&base);
    let mut wrong = Vec::new();
    for (name, case) in cases {
        let rows = rows(&sandbox, &case.set, &["Cause", "Remedy", "Limits"]);
        let has = |label: &str, part: &str| {
            (rows.iter()).any(|row| row.starts_with(label) && row.contains(part))
        };
        let is_right = has("Cause", &case.cause)
            && has("Cause", "`")
            && case.remedy.is_none_or(|remedy| has("Remedy", &remedy))
            && case.never.is_none_or(|never| !has("", &never));
        if !is_right {
            wrong.push(format!("{name}: {rows:#?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn shares_ejections_and_false_deaths_are_shown_only_if_they_matter() {
    let sandbox = Sandbox::with_scenario(&cases().base);
    let notes = |overrides| rows(&sandbox, overrides, &["Shares", "Health", "Members"]).join("\n");
    assert_eq!(notes("policy=random\nnodes.count=3\nmembership={}"), "");
    let weights = "policy=haproxy\nservers=[{weight=3,concurrency=64,service_time.constant.mean='1ms'},\
                   {concurrency=64,service_time.constant.mean='1ms'}]";
    assert_contains(&notes(weights), &["gets 75%", "least loaded 25%"]);
    let rare_errors = "outlier_detection={consecutive_failures=1,max_ejected=0.3}\n\
                       faults=[{at='1s',fail_fast={servers='100%',share=0.01}}]";
    assert_contains(&notes(rare_errors), &["of healthy servers per run"]);
    let deaf_member = "nodes.count=20\nmembership={}\nworkload.arrivals.poisson.rate=1/s\nduration=120s\n\
                       faults=[{at='5s',partition={a.nodes='0..19',b.nodes='19..20',one_way=true}}]";
    assert_contains(&notes(deaf_member), &["false suspicions", "false death"]);
}

#[test]
fn the_table_of_servers_names_groups_and_zones() {
    let sandbox = Sandbox::with_scenario(&cases().base);
    sandbox.stdout(
        "run small.toml --out out --set servers.0.name=web --set servers.0.count={east=1,west=1} \
         --set nodes.count={east=1}",
    );
    let table = sandbox.read("out/servers.csv");
    assert_contains(
        &table,
        &[",group_name,zone_name\n", ",web,east\n", ",web,west\n"],
    );
}

/// The header of each file has the `args` of its run, a pattern that the cause or the remedy `says`,
/// and possibly one that they do `not`.
#[test]
fn the_causes_of_reported_incidents_are_named() {
    let folder = std::path::Path::new(ROOT).join("sim-cli/tests/causes");
    let rows = regex::Regex::new(r"(?m)^(Cause|Remedy) .*(\n +.*)*").expect("a pattern");
    for path in files(&folder) {
        let file = std::fs::read_to_string(&path).expect("readable");
        let header = |name| {
            file.lines()
                .find_map(|line| line.strip_prefix(&format!("# {name}: ")))
        };
        let name = path.file_name().expect("a name").display();
        let (_, stdout, stderr) = lbsim(
            &folder,
            &format!(
                "run {name} --replications 1 {}",
                header("args").unwrap_or_default()
            ),
        );
        let text: String = rows.find_iter(&stdout).map(|row| row.as_str()).collect();
        let has = |pattern| regex::Regex::new(pattern).expect(pattern).is_match(&text);
        assert!(
            header("says").is_some_and(has) && !header("not").is_some_and(has),
            "{name}: {stdout}{stderr}"
        );
    }
}
