//! Tests of `lbsim sweep --via` and `lbsim work`. The worker runs in a directory without the inputs.

use serde_json::{Value, json};

use crate::busy_logs::{QUIET_LOG, sandbox_with};
use crate::support::journal::forge;
use crate::support::sandbox::{SILENT, SWEEP, Sandbox, assert_contains, run};

const TRACE: &str = "time,status,latency_ms\n1800000000.0,200,5\n1800000000.1,200,5\n\
                     1800000000.2,200,5\n1800000000.3,200,5\n";

/// Runs the sweep into `out` through `script`, in which `work` starts a worker.
fn sweep_via(sandbox: &Sandbox, options: &str, script: &str) -> (i32, String, String) {
    let script = format!("work() {{ \"$LBSIM\" work; }}; mkdir -p far; cd far; {script}");
    let mut command = sandbox.command(&format!("sweep sweep.toml --quiet --out out {options}"));
    command.env("LBSIM", env!("CARGO_BIN_EXE_lbsim"));
    run(command.args(["--via", &script]))
}

#[test]
fn a_lost_run_is_reported_and_is_the_only_one_to_be_repeated() {
    for options in ["", "--details"] {
        let sandbox = Sandbox::new(SWEEP);
        sandbox.sweep(&format!("whole {options}"));

        let (code, _, stderr) = sweep_via(&sandbox, options, "echo Hello; work | sed 1s/Ok/ok/");
        assert_eq!((code, sandbox.journal("out").len()), (75, 17), "{stderr}");

        assert_eq!(sweep_via(&sandbox, options, "work | tee runs"), SILENT);
        assert_eq!(sandbox.read("far/runs").lines().count(), 1);
        assert!(sandbox.results("out") == sandbox.results("whole"));
        assert_eq!(sandbox.journal("out").len(), 18);
    }
}

#[test]
fn details_that_exceed_the_memory_are_refused_before_a_worker_starts() {
    // The results would need several terabytes.
    Sandbox::new(SWEEP).assert_rejects(
        "sweep --servers 900000,1000000 --balancers 1 --replications 10000 --rate 20/s \
         --policy random --details --quiet --via false",
        "--details needs about",
    );
}

#[test]
fn a_worker_refuses_the_batch_of_another_build() {
    let sandbox = Sandbox::new(SWEEP);
    for edit in [r#"s/"engine":"/&9/"#, r#"s/"runs":\["/&9/"#] {
        let (code, _, stderr) = sweep_via(&sandbox, "", &format!("sed '{edit}' | work"));
        assert_eq!((code, sandbox.journal("out").len()), (75, 0));
        assert_contains(&stderr, &["another build"]);
        assert!(!stderr.contains("are saved"), "{stderr}");
    }
}

#[test]
fn a_worker_needs_an_equal_copy_of_the_trace() {
    let sandbox = Sandbox::new(SWEEP);
    let trace = "--trace a.csv";
    sandbox.write("a.csv", TRACE);
    sandbox.sweep(&format!("whole {trace}"));

    let (_, _, stderr) = sweep_via(&sandbox, trace, "sed s/,5/,6/ ../a.csv > a.csv; work");
    assert_contains(&stderr, &["a.csv", "differs"]);

    assert_eq!(sweep_via(&sandbox, trace, "cp ../a.csv .; work"), SILENT);
    assert!(sandbox.results("out") == sandbox.results("whole"));
}

#[test]
fn a_malformed_run_is_neither_saved_nor_reused() {
    let sandbox = Sandbox::new(&format!(
        "set.faults = [{{ at = '150ms', crash = {{}} }}]\n\
         set.requests = [{{ name = 'a', share = '10%', service_time.constant.mean = '1ms' }}]\n{SWEEP}"
    ));
    sandbox.sweep("whole --details");

    let edits = [
        ("", json!({})),
        ("/details", Value::Null),
        ("/details", json!("AAAA")),
        ("/outcome/Ok/metrics", json!([])),
        ("/outcome/Ok/kinds", json!([])),
        ("/outcome/Ok/kinds/0/metrics", json!([])),
        ("/outcome/Ok/histograms/latency/bytes", json!("AAAA")),
        ("/outcome/Ok/histograms/latency/max_ns", json!(1)),
        ("/outcome/Ok/incident/afterward/bad", json!([])),
        ("/outcome/Ok/incident/timeline/errors", json!([])),
        // This run stays well-formed.
        ("/cost/threads", json!(7)),
    ];
    let mut reply = String::new();
    for (line, (pointer, value)) in sandbox.journal("whole").iter().zip(edits) {
        reply += &forge(line, pointer, value);
    }
    sandbox.write("reply", &reply);

    let (code, _, stderr) = sweep_via(&sandbox, "--details", "cat ../reply");
    assert_eq!((code, sandbox.journal("out").len()), (75, 1), "{stderr}");
    assert_contains(&stderr, &["refused 10 malformed runs", "saved in `out`"]);

    sandbox.write("out/journal/copied.jsonl", &reply);
    sandbox.sweep("out --details");
    assert!(sandbox.results("out") == sandbox.results("whole"));
}

#[test]
fn batches_and_replies_can_end_with_crlf() {
    let sandbox = Sandbox::new(SWEEP);
    let to_crlf = "sed 's/$/\r/'";
    assert_eq!(
        sweep_via(&sandbox, "", &format!("{to_crlf} | work | {to_crlf}")),
        SILENT
    );
    assert_eq!(sandbox.journal("out").len(), 18);
}

#[test]
fn a_worker_also_replays_the_log_on_the_logged_servers() {
    let sandbox = sandbox_with(QUIET_LOG);
    let script = "\"$LBSIM\" work";
    let options = "--trace a.gz --servers 30,40 --concurrency 1 --policy random --replications 1";
    let mut command = sandbox.command(&format!("sweep {options} --out out"));
    command.env("LBSIM", env!("CARGO_BIN_EXE_lbsim"));

    let (code, stdout, stderr) = run(command.args(["--via", script]));
    // One worker does not reproduce the log, so the check is repeated with the logged workers.
    assert_eq!((code, sandbox.journal("out").len()), (0, 4), "{stderr}");
    assert!(
        stdout.contains("with 4 workers, not with your 1 worker"),
        "{stdout}"
    );
    assert_eq!(sandbox.stdout("sweep out"), stdout);
}
