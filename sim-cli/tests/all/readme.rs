//! Checks that the commands in the README and `docs/` work and print the output shown there.

use crate::sandbox::{ROOT, lbsim};

/// Each document, with its minimum number of commands and its exact number of example outputs.
const DOCUMENTS: [(&str, usize, usize); 12] = [
    ("README.md", 8, 1),
    ("docs/README.md", 0, 0),
    ("docs/explanation/adaptive.md", 1, 0),
    ("docs/tutorial/first-drill.md", 1, 0),
    ("docs/explanation/policies.md", 0, 0),
    ("docs/guides/sweeps.md", 2, 0),
    ("docs/explanation/performance.md", 1, 0),
    ("docs/explanation/consistency.md", 2, 0),
    ("docs/guides/capacity.md", 1, 0),
    ("docs/guides/distributed-sweeps.md", 3, 0),
    ("docs/guides/zones.md", 0, 0),
    // Its commands run the `my_policy` example, not `lbsim`.
    ("docs/guides/custom-policy.md", 0, 0),
];

fn text(name: &str) -> String {
    std::fs::read_to_string(format!("{ROOT}/{name}")).unwrap_or_else(|e| panic!("{name}: {e}"))
}

/// Returns the `lbsim` commands in a document's code blocks and tables, each with its example
/// output, if any. An example output is a `text` block that follows a `console` block starting with
/// the command.
fn commands(document: &str) -> Vec<(&str, Option<&str>)> {
    let in_block = |offset: usize| {
        let line = document[offset..].lines().nth(1)?.strip_prefix("$ ")?;
        let installed = line.strip_prefix("lbsim ");
        let command = installed.or(line.strip_prefix("cargo run --release -- "))?;
        let is_first = document[..offset].ends_with("```console");
        let shown = document[offset..].split("```").nth(2).filter(|_| is_first);
        let shown = shown.and_then(|text| text.trim_start().strip_prefix("text\n"));
        Some((command.split(" #").next()?.trim(), shown))
    };
    let blocks = document
        .match_indices("\n$ ")
        .filter_map(|(offset, _)| in_block(offset));
    let cells = document
        .lines()
        .filter_map(|line| line.strip_suffix("` |")?.split("| `lbsim ").nth(1));
    blocks.chain(cells.map(|command| (command, None))).collect()
}

/// The longest simulation that is run in full, in single-core seconds as estimated by `lbsim
/// check`.
const MAX_FULL_RUN_S: f64 = 2.0;

/// Returns true if `command` is a `run` that is fast enough not to be shortened.
fn is_cheap(command: &str) -> bool {
    let Some(file) = command
        .strip_prefix("run ")
        .and_then(|rest| rest.split(' ').next())
    else {
        return false;
    };
    let (_, summary, _) = lbsim(ROOT, &format!("check {file} --json"));
    let summary: serde_json::Value = serde_json::from_str(&summary).unwrap_or_default();
    summary["time_s"]
        .as_f64()
        .is_some_and(|time_s| time_s <= MAX_FULL_RUN_S)
}

/// Long runs and sweeps are shortened with overrides, and then only the start of each output line
/// is compared. A campaign runs commands that have an example output in full.
#[test]
fn commands_of_the_documents_work() {
    let is_campaign = std::env::var_os("LBSIM_CAMPAIGN").is_some();
    // Later commands read what earlier ones have written.
    let folder = tempfile::tempdir().expect("a folder");
    std::os::unix::fs::symlink(format!("{ROOT}/data"), folder.path().join("data")).expect("a link");
    let run = |arguments: &str| {
        let (code, stdout, stderr) = lbsim(&folder, arguments);
        assert_eq!(code, 0, "{arguments}\n{stdout}{stderr}");
        stdout
    };
    for (name, min_commands, outputs) in DOCUMENTS {
        let document = text(name);
        let commands = commands(&document);
        assert!(
            commands.len() >= min_commands,
            "{name} has lost its commands: {commands:?}"
        );
        assert_eq!(
            commands.iter().filter(|(_, shown)| shown.is_some()).count(),
            outputs,
            "{name}"
        );
        for (command, shown) in commands {
            let shorter = "--set duration=300ms --set warmup=50ms --replications";
            let is_full_run = shown.is_some() && (is_campaign || is_cheap(command));
            let printed = match command.split_whitespace().collect::<Vec<_>>()[..] {
                // The browser tests cover `ui`, and the importer's tests have the log files.
                ["ui" | "import", ..] | ["drill", "access.log", ..] => continue,
                // A drill takes a minute in a test build. Other tests drill small fleets.
                ["drill", ..] if !is_campaign => continue,
                _ if is_full_run => run(command),
                [
                    "sweep",
                    name @ ("systems" | "scale" | "state-sharing" | "failover"),
                ] => run(&format!("check {name}")),
                ["run", ..] => run(&format!(
                    "{command} {shorter} 1 --set faults=[] --set expect={{}}"
                )),
                ["compare", "fleet.toml", ..] => {
                    // With `--json`, `compare` skips the drill.
                    let short = command.replace("fleet", "short") + " --json";
                    run(&short.replace("at=\"10s\",for=\"5s\"", "at=\"100ms\",for=\"50ms\""))
                }
                ["sweep", ..] => run(&format!("{command} {shorter} 2")),
                _ => run(command),
            };
            for line in shown.unwrap_or_default().lines() {
                let start = line.split_inclusive(": ").next().unwrap_or_default();
                let expected = if is_full_run { line } else { start };
                assert!(
                    printed.contains(expected),
                    "{name} shows `{expected}`, not\n{printed}"
                );
            }
            if command.starts_with("new") {
                let fleet = std::fs::read_to_string(folder.path().join("fleet.toml"));
                let short = fleet
                    .expect("a file")
                    .replace("\"30s\"", "\"300ms\"\nreplications = 2");
                let short = short.replace("warmup = \"2s\"", "warmup = \"50ms\"");
                std::fs::write(folder.path().join("short.toml"), short).expect("written");
            }
        }
    }
}
