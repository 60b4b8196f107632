//! Tests that a results directory from someone else cannot change any file outside it.

use std::fs;
use std::os::unix::fs::symlink;

use lbsim_runner::store::LOCK_FILE;
use serde_json::{Value, json};

use crate::support::sandbox::{Sandbox, files};

const FLEET: &str = "--servers 2 --rate 20/s --duration 2s --policy random --replications 1";

/// Returns a sandbox with results in `out`, and the user's file `mine`.
fn sandbox_with_results() -> Sandbox {
    let sandbox = Sandbox::with_files(&[("mine", "mine")]);
    sandbox.run_quietly(&format!("run {FLEET} --out out"));
    sandbox
}

/// Replaces the file `name` with a symbolic link to `target`.
fn link(sandbox: &Sandbox, name: &str, target: &str) {
    let _ = fs::remove_file(sandbox.path(name));
    symlink(target, sandbox.path(name)).expect("linked");
}

#[test]
fn a_linked_file_is_replaced() {
    let sandbox = sandbox_with_results();
    for (name, target) in [
        ("figure.svg", "../mine"),
        ("points.csv", "../missing"),
        ("report.html", ".."),
    ] {
        link(&sandbox, &format!("out/{name}"), target);
    }
    sandbox.run_quietly("sweep out");
    let results = files(&sandbox.path("out"));
    assert!(!results.iter().any(|path| path.is_symlink()));
    for command in ["run", "sweep --shard 0/2", "sweep"] {
        // The linked manifest must still be readable, or else the directory is refused.
        fs::copy(sandbox.path("out/manifest.json"), sandbox.path("copy")).expect("copied");
        fs::rename(sandbox.path("copy"), sandbox.path("mine")).expect("renamed");
        let mine = sandbox.read("mine");
        for path in results.iter().filter(|path| path.is_file()) {
            link(&sandbox, &path.to_string_lossy(), "../mine");
        }
        sandbox.run_quietly(&format!("{command} {FLEET} --out out"));
        assert_eq!(sandbox.read("mine"), mine, "{command}");
    }
    let mut written = results.iter().filter(|path| !path.ends_with(LOCK_FILE));
    assert!(!written.any(|path| path.is_symlink()));
    assert!(!sandbox.path("missing").exists());
}

#[test]
fn a_linked_journal_is_refused() {
    let sandbox = sandbox_with_results();
    fs::rename(sandbox.path("out/journal"), sandbox.path("other")).expect("moved");
    let before = (
        files(&sandbox.path("other")),
        sandbox.read("out/manifest.json"),
    );
    for target in ["../other", "../missing"] {
        link(&sandbox, "out/journal", target);
        for command in [
            format!("run {FLEET} --seed 2 --out out"),
            format!("sweep {FLEET} --shard 0/2 --out out"),
            "sweep out".to_owned(),
        ] {
            sandbox.assert_rejects(&command, "`out/journal` is a symbolic link");
        }
    }
    assert_eq!(
        (
            files(&sandbox.path("other")),
            sandbox.read("out/manifest.json")
        ),
        before
    );
}

#[test]
fn a_manifest_removes_only_files_of_its_directory() {
    let sandbox = sandbox_with_results();
    sandbox.write("out/old.csv", "");
    link(&sandbox, "out/up", "..");
    link(&sandbox, "out/linked.csv", "../mine");
    let mut manifest: Value =
        serde_json::from_str(&sandbox.read("out/manifest.json")).expect("JSON");
    manifest["files"] = json!([
        "up/mine",
        "../mine",
        sandbox.path("mine"),
        "linked.csv",
        "old.csv"
    ]);
    sandbox.write("out/manifest.json", &manifest.to_string());
    sandbox.run_quietly(&format!("run {FLEET} --out out"));
    assert_eq!(sandbox.read("mine"), "mine");
    assert!(!sandbox.path("out/old.csv").exists());
}

#[test]
fn without_a_readable_manifest_no_file_is_replaced() {
    let sandbox = sandbox_with_results();
    sandbox.write("out/manifest.json", "damaged");
    sandbox.assert_rejects(
        &format!("run {FLEET} --out out"),
        "no readable manifest.json",
    );
    // As the error recommends, the journal alone is accepted.
    fs::create_dir(sandbox.path("new")).expect("created");
    fs::rename(sandbox.path("out/journal"), sandbox.path("new/journal")).expect("moved");
    sandbox.run_quietly(&format!("run {FLEET} --out new"));
    assert_eq!(sandbox.read("new/cost.csv"), sandbox.read("out/cost.csv"));

    fs::create_dir_all(sandbox.path("paper/journal/drafts")).expect("created");
    sandbox.write("paper/journal/notes.jsonl", "[\"a\",\"b\",1]\n");
    sandbox.write("paper/figure.svg", "mine");
    for command in ["run", "sweep"] {
        let command = format!("{command} {FLEET} --out paper");
        sandbox.assert_rejects(&command, "contains files that lbsim did not write");
    }
    assert_eq!(sandbox.read("paper/figure.svg"), "mine");
}

#[test]
fn a_link_that_the_user_names_is_followed() {
    let sandbox = Sandbox::with_files(&[("log.csv", ""), ("fleet.toml", "")]);
    fs::create_dir(sandbox.path("out")).expect("created");
    for name in ["out", "log.csv", "fleet.toml"] {
        link(&sandbox, &format!("to-{name}"), name);
    }
    sandbox.run_quietly(&format!("run {FLEET} --out to-out --log to-log.csv"));
    sandbox.stdout("new to-fleet.toml --force");
    for name in ["out/points.csv", "log.csv", "fleet.toml"] {
        assert!(!sandbox.read(name).is_empty(), "{name}");
    }
}
