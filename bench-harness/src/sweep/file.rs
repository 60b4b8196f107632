//! The sweep file: the base scenario, the axes, the rules that select points, the number of replications.
//!
//! It is read with the functions that read a scenario, so its errors look the same. Values of the axes are not checked
//! here: they are laid over the base scenario, which is then checked.

use std::sync::LazyLock;

use sim_core::base::text::distinct;
use sim_core::config::keys::Key;
use sim_core::config::{ConfigError, ErrorMessage, Origin, is_name};
use sim_core::document::settings::KeyDescription;
use sim_core::document::tables::built_in;
use sim_core::document::{
    Entry, Item, Node, Place, Section, SettingsReader, Text, Texts, Value, covers, did_you_mean,
    join, list, parse_file, segments, text, with_policy,
};
use sim_core::report::columns::{METRICS, Metric, metric};

use super::plan::Checked;

/// The axis of policies, and the key by which rules select the policy of a point.
pub const POLICY: &str = "policy";

#[derive(Clone, Debug, Default)]
pub struct SweepFile {
    pub name: String,
    /// Path of the base scenario, relative to the sweep file.
    pub base: Option<(String, Place)>,
    /// Keys with one value each, laid over the base in every point: `seed`, `replications` ..., then `[set]`.
    pub settings: Vec<Keyed>,
    /// Those of `[axes]`, then one for each `[[zip]]`. The first varies slowest.
    pub axes: Vec<Axis>,
    pub include: Vec<Rule>,
    pub exclude: Vec<Rule>,
    pub baseline: Option<Rule>,
    /// Metrics of `points.csv` and `paired.csv`, as the file names them; none: all.
    pub metrics: Vec<(&'static Metric, Place)>,
}

/// Keys that change together, with equally many values.
#[derive(Clone, Debug)]
pub struct Axis {
    pub keys: Vec<Keyed>,
    /// On the axis `policy`: the labels of the policies that each value names, distinct within the sweep.
    pub policies: Option<Vec<Vec<String>>>,
}

/// A dotted key of the scenario and its values.
#[derive(Clone, Debug)]
pub struct Keyed {
    pub key: String,
    pub key_place: Place,
    pub values: Vec<Node>,
    /// Each value as in the file, without quotes.
    pub texts: Vec<String>,
}

/// Selects the points that have one of the values of each key.
#[derive(Clone, Debug)]
pub struct Rule {
    /// `include.0`, say.
    pub path: String,
    pub place: Place,
    pub conditions: Vec<Keyed>,
}

/// Keys that belong to the sweep as a whole, at the top of the file.
const WHOLE: [&str; 4] = ["replications", "replications_max", "seed", "target"];

/// Keys of a scenario that a sweep cannot set or vary, and why.
const EXCLUDED: [(&str, &str); 6] = [
    (
        "replications",
        "holds for the whole sweep: write it at the top of the file",
    ),
    (
        "replications_max",
        "holds for the whole sweep: write it at the top of the file",
    ),
    ("target", "holds for the whole sweep: write [target]"),
    (
        "name",
        "is the sweep's own: write it at the top of the file",
    ),
    ("expect", "is not checked by a sweep"),
    ("engine.tick", "changes no result: leave it out"),
];

impl Axis {
    /// An axis whose values are only names: what stands behind them is not in a file.
    pub(super) fn named(key: &str, names: impl Iterator<Item = String>) -> Self {
        let place = Place {
            text: Text::BuiltIn,
            span: 0..0,
        };
        let node = |name| Node {
            place: place.clone(),
            value: Value::Text(name),
        };
        let values = names.map(node).collect();
        let keys = vec![Keyed::new(key.to_owned(), place.clone(), values)];
        Self {
            keys,
            policies: None,
        }
    }
}

impl Keyed {
    fn new(key: String, key_place: Place, values: Vec<Node>) -> Self {
        let texts = values.iter().map(text_of).collect();
        let key = with_policy(&key);
        Self {
            key,
            key_place,
            values,
            texts,
        }
    }

    /// The same with the elements of its value, if that is a list.
    fn with_elements(self) -> Self {
        match self.values[0].value.clone() {
            Value::List(values) => Self::new(self.key, self.key_place, values),
            _ => self,
        }
    }
}

impl SweepFile {
    /// What can be read is returned with its errors, so that the errors of the points can be found too.
    pub fn parse(source: &str) -> Checked<(Self, Vec<ConfigError>)> {
        let root = parse_file(source, Text::Overlay)?;
        let mut reader = SettingsReader::new(
            None,
            Texts {
                overlay: source,
                ..Texts::default()
            },
        );
        let file = read(&mut reader, &root, source);
        let mut errors = reader.errors;
        for error in &mut errors {
            // A missing key has no place, but it is missing in this file.
            error.origin = Origin::Overlay;
        }
        Ok((file, errors))
    }

    pub fn keys(&self) -> impl Iterator<Item = &Keyed> {
        self.axes.iter().flat_map(|axis| &axis.keys)
    }
}

/// The documentation of all keys.
pub fn documented() -> Vec<Key> {
    static KEYS: LazyLock<Vec<KeyDescription>> =
        LazyLock::new(|| built_in(include_str!("keys.toml"), "key"));
    KEYS.iter().map(KeyDescription::key).collect()
}

/// Creates an error for `key` that points at `place` in the sweep file.
pub(super) fn sweep_error(key: &str, place: Option<&Place>, message: ErrorMessage) -> ConfigError {
    let span = place.map(|place| place.span.clone());
    ConfigError {
        origin: Origin::Overlay,
        span,
        ..ConfigError::from_message(key, message)
    }
}

fn read(reader: &mut SettingsReader<'_>, root: &Node, source: &str) -> SweepFile {
    let mut top = Section::root(root);
    let name = top
        .need(reader, "name", "\"my-sweep\"", name)
        .unwrap_or_default();
    let base = top.need(reader, "base", "\"scenario.toml\"", |reader, item| {
        Some((text(reader, item)?, item.node.place.clone()))
    });
    let mut settings = Vec::new();
    for key in WHOLE {
        let item = top.get(reader, key);
        if let (Some(item), Some(key_place)) = (item, reader.key_place(key)) {
            settings.push(Keyed::new(
                key.to_owned(),
                key_place,
                vec![item.node.clone()],
            ));
        }
    }
    if let Some(item) = top.get(reader, "set") {
        settings.extend(settable(reader, &item, source));
    }
    let mut axes: Vec<Vec<Keyed>> = Vec::new();
    if let Some(item) = top.get(reader, "axes") {
        axes.extend(
            keys_with_lists(reader, &item, source)
                .into_iter()
                .map(|key| vec![key]),
        );
    }
    for item in top.read(reader, "zip", list).unwrap_or_default() {
        let keys = keys_with_lists(reader, &item, source);
        axes.extend(Some(equally_long(reader, keys)).filter(|keys| !keys.is_empty()));
    }
    let mut rules = |reader: &mut SettingsReader<'_>, key| {
        let items = top.read(reader, key, list).unwrap_or_default();
        items
            .iter()
            .filter_map(|item| rule(reader, item, source))
            .collect()
    };
    let (include, exclude) = (rules(reader, "include"), rules(reader, "exclude"));
    let baseline = top
        .get(reader, "baseline")
        .and_then(|item| rule(reader, &item, source));
    let metrics = top.read(reader, "metrics", metrics).unwrap_or_default();
    top.close(reader);
    check_axes(&mut reader.errors, &axes, &settings);
    let axes = axes
        .into_iter()
        .map(|keys| Axis {
            policies: labels(&keys),
            keys,
        })
        .collect();
    SweepFile {
        name,
        base,
        settings,
        axes,
        include,
        exclude,
        baseline,
        metrics,
    }
}

fn name(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<String> {
    let name = text(reader, item)?;
    // The results are in `out/NAME`.
    if !is_name(&name) || name.starts_with('.') {
        let message = ErrorMessage::new("is no name")
            .allowed("1 to 100 letters, digits, - _ ., not starting with a dot");
        reader
            .errors
            .push(sweep_error(&item.path, Some(&item.node.place), message));
    }
    Some(name)
}

/// The entries of a table whose keys are dotted keys of the scenario, with or without quotes.
fn dotted(reader: &mut SettingsReader<'_>, item: &Item<'_>, source: &str) -> Option<Vec<Keyed>> {
    let Value::Table(entries) = &item.node.value else {
        reader.refuse_type(item, "a table of keys of the scenario");
        return None;
    };
    let mut found = Vec::new();
    flatten("", entries, source, &mut found);
    found.retain(|Keyed { key, key_place, .. }| {
        let usable = segments(key).is_some();
        if !usable {
            let message = ErrorMessage::new("not a key")
                .allowed("names and numbers joined by dots: servers.0.capacity");
            reader.errors.push(sweep_error(
                &join(&item.path, key),
                Some(key_place),
                message,
            ));
        }
        usable
    });
    Some(found)
}

/// Without quotes, a dotted key makes tables in tables. A table in braces is a value.
fn flatten(path: &str, entries: &[Entry], source: &str, found: &mut Vec<Keyed>) {
    for Entry {
        key,
        key_place,
        node,
    } in entries
    {
        let key = join(path, key);
        let start = node.place.span.start.min(source.len());
        match &node.value {
            Value::Table(below) if !source[start..].starts_with('{') => {
                flatten(&key, below, source, found);
            }
            _ => found.push(Keyed::new(key, key_place.clone(), vec![node.clone()])),
        }
    }
}

/// The entries of a table that a sweep may set or vary.
fn settable(reader: &mut SettingsReader<'_>, item: &Item<'_>, source: &str) -> Vec<Keyed> {
    let mut entries = dotted(reader, item, source).unwrap_or_default();
    entries.retain(|Keyed { key, key_place, .. }| {
        let excluded = EXCLUDED.iter().find(|(excluded, _)| covers(excluded, key));
        reader.errors.extend(
            excluded.map(|(_, why)| sweep_error(key, Some(key_place), ErrorMessage::new(*why))),
        );
        excluded.is_none()
    });
    entries
}

fn keys_with_lists(reader: &mut SettingsReader<'_>, item: &Item<'_>, source: &str) -> Vec<Keyed> {
    let mut keys = settable(reader, item, source);
    keys.retain(
        |Keyed {
             key, values, texts, ..
         }| {
            let item = Item {
                path: key.clone(),
                node: &values[0],
            };
            match &item.node.value {
                Value::List(values) if values.is_empty() => {
                    let message = ErrorMessage::new("an axis without values has no points")
                        .help("write at least one value, or leave the axis out");
                    reader
                        .errors
                        .push(sweep_error(key, Some(&item.node.place), message));
                    false
                }
                Value::List(_) => true,
                _ => {
                    let fix = format!("write [{}]", texts[0]);
                    reader.refuse_type(&item, "a list of values").fix = Some(fix);
                    false
                }
            }
        },
    );
    keys.into_iter().map(Keyed::with_elements).collect()
}

/// The keys of a `[[zip]]`, cut to the shortest list: so the errors of their points are found too.
fn equally_long(reader: &mut SettingsReader<'_>, mut keys: Vec<Keyed>) -> Vec<Keyed> {
    let shortest = keys.iter().map(|key| key.values.len()).min().unwrap_or(0);
    if let Some((first, rest)) = keys.split_first() {
        for key in rest
            .iter()
            .filter(|key| key.values.len() != first.values.len())
        {
            let (found, needed) = (key.values.len(), first.values.len());
            let s = if found == 1 { "" } else { "s" };
            let message = ErrorMessage::new(format!(
                "has {found} value{s}, and `{}` has {needed}",
                first.key
            ))
            .allowed("lists of equal length: their values belong together one by one");
            reader
                .errors
                .push(sweep_error(&key.key, Some(&key.key_place), message));
        }
    }
    for key in &mut keys {
        key.values.truncate(shortest);
        key.texts.truncate(shortest);
    }
    keys
}

fn rule(reader: &mut SettingsReader<'_>, item: &Item<'_>, source: &str) -> Option<Rule> {
    let (path, place) = (item.path.clone(), item.node.place.clone());
    let entries = dotted(reader, item, source)?;
    if entries.is_empty() {
        let message =
            ErrorMessage::new("says nothing").help("name at least one axis and its value");
        reader
            .errors
            .push(sweep_error(&path, Some(&place), message));
        return None;
    }
    let conditions = entries.into_iter().map(Keyed::with_elements).collect();
    Some(Rule {
        path,
        place,
        conditions,
    })
}

fn metrics(
    reader: &mut SettingsReader<'_>,
    item: &Item<'_>,
) -> Option<Vec<(&'static Metric, Place)>> {
    let Value::List(nodes) = &item.node.value else {
        reader.refuse_type(item, "a list of names of metrics");
        return None;
    };
    let names: Vec<&str> = METRICS.iter().map(|metric| metric.name).collect();
    let mut chosen: Vec<(&Metric, Place)> = Vec::new();
    for node in nodes {
        let Some(name) = text(
            reader,
            &Item {
                path: item.path.clone(),
                node,
            },
        ) else {
            continue;
        };
        match metric(&name) {
            Some(metric) if chosen.iter().all(|(other, _)| other.name != name) => {
                chosen.push((metric, node.place.clone()));
            }
            Some(_) => {}
            None => {
                let message = ErrorMessage::new("there is no such metric")
                    .allowed("a metric of `lbsim list metrics`");
                let error = sweep_error(&item.path, Some(&node.place), message);
                reader.errors.push(ConfigError {
                    fix: did_you_mean(&name, &names),
                    ..error
                });
            }
        }
    }
    if nodes.is_empty() {
        let message = ErrorMessage::new("without metrics the tables are empty")
            .help("name at least one, or leave `metrics` out for all");
        reader
            .errors
            .push(sweep_error(&item.path, Some(&item.node.place), message));
    }
    Some(chosen)
}

/// Finds axes that undo each other or a setting, and values that are listed twice.
fn check_axes(errors: &mut Vec<ConfigError>, axes: &[Vec<Keyed>], settings: &[Keyed]) {
    let mut refuse = |key: &Keyed, place: &Place, problem: &str, fix: &str| {
        errors.push(
            sweep_error(&key.key, Some(place), ErrorMessage::new(problem.to_owned())).fix(fix),
        );
    };
    let keys: Vec<&Keyed> = axes.iter().flatten().collect();
    for (i, key) in keys.iter().enumerate() {
        if let Some(other) = keys[..i].iter().find(|other| overlap(&other.key, &key.key)) {
            let problem = if other.key == key.key {
                "is an axis already".to_owned()
            } else {
                format!(
                    "overlaps the axis `{}`: one would undo the other",
                    other.key
                )
            };
            let fix = "an axis over whole tables says it all: \"policy\" = [\"random\", \
                       { two_choices = { choices = 3 } }]";
            refuse(key, &key.key_place, &problem, fix);
        }
    }
    for key in settings {
        if let Some(axis) = keys.iter().find(|axis| covers(&axis.key, &key.key)) {
            let problem = format!("has no effect: the axis `{}` replaces it", axis.key);
            let fix = "leave it out, or write it into the values of the axis";
            refuse(key, &key.key_place, &problem, fix);
        }
    }
    for axis in axes {
        let texts = |i: usize| axis.iter().map(move |key| &key.texts[i]);
        for (i, value) in axis[0].values.iter().enumerate() {
            if (0..i).any(|earlier| texts(earlier).eq(texts(i))) {
                let fix = "leave it out: it would give the same points again";
                refuse(&axis[0], &value.place, "is listed twice", fix);
            }
        }
    }
}

pub(super) fn overlap(a: &str, b: &str) -> bool {
    covers(a, b) || covers(b, a)
}

/// The text of a value in tables. Equal values have equal texts.
fn text_of(node: &Node) -> String {
    match &node.value {
        Value::Text(text) => text.clone(),
        value => value.to_string(),
    }
}

/// On the axis `policy`, the labels of the policies of each value: the second `random` is `random-2`.
fn labels(keys: &[Keyed]) -> Option<Vec<Vec<String>>> {
    let axis = keys.iter().find(|key| key.key == POLICY)?;
    let named: Vec<Vec<&str>> = axis.values.iter().map(policies).collect();
    let mut labels = distinct(named.iter().flatten().copied()).into_iter();
    Some(
        named
            .iter()
            .map(|names| labels.by_ref().take(names.len()).collect())
            .collect(),
    )
}

fn policies(node: &Node) -> Vec<&str> {
    match &node.value {
        Value::Text(name) => vec![name],
        Value::List(nodes) => nodes.iter().flat_map(policies).collect(),
        Value::Table(entries) => {
            let names = entries.iter().map(|entry| match entry.key.as_str() {
                "preset" => policies(&entry.node),
                name => vec![name],
            });
            names.flatten().collect()
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_values_have_equal_texts() {
        for (written, expected) in [
            ("\"100ms\"", "100ms"),
            ("4.0", "4"),
            ("0x10", "16"),
            ("0.1", "0.1"),
            ("[\"a\", 1, true]", "[\"a\", 1, true]"),
            (
                "{two_choices={choices=3}}",
                "{ two_choices = { choices = 3 } }",
            ),
            ("{ a = \"x\\\"y\" }", "{ a = \"x\\\"y\" }"),
        ] {
            let root = parse_file(&format!("k = {written}"), Text::Overlay).expect(written);
            let Value::Table(entries) = root.value else {
                panic!("a table")
            };
            assert_eq!(text_of(&entries[0].node), expected);
        }
    }

    #[test]
    fn policies_are_labelled_by_their_names() {
        let text = "axes.policy = [[\"random\", \"envoy_maglev\"], \"yarp_p2c\", \
                    { preset = [\"yarp_p2c\", \"finagle_p2c\"], random = {} }]\n";
        let (file, _) = SweepFile::parse(text).expect("TOML");
        let expected: [&[&str]; 3] = [
            &["random", "envoy_maglev"],
            &["yarp_p2c"],
            &["yarp_p2c-2", "finagle_p2c", "random-2"],
        ];
        assert_eq!(file.axes[0].policies.as_ref().expect("labels"), &expected);
    }

    #[test]
    fn exactly_the_keys_that_are_read_are_documented() {
        let (_, errors) = SweepFile::parse("other = 1").expect("TOML");
        let unknown = errors.into_iter().find(|error| error.key == "other");
        let read = unknown
            .and_then(|error| error.allowed)
            .expect("the keys that there are");
        let documented: Vec<&str> = documented().iter().map(|key| key.path).collect();
        assert_eq!(read, documented.join(", "));
    }
}
