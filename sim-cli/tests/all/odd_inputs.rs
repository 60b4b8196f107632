//! Checks that unusual inputs and environments cause no panic, silent failure or unbounded memory
//! use.
#![cfg(target_os = "linux")]

use std::fs::File;
use std::process::{Command, Stdio};

use crate::sandbox::{Sandbox, assert_contains, run};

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
    let trace = "arrivals.trace = { file = \"trace.csv\" }\n";
    sandbox.write("b.toml", &[FLEET, trace].concat());
    sandbox.write("trace.csv", "t_us\n0\n5\nx\n"); // So all runs fail.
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
    sandbox.write("t.csv", "t_us\n500000\n1500000\n500000\n");
    for (trace, expected) in [
        ("file = \"t.csv\"", Ok("1.5 req/s")),
        (
            "file = \"none.csv\"",
            Err("cannot read none.csv: No such file"),
        ),
        (
            "file = \"t.csv\", time_unit = \"s\"",
            Err("the first request arrives at 500000s"),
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
    let heavy = "[[servers]]\nconcurrency = 1\nweight = 1e6\nbacklog = \"unbounded\"\n\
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

/// Runs `lbsim import` with a 200 MB memory limit, and returns its exit code and stderr.
fn run_import(sandbox: &Sandbox, file: &str) -> (i32, String) {
    let script = "ulimit -d 200000; exec \"$0\" import \"$1\"";
    let mut command = Command::new("sh");
    command
        .args(["-c", script, env!("CARGO_BIN_EXE_lbsim"), file])
        .current_dir(sandbox.path(""));
    let (code, _, output) = run(&mut command);
    (code, output)
}

#[test]
fn import_memory_is_proportional_to_file_size() {
    let sandbox = Sandbox::with_files(&[]);
    let list = |count: u64, item: &dyn Fn(u64) -> String| {
        (0..count).map(item).collect::<Vec<_>>().join(",")
    };
    let batch = |attributes: u64, spans: u64, first_ms: u64| {
        let attribute = |i| format!(r#"{{"key":"a{i}","value":{{"stringValue":"{:500}"}}}}"#, "");
        let span = |i| {
            let start_ms = 1_795_514_400_000 + first_ms + i;
            let end_ms = start_ms + 31;
            format!(
                r#"{{"kind":2,"startTimeUnixNano":"{start_ms}000000","endTimeUnixNano":"{end_ms}000000"}}"#
            )
        };
        let [attributes, spans] = [list(attributes, &attribute), list(spans, &span)];
        format!(
            r#"{{"resourceSpans":[{{"resource":{{"attributes":[{attributes}]}},"scopeSpans":[{{"spans":[{spans}]}}]}}]}}"#
        ) + "\n"
    };
    // Each span inherits all attributes of its process.
    sandbox.write("deep.json", &batch(1_000, 2_000, 0));
    // More than 16 MiB, and the last line is cut off.
    let long: String = (0..200).map(|number| batch(170, 10, 10 * number)).collect();
    sandbox.write("long.json", &long[..long.len() - 100]);
    sandbox.write("cut.json", &long[..80_000]);
    assert_eq!(run_import(&sandbox, "cut.json").0, 2);
    let keys = list(3_000, &|i| format!("a{i}: 1"));
    let cluster = "load_assignment: {endpoints: [{lb_endpoints: [{}]}]}";
    sandbox.write(
        "key.yaml",
        &format!("{cluster}\n? {}\n: {{{keys}}}\n", "k".repeat(100_000)),
    );
    for (file, expected) in [
        ("deep.json", "2,000 requests"),
        ("long.json", "1,990 requests"),
        ("key.yaml", "1 server"),
    ] {
        let (code, output) = run_import(&sandbox, file);
        assert!(code == 0 && output.contains(expected), "{file}: {output}");
    }
}

/// PowerShell writes UTF-16, and old configurations and logs may be Latin-1.
#[test]
fn utf16_and_latin1_files_are_read() {
    let sandbox = Sandbox::with_files(&[]);
    let write = |name: &str, bytes: &[u8]| std::fs::write(sandbox.path(name), bytes).expect(name);
    let wide = |text: &str| -> Vec<u8> {
        format!("\u{feff}{text}")
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect()
    };
    write("wide.conf", &wide("upstream u { server a; server b; }"));
    write(
        "old.conf",
        b"# f\xfcr zwei\nupstream u { server a; server b; }",
    );
    for file in ["wide.conf", "old.conf"] {
        assert_contains(&run_import(&sandbox, file).1, &["2 servers"]);
    }
    let line = |second: u8| {
        let start = format!("10.0.0.1 - - [25/Dec/2026:10:00:{second:02} +0000] \"GET /caf");
        [start.as_bytes(), b"\xe9 HTTP/1.1\" 200 5 \"-\" \"curl\"\n"].concat()
    };
    write("old.log", &(0..20).flat_map(line).collect::<Vec<u8>>());
    assert_contains(&run_import(&sandbox, "old.log").1, &["20 requests"]);
    write(
        "wide.toml",
        &wide(&format!("{FLEET}arrivals.poisson.rate = '50%'")),
    );
    assert_contains(&sandbox.stdout("check wide.toml"), &["4 servers"]);
}

#[test]
fn untrusted_files_cannot_inject_escape_codes_or_swap_the_policy() {
    let fleet = format!("{FLEET}arrivals.poisson.rate = '50%'\n");
    let sandbox = Sandbox::with_files(&[
        (
            "name.toml",
            &fleet.replace(
                "[policy.random]",
                "[policy.\"\\u001b]0;a\\u0007\"]\nof = 'random'",
            ),
        ),
        (
            "set.toml",
            &format!("{fleet}[[drill.tests]]\nid = 'a'\nset.policy = 'haproxy'"),
        ),
    ]);
    let (_, stdout, stderr) = sandbox.lbsim("run name.toml --replications 1");
    let output = stdout + &stderr;
    assert!(
        output.contains("]0;a") && !output.contains(['\u{1b}', '\u{7}']),
        "{output}"
    );
    sandbox.assert_rejects("drill set.toml", "drill.tests.0.set: ");
}
