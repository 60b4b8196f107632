//! Checks that unusual inputs cause no panic, silent failure or unbounded memory use.
#![cfg(target_os = "linux")]

use std::process::Command;

use crate::sandbox::{SMALL, Sandbox, assert_contains, run};

/// Runs `lbsim-drill import` with a 200 MB memory limit, and returns its exit code and stderr.
fn run_import(sandbox: &Sandbox, file: &str) -> (i32, String) {
    let script = "ulimit -d 200000; exec \"$0\" import \"$1\"";
    let mut command = Command::new("sh");
    command
        .args(["-c", script, env!("CARGO_BIN_EXE_lbsim-drill"), file])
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
}

#[test]
fn a_failure_test_cannot_swap_the_policy() {
    let scenario = format!("{SMALL}\n[[drill.tests]]\nid = 'a'\nset.policy = 'haproxy'");
    Sandbox::with_scenario(&scenario).assert_rejects("small.toml", "drill.tests.0.set: ");
}

#[test]
fn output_fits_a_narrow_terminal() {
    let sandbox = Sandbox::with_scenario(SMALL);
    for arguments in [
        "small.toml --rate 50 --test server-crash --verbose",
        "--help",
    ] {
        let (_, stdout, stderr) = run(sandbox.command(arguments).env("COLUMNS", "80"));
        let mut lines = stdout.lines().chain(stderr.lines());
        assert_eq!(lines.find(|line| line.chars().count() > 80), None);
    }
}
