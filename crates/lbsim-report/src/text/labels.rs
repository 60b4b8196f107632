//! The names of axes, of their values and of policy parameters in tables and figures.

use crate::analysis::comparison::{Dimension, Slice};
use lbsim_runner::results::Point;
use lbsim_runner::sweep::file::FAULTS;
use sim_core::config::PolicyConfig;
use sim_core::util::format::unique;

/// A value that is a table or a list is replaced by a number if it has more characters than this.
const MAX_VALUE_CHARS: usize = 24;

/// Names an axis of a slice in words. An uncommon axis keeps its key.
pub fn axis<'k>(key: &'k str, slice: &Slice<'_>) -> &'k str {
    let has_one_group = slice
        .points()
        .all(|point| point.scenario.servers.len() == 1);
    match key {
        "nodes.count" => "load balancers",
        "heartbeat.interval" => "heartbeat interval",
        "heartbeat.failure_timeout" => "failure timeout",
        FAULTS => "fault",
        "gossip.interval" => "gossip interval",
        "workload.arrivals.poisson.rate" | "workload.arrivals.constant.rate" => "request rate",
        "servers.0.count" if has_one_group => "servers",
        "servers.0.concurrency" if has_one_group => "workers per server",
        "servers.0.service_time" if has_one_group => "service time",
        _ => key,
    }
}

/// Formats a value of a dimension. A long table becomes a number, which [`footnotes`] explains.
pub fn value(dimension: &Dimension<'_>, value: &str) -> String {
    let text = compact(value);
    match dimension.values.iter().position(|other| *other == value) {
        Some(index) if value.starts_with(['{', '[']) && text.chars().count() > MAX_VALUE_CHARS => {
            format!("#{}", index + 1)
        }
        _ => text,
    }
}

/// Names a row of a slice. A bare number would look like a column, so it gets its axis.
pub fn row(slice: &Slice<'_>, text: &str) -> String {
    let label = value(&slice.rows, text);
    if slice.rows.is_categorical() {
        label
    } else {
        format!("{}={label}", axis(slice.rows.key, slice))
    }
}

/// Shortens `{ random = { size = 8 } }` to `random.size=8`, and an empty table to `on`.
fn compact(value: &str) -> String {
    fn flatten(path: &str, value: &toml::Value) -> String {
        match value {
            toml::Value::Table(table) if table.is_empty() && path.is_empty() => "on".to_owned(),
            toml::Value::Table(table) if table.is_empty() => path.to_owned(),
            toml::Value::Table(table) => {
                let entries = table
                    .iter()
                    .map(|(key, value)| flatten(&sim_core::settings::join(path, key), value));
                entries.collect::<Vec<_>>().join(",")
            }
            value => format!("{path}={value}").replace('"', ""),
        }
    }
    match value.parse::<toml::Value>() {
        Ok(table) if table.is_table() => flatten("", &table),
        _ => value.to_owned(),
    }
}

/// Names the values that distinguish a slice from the others: `gossip = off, nodes.count = 4`.
pub fn slice(slice: &Slice<'_>) -> String {
    let parts = slice
        .fixed
        .iter()
        .map(|(key, value)| format!("{key} = {}", compact(value)));
    parts.collect::<Vec<_>>().join(", ")
}

/// Spells out the values that are shown as numbers, and names the policy parameters that are not
/// the defaults.
pub fn footnotes(slice: &Slice<'_>) -> Vec<String> {
    let mut lines = Vec::new();
    for dimension in slice.columns.iter().chain([&slice.rows]) {
        for text in &dimension.values {
            let label = value(dimension, text);
            if label != compact(text) {
                lines.push(format!("{} {label} is {text}", dimension.key));
            }
        }
    }
    for policy in unique(slice.points().map(|point| &point.policy)) {
        let mut points = slice.points().filter(|point| point.policy == *policy);
        let mut parameters = points.next().map(changed_parameters).unwrap_or_default();
        // The others are the values of an axis, or part of the policy's label.
        for other in points.map(changed_parameters) {
            parameters.retain(|parameter| other.contains(parameter));
        }
        // A label such as `ring_hash(...)` also names the policy that it is a variant of.
        let base = format!("of={}", policy.split('(').next().unwrap_or_default());
        parameters.retain(|parameter| !policy.contains(parameter) && *parameter != base);
        if !parameters.is_empty() {
            lines.push(format!("{policy} runs with {}.", parameters.join(", ")));
        }
    }
    lines
}

/// Lists the parameters of a point's policy that differ from its defaults, as `key=value`.
fn changed_parameters(point: &Point) -> Vec<String> {
    let policy = point.config();
    let defaults = if let Some(built_in) = PolicyConfig::resolve(policy.kind()) {
        built_in.param_list()
    } else {
        let keys = policy.key_docs().into_iter();
        keys.filter_map(|key| {
            Some(format!(
                "{}={}",
                key.path.rsplit('.').next()?,
                key.default_toml?.replace('"', "")
            ))
        })
        .collect()
    };
    let mut parameters = policy.param_list();
    parameters.retain(|parameter| !defaults.contains(parameter));
    parameters
}
