//! Tests of the examples that add custom policies, and of the guide based on them.

use std::path::{Path, PathBuf};

use crate::support::repository::ROOT;
use crate::support::sandbox::{Sandbox, assert_contains, command_for, run};

const EXAMPLE: &str = include_str!("../../../examples/my_policy.rs");
const API_EXAMPLE: &str = include_str!("../../../examples/policy_api.rs");

/// Returns the path of an example's binary, which `cargo test` builds along with the tests.
pub fn example(name: &str) -> PathBuf {
    let name = format!("examples/{name}{}", std::env::consts::EXE_SUFFIX);
    Path::new(env!("CARGO_BIN_EXE_lbsim")).with_file_name(name)
}

fn program() -> PathBuf {
    example("my_policy")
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
            "sweep base.toml --set policy=[\"random\",\"memory\"] --out both --json",
            &["\"policy\":\"memory\""],
        ),
        // The same policy with different parameters gets separate runs.
        (
            "sweep sweep.toml --out out --json",
            &["\"runs\":9", "\"memory(samples=3)\""],
        ),
        ("sweep out --json", &["\"policy\":\"memory(samples=3)\""]),
    ] {
        let (code, stdout, stderr) = output(&program(), &sandbox.path(""), arguments);
        assert_eq!((code, stderr.as_str()), (0, ""), "{arguments}");
        assert_contains(&stdout, expected);
    }
}

#[test]
fn errors_quote_the_words_of_the_policy() {
    let sandbox = Sandbox::new("");
    let scenario = "name = 'x'\nduration = '1s'\nworkload.arrivals.poisson.rate = '1/s'\n\
                    policy.memory.samples = 1000\n";
    std::fs::write(sandbox.path("x.toml"), scenario).expect("written");
    for command in ["check", "run"] {
        let (code, _, stderr) = output(&program(), &sandbox.path(""), &format!("{command} x.toml"));
        assert_eq!(code, 2, "{command}");
        assert_contains(
            &stderr,
            &["policy.memory.samples = 1000", "is out of range"],
        );
    }
}

/// Results from a different build must never be reused, because the code of a policy or an
/// extension may have changed.
/// The test makes a different build by appending a byte to the binary, which Linux tolerates.
#[cfg(target_os = "linux")]
#[test]
fn results_of_another_build_are_not_reused() {
    assert_another_build_simulates_again(&program(), "axes.policy = ['memory']");
    assert_another_build_simulates_again(&example("batches"), "set.load_gap = 'on'");
}

#[cfg(target_os = "linux")]
fn assert_another_build_simulates_again(original: &Path, setting: &str) {
    let sandbox = Sandbox::new(&format!(
        "name = 'own'\nbase = 'base.toml'\n{setting}\naxes.seed = [1, 2]\n"
    ));
    let changed = sandbox.path("changed");
    std::fs::copy(original, &changed).expect("copied");
    let mut file = std::fs::OpenOptions::new()
        .append(true)
        .open(&changed)
        .expect("a file");
    std::io::Write::write_all(&mut file, b"x").expect("written");
    drop(file);
    let mut moves = Vec::new();
    for program in [original, original, &changed] {
        let (code, _, stderr) = output(program, &sandbox.path(""), "sweep sweep.toml --out out");
        assert_eq!(code, 0, "{stderr}");
        moves.push(stderr.contains("Moved"));
    }
    assert_eq!(moves, [false, false, true]);
    assert!(sandbox.journal("out") != sandbox.journal("out/previous-1"));
    sandbox.assert_rejects("sweep out", "a stored scenario is invalid");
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
    let sandbox = Sandbox::with_files(&[]);
    for command in commands {
        let shorter = "--set duration=300ms --set warmup=50ms --replications 1";
        let extra_arguments = match command.split(' ').next() {
            Some("run") => shorter,
            Some("sweep") => "--set fleet=5",
            _ => "",
        };
        let (code, _, stderr) = output(
            &program(),
            &sandbox.path(""),
            &format!("{command} {extra_arguments}"),
        );
        assert_eq!(code, 0, "{command}: {stderr}");
    }
}

/// Returns the part of `text` between `start` and the next `end`.
fn section<'t>(text: &'t str, start: &str, end: &str) -> &'t str {
    let (_, rest) = text.split_once(start).expect(start);
    rest.split_once(end).expect(end).0
}

fn identifiers(code: &str) -> impl Iterator<Item = &str> {
    let words = code.split(|c: char| !c.is_alphanumeric() && c != '_');
    words.filter(|word| word.starts_with(char::is_alphabetic))
}

/// An example is a crate of its own, so it compiles only if everything that it uses is public.
#[test]
fn an_example_uses_every_documented_item() {
    let module = include_str!("../../../../sim-core/src/policy/prelude.rs");
    let documentation = section(module, "//! * Declare", "//! # Value types");
    // The only words in backticks that are not part of the API.
    let prose = "sim-cli/examples/policy_api.rs";
    let code = API_EXAMPLE.lines().map(str::trim_start);
    let code = code.filter(|line| !line.starts_with("//"));
    let used: Vec<&str> = code.chain([prose]).flat_map(identifiers).collect();
    let quoted = documentation.split('`').skip(1).step_by(2);
    let named = quoted.flat_map(identifiers);
    let unused: Vec<&str> = named.filter(|name| !used.contains(name)).collect();
    assert!(unused.is_empty(), "policy_api.rs does not use {unused:?}");
    assert!(
        !used.contains(&"sim_core"),
        "a user's crate depends only on lbsim"
    );
}

#[test]
fn the_policies_of_the_api_example_run_and_check_their_settings() {
    let run = |arguments: &str| {
        let arguments = format!("run {arguments} --set warmup=50ms --replications 1");
        output(&example("policy_api"), Path::new(ROOT), &arguments)
    };
    let sources = ["responses", "probes", "idle", "heartbeats"];
    let policies = sources.map(|name| format!(r#"{name}={{of="last_signal",source="{name}"}}"#));
    let (code, _, stderr) = run(&format!(
        "herd --set duration=300ms --set policy={{{}}}",
        policies.join(",")
    ));
    assert_eq!(code, 0, "{stderr}");
    let (code, _, stderr) = run("herd --set policy.last_signal.probes=4");
    assert_eq!(code, 2);
    assert_contains(&stderr, &["probes: is more than `choices`"]);
}
