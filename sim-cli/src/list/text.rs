//! The lists that `lbsim list` prints.
//!
//! A topic, such as `keys` or `policies`, is a list of entries. Each topic has one format for an
//! overview of its entries, and one for the results of a search.

use std::sync::LazyLock;

use lbsim_report::format::facts::Facts;
use lbsim_report::format::table::Table;
use lbsim_report::format::{break_line, max_width, wrap, wrap_after};
use lbsim_report::styled::style;
use serde::Deserialize;
use sim_core::config::PolicyConfig;
use sim_core::engine::prelude::CustomExtension;
use sim_core::metrics::MetricId;
use sim_core::settings::path_covers;
use sim_core::settings::suggest::mentions;

use crate::list::search::{Matches, Searchable, find_mention};
use crate::list::{
    Example, Fault, Input, Key, Metric, Paper, Policy, PolicyKind, ProxySetting, terms,
};

/// The indentation of the text below a name.
const INDENT: &str = "    ";
/// Marks where an excerpt omits text.
const ELLIPSIS: &str = "...";
/// The number of spaces between two columns of a table.
const COLUMN_GAP: usize = 2;
/// The note for a feature whose simulation has not been compared with a real system.
const UNCOMPARED: &str = "Not compared with a real system.";
/// The content of `common.toml`.
static COMMON: LazyLock<Common> =
    LazyLock::new(|| toml::from_str(include_str!("common.toml")).expect("common.toml is valid"));

/// The parsed `common.toml`, whose comments explain the fields.
///
/// The file selects the entries that `lbsim list` shows without `--all`. It also says for which
/// features the simulation was compared with a real system.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Common {
    topics: Vec<String>,
    sweeps: Vec<String>,
    policies: Vec<String>,
    metrics: Vec<String>,
    keys: Vec<[String; 2]>,
    uncompared_keys: Vec<String>,
    uncompared_faults: Vec<String>,
    compared_policies: Vec<String>,
}

/// An entry that `lbsim list` can print: an example, a key, a policy, a fault or a metric.
pub trait Listed: Searchable + Sized {
    /// Formats the complete list.
    fn overview(entries: &[Self]) -> String {
        Self::matches(entries)
    }

    /// Returns whether the entry is listed without `--all`.
    fn is_common(&self) -> bool {
        true
    }

    /// Formats the short list that is shown without `--all`. `entries` holds only the common
    /// entries.
    fn short_overview(entries: &[Self]) -> String {
        Self::overview(entries)
    }

    /// Replaces the matches of a search that would repeat the same text with one entry.
    fn merge_repeated(entries: Vec<Self>) -> Vec<Self> {
        entries
    }

    /// Formats the matches of a search.
    fn matches(entries: &[Self]) -> String;

    /// Formats the full description that is shown if the user searches for the entry's exact name.
    /// Returns `None` if [`Self::matches`] already shows everything about the entry.
    fn details(&self) -> Option<String> {
        None
    }
}

/// Formats the output of a `command` such as `lbsim list keys` without `--all`: the commonly used
/// entries, and a hint on how to see the rest.
pub fn common_entries<T: Listed>(mut entries: Vec<T>, command: &str) -> String {
    let total = entries.len();
    // If no entry is marked as common, as with the keys of a sweep file, the topic is short enough
    // to show in full.
    if entries.iter().all(T::is_common) || !entries.iter().any(T::is_common) {
        return T::overview(&entries);
    }
    entries.retain(T::is_common);
    let more = format!(
        "These are {} of {total}. `{command} --all` shows all, and `{command} WORD` searches them.",
        entries.len()
    );
    T::short_overview(&entries) + &wrap(&more)
}

/// Formats the results of a search for `word`. An entry with exactly that name is shown in full.
pub fn search_results<T: Listed>(matches: Matches<T>, word: &str) -> String {
    let named = T::merge_repeated(matches.named);
    let mentioning = T::merge_repeated(matches.mentioning);

    let mut sections = Vec::new();
    if let [best, similar @ ..] = &named[..]
        && best.name() == word
        && let Some(details) = best.details()
    {
        sections.push(details);
        if !similar.is_empty() {
            let heading = style::heading("See also").to_terminal();
            sections.push(format!("{heading}\n{}", T::matches(similar)));
        }
    } else if !named.is_empty() {
        sections.push(T::matches(&named));
    }

    if !mentioning.is_empty() {
        sections.push(format_mentions(&mentioning, word));
    }
    sections.join("\n")
}

/// Formats one line per entry, with an excerpt of the text in which the entry mentions `word`.
fn format_mentions(entries: &[impl Searchable], word: &str) -> String {
    let name_lengths = entries.iter().map(|entry| entry.name().len());
    let name_width = name_lengths.max().unwrap_or(0);
    // An excerpt can have an ellipsis at both ends.
    let excerpt_width = max_width().saturating_sub(name_width + COLUMN_GAP + 2 * ELLIPSIS.len());

    let rows = entries.iter().map(|entry| {
        let excerpt = quote_mention(entry, word, excerpt_width);
        [entry.name().to_owned(), excerpt]
    });
    let mut table = Table::new([""; 2]);
    table.push_line(style::heading(format!("These mention `{word}`")));
    table.rows(rows).to_string()
}

/// Returns an excerpt of at most `width` characters from the text in which `entry` mentions `word`.
/// Omitted text before or after the excerpt is marked with `...`.
fn quote_mention(entry: &impl Searchable, word: &str, width: usize) -> String {
    let lines = break_line(&find_mention(entry, word).unwrap_or_default(), width);
    let index = lines.iter().position(|line| mentions(line, word));
    let (before, rest) = lines.split_at(index.unwrap_or(0));
    let dots = |cut: &[String]| if cut.is_empty() { "" } else { ELLIPSIS };
    [dots(before), rest[0].trim_end(), dots(&rest[1..])].concat()
}

/// Formats the topics of `lbsim list`, given as pairs of name and description.
pub fn topics(topics: &[(String, String)]) -> String {
    let rows = topics.iter().map(|(name, about)| [name, about]);
    let table = Table::new(["TOPIC", "CONTENTS"]).rows(rows);
    let usage = Facts::new()
        .row(
            "lbsim list TOPIC",
            "shows the common entries of a topic; add --all for the rest",
        )
        .row(
            "lbsim list TOPIC WORD",
            "searches them, as in `lbsim list keys retries`",
        );
    format!("{table}\n{usage}")
}

/// Formats one row per entry. Consecutive entries with the same `group` share a heading.
fn grouped<T, const N: usize>(
    entries: &[T],
    group: fn(&T) -> &str,
    row: impl Fn(&T) -> [String; N],
) -> Table {
    let mut table = Table::new([""; N]);
    for (index, run) in entries.chunk_by(|a, b| group(a) == group(b)).enumerate() {
        if index > 0 {
            table.push_line("");
        }
        table.push_line(style::heading(group(&run[0])));
        table = table.rows(run.iter().map(&row));
    }
    table
}

/// Prefixes `description` with `?` if the feature has not been compared with a real system.
fn mark_uncompared(description: &str, is_uncompared: bool) -> String {
    let mark = if is_uncompared { "? " } else { "" };
    format!("{mark}{description}")
}

/// Formats names and descriptions as two columns.
pub fn names_and_descriptions(entries: &[impl Searchable]) -> String {
    let rows = entries.iter().map(|e| [e.name(), e.description()]);
    Table::new(["", ""]).rows(rows).to_string()
}

impl Listed for Example {
    fn is_common(&self) -> bool {
        match &self.topic {
            Some(topic) => COMMON.topics.contains(topic),
            None => COMMON.sweeps.iter().any(|name| name == self.name),
        }
    }

    fn overview(entries: &[Self]) -> String {
        let usage = "Run a scenario with `lbsim run NAME`, and a sweep with `lbsim sweep NAME`. \
                     To edit a scenario, copy it with `lbsim new --from NAME`.";
        format!("{}\n{}", Self::matches(entries), wrap(usage))
    }

    fn matches(entries: &[Self]) -> String {
        let row = |example: &Self| [format!("  {}", example.name), example.description.clone()];
        grouped(entries, Self::heading, row).to_string()
    }
}

fn is_of_extension(key: &Key) -> bool {
    let mut extensions = CustomExtension::registered().iter();
    extensions.any(|extension| path_covers(extension.table.name, key.path))
}

impl Listed for Key {
    fn is_common(&self) -> bool {
        is_of_extension(self) || COMMON.keys.iter().any(|[path, ..]| path == self.path)
    }

    fn short_overview(entries: &[Self]) -> String {
        let row = |(key, meaning): (&Key, &str)| {
            let default = if key.required {
                "required"
            } else {
                key.default.unwrap_or("-")
            };
            [key.path, default, meaning].map(str::to_owned)
        };
        let built_in = COMMON.keys.iter().filter_map(|[path, meaning]| {
            Some((
                entries.iter().find(|key| key.path == path)?,
                meaning.as_str(),
            ))
        });
        let custom = entries.iter().filter(|key| is_of_extension(key));
        let keys = built_in.chain(custom.map(|key| (key, key.description)));
        let table = Table::new(["KEY", "DEFAULT", "MEANING"]).rows(keys.map(row));
        let usage = "Write a key in a scenario file, or pass it as --set KEY=VALUE. N is an index \
                     from 0.";
        format!("{table}\n{}", wrap(usage))
    }

    fn overview(entries: &[Self]) -> String {
        let (parameters, keys): (Vec<Self>, Vec<Self>) =
            entries.iter().cloned().partition(Self::is_parameter);
        let mut text = Self::matches(&keys);
        if !parameters.is_empty() {
            text += "\n";
            text += &wrap(
                "N stands for a list index, and other capitals for a name.\n`lbsim list policies` \
                 and `lbsim list faults` have the parameters of policies and faults.",
            );
        }
        text
    }

    fn matches(entries: &[Self]) -> String {
        let keys: Vec<String> = entries.iter().map(key_entry).collect();
        keys.join("\n")
    }

    fn merge_repeated(entries: Vec<Self>) -> Vec<Self> {
        let mut groups: Vec<Vec<Self>> = Vec::new();
        for key in entries {
            match groups
                .iter_mut()
                .find(|group| is_same_parameter(&group[0], &key))
            {
                Some(group) => group.push(key),
                None => groups.push(vec![key]),
            }
        }
        groups.iter().map(|group| merge_parameter(group)).collect()
    }
}

/// Returns whether two keys are parameters of policies that differ at most in their defaults.
fn is_same_parameter(a: &Key, b: &Key) -> bool {
    let (Some((_, a_name)), Some((_, b_name))) = (a.split_policy(), b.split_policy()) else {
        return false;
    };
    a_name == b_name && a.description == b.description && a.values() == b.values()
}

/// Merges the same parameter of several policies into one key, such as `policy.NAME.capacity_gate`.
/// Its description names the policies, and each default that differs from the most common one.
/// A single key is returned unchanged.
fn merge_parameter(keys: &[Key]) -> Key {
    let count_default = |key: &&Key| {
        keys.iter()
            .filter(|other| other.default == key.default)
            .count()
    };
    let typical = keys
        .iter()
        .max_by_key(count_default)
        .expect("a group has a key");
    let ([_, _, ..], Some((_, parameter))) = (keys, typical.split_policy()) else {
        return typical.clone();
    };

    let mut policies = Vec::new();
    for key in keys {
        let (policy, _) = key.split_policy().unwrap_or_default();
        if key.default == typical.default {
            policies.push(policy.to_owned());
        } else {
            policies.push(format!(
                "{policy} (default: {})",
                key.default.unwrap_or("none")
            ));
        }
    }

    // A key holds static texts. Leaking them is harmless, because the command ends after printing.
    let description = format!(
        "{} NAME can be {}.",
        typical.description,
        policies.join(", ")
    );
    Key {
        path: format!("policy.NAME.{parameter}").leak(),
        description: description.leak(),
        ..*typical
    }
}

/// Formats a key: its name and default, then its description, then its values.
fn key_entry(key: &Key) -> String {
    let name = style::heading(key.header().as_deref().unwrap_or(key.path)).to_terminal();
    let default = match key.default {
        _ if key.required => "(required)".to_owned(),
        Some(default) => format!("(default: {default})"),
        None => String::new(),
    };
    let mut text = wrap_after(&format!("{name} "), &default);
    if !key.description.is_empty() {
        text += &wrap_after(INDENT, key.description);
    }
    if !key.values().is_empty() {
        text += &wrap_after(&format!("{INDENT}Values: "), &key.values());
    }
    if COMMON.uncompared_keys.iter().any(|path| path == key.path) {
        text += &wrap_after(INDENT, UNCOMPARED);
    }
    for (system, name) in terms::names_of(key.path) {
        text += &wrap_after(&format!("{INDENT}{system}: "), name);
    }
    text
}

fn is_custom(policy: &Policy) -> bool {
    policy.kind == PolicyKind::Algorithm && PolicyConfig::named(policy.name).is_none()
}

/// The descriptions of the variants of the enum [`Input`], in the order of their declaration.
const INPUTS: [&str; 3] = [
    "its own requests",
    "heartbeats",
    "reports in responses, probes or idle notices",
];

/// Lists the sources from which a policy learns the servers' load. `names` holds a label for each
/// variant of [`Input`], and `none` is the text for a built-in policy that uses no source.
fn describe_inputs(policy: &Policy, names: [&str; 3], separator: &str, none: &str) -> String {
    let name = |input: &Input| names[*input as usize];
    match &policy.uses[..] {
        // Print nothing, because a custom policy that declares no source may still track the load
        // by counting the requests that it sends.
        [] if is_custom(policy) => String::new(),
        [] => none.to_owned(),
        inputs => inputs.iter().map(name).collect::<Vec<_>>().join(separator),
    }
}

impl Listed for Policy {
    fn is_common(&self) -> bool {
        is_custom(self) || COMMON.policies.iter().any(|name| name == self.name)
    }

    fn overview(entries: &[Self]) -> String {
        let row = |policy: &Self| {
            let is_nested = policy.kind == PolicyKind::Preset && policy.proxy.is_some();
            let indent = if is_nested { INDENT } else { "  " };
            let mut compared = COMMON.compared_policies.iter();
            let is_compared = compared.any(|name| name == policy.name);
            [
                format!("{indent}{}", policy.name),
                describe_inputs(policy, ["own", "heartbeats", "reports"], "+", "-"),
                mark_uncompared(&policy.description, !is_compared),
            ]
        };
        let notes = "A policy learns the load from its `own` requests, from `heartbeats`, or from other \
                     `reports`.\nSelect them with --policy A,B. `lbsim list policies NAME` shows \
                     parameters and defaults.\nA proxy also sets its health checks, retries and \
                     timeouts. ? means not compared with a real system.";
        let table = grouped(entries, |policy| policy.heading(), row);
        format!("{table}\n{}", wrap(notes))
    }

    fn matches(entries: &[Self]) -> String {
        names_and_descriptions(entries)
    }

    fn details(&self) -> Option<String> {
        let inputs = describe_inputs(self, INPUTS, ", ", "no information about the load");
        let includes = match self.proxy {
            Some(proxy) if proxy != self.name => {
                format!("health checks, retries and timeouts of {proxy}")
            }
            _ => String::new(),
        };
        let configuration = self.typical_configuration.unwrap_or_default();
        let source = self.paper.map_or("", |paper| &paper.source);
        let checked_against = self.paper.map_or("", |paper| &paper.checked_against);

        let facts = Facts::new()
            .row("Policy", self.name)
            .row("Description", &self.description)
            .row("Uses", inputs)
            .row("Algorithm", self.algorithm.unwrap_or_default())
            .row("Includes", includes)
            .row("Typical configuration", configuration)
            .row("Note", self.note.unwrap_or_default())
            .row("Source", source)
            .row("Checked against", checked_against);

        let mut sections = vec![facts.to_string()];
        if let Some(paper) = self.paper {
            let heading = style::heading(Paper::DEVIATIONS_HEADING).to_terminal();
            let items = paper.deviations.iter().map(|text| wrap_after("  - ", text));
            sections.push(format!("{heading}\n{}", items.collect::<String>()));
        }
        if !self.parameters.is_empty() {
            let heading =
                style::heading(format!("Parameters in [policy.{}]", self.name)).to_terminal();
            sections.push(format!("{heading}\n\n{}", Key::matches(&self.parameters)));
        }
        for settings in self.settings.chunk_by(|a, b| a.applies == b.applies) {
            let heading = style::heading(settings[0].applies.heading()).to_terminal();
            let lines: String = settings.iter().map(setting_entry).collect();
            sections.push(format!("{heading}\n{lines}"));
        }

        Some(sections.join("\n"))
    }
}

/// Formats one setting of a real proxy or of one of its algorithms: a line `key = value`, and a
/// line that cites the proxy's documentation or source code.
fn setting_entry(setting: &ProxySetting) -> String {
    let since = match setting.since_version {
        Some(version) => format!("  (since version {version})"),
        None => String::new(),
    };
    let assignment = format!("{} = {}{since}", setting.key, setting.value);
    let source = wrap_after(&format!("  {INDENT}Source: "), setting.source);
    wrap_after("  ", &assignment) + &style::dim(source).to_terminal()
}

impl Listed for Fault {
    fn overview(entries: &[Self]) -> String {
        let example = "Each [[faults]] table has one kind of fault. All other keys have \
                       defaults:\n\n  [[faults]]\n  at = \"8s\"\n  for = \"3s\"\n  crash = { \
                       servers = \"10%\" }\n\n`lbsim list faults NAME` shows the parameters of a \
                       fault.";
        let rows = entries.iter().map(|fault| {
            let is_uncompared = COMMON
                .uncompared_faults
                .iter()
                .any(|name| name == fault.name);
            [
                fault.name.to_owned(),
                mark_uncompared(fault.description, is_uncompared),
            ]
        });
        let table = Table::new(["FAULT", "EFFECT"]).rows(rows);
        format!("{table}? {UNCOMPARED}\n\n{}", wrap(example))
    }

    fn matches(entries: &[Self]) -> String {
        names_and_descriptions(entries)
    }

    fn details(&self) -> Option<String> {
        let duration = if self.has_duration {
            "until the end of the run, unless you set `for`"
        } else {
            "cannot be set with `for`"
        };
        let facts = Facts::new()
            .row("Fault", self.name)
            .row("Effect", self.description)
            .row("Duration", duration);
        Some(format!("{facts}\n{}", Key::matches(&self.parameters)))
    }
}

impl Listed for Metric {
    fn is_common(&self) -> bool {
        matches!(MetricId::from_name(self.name), Some(MetricId::Custom(_)))
            || COMMON.metrics.iter().any(|name| name == self.name)
    }

    fn matches(entries: &[Self]) -> String {
        let mut paragraphs = Vec::new();
        for metric in entries {
            let name = style::heading(metric.name).to_terminal();
            let better = match metric.better {
                Some(better) => format!(", {better} is better"),
                None => String::new(),
            };
            let description = wrap_after(INDENT, metric.description);
            paragraphs.push(format!("{name} ({}{better})\n{description}", metric.unit));
        }
        paragraphs.concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::list;

    /// The height of a terminal window that the short lists must fit in.
    const MAX_LINES: usize = 36;

    fn assert_short<T: Listed>(entries: Vec<T>, names: impl Iterator<Item = &'static String>) {
        for name in names {
            assert!(entries.iter().any(|entry| entry.name() == name), "{name}");
        }
        let text = common_entries(entries, "topic");
        assert!(text.lines().count() <= MAX_LINES, "{text}");
    }

    #[test]
    fn a_policy_says_where_it_learns_the_load() {
        use Input::{Heartbeats, OtherReports, OwnRequests};
        let policies = list::policies(&[]);
        for (name, expected) in [
            ("round_robin", &[][..]),
            ("least_request", &[OwnRequests]),
            ("haproxy_leastconn", &[OwnRequests]),
            ("two_choices", &[OwnRequests, Heartbeats]),
            ("adaptive", &[OwnRequests, Heartbeats]),
            ("prequal", &[OtherReports]),
        ] {
            let policy = policies.iter().find(|policy| policy.name == name);
            assert_eq!(policy.expect(name).uses, expected, "{name}");
        }
    }

    #[test]
    fn what_was_compared_with_nothing_real_is_marked() {
        let keys = list::scenario_keys(&[]);
        let marked = keys
            .iter()
            .filter(|key| key_entry(key).contains(UNCOMPARED));
        assert_eq!(marked.count(), COMMON.uncompared_keys.len());
        let faults = Fault::overview(&list::faults());
        assert_eq!(
            faults.matches("  ? ").count(),
            COMMON.uncompared_faults.len()
        );
        let policies = Policy::overview(&list::policies(&[]));
        for (name, is_marked) in [
            ("istio ", true),
            ("haproxy_leastconn ", false),
            ("nginx_least_time ", true),
            ("envoy_maglev ", true),
            ("grpc_wrr ", true),
            ("least_connections_in_turns ", false),
        ] {
            let line = policies
                .lines()
                .find(|line| line.trim_start().starts_with(name));
            assert_eq!(line.expect(name).contains("  ? "), is_marked, "{name}");
        }
    }

    #[test]
    fn the_common_entries_exist_and_fit_a_screen() {
        assert_short(list::examples(), COMMON.sweeps.iter());
        assert_short(list::policies(&[]), COMMON.policies.iter());
        assert_short(list::metrics(), COMMON.metrics.iter());
        let paths = COMMON.keys.iter().map(|[path, ..]| path);
        assert_short(list::scenario_keys(&[]), paths);
        let examples = list::examples();
        for topic in &COMMON.topics {
            assert!(
                examples.iter().any(|example| example.heading() == topic),
                "{topic}"
            );
        }
    }
}
