//! Tests of `lbsim sweep --via` and `lbsim work`. The worker runs in a directory without the inputs.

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
fn a_worker_refuses_the_batch_of_another_build() {
    let sandbox = Sandbox::new(SWEEP);
    for edit in [r#"s/"engine":"/&9/"#, r#"s/"runs":{"/&9/"#] {
        let (code, _, stderr) = sweep_via(&sandbox, "", &format!("sed '{edit}' | work"));
        assert_eq!((code, sandbox.journal("out").len()), (75, 0));
        assert_contains(&stderr, &["another build"]);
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
