//! Lets a file state a value as its command-line option does, such as `service_time = "20ms"`.
//!
//! A short form is expanded in the tree as soon as the file is parsed or the key is set, so all other code
//! sees only the full form. The options use the same parsers. A text that is not a valid short form stays as
//! it is, and reading the key reports the error.

pub mod faults;
pub mod limits;
pub mod policies;

use self::faults::{NO_FAULT, parse_fault};
use self::limits::{convert_availability, split_limits};
use self::policies::{list_tables, parse_policies};
use crate::model::trace::TRACE_KEY;
use crate::settings::option_syntax::split_list;
use crate::settings::overrides::expand_index;
use crate::settings::prelude::*;

/// Returns the full form of a value, or `None` if the value is not a short form.
type Expand = fn(&Value) -> Option<Value>;

/// The keys that have a short form, apart from the request rates, the retries, `policy` and `heartbeat.interval`.
const SHORT_FORMS: [(&str, Expand); 6] = [
    ("faults", expand_faults),
    ("faults.N.add.service_time", expand_service_time),
    ("servers.N.service_time", expand_service_time),
    ("requests.N.service_time", expand_service_time),
    ("slo", expand_limits),
    (TRACE_KEY, expand_trace),
];

/// The numbers of retries, which can be `off`. They can also be in the table of a policy.
const RETRY_KEYS: [&str; 2] = ["retries.max", "clients.retries.max"];

/// Expands the short forms in `root`, except for that of `policy`. `keys` is the reference of all keys.
pub(super) fn expand_values(root: &mut Value, keys: &[KeyDoc]) {
    for (key, expand) in SHORT_FORMS {
        expand_key(root, key, expand);
    }
    for key in keys.iter().filter(|key| key.is_request_rate()) {
        expand_key(root, key.path, expand_rate);
    }
    expand_heartbeat_interval(root);

    for key in RETRY_KEYS {
        expand_key(root, key, expand_retries);
    }
    if let Some(entry) = root.entry_mut("policy")
        && let Value::Table(tables) = &mut entry.node.value
    {
        for table in tables {
            for key in RETRY_KEYS {
                expand_key(&mut table.node, key, expand_retries);
            }
        }
    }
}

/// Expands a `policy` such as `"two_choices(choices=3)"` to tables.
///
/// This is only for the value in a file. In an override, a name selects one of the file's tables.
pub(super) fn expand_policy(root: &mut Value) {
    expand_key(root, "policy", expand_policy_names);
}

/// Replaces the value of `key`, whose index `N` stands for all elements, if it is a short form. An error in
/// any part of the new value points at the short form.
fn expand_key(root: &mut Value, key: &str, expand: Expand) {
    for path in expand_index(root, key) {
        if let Some(node) = root.at_mut(&path)
            && let Some(expanded) = expand(node)
        {
            node.value = expanded;
            node.locate_built_in_parts();
        }
    }
}

fn expand_policy_names(value: &Value) -> Option<Value> {
    let names: Vec<&str> = match value {
        Value::List(items) => items
            .iter()
            .map(|item| item.as_str())
            .collect::<Option<_>>()?,
        _ => vec![value.as_str()?],
    };
    if !names.iter().any(|name| name.contains(['(', ','])) {
        return None;
    }

    Some(list_tables(&parse_policies(&names.join(",")).ok()?))
}

fn expand_limits(value: &Value) -> Option<Value> {
    let Value::Table(entries) = value else {
        let limits = split_limits(value.as_str()?).ok()?;
        return Some(Value::table(
            limits.iter().map(|(name, limit)| (&**name, &**limit)),
        ));
    };

    let mut entries = entries.clone();
    let entry = entries
        .iter_mut()
        .find(|entry| entry.key == "availability")?;
    let (name, limit) = convert_availability(&entry.key, entry.node.as_str()?)?.ok()?;
    entry.key.clone_from(&name);
    entry.node.value = limit.into();
    // The entry of an override follows that of the file, and replaces it.
    if let [earlier, later] =
        Vec::from_iter((0..entries.len()).filter(|index| entries[*index].key == name))[..]
        && entries[earlier].node.location.layer != entries[later].node.location.layer
    {
        entries.remove(earlier);
    }
    Some(Value::Table(entries))
}

/// Expands one fault, or each fault in a list.
fn expand_faults(value: &Value) -> Option<Value> {
    let mut faults = match value {
        Value::Text(_) => vec![TomlNode::from(value.clone())],
        Value::List(items) if items.iter().any(|item| item.as_str().is_some()) => items.clone(),
        _ => return None,
    };
    faults.retain(|fault| fault.as_str() != Some(NO_FAULT));

    for fault in &mut faults {
        // On the command line, a comma separates the faults that a sweep compares.
        if let Some(text) = fault.as_str()
            && let [text] = split_list(text)[..]
            && let Ok(expanded) = parse_fault(text)
        {
            fault.value = expanded;
            fault.locate_built_in_parts();
        }
    }
    Some(Value::List(faults))
}

fn expand_service_time(value: &Value) -> Option<Value> {
    parse_service_time(value.as_str()?).ok()
}

fn expand_trace(value: &Value) -> Option<Value> {
    let file = value.as_str().filter(|&text| text != ON && text != OFF)?;
    Some(Value::nested("file", file))
}

fn expand_retries(value: &Value) -> Option<Value> {
    (value.as_str()? == OFF).then(|| 0.into())
}

/// A number without a unit means requests per second.
fn expand_rate(value: &Value) -> Option<Value> {
    let number: f64 = match value {
        Value::Text(text) => text.trim().replace('_', "").parse().ok()?,
        Value::Integer(integer) => (*integer)? as f64,
        Value::Float(float) => *float,
        _ => return None,
    };
    Some(format!("{number}/s").into())
}

/// Replaces the table `heartbeat` with `off` if its `interval` is. The table's other keys are then lost, so
/// they must come from an earlier input, such as the file for an option.
fn expand_heartbeat_interval(root: &mut Value) {
    let Some(heartbeat) = root.at_mut("heartbeat") else {
        return;
    };
    let Some(interval) = heartbeat.get("interval") else {
        return;
    };

    let mut others = heartbeat
        .entries()
        .iter()
        .filter(|entry| entry.key != "interval");
    let is_last = others.all(|entry| entry.node.location.layer < interval.location.layer);
    if is_last && interval.as_str() == Some(OFF) {
        *heartbeat = interval.clone();
    }
}

/// Parses a mean such as `60ms`, which gives an exponential distribution, or statistics such as
/// `mean=60ms,p99=300ms`. The names of the statistics are checked later, with the scenario.
///
/// # Errors
/// Returns a message for the user if the text has neither form.
pub fn parse_service_time(text: &str) -> Result<Value, String> {
    const EXPECTED: &str = "expected a mean such as 60ms, or statistics such as mean=60ms,p99=300ms or p50=40ms,p95=200ms,p99=600ms";
    if !text.contains('=') {
        parse_duration(text).map_err(|_| EXPECTED)?;
        return Ok(Value::nested("exponential.mean", text));
    }

    let mut statistics = Vec::new();
    for part in text.split(',') {
        let (name, time) = part.split_once('=').ok_or(EXPECTED)?;
        if statistics.iter().any(|(other, _)| *other == name.trim()) {
            return Err(format!("{} is listed twice", name.trim()));
        }
        parse_duration(time).map_err(|_| EXPECTED)?;
        statistics.push((name.trim(), time.trim()));
    }
    Ok(Value::nested("quantiles", Value::table(statistics)))
}
