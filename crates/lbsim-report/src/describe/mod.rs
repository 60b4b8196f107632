//! The words and the tables that the screen, the figure, the HTML report and the page share.

pub mod assertions;
pub mod commands;
pub mod experiments;
mod handling;
pub mod heading;
pub mod headline;
pub mod labels;
pub mod notes;
pub mod periods;
pub mod scenario;
pub mod slo;
pub mod slow_runs;
pub mod tables;
pub mod trace;

use sim_core::util::format::unique;

/// Formats the lowest and the highest of `values`: `30 s to 42 s`, or one text if they read the same.
/// Returns `None` if there are no values.
fn span(values: impl IntoIterator<Item = f64>, format: impl Fn(f64) -> String) -> Option<String> {
    let ends = values.into_iter().map(|value| [value; 2]);
    let ends = ends.reduce(|[low, high], [value, _]| [low.min(value), high.max(value)])?;
    Some(unique(ends.map(format).into_iter()).join(" to "))
}

/// Returns the value that all of `values` have, if there is one.
pub(crate) fn common<T: PartialEq>(values: impl IntoIterator<Item = T>) -> Option<T> {
    let mut values = values.into_iter();
    let first = values.next()?;
    values.all(|value| value == first).then_some(first)
}

/// Groups the indices below `count` by their `key`, in the order of appearance.
fn group_indices<K: PartialEq>(count: usize, key: impl Fn(usize) -> K) -> Vec<Vec<usize>> {
    let keys: Vec<K> = (0..count).map(key).collect();
    let having = |key: &K| (0..count).filter(|index| keys[*index] == *key).collect();
    unique(keys.iter()).into_iter().map(having).collect()
}
