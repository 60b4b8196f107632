//! Decides whether each row of a file is an interval with a request rate, and finds that rate and its unit.

use std::collections::BTreeSet;

use sim_core::UserError;
use sim_core::config::{TraceConfig, TraceField, TraceWorkers};
use sim_core::model::trace::TRACE_KEY;
use sim_core::util::format::shell_quote;
use sim_core::util::time::{Nanos, SECOND};

use super::choice::Choice;
use super::refusals::no_such_field;
use super::sample::{Column, Sample};
use super::spacing::are_evenly_spaced;
use super::{timestamps, units};
use crate::log::fields::{Part, rate_names};
use crate::log::format::{Field, Fields, SeriesFormat};
use crate::log::values::{MINUTE, is_missing_rate, parse_rate, split_quantity};

/// The units that the key `series` can have after the name of its field, with their [`SeriesFormat::per_ns`].
const STATED_UNITS: [(&str, Option<Nanos>); 4] = [
    ("/s", Some(SECOND)),
    ("/min", Some(MINUTE)),
    ("/h", Some(60 * MINUTE)),
    ("/row", None),
];

/// An error offers at most this many fields. A query without `sum` can have hundreds.
const MAX_OFFERED_FIELDS: usize = 5;

/// A field that can be the request rate.
struct Candidate<'s> {
    column: &'s Column,
    /// See [`SeriesFormat::per_ns`].
    per_ns: Option<Nanos>,
}

/// Returns how `sample` gives request rates, or `None` if each of its rows is a request. For a series, `choice` keeps
/// only the time. Fails if a series does not show exactly one request rate with its unit.
pub fn detect(
    sample: &Sample<'_>,
    choice: &mut Choice,
    config: &TraceConfig,
) -> Result<Option<SeriesFormat>, UserError> {
    let time = choice.fields[Part::Time].clone().expect("it was checked");
    let (_, stamps) = timestamps::parse_all(sample, &time);
    let is_evenly_spaced = are_evenly_spaced(stamps.iter().map(|(ns, _)| *ns));

    let find = |name: &str| sample.columns.iter().find(|column| column.name == name);
    let locust = find("User Count").and(find("Name").zip(find("Requests/s")));
    let rate = match (&config.layout.series, locust) {
        (TraceField::Off, _) => return Ok(None),
        (TraceField::Named(stated), _) => find_stated(stated, sample)?,
        (TraceField::Detected, Some((_, column))) => Candidate {
            column,
            per_ns: Some(SECOND),
        },
        (TraceField::Detected, None) => {
            let mut numbers: Vec<&Column> = sample.columns.iter().collect();
            numbers.retain(|column| column.place != time.place && has_numbers(column));
            if !is_series(sample, choice, &time, &numbers, is_evenly_spaced) {
                return Ok(None);
            }
            choose_rate(&numbers)?
        }
    };
    refuse_keys_of_logs(config)?;

    choice.fields = Fields::default();
    choice.fields[Part::Time] = Some(time);
    Ok(Some(SeriesFormat {
        rate: rate.column.to_field(),
        per_ns: rate.per_ns,
        locust_name: locust.map(|(name, _)| name.place.clone()),
    }))
}

/// Returns whether the rows of `sample` are intervals. `numbers` are its fields with numbers, apart from the `time`.
fn is_series(
    sample: &Sample<'_>,
    choice: &Choice,
    time: &Field,
    numbers: &[&Column],
    is_evenly_spaced: bool,
) -> bool {
    if choice.program.is_some() || sample.syntax.is_text() || numbers.is_empty() {
        return false;
    }
    if !is_evenly_spaced {
        // A series that is written by hand has a row only where the rate changes.
        return sample.columns.len() == 2 && find_period_ns(numbers[0]).is_some();
    }

    let is_rate = |column: &&Column| {
        rate_names::is_named_like_rate(&column.name) || find_period_in_values_ns(column).is_some()
    };
    // A legend of Grafana can be any text, such as `Value`. A load generator also keeps a fixed pace, but its times
    // repeat if they are whole seconds.
    let times: BTreeSet<&str> = sample.column(time).values().collect();
    let is_export = sample.syntax.table().is_some()
        && times.len() * 2 > sample.records().len()
        && choice.fields.iter().count() == 1
        && units::are_calendar_times(sample.column(time));
    is_export || numbers.iter().any(is_rate)
}

/// Returns the only one of the fields with `numbers` that is a request rate with a unit.
fn choose_rate<'s>(numbers: &[&'s Column]) -> Result<Candidate<'s>, UserError> {
    let mut rates: Vec<Candidate<'_>> = numbers.iter().filter_map(|it| read_unit(it)).collect();
    if rates.len() > 1 {
        let columns: Vec<&Column> = rates.iter().map(|rate| rate.column).collect();
        let error = ask_for_rate("the series has several rates", &columns);
        return Err(error.with_help("if each is a part of the traffic, export their sum"));
    }

    let rate = rates.pop();
    let only = rate
        .as_ref()
        .map(|rate| rate.column)
        .or((numbers.len() == 1).then(|| numbers[0]));
    if let Some(column) = only.filter(|column| rate_names::is_named_as_other_quantity(&column.name))
    {
        let problem = "the name of the rate says that it does not count all requests";
        return Err(UserError::new(problem)
            .with_help("export the sum of all requests, whatever their status, their method and their pod is")
            .with_help(format!("if this is that rate: {}", offer_field(column))));
    }

    rate.ok_or_else(|| {
        let mut columns = numbers.to_vec();
        columns.sort_by_key(|column| !rate_names::is_named_like_rate(&column.name));
        let problem = "the file is a series with one row per interval, but names no request rate with its unit";
        let help = format!("if each row is one request: --set {TRACE_KEY}.series=off");
        ask_for_rate(problem, &columns).with_help(help)
    })
}

/// Returns the field that the key `series` names, with the `stated` unit or else with its own.
fn find_stated<'s>(stated: &str, sample: &'s Sample<'_>) -> Result<Candidate<'s>, UserError> {
    if let Some(column) = sample.find_named(stated) {
        let problem = "the rate of the series has no unit";
        return read_unit(column).ok_or_else(|| ask_for_rate(problem, &[column]));
    }

    for (unit, per_ns) in STATED_UNITS {
        if let Some(column) = stated
            .strip_suffix(unit)
            .and_then(|name| sample.find_named(name))
        {
            return Ok(Candidate { column, per_ns });
        }
    }
    Err(no_such_field(stated, "series").with_note("a unit is /s, /min, /h or /row"))
}

/// Returns `column` with its unit, if its name or its values show one.
fn read_unit(column: &Column) -> Option<Candidate<'_>> {
    let per_ns = find_period_ns(column);
    let is_count = rate_names::is_named_as_count(&column.name)
        && has_whole_numbers(column)
        && !is_counter(column);
    (per_ns.is_some() || is_count).then_some(Candidate { column, per_ns })
}

fn has_whole_numbers(column: &Column) -> bool {
    let mut rates = column.values().filter_map(parse_rate);
    rates.all(|rate| rate.requests.fract() == 0.0)
}

/// Returns the time to which the values of `column` refer. Returns `None` if its name and its values disagree.
fn find_period_ns(column: &Column) -> Option<Nanos> {
    let in_name_ns = rate_names::find_rate_period_ns(&column.name);
    match (in_name_ns, find_period_in_values_ns(column)) {
        (Some(name_ns), Some(values_ns)) if name_ns != values_ns => None,
        (name_ns, values_ns) => name_ns.or(values_ns),
    }
}

fn find_period_in_values_ns(column: &Column) -> Option<Nanos> {
    column.values().find_map(|value| parse_rate(value)?.per_ns)
}

/// Returns whether most values of `column` are numbers, in any unit. A rate may lack all values in the first rows.
fn has_numbers(column: &Column) -> bool {
    let values = column.values().filter(|value| !is_missing_rate(value));
    // A number with an ambiguous comma counts, so that its line is refused.
    let is_number = |value: &&str| split_quantity(&value.replace(',', "")).is_some();
    match values.clone().count() {
        0 => rate_names::find_rate_period_ns(&column.name).is_some(),
        count => values.filter(is_number).count() * 2 > count,
    }
}

/// Returns whether the values of `column` only grow or only fall, as a running total does in either order of the rows.
fn is_counter(column: &Column) -> bool {
    let rates = column.values().filter_map(parse_rate);
    let totals: Vec<f64> = rates.map(|rate| rate.requests).collect();
    totals.is_sorted() != totals.iter().rev().is_sorted()
}

/// Creates an error that offers each of `columns` as the rate.
fn ask_for_rate(problem: &str, columns: &[&Column]) -> UserError {
    let mut help = "state the field with the request rate:".to_owned();
    let mut lacks_unit = false;
    for column in columns.iter().take(MAX_OFFERED_FIELDS) {
        lacks_unit |= read_unit(column).is_none();
        help += "\n    ";
        help += &offer_field(column);
    }

    let mut error = UserError::new(problem).with_help(help);
    if lacks_unit {
        error = error.with_help(
            "check the unit, which can be /s, /min, /h, or /row for the requests of each row",
        );
    }
    if lacks_unit && columns.iter().all(|column| is_counter(column)) {
        error = error.with_help("if the values are a running total, export its `rate()` instead");
    }
    error
}

/// Returns the option that makes `column` the rate.
fn offer_field(column: &Column) -> String {
    // A terminal would obey the control characters in a name.
    let name = column.name.replace(char::is_control, "?");
    let unit = if read_unit(column).is_some() {
        ""
    } else if has_whole_numbers(column) {
        "/row"
    } else {
        "/s"
    };
    let assignment = format!("{TRACE_KEY}.series={name}{unit}");
    format!("--set {}", shell_quote(&assignment))
}

/// Fails if `config` states something about single requests, which a series does not have.
fn refuse_keys_of_logs(config: &TraceConfig) -> Result<(), UserError> {
    let is_named = |field: &TraceField| matches!(field, TraceField::Named(_));
    for (key, is_stated) in [
        ("service_time", is_named(&config.service_time)),
        ("service_time_unit", config.service_time_unit_ns.is_some()),
        ("key", is_named(&config.key)),
        ("status", is_named(&config.layout.status)),
        ("server", is_named(&config.layout.server)),
        ("stamp", config.stamp.is_some()),
        ("workers", matches!(config.workers, TraceWorkers::Count(_))),
    ] {
        if is_stated {
            let problem =
                format!("`{key}` describes single requests, but the file is a series of rates");
            return Err(UserError::new(problem)
                .with_help(format!("remove {TRACE_KEY}.{key}"))
                .with_help(format!(
                    "if each row is one request: --set {TRACE_KEY}.series=off"
                )));
        }
    }
    Ok(())
}
