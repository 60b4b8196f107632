//! `lbsim check` and `lbsim list`, and the scenarios in `data/scenarios`.

use std::process::Stdio;

use bench_harness::execute::Job;
use sim_core::config::Scenario;

use crate::room::{ROOT, Room, SWEEP, command, files, lbsim, run};

#[test]
fn every_error_in_a_file_is_shown_with_its_line() {
    let (code, stdout, stderr) = lbsim(ROOT, "check sim-cli/tests/faulty.toml");
    assert_eq!((code, stdout.as_str()), (2, ""));
    insta::assert_snapshot!("faulty", stderr);
}

#[test]
fn an_error_in_an_override_shows_the_override() {
    let arguments = "check data/scenarios/quickstart.toml --set heartbeat.interval=50mz";
    let (code, _, stderr) = lbsim(ROOT, arguments);
    assert_eq!(code, 2);
    insta::assert_snapshot!("override", stderr);
}

#[test]
fn the_summary_states_the_load() {
    let (code, stdout, _) = lbsim(
        ROOT,
        "check data/scenarios/quickstart.toml --set nodes.count=16",
    );
    assert_eq!(code, 0);
    insta::assert_snapshot!("summary", stdout);
}

/// Scenarios that run for longer than this [ns] are run by campaigns only.
const SHORT_NS: u64 = 900_000_000;

#[test]
fn every_scenario_is_valid_and_every_expectation_holds() {
    let is_campaign = std::env::var_os("LBSIM_CAMPAIGN").is_some();
    let mut wrong = Vec::new();
    let mut expecting = 0;
    for file in files(&std::path::Path::new(ROOT).join("data/scenarios")) {
        let text = std::fs::read_to_string(&file).expect("a text");
        let read = |name: &str| {
            std::fs::read_to_string(file.with_file_name(name)).map_err(|error| error.to_string())
        };
        let scenario = Scenario::parse(&text, &[], &read).expect("a scenario");
        let runs = scenario.policies.len() as u64 * u64::from(scenario.replications);
        let is_short = Job::new(&scenario).cost_ns * runs < SHORT_NS;
        let expects = !scenario.expect.is_empty() && (is_short || is_campaign);
        expecting += u32::from(expects);
        let mut lbsim = command(ROOT, if expects { "run --quiet" } else { "check" });
        let (code, stdout, stderr) = run(lbsim.arg(&file));
        if code != 0 || !stderr.is_empty() {
            wrong.push(format!("{}\n{stdout}{stderr}", file.display()));
        }
    }
    assert!(
        expecting >= if is_campaign { 15 } else { 5 },
        "only {expecting} scenarios expect anything"
    );
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn programs_get_json_and_may_write_the_scenario() {
    let room = Room::new(SWEEP);
    let check = |file: &str, arguments: &str| {
        let file = std::fs::File::open(room.path(file)).expect("there");
        let (code, stdout, stderr) = run(room.command(arguments).stdin(file));
        let object = serde_json::from_str::<serde_json::Value>(&stdout);
        (
            code,
            object.unwrap_or_else(|_| panic!("{arguments}: {stdout}{stderr}")),
        )
    };
    let (code, summary) = check("base.toml", "check - --json");
    assert_eq!(
        (code, &summary["kind"], &summary["slots"]),
        (0, &"scenario".into(), &16.into())
    );
    let (code, summary) = check("sweep.toml", "check - --json");
    assert_eq!(
        (code, &summary["kind"], &summary["points"]),
        (0, &"sweep".into(), &6.into())
    );
    assert_eq!(check("base.toml", "run - --json").1["name"], "small");
    std::fs::write(room.path("latin1.toml"), b"name = \"caf\xE9\"").expect("written");
    for (arguments, text) in [
        ("check nosuch --json", "no such file"),
        ("check - --json", "UTF-8"),
    ] {
        let (code, found) = check("latin1.toml", arguments);
        let error = found["errors"][0]["text"].as_str().unwrap_or_default();
        assert!(code == 2 && error.contains(text), "{arguments}: {found}");
    }
    room.write(
        "base.toml",
        &room.read("base.toml").replace("count = 8", "cuont = 8"),
    );
    for file in ["base.toml", "sweep.toml"] {
        let (code, found) = check(file, "check - --json");
        let error = &found["errors"][0];
        assert_eq!(
            (code, &error["line"], &error["column"]),
            (2, &9.into(), &1.into()),
            "{found}"
        );
        assert_eq!(error["fix"], "did you mean `count`?");
    }
}

/// `lbsim list keys | head -1` is no error either.
#[test]
fn lists_can_be_read_in_part() {
    for (topic, word) in [
        ("keys", "heartbeat.interval"),
        ("sweep-keys", "axes"),
        ("policies", "two_choices"),
        ("presets", "envoy_least_request"),
        ("faults", "crash"),
        ("metrics", "latency_ms_p9999"),
    ] {
        let (code, stdout, _) = lbsim(ROOT, &format!("list {topic}"));
        assert!(code == 0 && stdout.contains(word), "{topic}: {stdout}");
        let (_, some, _) = lbsim(ROOT, &format!("list {topic} {word}"));
        assert!(
            some.contains(word) && 3 * some.len() < stdout.len(),
            "{topic} {word}: {some}"
        );
        let mut command = command(ROOT, &format!("list {topic}"));
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("started");
        drop(child.stdout.take());
        let output = child.wait_with_output().expect("ended");
        assert_eq!(
            (output.status.code(), output.stderr),
            (Some(0), Vec::new()),
            "{topic}"
        );
    }
}
