//! Enumerates the combinations of the axes of a sweep, and applies the `include`, `exclude` and
//! `baseline` rules to them.
//!
//! Combinations are numbered like the iterations of nested loops: the last axis changes fastest.
//! Points are listed in the order of their combinations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sim_core::config::{ConfigError, ErrorMessage, Origin};
use sim_core::settings::did_you_mean;
use sim_core::util::format::unique;

use super::audit::SettingsAudit;
use super::changes::{Change, POLICY, sweep_error};
use super::file::{PointRule, SweepFile};
use crate::study::Study;
use crate::util::error::ConfigResult;

/// A sweep with more combinations than this is rejected as a likely mistake.
const MAX_COMBINATIONS: u64 = 1_000_000;
/// The maximum number of points that an error message gives as examples.
const MAX_EXAMPLES: usize = 5;
/// The maximum number of distinct scenario errors that are reported for a sweep.
const MAX_ERRORS: usize = 50;

/// A point of a sweep before it is simulated: one combination of axis values with one policy. Each
/// point becomes a row of `points.csv`.
#[derive(Clone, Debug)]
pub struct PlannedPoint {
    /// The number of the point's combination of axis values. [`SweepFile::value_indices`] decodes
    /// the number.
    pub combination: u64,
    /// The index of the point's policy in the list of policies that run with the same axis values.
    ///
    /// The index pairs a point with its baseline, unless the `baseline` rule names a policy: the
    /// second policy is compared with the second policy of the baseline, and so on.
    pub position: u32,
    /// The label of the point's policy. If the sweep runs the same policy with different settings,
    /// the label shows what differs: `two_choices(choices=3)`.
    pub label: String,
    /// The index in [`Plan::specs`](super::plan::Plan::specs) of the scenario that is simulated for
    /// this point.
    pub spec: u32,
    /// The resolved scenario file of this point. Points that share their runs can still differ in
    /// their SLO.
    pub study: Arc<Study>,
    /// The index of the baseline point that this point is compared with, or `None` if there is no
    /// such point. A baseline point refers to itself.
    pub baseline: Option<u32>,
    /// The keys that the user has set but that have no effect on this point, and the defaults that
    /// the point relies on.
    pub audit: Arc<SettingsAudit>,
}

/// How to evaluate a rule's condition on `policy` for a point.
#[derive(Clone, Copy)]
enum PolicyMatch<'a> {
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
    /// Returns the number of combinations, or an error if there are too many.
    pub(super) fn combination_count(&self) -> ConfigResult<u64> {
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
    pub(super) fn policies(&self, values: &[usize]) -> Option<&[String]> {
        let mut axes = self.axes.iter().zip(values);
        axes.find_map(|(axis, value)| axis.policies.as_ref()?.get(*value).map(Vec::as_slice))
    }

    /// Returns whether a point meets all conditions of `rule`. `value_indices` holds the index of the
    /// point's value on each axis.
    fn matches(&self, rule: &PointRule, value_indices: &[usize], policy: PolicyMatch<'_>) -> bool {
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
    pub(super) fn keeps(&self, values: &[usize], policy: Option<&str>) -> bool {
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
    pub(super) fn set_baselines(&self, points: &mut [PlannedPoint]) -> ConfigResult<()> {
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
        for (number, point) in (0..).zip(points.iter()) {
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

/// An error in the scenarios of one or more combinations.
struct RepeatedError {
    error: ConfigError,
    /// The number of combinations that have the error.
    count: usize,
    first_combination: u64,
}

/// Collects the errors in a sweep's rules and in the scenarios of its points, while the plan is
/// built. An error that occurs in several combinations is reported once.
pub(super) struct ErrorList<'f> {
    file: &'f SweepFile,
    /// Whether the `include` and `exclude` rules name only keys and values that exist. Invalid
    /// rules drop no points, so that the errors of all points are found.
    are_rules_valid: bool,
    /// The labels of all policies, including those of excluded points.
    policies: BTreeSet<String>,
    /// For each `include` rule and then each `exclude` rule, whether it has matched a point.
    used: Vec<bool>,
    /// The combinations whose scenario has been parsed.
    visited: Vec<u64>,
    scenario_errors: Vec<RepeatedError>,
}

impl<'f> ErrorList<'f> {
    /// Creates an empty list for a sweep file.
    pub fn new(file: &'f SweepFile) -> Self {
        let mut errors = Self {
            file,
            are_rules_valid: false,
            policies: BTreeSet::new(),
            used: vec![false; file.include.len() + file.exclude.len()],
            visited: Vec::new(),
            scenario_errors: Vec::new(),
        };
        let conditions = file
            .include
            .iter()
            .chain(&file.exclude)
            .flat_map(|r| &r.conditions);
        let mut axis_conditions = conditions.filter(|condition| condition.key != POLICY);
        errors.are_rules_valid = axis_conditions.all(|c| errors.check_condition("", c).is_empty());
        errors
    }

    /// Returns whether the `include` and `exclude` rules keep a point. Also records which rules
    /// match the point, so that a rule that never matches can be reported.
    pub fn keeps(&mut self, values: &[usize], policy: Option<&str>) -> bool {
        let policy_match = policy.map_or(PolicyMatch::Never, PolicyMatch::Label);
        let rules = self.file.include.iter().chain(&self.file.exclude);
        for (used, rule) in self.used.iter_mut().zip(rules) {
            *used |= self.file.matches(rule, values, policy_match);
        }
        self.policies.extend(policy.map(str::to_owned));
        !self.are_rules_valid || self.file.keeps(values, policy)
    }

    /// Returns whether the rules may keep a point of a combination, so that its scenario must be
    /// resolved. `axis_labels` holds the combination's policies, if an axis sets them.
    pub(super) fn keeps_any_policy(
        &mut self,
        values: &[usize],
        axis_labels: Option<&[String]>,
    ) -> bool {
        match axis_labels {
            // The value of the policy axis is invalid. Continue in order to report that error.
            Some([]) => true,
            Some(labels) => {
                // Visit every label, because `keeps` also records which rules match.
                let mut keeps_any = false;
                for label in labels {
                    keeps_any |= self.keeps(values, Some(label));
                }
                keeps_any
            }
            None => self.keeps(values, None),
        }
    }

    /// Records that the scenario of `combination` was parsed. `errors` is empty if the scenario is
    /// valid.
    pub fn visit(&mut self, combination: u64, errors: Vec<ConfigError>) {
        self.visited.push(combination);
        for error in errors {
            let is_same = |RepeatedError { error: known, .. }: &&mut RepeatedError| {
                known.origin == error.origin
                    && known.key == error.key
                    && (known.span == error.span || error.span.is_none())
            };
            if let Some(repeated) = self.scenario_errors.iter_mut().find(is_same) {
                repeated.count += 1;
            } else if self.scenario_errors.len() < MAX_ERRORS {
                self.scenario_errors.push(RepeatedError {
                    error,
                    count: 1,
                    first_combination: combination,
                });
            }
        }
    }

    /// Returns whether the scenario of any combination so far has an error.
    pub const fn has_scenario_errors(&self) -> bool {
        !self.scenario_errors.is_empty()
    }

    /// Returns all errors in the sweep's rules and in its scenarios. `points` is the number of
    /// points that the rules have kept.
    pub fn errors(self, points: usize) -> Vec<ConfigError> {
        let mut errors: Vec<ConfigError> = self
            .scenario_errors
            .iter()
            .map(|repeated| self.with_context(repeated))
            .collect();
        errors.extend(self.check_filter_rules());
        errors.extend(self.check_baseline_rule());

        if errors.is_empty() && points == 0 {
            errors.push(self.no_points_error());
        }

        errors
    }

    /// Returns errors for the `include` and `exclude` rules that are invalid or never matched.
    fn check_filter_rules(&self) -> Vec<ConfigError> {
        let SweepFile {
            include, exclude, ..
        } = self.file;

        let mut errors = Vec::new();
        for (rule, used) in include.iter().chain(exclude).zip(&self.used) {
            let condition_errors: Vec<ConfigError> = rule
                .conditions
                .iter()
                .flat_map(|condition| self.check_condition(&rule.path, condition))
                .collect();
            if condition_errors.is_empty() && !used && !self.file.is_narrowed {
                let message = ErrorMessage::new("matches no combination of the sweep")
                    .help("these values never occur together; remove the rule");
                errors.push(sweep_error(&rule.path, Some(&rule.location), message));
            }
            errors.extend(condition_errors);
        }
        errors
    }

    /// Returns errors unless each condition of the `baseline` rule names one existing value.
    fn check_baseline_rule(&self) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        for condition in self.file.baseline.iter().flat_map(|rule| &rule.conditions) {
            errors.extend(self.check_condition("baseline", condition));
            if condition.values.len() > 1 {
                let message =
                    ErrorMessage::new("matches several points").allowed("one value per key");
                errors.push(sweep_error("baseline", Some(condition.location()), message));
            }
        }
        errors
    }

    /// Returns the error for a sweep without points. The error points to the first rule.
    fn no_points_error(&self) -> ConfigError {
        let SweepFile {
            include, exclude, ..
        } = self.file;
        let (key, rule) = match (include.first(), exclude.first()) {
            (Some(rule), _) => ("include", Some(rule)),
            (None, Some(rule)) => ("exclude", Some(rule)),
            (None, None) => ("axes", None),
        };
        let message = ErrorMessage::new("[[include]] and [[exclude]] leave no combinations")
            .help("remove an [[exclude]] rule, or add an [[include]] rule");
        sweep_error(key, rule.map(|rule| &rule.location), message)
    }

    /// Returns the error with enough context to reproduce it.
    ///
    /// A value of one axis may be invalid only together with certain values of the other axes. The
    /// message then names the first such values, as in `(with balancers.count = 4)`.
    fn with_context(&self, repeated: &RepeatedError) -> ConfigError {
        let mut error = repeated.error.clone();
        let is_from_option = self.file.keys().any(|key| {
            !key.arguments.is_empty() && error.origin == Origin::Option(key.option.clone())
        });
        if is_from_option {
            return error;
        }

        // The other axes do not matter if every combination with the faulty value has the error.
        let faulty_value = self.find_axis_value(&error);
        let possible_count = match faulty_value {
            Some((axis, value)) => self
                .visited
                .iter()
                .filter(|&&combination| self.file.value_indices(combination)[axis] == value)
                .count(),
            None => self.visited.len(),
        };
        if repeated.count >= possible_count {
            return error;
        }

        let faulty_axis = faulty_value.map(|(axis, _)| axis);
        let context = self.describe_axes(repeated.first_combination, faulty_axis);
        error.problem = format!("{} (with {context})", error.problem);
        error
    }

    /// Lists the values of a combination as `key = value`. Omits `skipped_axis`, and each axis that has
    /// only one value.
    fn describe_axes(&self, combination: u64, skipped_axis: Option<usize>) -> String {
        let values = self.file.value_indices(combination);
        let mut settings = Vec::new();
        for (index, axis) in self.file.axes.iter().enumerate() {
            if skipped_axis == Some(index) || axis.keys[0].values.len() <= 1 {
                continue;
            }
            for key in &axis.keys {
                settings.push(format!("{} = {}", key.key, key.values[values[index]].label));
            }
        }
        settings.join(", ")
    }

    /// If `error` is located in a value of an axis, returns the indices of that axis and value.
    fn find_axis_value(&self, error: &ConfigError) -> Option<(usize, usize)> {
        if error.origin != Origin::Overlay {
            return None;
        }
        let span = error.span.as_ref()?;

        for (axis_index, axis) in self.file.axes.iter().enumerate() {
            for value_index in 0..axis.keys[0].values.len() {
                for key in axis.keys.iter().filter(|key| key.is_in_file()) {
                    let place = &key.values[value_index].value().location.span;
                    if place.start <= span.start && span.end <= place.end {
                        return Some((axis_index, value_index));
                    }
                }
            }
        }
        None
    }

    /// Returns errors if a condition of a rule names a key or a value that no point has.
    fn check_condition(&self, rule: &str, condition: &Change) -> Vec<ConfigError> {
        let key = &condition.key;
        let path = format!("{rule}.{key}");

        let axis = self.file.keys().find(|axis| axis.key == *key);
        if axis.is_none() && key != POLICY {
            return vec![self.unknown_key_error(&path, condition)];
        }

        let mut labels = axis.map(Change::labels).unwrap_or_default();
        if key == POLICY {
            labels.extend(self.policies.iter().map(String::as_str));
        }
        let known = unique(labels.into_iter());
        // `known` is empty if no scenario could be parsed. The names of policies cannot be checked
        // in that case.
        if self.file.is_narrowed || known.is_empty() {
            return Vec::new();
        }

        let mut errors = Vec::new();
        for value in &condition.values {
            if known.contains(&value.label.as_str()) {
                continue;
            }

            let message = ErrorMessage::new("the axis does not have this value");
            let error = sweep_error(&path, Some(&value.value().location), message);
            let allowed = format!("a value of the axis: {}", known.join(", "));
            errors.push(ConfigError {
                fix: did_you_mean(&value.label, &known),
                ..error.allowed(allowed)
            });
        }
        errors
    }

    /// Returns the error for a condition at `path` whose key is neither an axis nor `policy`.
    fn unknown_key_error(&self, path: &str, condition: &Change) -> ConfigError {
        let keys: Vec<&str> = self
            .file
            .keys()
            .map(|axis| axis.key.as_str())
            .filter(|key| *key != POLICY)
            .chain([POLICY])
            .collect();
        let error = condition
            .error(path, "no axis has this key")
            .allowed(keys.join(", "));
        ConfigError {
            fix: did_you_mean(&condition.key, &keys),
            ..error
        }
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
