//! Checks that every repository file that a Markdown file names exists.
//!
//! A link must resolve relative to its document. A path in text or code may be shortened to its
//! last components: `engine/spawn.rs` names `sim-core/src/engine/spawn.rs`.

use std::fs;
use std::path::Path;

use crate::repository::{GENERATED, ROOT, repository_paths};

/// A word with one of these extensions is a file name.
const EXTENSIONS: [&str; 19] = [
    "css", "csv", "html", "ipynb", "js", "json", "jsonl", "lock", "md", "png", "py", "rs", "sh",
    "svg", "toml", "tsv", "txt", "yaml", "yml",
];

/// File names in the documentation that are not in the repository on purpose.
const EXTERNAL: &[&str] = &[
    // A product, not a file.
    "Node.js",
    // Files of other projects.
    "_stats_history.csv",
    "router_args.py",
    // Files that lbsim writes.
    "cost.csv",
    "decisions.csv",
    "events.csv",
    "periods.csv",
    "quantiles.csv",
    "figure.svg",
    "manifest.json",
    "original-report.html",
    "balancers.csv",
    "paired.csv",
    "points.csv",
    "server_series.csv",
    "servers.csv",
    "timeseries.csv",
    "validation.csv",
    "DIR/validation.csv",
    // Examples of a user's files.
    "access.csv",
    "ranking.toml",
    "p99.svg",
    "app.jsonl",
    "broadcast.toml",
    "tokens.toml",
    "lbsim/Cargo.lock",
    "lbsim/sim-cli/examples/idle_tokens.rs",
    "cache.toml",
    "classes.toml",
    "check.toml",
    "main.toml",
    "pr.toml",
    "mine.toml",
    "mixed.toml",
    "my-fleet.toml",
    "my-sweep.toml",
    "proxies.toml",
    "report.html",
    "requests.csv",
    "shop.toml",
    "web.toml",
    // Files of other projects.
    "doc/configuration.txt",
    "log-format.md",
    "scheduler.json",
];

/// Documents of which only the links are checked. The policy reference cites the source files of other
/// projects.
const LINKS_ONLY: [&str; 1] = ["docs/reference/policies.md"];

/// Returns the targets of the links and images in a document, without URLs and fragments.
fn link_targets(text: &str) -> impl Iterator<Item = &str> {
    let targets = text
        .split("](")
        .skip(1)
        .filter_map(|rest| rest.split([')', '#']).next());
    targets.filter(|target| !target.is_empty() && !target.contains("://"))
}

/// Returns the words of a document that name a path but match none of `paths`. A word names a path
/// if it has a known extension, or if it starts with a top-level directory and a slash.
fn missing_paths<'t>(text: &'t str, paths: &[String]) -> Vec<&'t str> {
    let words = text.split(|c: char| c.is_whitespace() || "`\"'()[],;|=#".contains(c));
    let words = words.map(|word| word.trim_matches('*').trim_end_matches(['.', ':', '?']));
    let is_missing = |word: &&str| {
        let path = word
            .trim_start_matches("../")
            .trim_start_matches("./")
            .trim_end_matches('/');
        let has_extension = path
            .rsplit_once('.')
            .is_some_and(|(stem, extension)| !stem.is_empty() && EXTENSIONS.contains(&extension));
        let first = path.split_once('/').map(|(first, _)| first);
        let is_from_root = first.is_some_and(|first| paths.contains(&format!("/{first}")));
        let is_generated = first.is_some_and(|first| GENERATED.contains(&first));
        // URLs, and patterns such as `<policy>.csv`.
        let is_literal = !path.contains([':', '<', '*', '{', '$']);
        let suffix = format!("/{path}");
        (has_extension || is_from_root)
            && is_literal
            && !is_generated
            && !EXTERNAL.contains(&path)
            && !paths.iter().any(|known| known.ends_with(&suffix))
    };
    words.filter(is_missing).collect()
}

#[test]
fn every_file_that_the_docs_name_exists() {
    let paths = repository_paths();
    let is_markdown = |path: &&String| Path::new(path).extension() == Some("md".as_ref());
    let documents: Vec<&str> = paths
        .iter()
        .filter(is_markdown)
        .map(|path| &path[1..])
        .collect();
    assert!(
        documents.contains(&"docs/explanation/consistency.md"),
        "{documents:?}"
    );
    let mut problems = Vec::new();
    for document in documents {
        let file = Path::new(ROOT).join(document);
        let text = fs::read_to_string(&file).unwrap();
        let broken = link_targets(&text).filter(|target| !file.with_file_name(target).exists());
        problems.extend(broken.map(|target| format!("{document} links to {target}")));
        if !LINKS_ONLY.contains(&document) {
            let missing = missing_paths(&text, &paths).into_iter();
            problems.extend(missing.map(|path| format!("{document} names {path}")));
        }
    }
    assert!(
        problems.is_empty(),
        "These files do not exist. Fix the name, or add it to EXTERNAL in {}:\n{}",
        file!(),
        problems.join("\n"),
    );
}

#[test]
fn missing_files_in_the_docs_are_detected() {
    let paths = [
        "/data",
        "/data/sweeps",
        "/data/sweeps/scale.toml",
        "/src/lazy_heap.rs",
    ];
    let text = "See `sweeps/scale.toml`, ../data/sweeps/ and **lazy_heap.rs**. Not `heap.rs`, \
                data/old, [text](old/scale.toml#top) or gone.py. These are no repository files: \
                out/x.csv, `<name>.csv`, https://example.com/a.md, req/s, `.py`, points.csv.";
    let missing = missing_paths(text, &paths.map(String::from));
    assert_eq!(
        missing,
        ["heap.rs", "data/old", "old/scale.toml", "gone.py"]
    );
    let links: Vec<&str> = link_targets("[a](b.md#c) ![d](e.svg) [f](#g) [h](http://i)").collect();
    assert_eq!(links, ["b.md", "e.svg"]);
}
