//! Enumerates the combinations of the axes of a sweep, and applies the `include`, `exclude` and
//! `baseline` rules to them.
//!
//! Combinations are numbered like the iterations of nested loops: the last axis changes fastest.
//! Points are listed in the order of their combinations.

use std::collections::{BTreeMap, BTreeSet};

use sim_core::config::{ConfigError, ErrorMessage};

use super::{PointRule, SweepFile};
use crate::plan::PlannedPoint;
use crate::study::POLICY;
use crate::sweep::changes::{Change, sweep_error};
use crate::util::error::ConfigResult;

/// A sweep with more combinations than this is rejected as a likely mistake.
const MAX_COMBINATIONS: u64 = 1_000_000;
/// The maximum number of points that an error message gives as examples.
const MAX_EXAMPLES: usize = 5;

/// How to evaluate a rule's condition on `policy` for a point.
#[derive(Clone, Copy)]
pub(crate) enum PolicyMatch<'a> {
    /// The point's policy has this label, which the condition must list.
    Label(&'a str),
    /// The point's policy is not known yet, and the condition counts as met.
    Any,
    /// The point's policy is not known yet, and the condition counts as not met.
    Never,
}

impl PolicyMatch<'_> {
    /// Returns whether the point's policy meets a condition that lists the `wanted` labels.
    fn is_among(self, wanted: &[&str]) -> bool {
        match self {
            Self::Label(label) => wanted.contains(&label),
            Self::Any => true,
            Self::Never => false,
        }
    }
}

impl SweepFile {
    /// Returns the combinations in `only`, or else all of them. Fails if the sweep has too many.
    pub(crate) fn combinations(&self, only: Option<&BTreeSet<u64>>) -> ConfigResult<Vec<u64>> {
        let count = self.combination_count()?;
        Ok(match only {
            Some(only) => only.range(..count).copied().collect(),
            None => (0..count).collect(),
        })
    }

    /// Returns the number of combinations, or an error if there are too many.
    fn combination_count(&self) -> ConfigResult<u64> {
        let lengths = self
            .axes
            .iter()
            .map(|axis| axis.keys[0].values.len() as u64);
        let product = lengths.clone().try_fold(1_u64, u64::checked_mul);
        product
            .filter(|product| *product <= MAX_COMBINATIONS)
            .ok_or_else(|| {
                let lengths: Vec<String> = lengths.map(|length| length.to_string()).collect();
                let message =
                    ErrorMessage::new(format!("{} combinations are too many", lengths.join(" x ")))
                        .allowed(format!("up to {MAX_COMBINATIONS}"))
                        .help("vary keys together with [[zip]], or split the sweep");
                let place = self.keys().next().map(Change::location);
                vec![sweep_error("axes", place, message)]
            })
    }

    /// Returns, for each axis, the index of its value in a combination.
    pub fn value_indices(&self, combination: u64) -> Vec<usize> {
        let mut rest = combination as usize;
        let mut values = vec![0; self.axes.len()];
        for (value, axis) in values.iter_mut().zip(&self.axes).rev() {
            let length = axis.keys[0].values.len();
            (*value, rest) = (rest % length, rest / length);
        }
        values
    }

    /// Returns the values that identify a combination in the results, as pairs such as
    /// `("balancers.count", "4")`. There is one pair for each of [`Self::shown_keys`].
    pub fn coordinates(&self, combination: u64) -> impl Iterator<Item = (&str, &str)> {
        self.axes
            .iter()
            .zip(self.value_indices(combination))
            .flat_map(|(axis, value)| {
                axis.shown_keys()
                    .map(move |key| (key.key.as_str(), key.values[value].label.as_str()))
            })
    }

    /// Returns the labels of the policies in a combination, or `None` if no axis varies the policy.
    /// `values` holds the index of the combination's value on each axis.
    pub(crate) fn policies(&self, values: &[usize]) -> Option<&[String]> {
        let mut axes = self.axes.iter().zip(values);
        axes.find_map(|(axis, value)| axis.policies.as_ref()?.get(*value).map(Vec::as_slice))
    }

    /// Returns whether a point meets all conditions of `rule`. `value_indices` holds the index of the
    /// point's value on each axis.
    pub(crate) fn matches(
        &self,
        rule: &PointRule,
        value_indices: &[usize],
        policy: PolicyMatch<'_>,
    ) -> bool {
        rule.conditions
            .iter()
            .all(|condition| self.meets(condition, value_indices, policy))
    }

    /// Returns whether a point has one of the values that `condition` lists for its key.
    fn meets(&self, condition: &Change, value_indices: &[usize], policy: PolicyMatch<'_>) -> bool {
        let wanted = condition.labels();

        // A condition on `policy` can name either the point's policy or a value of an axis, so a
        // mismatch here does not decide.
        if condition.key == POLICY && policy.is_among(&wanted) {
            return true;
        }

        for (axis, &index) in self.axes.iter().zip(value_indices) {
            for change in &axis.keys {
                if change.key == condition.key
                    && wanted.contains(&change.values[index].label.as_str())
                {
                    return true;
                }
            }
        }
        false
    }

    /// Returns whether the `include` and `exclude` rules keep a point. If `policy` is `None`,
    /// returns whether the rules could keep the combination `values` with some policy.
    pub(crate) fn keeps(&self, values: &[usize], policy: Option<&str>) -> bool {
        let any_matches = |rules: &[PointRule], if_unknown| {
            let policy = policy.map_or(if_unknown, PolicyMatch::Label);
            rules.iter().any(|rule| self.matches(rule, values, policy))
        };
        (self.include.is_empty() || any_matches(&self.include, PolicyMatch::Any))
            && !any_matches(&self.exclude, PolicyMatch::Never)
    }

    /// Gives each point the other point that it is compared with, as the `baseline` rule of the
    /// sweep selects. If the rule names the policy `random`, for example, each point is compared
    /// with `random` under the same settings.
    ///
    /// # Errors
    /// Fails if the rule is ambiguous. Also fails if the rule matches no point, unless
    /// [`Self::is_narrowed`] is set.
    pub(crate) fn set_baselines(&self, points: &mut [PlannedPoint]) -> ConfigResult<()> {
        let Some(rule) = &self.baseline else {
            return Ok(());
        };
        let names_policy = rule.condition_on(POLICY).is_some_and(|condition| {
            let labels = condition.labels();
            points
                .iter()
                .any(|point| labels.contains(&point.label.as_str()))
        });

        // Identifies the points that share a baseline: they agree on every axis that the rule does
        // not name, and on the policy unless the rule names one.
        let group_key = |point: &PlannedPoint| {
            let free_values = self.values_outside_rule(rule, point.combination);
            let policy = (!names_policy).then_some(point.position);
            (free_values, policy)
        };

        let mut baselines = BTreeMap::new();
        for (number, point) in points.iter().enumerate() {
            let values = self.value_indices(point.combination);
            if !self.matches(rule, &values, PolicyMatch::Label(&point.label)) {
                continue;
            }

            let earlier_match = baselines.insert(group_key(point), number);
            if earlier_match.is_some() {
                let message = ErrorMessage::new("matches several points")
                    .help("also name the other keys of its [[zip]]");
                return Err(vec![sweep_error("baseline", Some(&rule.location), message)]);
            }
        }
        if baselines.is_empty() && !self.is_narrowed {
            return Err(vec![self.unmatched_baseline_error(rule, points)]);
        }

        for point in points {
            point.baseline = baselines.get(&group_key(point)).copied();
        }
        Ok(())
    }

    /// Returns the value indices of `combination` on the axes that `rule` does not name.
    fn values_outside_rule(&self, rule: &PointRule, combination: u64) -> Vec<usize> {
        let mut values = Vec::new();
        for (axis, value) in self.axes.iter().zip(self.value_indices(combination)) {
            let is_named = axis
                .keys
                .iter()
                .any(|varied| rule.condition_on(&varied.key).is_some());
            if !is_named {
                values.push(value);
            }
        }
        values
    }

    /// Creates the error for a `baseline` rule that matches no point, with rules that would match.
    fn unmatched_baseline_error(&self, rule: &PointRule, points: &[PlannedPoint]) -> ConfigError {
        let mut matching_rules = BTreeSet::new();
        for point in points {
            let conditions: Vec<String> = self
                .coordinates(point.combination)
                .filter(|(key, _)| *key != POLICY)
                .chain([(POLICY, point.label.as_str())])
                .filter(|(key, _)| rule.condition_on(key).is_some())
                .map(|(key, label)| format!("{key} = {label}"))
                .collect();
            matching_rules.insert(conditions.join(" and "));
        }

        let examples: Vec<String> = matching_rules.into_iter().take(MAX_EXAMPLES).collect();
        let message = ErrorMessage::new("matches no combination of the sweep")
            .allowed(format!("for example {}", examples.join(", or ")));
        sweep_error("baseline", Some(&rule.location), message)
    }
}

impl PointRule {
    fn condition_on(&self, key: &str) -> Option<&Change> {
        self.conditions
            .iter()
            .find(|condition| condition.key == key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variant_stands_for_the_other_keys_of_its_zip() {
        let text = "axes.a = [0, 1]\n[[zip]]\nb = [2, 3]\nvariant = ['old', 'new']\n";
        let (file, _) = SweepFile::parse(text).expect("TOML");
        let shown: Vec<_> = file.coordinates(1).collect();
        assert_eq!(shown, [("a", "0"), ("variant", "new")]);
    }

    #[test]
    fn points_are_those_of_nested_loops() {
        let text = "axes.a = [0, 1, 2]\n[[zip]]\nb = [0, 1, 2, 3]\nc = [5, 5, 6, 7]\n\
                    [[include]]\na = [0, 1]\n[[include]]\nb = 3\n\
                    [[exclude]]\na = 1\nc = [5, 7]\n[[exclude]]\na = 0\nb = 2\n";
        let (file, _) = SweepFile::parse(text).expect("TOML");
        let mut expected = Vec::new();
        for a in 0..3_usize {
            for b in 0..4_usize {
                let c = [5, 5, 6, 7][b];
                if (a < 2 || b == 3) && !(a == 1 && c != 6) && !(a == 0 && b == 2) {
                    expected.push(format!("a{a} b{b} c{c}"));
                }
            }
        }
        let actual: Vec<String> = (0..file.combination_count().expect("few"))
            .filter(|combination| file.keeps(&file.value_indices(*combination), None))
            .map(|combination| {
                let keys = file
                    .coordinates(combination)
                    .map(|(key, text)| format!("{key}{text}"));
                keys.collect::<Vec<_>>().join(" ")
            })
            .collect();
        assert_eq!(actual, expected);
    }
}
