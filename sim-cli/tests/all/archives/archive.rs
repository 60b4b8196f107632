//! Writes and unpacks the archives in `sim-cli/tests/archives/`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use lbsim_runner::store::FORMAT;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::support::repository::ROOT;
use crate::support::sandbox::{Sandbox, command_for, files, run};

/// The options with which a directory shows its [`Expected::results`]. They do not apply to a league.
const OPTIONS: &str = "--metric p95";
/// The directories that only give results together.
pub const SHARDS: [&str; 2] = ["shard-0", "shard-1"];

/// The content of `commands.toml`.
#[derive(Deserialize)]
struct Recipe {
    commands: BTreeMap<String, String>,
    files: BTreeMap<String, String>,
}

/// What the build that wrote an archive has printed.
#[derive(Serialize, Deserialize)]
pub struct Expected {
    /// The [`summarize`]d results of each finished directory.
    pub results: BTreeMap<String, Value>,
    /// The names in `lbsim list`, by topic.
    pub names: BTreeMap<String, Vec<String>>,
}

/// Returns the path of the archive with this `name`.
pub fn locate(name: &str) -> PathBuf {
    Path::new(ROOT).join(format!("sim-cli/tests/archives/{name}.tar.gz"))
}

/// Returns the names of all archives.
pub fn list() -> Vec<String> {
    let paths = files(&locate("").with_file_name(""));
    let names = paths
        .iter()
        .filter_map(|path| path.file_name()?.to_str()?.strip_suffix(".tar.gz"));
    let names: Vec<String> = names.map(str::to_owned).collect();
    // The format 0 has two archives.
    assert_eq!(names.len(), FORMAT as usize + 2, "{names:?}");
    names
}

/// Returns a sandbox with the directories of an archive and the files of its commands, but without the log.
pub fn unpack(name: &str) -> (Sandbox, Expected) {
    let sandbox = extract(&locate(name));
    let expected = serde_json::from_str(&sandbox.read("expected.json")).expect("JSON");
    (sandbox, expected)
}

/// Returns a sandbox with the files of the archive at `path`.
pub fn extract(path: &Path) -> Sandbox {
    let sandbox = Sandbox::with_files(&[]);
    let file = File::open(path).expect("a file");
    tar::Archive::new(GzDecoder::new(file))
        .unpack(sandbox.path(""))
        .expect("an archive");
    sandbox
}

/// Returns the arguments that print the results of `directory` as JSON.
pub fn show(directory: &str) -> String {
    let options = if directory == "league" { "" } else { OPTIONS };
    format!("sweep {directory} --json {options}")
}

/// Reduces the output of [`show`] to the numbers and to what was simulated. Intervals and notes may improve.
pub fn summarize(json: &str) -> Value {
    let output: Value = serde_json::from_str(json).expect(json);
    let Some(points) = output["points"].as_array() else {
        return json!({ "league": output["league"], "suite_version": output["suite_version"] });
    };

    let mut summaries = Vec::new();
    for point in points {
        let mut summary = json!({});
        for key in ["policy", "axes", "duration_s", "warmup_s", "runs"] {
            summary[key] = point[key].clone();
        }
        for (name, metric) in point["metrics"].as_object().expect("metrics") {
            summary["means"][name] = metric["mean"].clone();
        }
        summaries.push(summary);
    }
    summaries.into()
}

/// Returns the names that `lbsim list` prints, given a function that runs `lbsim`.
pub fn list_names(lbsim: impl Fn(&str) -> String) -> BTreeMap<String, Vec<String>> {
    let mut names = BTreeMap::new();
    for (topic, field) in [
        ("keys", "key"),
        ("metrics", "name"),
        ("policies", "name"),
        ("faults", "name"),
    ] {
        let output: Value =
            serde_json::from_str(&lbsim(&format!("list {topic} --all --json"))).expect("JSON");
        let entries = output[topic].as_array().expect(topic).iter();
        let listed = entries.map(|entry| entry[field].as_str().expect(field).to_owned());
        names.insert(topic.to_owned(), listed.collect());
    }
    names
}

/// Runs the commands of `commands.toml` with `program`, and stores their directories as the archive `name`.
pub fn write(name: &str, program: &Path) {
    let recipe: Recipe =
        toml::from_str(include_str!("../../archives/commands.toml")).expect("valid");
    let sandbox = Sandbox::with_files(&[]);
    for (file, text) in &recipe.files {
        sandbox.write(file, text);
    }
    let log = sandbox.path("access.log");
    fs::copy(Path::new(ROOT).join("data/traces/access.log"), &log).expect("copied");
    let lbsim = |arguments: &str| {
        let (code, stdout, stderr) = run(&mut command_for(program, sandbox.path(""), arguments));
        assert!(code <= 1, "{arguments}: {stderr}");
        stdout
    };

    for (directory, command) in &recipe.commands {
        lbsim(&format!("{command} --out {directory}"));
    }
    fs::remove_file(log).expect("removed");
    let mut contents = sandbox.snapshot("");
    // No reader needs these large files.
    contents.retain(|path, _| {
        !["html", "svg", "hlog"]
            .iter()
            .any(|end| path.extension() == Some(end.as_ref()))
    });

    let finished = recipe
        .commands
        .keys()
        .filter(|name| !SHARDS.contains(&name.as_str()));
    let expected = Expected {
        results: finished
            .map(|name| (name.clone(), summarize(&lbsim(&show(name)))))
            .collect(),
        names: list_names(lbsim),
    };
    contents.insert(
        "expected.json".into(),
        serde_json::to_vec(&expected).expect("JSON"),
    );

    let file = File::create(locate(name)).expect("created");
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::best()));
    for (path, content) in contents {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        archive
            .append_data(&mut header, path, &*content)
            .expect("written");
    }
    archive
        .into_inner()
        .and_then(GzEncoder::finish)
        .expect("written");
}
