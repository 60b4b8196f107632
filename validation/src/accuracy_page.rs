//! Keeps the tables and the marked values of the docs equal to what the tests compute.

use std::fs;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::ROOT;
use crate::scope::{is_complete, is_update};

/// The page that describes every experiment, with the generated tables.
pub const RECORD: &str = "validation/RESULTS.md";
/// The page that draws the conclusions from [`RECORD`].
pub const SUMMARY: &str = "docs/explanation/accuracy.md";
/// The page that repeats the headline figures.
pub const README: &str = "README.md";

static PAGE_LOCK: Mutex<()> = Mutex::new(());

/// Keeps other tests from rewriting a page until the guard is dropped. Tests run concurrently, so hold the guard
/// from reading a page until writing it.
pub fn lock_pages() -> MutexGuard<'static, ()> {
    // A test that fails while it holds the lock must not fail the other tests.
    PAGE_LOCK.lock().unwrap_or_else(PoisonError::into_inner)
}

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
    let guard = lock_pages();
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

/// Compares the text between `<!-- value: NAME -->` and `<!-- /value -->` in `page` with `value`. With
/// `LBSIM_UPDATE`, it replaces that text. `page` is relative to the root of the repository.
///
/// In Markdown, a line that starts with a comment ends the paragraph, so put a word before the marker.
pub fn check_value(page: &str, name: &str, value: &str) {
    let guard = lock_pages();
    let text = read(page);
    let Some(current) = replace_value(&text, name, value) else {
        panic!("{page} must mark exactly one value as `{name}`");
    };
    if is_update() {
        if current != text {
            fs::write(format!("{ROOT}/{page}"), current).expect("a writable page");
        }
        return;
    }
    drop(guard);
    assert!(
        current == text,
        "The value `{name}` in {page} is now `{value}`. Run `cargo xtask bless`."
    );
}

/// Returns `text` with `value` at the place that is marked with `name`, or `None` unless there is exactly one.
fn replace_value(text: &str, name: &str, value: &str) -> Option<String> {
    let start = format!("<!-- value: {name} -->");
    let end = "<!-- /value -->";
    let (before, rest) = text.split_once(&start)?;
    let (shown, after) = rest.split_once(end)?;
    // Without its own end, a value would extend over the text up to the end of the next value.
    if shown.contains("<!--") || after.contains(&start) {
        return None;
    }
    Some([before, &start, value, end, after].concat())
}

#[cfg(test)]
mod tests {
    use super::replace_value;

    fn mark(name: &str, value: &str) -> String {
        format!("{name} has <!-- value: {name} -->{value}<!-- /value --> ms. ")
    }

    #[test]
    fn a_value_counts_only_at_its_own_place() {
        let page = mark("random", "95") + &mark("adaptive", "632");
        assert_eq!(replace_value(&page, "random", "95"), Some(page.clone()));

        let swapped = mark("random", "632") + &mark("adaptive", "632");
        assert_eq!(replace_value(&page, "random", "632"), Some(swapped));
    }

    #[test]
    fn a_missing_repeated_or_open_marker_is_refused() {
        let repeated = mark("random", "1").repeat(2);
        let open = format!("<!-- value: random -->1 {}", mark("adaptive", "2"));
        for page in [mark("adaptive", "2"), repeated, open] {
            assert_eq!(replace_value(&page, "random", "1"), None, "{page}");
        }
    }
}
