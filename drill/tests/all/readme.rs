//! Checks that the commands in the drill's README and `docs/` work and print the output shown there.

use std::path::Path;

use rayon::prelude::*;

use crate::documented_commands::{Program, follow, pages};

/// The page whose commands take only seconds, so that every test run compares their output.
const FAST_PAGE: &str = "tutorial.md";

/// A command of `lbsim` keeps the name of the program, as [`crate::find_program`] expects.
const PROGRAMS: Program = Program {
    arguments: |line| {
        if line.starts_with("lbsim ") {
            return Some(line);
        }
        let installed = line.strip_prefix("lbsim-drill ");
        installed.or(line.strip_prefix("cargo run --release -p lbsim-drill -- "))
    },
    shorten: |arguments, _| {
        let words: Vec<&str> = arguments.split_whitespace().collect();
        match words[..] {
            ["lbsim", "new", ..] | ["list", ..] | ["import", "--queries", _] => {
                Some(arguments.to_owned())
            }
            _ => None,
        }
    },
};

/// A campaign also runs each command that has an excerpt in full, and compares its output.
#[test]
fn documented_commands_work() {
    let is_campaign = std::env::var_os("LBSIM_CAMPAIGN").is_some();
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut paths = pages(&root.join("docs"));
    // The generated reference shows placeholders such as `<FILE>`, and has its own tests.
    paths.retain(|path| !path.starts_with(root.join("docs/reference")));
    paths.push(root.join("README.md"));
    let follow_page =
        |path: &Path| follow(path, &PROGRAMS, is_campaign || path.ends_with(FAST_PAGE));
    let commands: usize = paths.par_iter().map(|path| follow_page(path)).sum();
    assert!(commands >= 20, "only {commands} commands were found");
}
