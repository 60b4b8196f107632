//! The one way from the text of a scenario and its overrides to the keys from which a [`Scenario`] is read.
//!
//! The command line, sweep files, the web UI and [`SimulationBuilder`](crate::SimulationBuilder) all change a
//! [`Document`]. It expands each [short form](super::short_forms) at once, so no other code sees one.
//!
//! # The order of precedence
//!
//! For one key in one table, the last of these wins: the scenario file, the sweep file, and the options or edits in
//! their order. `--policy` and `--fault` count as earlier than a `--set` of a key inside them.
//!
//! A policy then takes each setting from the first of these that has it:
//!
//! 1. Its table in `[policy]`, and the tables from which it [inherits](super::inherit).
//! 2. The top level of the scenario, and then the keys that its `design` stands for. A real proxy ignores the keys of
//!    heartbeats, gossip and `design`.
//! 3. The model of a real proxy, for its `version`, and with or without the typical configuration.
//! 4. The default of the key, which [`Scenario::resolve`] may derive from other keys.

use std::path::Path;
use std::sync::Arc;

use super::keys::{MODEL_KEYS, is_declared};
use super::policy_tables::{POLICY, PolicyTables, Scope};
use super::short_forms::{expand_policy, expand_values};
use super::{ConfigError, Origin, STUDY_KEYS, Scenario, is_valid_name};
use crate::settings::overrides::UNSET;
use crate::settings::toml_tree::format_key;
use crate::settings::units::format_duration;
use crate::settings::{
    BUILT_IN, Override, SettingsReader, SourceLayer, SourceTexts, TomlNode, Value, join,
    parse_file, split_key,
};
use crate::util::time::Nanos;

/// The dotted path of a scenario key, and a value for it.
pub type Assignment = (String, Value);

/// Creates an assignment to a scenario key whose path is written in the code, as opposed to typed
/// by a user.
///
/// # Panics
/// If `path` is not a scenario key. That indicates a bug, such as a key that was renamed.
pub fn assign(path: impl Into<String>, value: impl Into<Value>) -> Assignment {
    let path = path.into();
    assert_declared(&path);
    (path, value.into())
}

fn assert_declared(path: &str) {
    assert!(is_declared(path), "`{path}` is not a scenario key");
}

/// A parsed scenario file with its overrides. It holds only the keys that were set, without
/// defaults.
///
/// [`Scenario::resolve`] validates a document. The document keeps its source texts, so that an error can
/// point at the line or the option that set a value.
#[derive(Clone, Debug)]
pub struct Document {
    /// The errors of the overrides and assignments that could not be applied.
    pub errors: Vec<ConfigError>,
    /// The factor of an option such as `--rate 2x`, or `None` without one. The rates in the document are
    /// not multiplied by the factor yet.
    pub traffic_factor: Option<f64>,
    /// Whether `traffic_factor` speeds up a log, as in the saved results of 0.1.0 and 0.2.0, instead of copying its requests.
    pub is_factor_speed: bool,
    /// All keys. The value of `policy` follows from `policies`.
    root: TomlNode,
    policies: PolicyTables,
    /// The errors of the inheritance among the current `policies`.
    policy_errors: Vec<ConfigError>,
    text: Arc<str>,
    sweep_text: Arc<str>,
    overrides: Vec<Override>,
}

impl Document {
    /// Parses the text of a scenario file, and applies `overrides`: pairs of a dotted key and a
    /// value as `--set` takes them. Later pairs take precedence.
    ///
    /// # Errors
    /// Returns the syntax errors of the text.
    pub fn parse(text: &str, overrides: &[(String, String)]) -> Result<Self, Vec<ConfigError>> {
        let mut document = Self::from(parse_file(text, SourceLayer::File)?.value);
        document.text = text.into();
        for (key, value) in overrides {
            match Override::parse(key, value) {
                Ok(change) => document.apply(&change),
                Err(error) => document.errors.push(*error),
            }
        }
        Ok(document)
    }

    /// Marks the document as an input of saved results, which must open as they were simulated. Its tables in
    /// `[policy]` then inherit as they did in 0.1.0, and what that release accepted in them is not refused.
    #[must_use]
    pub fn into_saved(mut self) -> Self {
        self.policies.is_saved = true;
        self.resolve_policies();
        self
    }

    pub(super) const fn is_saved(&self) -> bool {
        self.policies.is_saved
    }

    /// Sets `name` to the stem of `file`, unless the document already has a name.
    ///
    /// Each character that is invalid in a name becomes `-`. No name is set for standard input, or
    /// if the stem is too long.
    #[must_use]
    pub fn named_after(mut self, file: &Path) -> Self {
        let stem = file.file_stem().unwrap_or_default().to_string_lossy();
        let name = stem.replace(|c: char| !is_valid_name(&c.to_string()), "-");
        let name = name.trim_start_matches(['.', '-']);
        if !self.has("name") && is_valid_name(name) {
            self.root.insert("name", name);
        }
        self
    }

    /// Attaches the text of a sweep file, so that an error in a value from that file can quote its
    /// line.
    #[must_use]
    pub fn for_sweep(mut self, sweep_text: &str) -> Self {
        self.sweep_text = sweep_text.into();
        self
    }

    /// Sets a key from the command line or a sweep file. If the key cannot be set, the error is
    /// kept, and [`Scenario::resolve`] reports it.
    pub fn apply(&mut self, change: &Override) {
        self.apply_within(change, Scope::Table);
    }

    /// Like [`Self::apply`]. If the key is in the table of a policy, `scope` says which policies it applies to.
    pub fn apply_within(&mut self, change: &Override, scope: Scope) {
        let error = self.change(change, self.overrides.len(), scope);
        self.errors.extend(error);
        self.overrides.push(change.clone());
    }

    /// Applies `change`, which has this `index` among the overrides.
    fn change(&mut self, change: &Override, index: usize, scope: Scope) -> Option<ConfigError> {
        let path = split_key(&change.key).unwrap_or_default();
        if path.first().is_some_and(|table| table == POLICY) {
            let error = self.policies.apply(change, index, scope);
            self.resolve_policies();
            return error;
        }
        if STUDY_KEYS.contains(&&*change.key) && change.value.as_str() == Some(UNSET) {
            self.root.retain(|key| key != change.key);
            return None;
        }

        let error = change.apply(&mut self.root, index, &MODEL_KEYS);
        expand_values(&mut self.root, &MODEL_KEYS);
        error
    }

    /// Updates the key `policy` in `root`.
    fn resolve_policies(&mut self) {
        self.policy_errors.clear();
        let resolved = self.policies.resolve(&mut self.policy_errors);
        match (resolved, self.root.entry_mut(POLICY)) {
            (Some(resolved), Some(entry)) => *entry = resolved,
            (Some(resolved), None) => {
                if let Value::Table(entries) = &mut self.root.value {
                    entries.push(resolved);
                }
            }
            (None, _) => self.root.retain(|key| key != POLICY),
        }
    }

    /// Returns all errors that are known before the keys are read.
    pub fn list_errors(&self) -> Vec<ConfigError> {
        [&self.errors[..], &self.policy_errors].concat()
    }

    /// Returns the top-level table of the document. Its key `policy` has the selected policies, each with the keys that
    /// it inherits.
    pub const fn root(&self) -> &Value {
        &self.root.value
    }

    /// Returns the top-level table as a file should state it, in which a policy does not repeat what it inherits.
    /// Returns `None` if no file gives the policies of this document.
    pub fn restate(&self) -> Option<Value> {
        let mut root = self.root.value.clone();
        if let Some(policies) = root.at_mut(POLICY) {
            policies.value = self.policies.restate(policies)?;
        }
        Some(root)
    }

    /// Returns the text of the scenario file, without the overrides.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the names of the selected policies. The list is empty if the default policy runs.
    pub fn list_policies(&self) -> Vec<&str> {
        self.policies.list_selected()
    }

    /// Returns the table `[policy.NAME]` without what it inherits. Returns `None` unless that policy is selected, or a
    /// selected policy inherits from the table.
    pub fn find_used_table(&self, name: &str) -> Option<&Value> {
        let table = self.policies.find(name)?;
        self.policies.is_used(name).then_some(&table.keys.value)
    }

    /// Returns the name of the file's only table in `[policy]`, if that table configures a real proxy.
    pub fn find_only_proxy_table(&self) -> Option<&str> {
        let mut stated = self.policies.tables.iter().filter(|table| table.is_stated);
        let only = stated.next().filter(|_| stated.next().is_none())?;
        only.find_proxy().map(|_| &*only.name)
    }

    /// Returns the names of the other files that the document refers to, each after its key.
    pub fn list_files(&self) -> Vec<(String, String)> {
        let mut files = Vec::new();
        collect_files("", &self.root, &mut files);
        files
    }

    /// Returns the value at a dotted path, or `None` if the document does not set that key.
    ///
    /// # Panics
    /// If `path` is not a scenario key.
    pub fn get(&self, path: &str) -> Option<&TomlNode> {
        assert_declared(path);
        let segments = split_key(path)?;
        segments
            .iter()
            .try_fold(&self.root, |node, key| node.child(key))
    }

    /// Returns whether the document sets the key at a dotted path. Panics if `path` is not a
    /// scenario key.
    pub fn has(&self, path: &str) -> bool {
        self.get(path).is_some()
    }

    /// Applies the assignments in order, as `--set` would.
    ///
    /// A key may come from a user, so an unknown key does not cause a panic. Instead,
    /// [`Scenario::resolve`] reports it as an error.
    pub fn set(&mut self, assignments: impl IntoIterator<Item = Assignment>) {
        for (key, value) in assignments {
            let change = Override::located(key, BUILT_IN, value.into());
            let error = self.change(&change, 0, Scope::Table);
            self.errors.extend(error.map(|error| ConfigError {
                span: None,
                ..error
            }));
        }
    }

    /// Returns an assignment for each fault that has no start time (`at`). The assignment sets `at`
    /// to its current default.
    ///
    /// That default depends on the duration and the servers, so the assignments keep the faults in
    /// place when those change. A stated `at` turns the default lead-in off, so a further assignment keeps
    /// any lead-in. `scenario` must have been resolved from this document.
    pub fn pin_fault_starts(&self, scenario: &Scenario) -> Vec<Assignment> {
        let mut pins = self.start_faults_at(scenario.default_fault_start_ns(&self.root));
        if scenario.lead_in_ns > 0 {
            pins.push(assign("lead_in", format_duration(scenario.lead_in_ns)));
        }
        pins
    }

    /// Returns the assignments that start each fault without `at` at `start_ns`.
    pub fn start_faults_at(&self, start_ns: Nanos) -> Vec<Assignment> {
        let faults = self.root.get("faults").map_or(&[][..], |list| list.items());
        let without_start = (0..faults.len()).filter(|index| !faults[*index].has("at"));
        let pin = |index| assign(format!("faults.{index}.at"), format_duration(start_ns));
        without_start.map(pin).collect()
    }

    /// Points `error` at the line or the option that sets its key. If the document does not set that
    /// key, points at the nearest enclosing table, and if there is none, leaves `error` unchanged.
    pub fn add_location(&self, mut error: ConfigError) -> ConfigError {
        let reader = SettingsReader::new(None, self.texts());
        let value_text = error.value_text.clone();
        let mut node = &self.root;
        for segment in split_key(&error.key).unwrap_or_default() {
            let Some(child) = node.child(&segment) else {
                // The text of the enclosing table is not the value of the key.
                error.value_text = value_text;
                break;
            };
            if child.location.layer != SourceLayer::BuiltIn {
                error.origin = Origin::File;
                reader.set_location(&mut error, &child.location);
            }
            node = child;
        }
        error
    }

    /// Returns the texts into which the locations of the keys point.
    pub fn texts(&self) -> SourceTexts<'_> {
        SourceTexts {
            file: &self.text,
            overlay: &self.sweep_text,
            overrides: &self.overrides,
        }
    }
}

/// Appends each key `file` in `value`, which has this dotted `path`, to `files`.
fn collect_files(path: &str, value: &Value, files: &mut Vec<(String, String)>) {
    for entry in value.entries() {
        let key = join(path, &format_key(&entry.key));
        match entry.node.as_str() {
            Some(name) if entry.key == "file" => files.push((key, name.to_owned())),
            _ => collect_files(&key, &entry.node, files),
        }
    }
    for (index, item) in value.items().iter().enumerate() {
        collect_files(&format!("{path}.{index}"), item, files);
    }
}

/// Creates a document from a table of scenario keys. The document has no source text that errors
/// could quote.
impl From<Value> for Document {
    fn from(mut table: Value) -> Self {
        expand_policy(&mut table);
        expand_values(&mut table, &MODEL_KEYS);
        let mut document = Self {
            errors: Vec::new(),
            traffic_factor: None,
            is_factor_speed: false,
            policies: PolicyTables::read(&table),
            root: table.into(),
            policy_errors: Vec::new(),
            text: Arc::default(),
            sweep_text: Arc::default(),
            overrides: Vec::new(),
        };
        document.resolve_policies();
        document
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "workload.arrivals.poisson.rate = '50%'
        servers = [{ count = 2, concurrency = 2, service_time = '1ms' }]";

    fn resolve(document: &Document) -> Result<Vec<Scenario>, Vec<ConfigError>> {
        Scenario::from_document(document, &|_| Err(String::new()), &[])
    }

    fn parse_with(pairs: &[(&str, &str)]) -> Result<Vec<Scenario>, Vec<ConfigError>> {
        let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        let overrides: Vec<_> = pairs.iter().map(owned).collect();
        resolve(&Document::parse(FILE, &overrides).expect("TOML"))
    }

    #[test]
    fn saved_results_keep_the_policies_that_the_first_release_has_simulated() {
        let list_retries = |document: &Document| {
            let scenarios = resolve(document).ok()?.into_iter();
            Some(
                scenarios
                    .map(|it| it.handling.retries.max)
                    .collect::<Vec<_>>(),
            )
        };
        for (tables, current, saved) in [
            (
                "haproxy.retries.max = 7\nhaproxy_first = {}",
                Some(vec![7, 7]),
                vec![7, 3],
            ),
            ("haproxy.of = 'round_robin'", None, vec![0]),
        ] {
            let text = format!("{FILE}\n[policy]\n{tables}");
            let document = Document::parse(&text, &[]).expect("TOML");
            assert_eq!(list_retries(&document), current, "{tables}");
            assert_eq!(list_retries(&document.into_saved()), Some(saved));
        }
    }

    #[test]
    fn a_table_with_the_name_of_a_proxy_takes_only_an_algorithm_of_that_proxy() {
        for (name, algorithm, is_valid) in [
            ("aws_alb", "least_connections", false),
            ("aws_alb", "haproxy_leastconn", false),
            ("nginx_least_conn", "random", false),
            ("\"envoy(plain=true)\"", "random", false),
            ("aws_alb", "aws_alb_least_requests", true),
            ("mine", "least_connections", true),
            ("nginx_like", "least_connections", true),
        ] {
            let key = format!("policy.{name}.of");
            let errors = parse_with(&[(&key, algorithm)]).err().unwrap_or_default();
            assert_eq!(errors.is_empty(), is_valid, "{key}: {errors:?}");
            assert!(errors.len() <= 1, "{errors:?}");
        }
    }

    #[test]
    fn an_assignment_has_the_effect_of_an_override() {
        let mut document = Document::parse(FILE, &[]).expect("TOML");
        document.set([
            assign("servers.0.limit", 3),
            assign("policy", Value::nested("haproxy.retries.max", 1)),
            assign("servers.0.speed", 0.5),
        ]);
        let overridden = parse_with(&[
            ("servers.0.limit", "3"),
            ("policy", "{ haproxy.retries.max = 1 }"),
            ("servers.0.speed", "0.5"),
        ]);
        assert_eq!(resolve(&document), Ok(overridden.expect("valid")));
        let limit = document.get("servers.0.limit").expect("it was set");
        assert_eq!(limit.value, Value::from(3));
        assert!(!document.has("balancers.count"));
    }

    #[test]
    fn a_key_from_a_user_is_validated_with_the_scenario() {
        for key in ["servers.0.sped", "servers.2.speed", "a..b"] {
            let mut document = Document::parse(FILE, &[]).expect("TOML");
            document.set([(key.to_owned(), Value::from(1))]);
            let errors = resolve(&document).expect_err(key);
            assert_eq!((errors.len(), &*errors[0].key), (1, key));
        }
    }

    #[test]
    fn the_name_defaults_to_that_of_the_file() {
        for (text, file, expected) in [
            ("", "a/shop.v2.toml", Some("shop.v2")),
            ("", ".my shop.toml", Some("my-shop")),
            ("", "-", None),
            ("name = 'stated'", "shop.toml", Some("stated")),
        ] {
            let document = Document::parse(text, &[]).expect("TOML");
            let document = document.named_after(Path::new(file));
            assert_eq!(
                document.get("name").and_then(|name| name.as_str()),
                expected
            );
        }
    }

    #[test]
    fn only_declared_keys_can_be_named() {
        for (path, expected) in [
            ("servers.0.shed.codel.target", true),
            ("policy.\"my proxy\"", true),
            ("policy.mine.max_fails", true),
            ("policy.nginx.retries.max", true),
            ("slo.error_rate", true),
            ("faults.0.add.cache.size", true),
            ("faults.0.add.cache.sizes", false),
            ("servers.0.sped", false),
            ("policy.mine.max_fail", false),
            ("retries.maximum", false),
            ("", false),
        ] {
            assert_eq!(is_declared(path), expected, "{path}");
        }
    }

    #[test]
    #[should_panic(expected = "`node.count` is not a scenario key")]
    fn reading_an_undeclared_key_is_a_bug() {
        Document::from(Value::default()).has("node.count");
    }
}
