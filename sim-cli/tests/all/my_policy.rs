//! Tests of the `my_policy` example, which adds a custom policy, and of the guide based on it.

use std::path::{Path, PathBuf};

use crate::sandbox::{ROOT, Sandbox, assert_contains, command_for, run};

const EXAMPLE: &str = include_str!("../../examples/my_policy.rs");

/// Returns the path of the example's binary, which `cargo test` builds along with the tests.
fn program() -> PathBuf {
    let name = format!("examples/my_policy{}", std::env::consts::EXE_SUFFIX);
    Path::new(env!("CARGO_BIN_EXE_lbsim")).with_file_name(name)
}

fn output(program: &Path, folder: &Path, arguments: &str) -> (i32, String, String) {
    run(&mut command_for(program, folder, arguments))
}

#[test]
fn every_command_knows_the_policy() {
    let sandbox = Sandbox::new(
        "name = \"own\"\nbase = \"base.toml\"\nreplications = 3\n\
         axes.policy = [\"memory\", { memory = { samples = 3 } }, \"random\"]\n",
    );
    for (arguments, expected) in [
        (
            "list policies memory --json",
            &["\"name\":\"memory\"", "\"key\":\"samples\""][..],
        ),
        ("list keys --json", &["\"key\":\"policy.memory.samples\""]),
        ("list schema", &["\"samples\":"]),
        (
            "check base.toml --set policy=memory --json",
            &["\"policies\":[\"memory\"]"],
        ),
        (
            "compare base.toml --set policy=[\"random\",\"memory\"] --json",
            &["\"leaders\":[\"memory\"]"],
        ),
        // The same policy with different parameters gets separate runs.
        (
            "sweep sweep.toml --out out --json",
            &["\"runs\":9", "\"memory-2\""],
        ),
        ("compare out --json", &["\"name\":\"memory-2\""]),
    ] {
        let (code, stdout, stderr) = output(&program(), &sandbox.path(""), arguments);
        assert_eq!((code, stderr.as_str()), (0, ""), "{arguments}");
        assert_contains(&stdout, expected);
    }
}

/// Results from a different build must never be reused, because the policy's code may have changed.
/// The test makes a different build by appending a byte to the binary, which Linux tolerates.
#[cfg(target_os = "linux")]
#[test]
fn results_of_another_build_are_not_reused() {
    let sandbox =
        Sandbox::new("name = \"own\"\nbase = \"base.toml\"\naxes.policy = [\"memory\"]\n");
    let changed = sandbox.path("changed");
    std::fs::copy(program(), &changed).expect("copied");
    let mut file = std::fs::OpenOptions::new()
        .append(true)
        .open(&changed)
        .expect("a file");
    std::io::Write::write_all(&mut file, b"x").expect("written");
    drop(file);
    let mut runs = Vec::new();
    for program in [&*program(), &*program(), &changed] {
        let (code, _, stderr) = output(program, &sandbox.path(""), "sweep sweep.toml --out out");
        assert_eq!(code, 0, "{stderr}");
        runs.push(sandbox.journal("out").len());
    }
    assert!(runs[0] == runs[1] && runs[2] == 2 * runs[0], "{runs:?}");
    sandbox.assert_rejects("compare out", "incompatible build");
}

#[test]
fn the_guide_shows_the_example_and_its_commands_work() {
    let guide =
        std::fs::read_to_string(format!("{ROOT}/docs/guides/custom-policy.md")).expect("a guide");
    let (_, code) = EXAMPLE.split_once("\n\n").expect("a description");
    assert!(
        guide.contains(&format!("```rust\n{code}```")),
        "the guide shows another example"
    );
    let start = "$ cargo run --release --example my_policy -- ";
    let commands = guide.lines().filter_map(|line| line.strip_prefix(start));
    let commands: Vec<&str> = commands.collect();
    assert!(!commands.is_empty());
    for command in commands {
        let shorter = "--set duration=300ms --set warmup=50ms --replications 1";
        let extra_arguments = if command.starts_with("run") {
            shorter
        } else {
            ""
        };
        let (code, _, stderr) = output(
            &program(),
            Path::new(ROOT),
            &format!("{command} {extra_arguments}"),
        );
        assert_eq!(code, 0, "{command}: {stderr}");
    }
}
