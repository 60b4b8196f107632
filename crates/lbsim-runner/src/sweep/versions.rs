//! Compares several scenario files, such as the versions before and after a change.
//!
//! The files are the first axis of the sweep, and the first file is the baseline of the others.

use std::path::Path;

use serde::{Deserialize, Serialize};
use sim_core::config::is_valid_name;
use sim_core::settings::Value;

use super::changes::VARIANT;
use super::file::{Axis, SweepFile};
use crate::plan::PlannedPoint;
use crate::study::Document;
use crate::util::error::ConfigResult;

/// The most characters that each of two labels contributes to the name of a sweep.
const MAX_NAME_CHARS: usize = 30;

/// One of the scenario files that a command compares.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The name of the file in the results, such as `main`.
    pub label: String,
    /// The path of the file, from the directory of the first file.
    pub path: String,
    /// The text of the file.
    pub text: String,
}

impl Version {
    /// Parses the file. The other files that it names get paths from the directory of the first file.
    pub(super) fn parse(&self) -> ConfigResult<Document> {
        let path = Path::new(&self.path);
        let mut document = Document::parse(&self.text, &[])?.named_after(path);
        for (key, name) in document.list_files() {
            let moved = path.with_file_name(&name).to_string_lossy().into_owned();
            if moved != name {
                document.set([(key, moved.into())]);
            }
        }
        Ok(document)
    }
}

impl SweepFile {
    /// Returns the sweep whose only axis is `versions`. It has no axis if there are none.
    pub(super) fn comparing(versions: &[Version]) -> Self {
        let [first, .., last] = versions else {
            return Self::default();
        };
        let shorten = |version: &Version| -> String {
            let letters = version.label.chars().take(MAX_NAME_CHARS);
            letters
                .filter(|c| *c != '.' && is_valid_name(&c.to_string()))
                .collect()
        };
        let labels = versions.iter().map(|version| Value::from(&*version.label));
        Self {
            name: format!("{}-vs-{}", shorten(first), shorten(last)),
            axes: vec![Axis::from_values(VARIANT, labels)],
            ..Self::default()
        }
    }

    /// Compares each of `points` with the point of the first file that has the same values on the other axes, and the same
    /// policy. See [`find_baseline`] for a policy that this file lacks.
    pub(super) fn compare_with_first_version(&self, points: &mut [PlannedPoint]) {
        let Some(last) = points.last() else {
            return;
        };
        // The files vary slowest, so each file has a block of the combinations.
        let block = (last.combination + 1) / self.axes[0].keys[0].values.len() as u64;

        let find_range = |points: &[PlannedPoint], combination| {
            points.partition_point(|point| point.combination < combination)
                ..points.partition_point(|point| point.combination <= combination)
        };

        for index in 0..points.len() {
            let combination = points[index].combination;
            let [first, own] = [combination % block, combination].map(|it| find_range(points, it));
            let [first_labels, own_labels]: [Vec<&str>; 2] = [&first, &own].map(|range| {
                points[range.clone()]
                    .iter()
                    .map(|point| &*point.label)
                    .collect()
            });
            let offset = find_baseline(&points[index].label, &own_labels, &first_labels);
            points[index].baseline = Some(first.start + offset);
        }
    }
}

/// Returns the index in the policies of the `first` file with which `policy` is compared, which is one of the `own`
/// policies of its file. That is the same policy, or else the one that it replaces, or else the first.
fn find_baseline(policy: &str, own: &[&str], first: &[&str]) -> usize {
    if let Some(same) = first.iter().position(|other| *other == policy) {
        return same;
    }
    let added = own.iter().filter(|other| !first.contains(other));
    let removed = (0..first.len()).filter(|index| !own.contains(&first[*index]));
    let replaced = added.zip(removed).find(|(other, _)| **other == policy);
    replaced.map_or(0, |(_, index)| index)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_policy_is_compared_with_the_one_that_it_replaces() {
        for (own, expected) in [
            (&["c", "b", "a"][..], &[2, 1, 0][..]),
            (&["a", "b", "x"], &[0, 1, 2]),
            (&["x", "a", "y"], &[1, 0, 2]),
            (&["a", "b", "c", "x"], &[0, 1, 2, 0]),
        ] {
            let baselines = own
                .iter()
                .map(|policy| find_baseline(policy, own, &["a", "b", "c"]));
            assert_eq!(Vec::from_iter(baselines), expected, "{own:?}");
        }
    }
}
