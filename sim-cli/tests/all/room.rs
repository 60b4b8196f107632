//! Runs the real binary, above all in a folder with a sweep.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

pub const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

const BASE: &str = include_str!("../base.toml");

pub const SWEEP: &str = include_str!("../sweep.toml");

/// A scenario with two policies, for `small.toml`.
pub const SMALL: &str = include_str!("../small.toml");

/// What a command returns if it prints nothing.
pub const SILENT: (i32, String, String) = (0, String::new(), String::new());

/// Runs a command: exit code, standard output, standard error.
pub fn run(command: &mut Command) -> (i32, String, String) {
    let output = command.output().expect("started");
    let text = |bytes| String::from_utf8(bytes).expect("UTF-8");
    (
        output.status.code().expect("an exit code"),
        text(output.stdout),
        text(output.stderr),
    )
}

/// Runs `lbsim` in a folder, with arguments that are separated by blanks.
pub fn lbsim(folder: impl AsRef<Path>, arguments: &str) -> (i32, String, String) {
    run(&mut command(folder, arguments))
}

pub fn command(folder: impl AsRef<Path>, arguments: &str) -> Command {
    command_of(env!("CARGO_BIN_EXE_lbsim").as_ref(), folder, arguments)
}

/// A command of any program. No shell takes the quotes away.
pub fn command_of(program: &Path, folder: impl AsRef<Path>, arguments: &str) -> Command {
    let mut command = Command::new(program);
    let arguments = arguments.replace('\'', "");
    command
        .current_dir(folder)
        .args(arguments.split_whitespace())
        .env("NO_COLOR", "1");
    command
}

/// A text must have all these parts.
pub fn has(text: &str, parts: &[&str]) {
    let missing: Vec<_> = parts.iter().filter(|part| !text.contains(**part)).collect();
    assert!(missing.is_empty(), "{missing:?} not in\n{text}");
}

pub fn files(folder: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(folder) else {
        return Vec::new();
    };
    let mut paths: Vec<PathBuf> = entries
        .map(|entry| entry.expect("readable").path())
        .collect();
    paths.sort();
    paths
}

/// A folder with a base scenario and a sweep file, removed at the end.
pub struct Room {
    folder: tempfile::TempDir,
}

impl Room {
    pub fn new(sweep: &str) -> Self {
        Self::with(&[("base.toml", BASE), ("sweep.toml", sweep)])
    }

    pub fn small(scenario: &str) -> Self {
        Self::with(&[("small.toml", scenario)])
    }

    /// A folder with these files only.
    pub fn with(files: &[(&str, &str)]) -> Self {
        let room = Self {
            folder: tempfile::tempdir().expect("a folder"),
        };
        for (name, text) in files {
            room.write(name, text);
        }
        room
    }

    /// A sweep with 8 runs for each replication, long enough to be stopped in the middle.
    pub fn long(replications: u32, duration: &str) -> Self {
        let head = format!("replications = {replications}\nset.duration = \"{duration}\"");
        let sweep = SWEEP.replace("replications = 3", &head);
        Self::new(&sweep.replace("\"random\"]", "\"random\", \"round_robin\"]"))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).expect("written");
    }

    pub fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap_or_else(|e| panic!("{name}: {e}"))
    }

    pub fn command(&self, arguments: &str) -> Command {
        command(self.folder.path(), arguments)
    }

    pub fn lbsim(&self, arguments: &str) -> (i32, String, String) {
        run(&mut self.command(arguments))
    }

    /// What a command prints that must succeed, and says nothing else.
    pub fn prints(&self, arguments: &str) -> String {
        let (code, stdout, stderr) = self.lbsim(arguments);
        assert_eq!((code, stderr.as_str()), (0, ""), "{arguments}");
        stdout
    }

    /// Runs a command whose input must be refused with this message.
    pub fn refuses(&self, arguments: &str, message: &str) {
        let (code, stdout, stderr) = self.lbsim(arguments);
        assert!(
            code == 2 && stdout.is_empty() && stderr.contains(message),
            "{arguments}: {stdout}{stderr}"
        );
    }

    /// Runs a command that must succeed without output.
    pub fn quietly(&self, arguments: &str) {
        assert_eq!(
            self.lbsim(&format!("{arguments} --quiet")),
            SILENT,
            "{arguments}"
        );
    }

    /// Runs the sweep into `out`, which may be followed by further arguments.
    pub fn sweep(&self, out: &str) {
        self.quietly(&format!("sweep sweep.toml --out {out}"));
    }

    /// Runs a shard of the sweep, such as `3/20`, into `out`.
    pub fn shard(&self, shard: &str, out: &str) {
        self.sweep(&format!("{out} --shard {shard}"));
    }

    /// The lines of all journals in a folder of results.
    pub fn journal(&self, out: &str) -> Vec<String> {
        let read = |path: PathBuf| std::fs::read_to_string(path).expect("readable");
        let texts = files(&self.path(out).join("journal")).into_iter().map(read);
        texts
            .flat_map(|text| text.lines().map(str::to_owned).collect::<Vec<_>>())
            .collect()
    }

    /// The tables of a finished sweep, by name.
    pub fn results(&self, out: &str) -> BTreeMap<String, Vec<u8>> {
        let mut paths = files(&self.path(out));
        paths.retain(|path| path.extension().is_some_and(|end| end == "csv"));
        let name = |path: &Path| path.file_name().expect("a name").display().to_string();
        paths
            .iter()
            .map(|path| (name(path), std::fs::read(path).expect("readable")))
            .collect()
    }
}
