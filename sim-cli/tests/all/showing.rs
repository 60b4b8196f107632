//! Tests that `lbsim sweep DIR` shows what was simulated, and destroys nothing.

use crate::support::sandbox::{SMALL, Sandbox};

const ANIMATION: &str = "<script type=\"text/plain\">";

#[test]
fn the_original_reports_are_kept_and_put_back() {
    let sandbox = Sandbox::with_scenario(SMALL);
    sandbox.lbsim("run small.toml --fault crash --why --out out");
    let before = sandbox.snapshot("out");
    let report = sandbox.read("out/report.html");
    assert!(report.contains("What would help"));

    for options in ["", "--json", "out --verbose"] {
        sandbox.stdout(&format!("sweep out {options}"));
        assert!(sandbox.snapshot("out") == before, "{options}");
    }

    for (options, column) in [
        ("--metric p95", "latency_ms_p95"),
        ("--metric p75", "latency_ms_p75"),
    ] {
        sandbox.run_quietly(&format!("sweep out {options}"));
        assert!(sandbox.read("out/points.csv").contains(column));
        assert!(sandbox.read("out/report.html").contains(column));
        assert_eq!(sandbox.read("out/original-report.html"), report);
    }

    sandbox.run_quietly("sweep out");
    assert!(sandbox.snapshot("out") == before);

    // New results must not get the reports of the earlier ones.
    sandbox.run_quietly("sweep out --metric p95");
    sandbox.lbsim("run small.toml --out out");
    sandbox.run_quietly("sweep out");
    assert!(!sandbox.read("out/report.html").contains("What would help"));
}

#[test]
fn a_new_report_animates_only_the_log_that_was_replayed() {
    let log = |latency_ms| {
        format!("time,status,latency_ms\n1800000000.0,200,5\n1800000001.1,200,{latency_ms}\n")
    };
    let sandbox = Sandbox::with_files(&[("a.csv", &log(5))]);
    sandbox.run_quietly("run --trace a.csv --policy random --servers 2 --replications 1 --out out");

    for (latency_ms, has_animation) in [(7, false), (5, true)] {
        sandbox.write("a.csv", &log(latency_ms));
        sandbox.run_quietly("sweep out --metric p95");
        assert_eq!(
            sandbox.read("out/report.html").contains(ANIMATION),
            has_animation
        );
        assert!(sandbox.read("out/original-report.html").contains(ANIMATION));
    }
}

#[test]
fn the_stored_scenarios_count_and_not_the_inputs() {
    let sandbox = Sandbox::with_scenario(SMALL);
    sandbox.lbsim("sweep small.toml --balancers 1,2 --out out");
    let screen = sandbox.stdout("sweep out --verbose");

    // To a later release, the same file can mean something else, or be invalid.
    sandbox.edit_manifest("out", |manifest| {
        manifest["inputs"]["scenario"] = "gone = 1".into();
    });
    assert_eq!(sandbox.stdout("sweep out --verbose"), screen);
}
