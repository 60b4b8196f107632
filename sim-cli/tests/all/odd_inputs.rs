//! Checks that unusual inputs and environments cause no panic, silent failure or unbounded memory
//! use.
#![cfg(target_os = "linux")]

use std::fs::File;
use std::process::{Command, Stdio};

use crate::support::sandbox::{Sandbox, assert_contains, run};

const FLEET: &str = "name = \"odd\"\nduration = \"2s\"\nwarmup = \"0s\"\n[[servers]]\ncount = 4\n\
    concurrency = 2\nservice_time.constant = { mean = \"1ms\" }\n[policy.random]\n[workload]\n";

/// Returns a stream on which every write fails.
fn full_device() -> Stdio {
    File::options()
        .write(true)
        .open("/dev/full")
        .expect("a device")
        .into()
}

#[test]
fn unwritable_output_streams_are_handled() {
    let sandbox = Sandbox::new("name = \"s\"\nbase = \"b.toml\"\n[axes]\nnodes.count = [1, 2]\n");
    let trace = "arrivals.trace = { file = \"trace.csv\", loop = true }\n";
    sandbox.write("b.toml", &[FLEET, trace].concat());
    sandbox.write("trace.csv", "t_us\n0\n"); // It is too short to repeat, so all runs fail.
    for (arguments, code) in [
        ("check nowhere.toml", 2),
        ("check b.toml --set nodes.count=0", 2),
        ("run nowhere.toml", 2),
        ("sweep sweep.toml --out out", 3),
    ] {
        let status = sandbox
            .command(arguments)
            .stdout(Stdio::null())
            .stderr(full_device())
            .status();
        assert_eq!(status.expect("started").code(), Some(code), "{arguments}");
    }
    assert!(sandbox.path("out/runs.csv").exists() && sandbox.path("out/points.csv").exists());
    for arguments in ["--help", "--version", "run --help", "list keys"] {
        let output = sandbox
            .command(arguments)
            .stdout(full_device())
            .output()
            .expect("started");
        let stderr = String::from_utf8_lossy(&output.stderr);
        let is_reported = stderr.contains("cannot write to standard output");
        assert!(
            output.status.code() == Some(75) && is_reported,
            "{arguments}: {stderr}"
        );
    }
}

/// Both `check` and `run` summarize or reject a trace before simulating it.
#[test]
fn traces_are_checked_before_a_run() {
    let sandbox = Sandbox::with_files(&[]);
    sandbox.write("t.csv", "t_us\n500000\n2000000\n500000\n");
    for (trace, expected) in [
        ("file = \"t.csv\"", Ok("1.5 req/s")),
        (
            "file = \"none.csv\"",
            Err("cannot read none.csv: No such file"),
        ),
        (
            "file = \"t.csv\", time_unit = \"s\", window = \"1s..2000000s\"",
            Err("the first request arrives at 1499"),
        ),
    ] {
        let text = format!("{FLEET}arrivals.trace = {{ {trace} }}\n");
        sandbox.write("s.toml", &text);
        for command in ["check s.toml", "run s.toml"] {
            match expected {
                Ok(load) => assert_contains(&sandbox.lbsim(command).1, &[load]),
                Err(message) => sandbox.assert_rejects(command, message),
            }
        }
    }
}

/// One server receives nearly all requests, which the memory estimate does not predict.
#[test]
fn a_run_ends_before_the_memory_is_full() {
    let sandbox = Sandbox::with_files(&[]);
    let heavy = "[[servers]]\nconcurrency = 1\nweight = 1e6\nbacklog = \"off\"\n\
                 service_time.constant = { mean = \"1ms\" }\n";
    let text = FLEET
        .replace("2s", "1h")
        .replace("random", "weighted_random")
        .replace("count = 4", "count = 200");
    let text = format!("{text}arrivals.poisson = {{ rate = \"90%\" }}\n{heavy}");
    sandbox.write("s.toml", &text);
    let script = "ulimit -v 160000; exec \"$0\" run s.toml --threads 1 --replications 1 --quiet";
    let mut command = Command::new("sh");
    command
        .args(["-c", script, env!("CARGO_BIN_EXE_lbsim")])
        .current_dir(sandbox.path(""));
    let (code, _, stderr) = run(&mut command);
    assert!(
        code == 3 && stderr.contains("200;") && stderr.contains("`servers.1.backlog`"),
        "{stderr}"
    );
}

#[test]
fn untrusted_files_cannot_inject_escape_codes() {
    let fleet = format!("{FLEET}arrivals.poisson.rate = '50%'\n");
    let sandbox = Sandbox::with_files(&[(
        "name.toml",
        &fleet.replace(
            "[policy.random]",
            "[policy.\"\\u001b]0;a\\u0007\"]\nof = 'random'",
        ),
    )]);
    let (_, stdout, stderr) = sandbox.lbsim("run name.toml --replications 1");
    let output = stdout + &stderr;
    assert!(
        output.contains("]0;a") && !output.contains(['\u{1b}', '\u{7}']),
        "{output}"
    );
}

/// PowerShell writes UTF-16.
#[test]
fn a_utf16_file_is_read() {
    let sandbox = Sandbox::with_files(&[]);
    let text = format!("\u{feff}{FLEET}arrivals.poisson.rate = '50%'");
    let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(sandbox.path("wide"), bytes).expect("written");
    assert_contains(&sandbox.stdout("check wide"), &["4 servers"]);
}
