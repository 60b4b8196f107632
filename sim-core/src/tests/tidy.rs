//! Rules of the source tree that no lint knows.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

/// The folders of a crate, floor by floor from the lowest. A folder uses lower floors only.
const FLOORS: [(&str, &[&[&str]]); 3] = [
    (
        "sim-core/src/",
        &[
            &["base"],
            &["document", "messages"],
            &["model"],
            &["policy"],
            &["config"],
            &["server", "node"],
            &["engine"],
            &["report"],
            &["reference", "tests"],
        ],
    ),
    (
        "sim-cli/render/src/",
        &[
            &["format"],
            &["wizard"],
            &["text"],
            &["json"],
            &["drill"],
            &["html"],
        ],
    ),
    ("sim-cli/src/", &[&["terminal"], &["server"], &["commands"]]),
];

/// What may not be used although it is lower: servers know nothing of load balancers.
const HIDDEN: [(&str, &str); 1] = [("server", "policy")];

/// The model is a function of scenario and seed, prints nothing, and says why something cannot fail.
const BANNED: [&str; 5] = ["std::fs", "std::env", "println!", "dbg!", ".unwrap()"];

/// Unfinished, or a test that does not run. Spelt apart for this file.
const UNFINISHED: [&str; 4] = [
    concat!("todo", "!("),
    concat!("unimple", "mented!("),
    concat!("FIX", "ME"),
    concat!("#[", "ignore"),
];

/// What may stand at the root. Results of a command that was tried there do not.
const ROOT: &str = ".cargo .ci .github .gitignore ARCHITECTURE.md CHANGELOG.md CONTRIBUTING.md Cargo.lock Cargo.toml LICENSE-APACHE LICENSE-MIT README.md \
                    bench-harness clippy.toml data deny.toml docs notebooks sim-cli sim-core xtask";

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("a workspace")
}

/// All Rust files of the workspace, by path from its root.
fn sources() -> BTreeMap<String, String> {
    let root = root();
    let crates = ["sim-core", "bench-harness", "sim-cli", "xtask"];
    let mut folders = crates.map(|name| root.join(name)).to_vec();
    let mut found = BTreeMap::new();
    while let Some(folder) = folders.pop() {
        let entries = fs::read_dir(folder).expect("a folder");
        for path in entries.map(|entry| entry.expect("a file").path()) {
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let name = path.strip_prefix(root).expect("a file of the workspace");
                let name = name.to_str().expect("a plain name").to_owned();
                found.insert(name, fs::read_to_string(&path).expect("a text"));
            }
        }
    }
    found
}

/// Number and text of the lines that are neither comments nor inline tests.
fn product(source: &str) -> impl Iterator<Item = (usize, &str)> {
    let starts = ["\n#[cfg(test)]\nmod ", "\n#[cfg(test)]\npub(crate) mod "];
    let tests = starts
        .iter()
        .filter_map(|start| source.find(start))
        .min()
        .unwrap_or(source.len());
    let lines = (1..).zip(source[..tests].lines());
    lines.filter(|(_, line)| !line.trim_start().starts_with("//"))
}

#[test]
fn sources_keep_the_rules() {
    let sources = sources();
    let modules: BTreeSet<&str> = sources
        .values()
        .flat_map(|source| source.split("mod ").skip(1))
        .filter_map(|rest| rest.split_once(';').map(|(name, _)| name))
        .collect();
    let mut wrong = Vec::new();
    for (path, source) in &sources {
        let name = path
            .rsplit('/')
            .next()
            .expect("a name")
            .trim_end_matches(".rs");
        if !source.starts_with("//! ") {
            wrong.push(format!("{path} does not say what it is"));
        }
        if let Some(word) = UNFINISHED.iter().find(|word| source.contains(**word)) {
            wrong.push(format!("{path} has {word}"));
        }
        if path.contains("/src/")
            && !["lib", "main", "mod"].contains(&name)
            && !modules.contains(name)
        {
            wrong.push(format!("{path} is never compiled"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn only_the_project_stands_at_the_root() {
    let listed = Command::new("git")
        .arg("ls-files")
        .current_dir(root())
        .output();
    let listed = String::from_utf8(listed.map(|output| output.stdout).unwrap_or_default());
    let listed = listed.expect("plain names");
    let names = listed.lines().filter_map(|path| path.split('/').next());
    let strays: BTreeSet<&str> = names
        .filter(|name| !ROOT.split(' ').any(|own| own == *name))
        .collect();
    assert!(strays.is_empty(), "{strays:?}");
}

#[test]
fn folders_use_lower_floors_only() {
    let mut wrong = Vec::new();
    for (path, source) in &sources() {
        let of_crate = FLOORS
            .iter()
            .find_map(|(own, floors)| Some((path.strip_prefix(own)?, floors)));
        let Some((inside, floors)) = of_crate else {
            continue;
        };
        let Some((folder, file)) = inside.split_once('/') else {
            continue;
        };
        let floor = |folder: &str| floors.iter().position(|floor| floor.contains(&folder));
        let is_test = ["tests.rs", "fixture.rs", "goodness.rs"]
            .iter()
            .any(|end| file.ends_with(end));
        if folder == "tests" || is_test {
            continue;
        }
        if floor(folder).is_none() {
            wrong.push(format!("{path} stands on no floor"));
        }
        for (number, line) in product(source) {
            for used in line.split("crate::").skip(1) {
                let used = used
                    .split(|c: char| !c.is_ascii_lowercase())
                    .next()
                    .expect("a name");
                let pair = (folder, used);
                let is_lower = floor(used) < floor(folder) && !HIDDEN.contains(&pair);
                if used != folder && floor(used).is_some() && !is_lower {
                    wrong.push(format!("{path}:{number}: {folder} uses {used}"));
                }
            }
            let banned = BANNED.iter().filter(|_| path.starts_with("sim-core"));
            if let Some(banned) = banned.into_iter().find(|banned| line.contains(**banned)) {
                wrong.push(format!("{path}:{number}: {banned}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
