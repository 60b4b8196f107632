//! Tests of what a new user tries first: bundled examples, the tour and `lbsim new`.

use std::fs;

use lbsim_runner::plan::Job;
use lbsim_runner::study::Study;
use lbsim_runner::util::files::{self, SCENARIOS};
use sim_core::config::PolicyConfig;

use crate::support::repository::ROOT;
use crate::support::sandbox::{Sandbox, assert_contains, lbsim, toml_files};

const SHORT: &str = "--replications 1 --set duration=300ms --set warmup=50ms";

#[test]
fn examples_have_the_results_of_their_files_in_any_folder() {
    let sandbox = Sandbox::with_files(&[]);
    // A results directory with the same name must not shadow the example.
    fs::create_dir(sandbox.path("herd")).expect("created");

    for (command, name, extra_arguments) in [
        ("check", "two-generations", "--set balancers.count=2"),
        ("run", "herd", &format!("--json {SHORT}")),
        // This example must find its bundled trace file.
        (
            "run",
            "trace-functions",
            "--json --set duration=10s --set expect={}",
        ),
    ] {
        let by_name = sandbox.lbsim(&format!("{command} {name} {extra_arguments}"));
        let by_path = lbsim(
            ROOT,
            &format!("{command} data/scenarios/{name}.toml {extra_arguments}"),
        );
        assert_eq!(by_name.0, 0, "{}", by_name.2);
        assert_eq!(by_name, by_path);
    }

    sandbox.run_quietly(&format!("sweep quickstart --out out {SHORT}"));
    assert!(sandbox.path("out/points.csv").exists());
}

#[test]
fn a_file_takes_precedence_over_an_example() {
    let sandbox = Sandbox::with_files(&[]);
    fs::copy(
        format!("{ROOT}/data/scenarios/flapping.toml"),
        sandbox.path("herd"),
    )
    .expect("a copy");
    let summary: serde_json::Value =
        serde_json::from_str(&sandbox.stdout("check herd --json")).expect("JSON");
    assert_eq!(summary["name"], "flapping");
}

#[test]
fn every_example_has_a_one_line_description() {
    let examples = lbsim_cli::list::examples();
    for example in &examples {
        let length = example.description.len();
        assert!((20..=100).contains(&length), "{}: {length}", example.name);
    }
    let count = |name| toml_files(&format!("data/{name}")).len();
    assert_eq!(examples.len(), count("scenarios") + count("sweeps"));
}

#[test]
fn every_scenario_answers_one_question() {
    let listed = files::examples_by_question()
        .into_iter()
        .flat_map(|(_, examples)| examples);
    let mut listed: Vec<&str> = listed.map(|example| example.name).collect();
    let mut all: Vec<&str> = files::examples(SCENARIOS)
        .map(|example| example.name)
        .collect();

    listed.sort_unstable();
    all.sort_unstable();
    assert_eq!(listed, all);
}

/// Each choice must be a valid animation of its policies that is cheap enough for a browser.
#[test]
fn each_choice_of_the_tour_can_be_shown() {
    let tour: toml::Table = files::embedded_text("tour.toml").parse().expect("TOML");
    let steps = tour["step"].as_array().expect("steps");
    assert_eq!(steps.len(), 7);

    for step in steps {
        let name = step["scenario"].as_str().expect("a name");
        let text = match tour["scenarios"].get(name) {
            Some(text) => text.as_str(),
            None => files::examples(SCENARIOS).find_map(|s| (s.name == name).then_some(s.text)),
        };
        let text = text.unwrap_or_else(|| panic!("no scenario {name}"));

        let unchanged = toml::Value::from(vec![toml::Table::new()]);
        let choices = step.get("choices").unwrap_or(&unchanged);
        let choices = choices.as_array().expect("choices");
        for choice in choices {
            check_choice(step, choice, text);
        }

        let concludes = |table: &toml::Value| table.get("conclusion").is_some();
        assert_eq!(
            step.get("next").is_some(),
            concludes(step) || choices.iter().all(concludes),
            "{name}"
        );
        if let Some(reveal) = step.get("reveal") {
            assert!(
                choices.iter().any(|choice| choice["name"] == *reveal),
                "{reveal}"
            );
        }
    }
}

/// Checks one choice of a step of the tour. `scenario` is the text of the step's scenario.
fn check_choice(step: &toml::Value, choice: &toml::Value, scenario: &str) {
    const MAX_COST_NS: u64 = 300_000_000;

    let name = &step["scenario"];
    let mut overrides = Vec::new();
    if let Some(toml::Value::Table(set)) = choice.get("set") {
        overrides.extend(
            set.iter()
                .map(|(key, value)| (key.clone(), value.to_string())),
        );
    }
    let study = Study::parse(scenario, &overrides, &|_| Err("no file".to_owned()));
    let study = study.unwrap_or_else(|error| panic!("{name}, {choice}: {error:?}"));

    let sides = choice.get("sides").unwrap_or(&step["sides"]);
    let sides = sides.as_array().expect("sides");
    // The reader must be able to pass each name to `--set policy=`.
    let is_policy = |side: &toml::Value| side.as_str().and_then(PolicyConfig::resolve).is_some();
    assert!(
        (1..=2).contains(&sides.len()) && sides.iter().all(is_policy),
        "{name}: {sides:?}"
    );

    let cost_ns = Job::estimate(study.first()).cost_ns;
    assert!(cost_ns < MAX_COST_NS, "{name}, {choice}: {cost_ns} ns");
}

#[test]
fn new_writes_a_valid_file_and_does_not_overwrite() {
    let sandbox = Sandbox::with_files(&[]);
    let new = "new --servers 40 --concurrency 12 --service-time 60ms --rate 4200/s";
    insta::assert_snapshot!("new_summary", sandbox.stdout(new));

    let study = Study::parse(&sandbox.read("fleet.toml"), &[], &|_| Err(String::new()));
    let study = study.expect("valid");
    assert!((study.first().arrivals_per_s() / study.first().capacity_per_s() - 0.525).abs() < 1e-9);
    insta::assert_snapshot!("new", sandbox.read("fleet.toml"));

    for (arguments, code) in [
        (new.to_owned(), 2),
        (format!("{new} --force"), 0),
        ("new x.toml --servers 1,2".to_owned(), 2),
    ] {
        assert_eq!(sandbox.lbsim(&arguments).0, code, "{arguments}");
    }
}

#[test]
fn new_copies_the_trace_of_an_example_unless_an_option_replaces_it() {
    let sandbox = Sandbox::with_files(&[("access.csv", "time_s,service_time_ms\n0,10\n60,10\n")]);
    let copy = sandbox.path("azure_functions_2021.csv");
    sandbox.stdout("new a.toml --from trace-functions --trace access.csv");
    assert!(!copy.exists());
    sandbox.stdout("new b.toml --from trace-functions");
    assert!(copy.exists());
}

#[test]
fn the_lines_of_a_proxy_can_be_uncommented_after_new_has_applied_options() {
    let sandbox = Sandbox::with_files(&[]);
    sandbox.stdout("new a.toml --from nginx-conf --policy nginx_least_conn --retries 1");
    let text = sandbox.read("a.toml");
    assert_contains(
        &text,
        &[
            "policy.nginx.of = \"nginx_least_conn\"",
            "\nretries.max = 1\n",
        ],
    );

    let edited = text
        .replace("#policy.nginx.max", "policy.nginx.max")
        .replace("#retries.dead", "retries.dead");
    sandbox.write("a.toml", &edited);
    let summary: serde_json::Value =
        serde_json::from_str(&sandbox.stdout("check a.toml --json")).expect("JSON");
    assert_eq!(summary["policies"], serde_json::json!(["nginx"]));
}

#[test]
fn new_reuses_its_copy_of_a_trace_but_never_replaces_another_file_of_that_name() {
    const COPY: &str = "azure_functions_2021.csv";
    let sandbox = Sandbox::with_files(&[]);
    sandbox.stdout("new a.toml --from trace-functions");
    sandbox.stdout("new b.toml --from trace-functions");

    sandbox.write(COPY, "mine");
    let command = "new a.toml --from trace-functions --force";
    sandbox.assert_rejects(command, "differs from the example's trace");
    assert_eq!(sandbox.read(COPY), "mine");
}

/// The test simulates a full disk with a file size limit of zero.
#[cfg(unix)]
#[test]
fn new_changes_no_file_on_a_full_disk() {
    let sandbox = Sandbox::with_files(&[("old.toml", "mine")]);
    for file in ["old.toml", "new.toml"] {
        let script = "trap '' XFSZ; ulimit -f 0; exec \"$0\" new \"$1\" --force";
        let mut limited = std::process::Command::new("sh");
        limited.args(["-c", script, env!("CARGO_BIN_EXE_lbsim"), file]);
        let (code, _, stderr) = crate::support::sandbox::run(limited.current_dir(sandbox.path("")));
        assert_eq!(code, 75, "{stderr}");
        assert!(!stderr.contains(".lbsim-"), "{stderr}");
    }

    assert_eq!(sandbox.read("old.toml"), "mine");
    assert_eq!(crate::support::sandbox::files(&sandbox.path("")).len(), 1);
}

#[cfg(unix)]
#[test]
fn new_keeps_the_permissions_of_a_file_and_writes_into_a_pipe() {
    use std::fs::{Permissions, set_permissions};
    use std::os::unix::fs::PermissionsExt as _;

    let sandbox = Sandbox::with_files(&[("old.toml", "mine")]);
    let path = sandbox.path("old.toml");
    set_permissions(&path, Permissions::from_mode(0o600)).expect("changed");
    sandbox.stdout("new old.toml --force");
    let mode = path.metadata().expect("a file").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);

    let piped = sandbox.stdout("new /dev/fd/1 --force");
    assert!(piped.starts_with(&sandbox.read("old.toml")), "{piped}");
}
