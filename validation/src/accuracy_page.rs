//! Keeps the documented accuracy equal to what the tests simulate.

use std::fs;
use std::sync::Mutex;

use crate::ROOT;
use crate::scope::{is_complete, is_update};

/// The page that describes every experiment, with the generated tables.
pub const RECORD: &str = "validation/RESULTS.md";
/// The page that draws the conclusions from [`RECORD`].
pub const SUMMARY: &str = "docs/explanation/accuracy.md";

/// Tests run concurrently, and each may rewrite the page.
static PAGE_LOCK: Mutex<()> = Mutex::new(());

fn read(page: &str) -> String {
    fs::read_to_string(format!("{ROOT}/{page}")).expect(page)
}

/// Returns whether the tests simulate all recorded runs instead of a sample. An update needs all.
pub fn simulates_all_runs() -> bool {
    is_complete() || is_update()
}

/// Compares the lines after `<!-- table: NAME -->` in [`RECORD`] with `lines`, which are only a
/// sample unless [`simulates_all_runs`]. With `LBSIM_UPDATE`, it replaces them.
pub fn check_table(name: &str, lines: &[String]) {
    let guard = PAGE_LOCK.lock();
    let page = read(RECORD);
    let start = format!("<!-- table: {name} -->\n\n");
    let end = "\n<!-- end -->";
    let (before, rest) = page.split_once(&start).expect(&start);
    let (table, after) = rest.split_once(end).expect(end);
    if is_update() {
        let page = [before, &start, &lines.join("\n"), "\n", end, after].concat();
        return fs::write(format!("{ROOT}/{RECORD}"), page).expect("a writable page");
    }
    drop(guard);
    let shown: Vec<&str> = table.lines().collect();
    let mut missing = lines.to_vec();
    missing.retain(|line| !shown.contains(&line.as_str()));
    assert!(
        missing.is_empty() && (shown == lines || !simulates_all_runs()),
        "The table `{name}` in {RECORD} is stale. Run `cargo xtask bless`. It lacks {missing:#?}"
    );
}

/// Asserts that each of `pages` has the text `claim`.
pub fn assert_quoted(claim: &str, pages: &[&str]) {
    for page in pages {
        let guard = PAGE_LOCK.lock();
        let text = read(page).split_whitespace().collect::<Vec<_>>().join(" ");
        drop(guard);
        assert!(text.contains(claim), "{page} should say `{claim}`");
    }
}
