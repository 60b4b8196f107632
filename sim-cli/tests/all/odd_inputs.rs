//! Checks that unusual inputs and environments cause no panic, silent failure or unbounded memory
//! use.
#![cfg(target_os = "linux")]

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use crate::support::sandbox::{
    Sandbox, assert_contains, collapse_whitespace, files, run, send_signal,
};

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
    let sandbox =
        Sandbox::new("name = \"s\"\nbase = \"b.toml\"\n[axes]\nbalancers.count = [1, 2]\n");
    let trace = "arrivals.trace = { file = \"trace.csv\", loop = true }\n";
    sandbox.write("b.toml", &[FLEET, trace].concat());
    sandbox.write("trace.csv", "t_us\n0\n"); // It is too short to repeat, so all runs fail.

    for (arguments, code) in [
        ("check nowhere.toml", 2),
        ("check b.toml --set balancers.count=0", 2),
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

/// The views of 10,000 load balancers on 10,000 servers need over 2 GB, and those of the other three
/// points under 3 MB.
#[test]
fn only_the_runs_of_a_point_that_is_too_large_for_the_memory_fail() {
    let sandbox = Sandbox::with_files(&[]);
    let run_limited = |verb_and_options: &str| {
        let script = format!(
            "ulimit -v 600000; exec \"$0\" {verb_and_options} --servers 4,10000 --balancers 1,10000 \
             --policy two_choices --rate 100/s --duration 200ms --warmup 0s --replications 1"
        );
        let mut command = Command::new("sh");
        command
            .args(["-c", &script, env!("CARGO_BIN_EXE_lbsim")])
            .current_dir(sandbox.path(""));
        run(&mut command)
    };
    let advice = "simulate fewer load balancers";

    let (code, stdout, stderr) = run_limited("check");
    assert_eq!(code, 0, "{stderr}");
    let warning = "The runs of 1 combination would fail on this machine";
    assert_contains(&collapse_whitespace(&stdout), &[warning, advice]);

    let (code, _, stderr) = run_limited("sweep --threads 1 --out out");
    assert_eq!(code, 3, "{stderr}");
    let runs = sandbox.table("out/runs.csv");
    let errors: Vec<&str> = runs.iter().map(|run| &*run["error"]).collect();
    assert_eq!(errors[..3], ["", "", ""]);
    assert_contains(errors[3], &[advice, "293 MiB (half of `ulimit -v`)"]);
}

/// The results are printed before the files are written. Standard output is a socket whose buffer is
/// already full, so the command cannot get past its results until the signal has arrived.
#[test]
fn one_signal_stops_the_access_log_but_not_the_tables() {
    for (signal, log_option, code) in [("INT", "--log log.csv", 130), ("TERM", "", 75)] {
        let fleet = format!("{FLEET}arrivals.poisson.rate = '100/s'\n");
        let sandbox = Sandbox::with_files(&[("s.toml", &fleet)]);
        let (mut screen, stdout) = full_socket();
        let mut child = sandbox
            .command(&format!(
                "run s.toml --replications 1 --out out {log_option}"
            ))
            .stdout(stdout)
            .spawn()
            .expect("started");

        let has_finished_run =
            |journal: &PathBuf| fs::read(journal).is_ok_and(|text| text.ends_with(b"\n"));
        while !files(&sandbox.path("out/journal"))
            .iter()
            .any(has_finished_run)
        {
            sleep(Duration::from_millis(5));
        }
        send_signal(signal, &child.id().to_string());
        io::copy(&mut screen, &mut io::sink()).expect("read");

        assert_eq!(child.wait().expect("ended").code(), Some(code));
        assert_eq!(sandbox.table("out/runs.csv").len(), 1);
        let expected = ["out", "s.toml"].map(|name| sandbox.path(name));
        assert_eq!(files(&sandbox.path("")), expected);
    }
}

/// Returns the two ends of a socket. A write to the second end blocks until the first end is read.
fn full_socket() -> (UnixStream, OwnedFd) {
    let (reader, mut writer) = UnixStream::pair().expect("a socket");
    writer.set_nonblocking(true).expect("a socket");
    while writer.write(&[b' '; 1_024]).is_ok() {}
    writer.set_nonblocking(false).expect("a socket");
    (reader, writer.into())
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
