//! The README and `docs/`: their commands work and print what they show.

use crate::room::{ROOT, lbsim};

/// Documents, the least number of commands in each, and the number of outputs that they show.
const DOCUMENTS: [(&str, usize, usize); 12] = [
    ("README.md", 8, 1),
    ("docs/README.md", 0, 0),
    ("docs/adaptive.md", 1, 0),
    ("docs/drill.md", 1, 0),
    ("docs/policies.md", 0, 0),
    ("docs/sweeps.md", 2, 0),
    ("docs/scalability.md", 1, 0),
    ("docs/trade-offs.md", 2, 0),
    ("docs/autoscaling.md", 1, 0),
    ("docs/cluster.md", 3, 0),
    ("docs/zones.md", 0, 0),
    // Its commands are those of another program.
    ("docs/custom-policy.md", 0, 0),
];

fn text(name: &str) -> String {
    std::fs::read_to_string(format!("{ROOT}/{name}")).unwrap_or_else(|e| panic!("{name}: {e}"))
}

/// The commands of lbsim in a document, and what the document shows as the output of each: the `text` block behind a
/// `console` block that begins with the command. Tables have commands too.
fn commands(document: &str) -> Vec<(&str, Option<&str>)> {
    let in_block = |at: usize| {
        let line = document[at..].lines().nth(1)?.strip_prefix("$ ")?;
        let own = line.strip_prefix("lbsim ");
        let command = own.or(line.strip_prefix("cargo run --release -- "))?;
        let is_first = document[..at].ends_with("```console");
        let shown = document[at..].split("```").nth(2).filter(|_| is_first);
        let shown = shown.and_then(|text| text.trim_start().strip_prefix("text\n"));
        Some((command.split(" #").next()?.trim(), shown))
    };
    let blocks = document
        .match_indices("\n$ ")
        .filter_map(|(at, _)| in_block(at));
    let cells = document
        .lines()
        .filter_map(|line| line.strip_suffix("` |")?.split("| `lbsim ").nth(1));
    blocks.chain(cells.map(|command| (command, None))).collect()
}

/// Longest simulation that is not shortened: time on one core [s], as `lbsim check` estimates it.
const WHOLE_MAX_S: f64 = 2.0;

/// Whether a command simulates all that it should in seconds.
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
        .is_some_and(|time_s| time_s <= WHOLE_MAX_S)
}

/// Method: long runs and sweeps are shortened by further settings, except in campaigns. Of outputs that are shortened, only
/// the beginnings of their lines are compared.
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
    for (name, least, outputs) in DOCUMENTS {
        let document = text(name);
        let commands = commands(&document);
        assert!(
            commands.len() >= least,
            "{name} has lost its commands: {commands:?}"
        );
        assert_eq!(
            commands.iter().filter(|(_, shown)| shown.is_some()).count(),
            outputs,
            "{name}"
        );
        for (command, shown) in commands {
            let shorter = "--set duration=300ms --set warmup=50ms --replications";
            let is_whole = shown.is_some() && (is_campaign || is_cheap(command));
            let printed = match command.split_whitespace().collect::<Vec<_>>()[..] {
                // The test of the page opens it, and those of the importer have logs.
                ["ui" | "import", ..] | ["drill", "access.log", ..] => continue,
                // A minute in a program for tests, which have drills of small fleets.
                ["drill", ..] if !is_campaign => continue,
                _ if is_whole => run(command),
                [
                    "sweep",
                    name @ ("systems" | "scale" | "state-sharing" | "failover"),
                ] => run(&format!("check {name}")),
                ["run", ..] => run(&format!(
                    "{command} {shorter} 1 --set faults=[] --set expect={{}}"
                )),
                ["compare", "fleet.toml", ..] => {
                    // In JSON it does not drill.
                    let short = command.replace("fleet", "short") + " --json";
                    run(&short.replace("at=\"10s\",for=\"5s\"", "at=\"100ms\",for=\"50ms\""))
                }
                ["sweep", ..] => run(&format!("{command} {shorter} 2")),
                _ => run(command),
            };
            for line in shown.unwrap_or_default().lines() {
                let start = line.split_inclusive(": ").next().unwrap_or_default();
                let expected = if is_whole { line } else { start };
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
