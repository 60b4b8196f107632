//! Finds the fields without a known name in a text log, so that NGINX's `combined` with a few more variables needs no
//! format string. After the status, only three fields are assumed: `$msec`, the server's address, and the duration.

use sim_core::UserError;
use sim_core::config::{TraceConfig, TraceField};
use sim_core::model::trace::{Stamp, TRACE_KEY};
use sim_core::util::time::SECOND;

use super::choice::Choice;
use super::refusals::ask_for_format;
use super::sample::{Column, Sample};
use super::servers;
use super::units::is_time;
use crate::log::fields::{Part, UnnamedTimes, normalize_name, programs};
use crate::log::records::Place;
use crate::log::values::{
    is_number, is_placeholder, is_status, last_attempt, parse_duration, unix_time_unit,
};

/// Two times are the same if the smaller has at least this share of the larger. It then hardly matters which is used.
const MIN_EQUAL_SHARE: f64 = 0.95;

/// A time is the time to connect if it has less than this share of the response time.
const MAX_CONNECT_SHARE: f64 = 0.1;

/// Gives fields to the parts that `choice` still lacks. Fails if the duration is needed and uncertain.
pub fn assign(
    choice: &mut Choice,
    sample: &Sample<'_>,
    config: &TraceConfig,
) -> Result<(), UserError> {
    let is_free = |column: &&Column| {
        matches!(column.place, Place::Word(1..) | Place::Pair(_))
            && column.cells.len() * 2 > sample.records().len()
            && !choice
                .fields
                .iter()
                .any(|(_, field)| field.place == column.place)
    };
    let mut free: Vec<&Column> = sample.columns.iter().filter(is_free).collect();

    // A built-in format can be followed by `$msec`, which is more precise than a time in whole seconds.
    let may_replace_time =
        config.time.is_none() && config.layout.format.is_none() && choice.stamp == Some(Stamp::End);
    if let Some(msec) = take(&mut free, |column| column.holds_for_most(is_msec))
        && (may_replace_time || !choice.fields.has(Part::Time))
    {
        choice.fields[Part::Time] = Some(msec.to_field());
        choice.stamp = Some(Stamp::End);
    }
    if sample.syntax.pattern().is_some() {
        return Ok(());
    }

    if let Some(timestamp) = sample.find_at(&Place::Word(0)) {
        choice.assign_if_missing(Part::Time, timestamp);
    }
    let has_statuses = |column: &Column| {
        matches!(column.place, Place::Word(_)) && column.holds_for_most(is_status)
    };
    if !choice.fields.has(Part::Status)
        && let Some(status) = take(&mut free, has_statuses)
    {
        choice.assign_if_missing(Part::Status, status);
        // The size of the response follows.
        if let Place::Word(number) = status.place {
            free.retain(|column| {
                column.place != Place::Word(number + 1) || column.holds_for_most(is_time)
            });
        }
    }
    if let Some(server) = take(&mut free, servers::are_addresses) {
        choice.assign_if_missing(Part::Server, server);
    }

    assign_durations(choice, &free, sample, config)?;
    if choice.program.is_none() && !sample.syntax.has_events() {
        let duration = choice
            .fields
            .main_duration()
            .map(|field| sample.column(field));
        let kind = match duration {
            Some(column)
                if matches!(column.place, Place::Word(_)) && column.holds_for_most(is_whole) =>
            {
                UnnamedTimes::Whole
            }
            _ => UnnamedTimes::Decimals,
        };
        choice.program = programs()
            .iter()
            .find(|program| program.unnamed_times == Some(kind));
    }
    Ok(())
}

/// Removes and returns the first of the `free` columns for which `is` holds.
fn take<'c>(free: &mut Vec<&'c Column>, is: impl Fn(&Column) -> bool) -> Option<&'c Column> {
    let index = free.iter().position(|column| is(column))?;
    Some(free.remove(index))
}

/// Gives the response time a field among the `free` columns, and also the time at the server if that is certain.
fn assign_durations(
    choice: &mut Choice,
    free: &[&Column],
    sample: &Sample<'_>,
    config: &TraceConfig,
) -> Result<(), UserError> {
    let must_detect = config.service_time == TraceField::Detected;
    // Beside a duration with a known name, another number may be anything.
    if choice.fields.has(Part::Latency) || (must_detect && choice.fields.has(Part::Service)) {
        return Ok(());
    }

    let mut times: Vec<&Column> = free
        .iter()
        .copied()
        .filter(|column| column.holds_for_most(is_time))
        .collect();
    times.sort_by(|a, b| sum(b).total_cmp(&sum(a)));
    match times[..] {
        [] if must_detect => return assign_other_number(choice, free, sample, config),
        [larger, smaller, ..] if sum(smaller) >= MIN_EQUAL_SHARE * sum(larger) && must_detect => {
            // Only the time at the server can be missing, or list several attempts.
            let count_single =
                |column: &Column| column.values().filter(|value| is_number(value)).count();
            let is_swapped = count_single(smaller) > count_single(larger);
            let (latency, service) = if is_swapped {
                (smaller, larger)
            } else {
                (larger, smaller)
            };
            choice.assign_if_missing(Part::Latency, latency);
            choice.assign_if_missing(Part::Service, service);
        }
        [larger, smaller, ..] if !is_time_to_connect(smaller, larger) && must_detect => {
            let [larger, smaller] = [larger, smaller].map(|column| column.name.escape_debug());
            let problem = format!(
                "either the field `{larger}` or `{smaller}` could be the time at the server"
            );
            return Err(ask_for_duration(UserError::new(problem)));
        }
        // A stated field can be the largest itself.
        [largest, ..]
            if choice.fields[Part::Service]
                .as_ref()
                .is_none_or(|field| sum(sample.column(field)) <= sum(largest)) =>
        {
            choice.assign_if_missing(Part::Latency, largest);
        }
        _ => {}
    }
    Ok(())
}

/// Handles a log without any number that looks like a duration. The only other number among the `free` columns is
/// the duration if the scenario or its name gives it a unit. Without any number, an access log has no duration.
fn assign_other_number(
    choice: &mut Choice,
    free: &[&Column],
    sample: &Sample<'_>,
    config: &TraceConfig,
) -> Result<(), UserError> {
    let mut numbers = free.to_vec();
    numbers.retain(|column| column.holds_for_most(is_number));
    match numbers[..] {
        [] if !sample.syntax.has_events() => Ok(()),
        [only]
            if config.service_time_unit_ns.is_some() || normalize_name(&only.name).1.is_some() =>
        {
            choice.assign_if_missing(Part::Latency, only);
            Ok(())
        }
        _ => {
            let mut error = UserError::new("no field with the duration of a request was found")
                .with_note("a number without a name needs three decimals to count as a duration");
            if numbers.len() == 1 {
                error = error.with_help(format!(
                    "if it is the only other number, state its unit, such as ms or us:\n    --set {TRACE_KEY}.service_time_unit=UNIT"
                ));
            }
            Err(ask_for_duration(error).with_help(format!(
                "or replay only the arrivals: --set {TRACE_KEY}.service_time=off"
            )))
        }
    }
}

/// Adds the two ways to state the duration to `error`.
fn ask_for_duration(error: UserError) -> UserError {
    ask_for_format(error).with_help(format!(
        "or name the field, counted from the timestamp, which is 0:\n    --set {TRACE_KEY}.service_time=FIELD"
    ))
}

/// Returns whether `value` looks like NGINX's `$msec`, a Unix time such as `1795514400.123`.
fn is_msec(value: &str) -> bool {
    value.contains('.') && unix_time_unit(value) == Some(SECOND)
}

fn is_whole(value: &str) -> bool {
    value.parse::<u64>().is_ok()
}

/// Returns the nanoseconds of the last attempt in `value`, or 0 if it has none.
fn to_nanos(value: &str) -> f64 {
    parse_duration(last_attempt(value), Some(SECOND))
        .ok()
        .flatten()
        .unwrap_or(0) as f64
}

fn sum(column: &Column) -> f64 {
    column.values().map(to_nanos).sum()
}

/// Returns whether `smaller` is only a small part of `larger`, in total and on most lines. A few very slow clients make
/// the time at the server a small part in total too. A time with a unit, such as `timeout=30s`, could be anything.
fn is_time_to_connect(smaller: &Column, larger: &Column) -> bool {
    let cells = smaller
        .cells
        .iter()
        .filter(|(_, text)| !is_placeholder(text));
    let is_close = |(line, text): &(&u64, &String)| {
        larger
            .cells
            .get(line)
            .is_some_and(|whole| 2.0 * to_nanos(text) > to_nanos(whole))
    };
    sum(smaller) < MAX_CONNECT_SHARE * sum(larger)
        && cells.clone().filter(is_close).count() * 2 <= cells.count()
        && larger.holds_for_most(is_number)
}
