//! Finds what the timestamps of a file mark, and how precise they are.

use std::collections::BTreeSet;

use sim_core::UserError;
use sim_core::config::TraceConfig;
use sim_core::model::trace::Stamp;
use sim_core::util::time::{Nanos, SECOND, describe_duration};

use super::choice::Choice;
use super::sample::Sample;
use super::units::are_calendar_times;
use crate::log::fields::{Part, find_meaning};
use crate::log::format::{Field, Fields, StampSource};
use crate::log::values::{DateOrder, MINUTE, has_open_order, parse_stamp};

/// How the timestamps of a file are written.
pub struct Timestamps {
    /// Their resolution.
    pub resolution_ns: Nanos,
    /// The order in which most dates are valid.
    pub date_order: DateOrder,
    /// Whether all dates are valid in the other order too.
    pub is_date_order_open: bool,
}

/// Returns whether the time is the start or the end of a request, if a key, a name or a format says so.
pub fn find_stated_stamp(choice: &Choice, config: &TraceConfig) -> Option<Stamp> {
    let time = choice.fields[Part::Time].as_ref()?;
    let by_name = find_meaning(&time.name).and_then(|meaning| meaning.stamp);
    config.stamp.or(choice.stamp).or(by_name)
}

/// Like [`find_stated_stamp`], but also follows the convention of the program.
pub fn find_known_stamp(choice: &Choice, config: &TraceConfig) -> Option<Stamp> {
    find_stated_stamp(choice, config).or_else(|| Stamp::named(&choice.program?.stamp))
}

/// Returns the `known` reading of the time, or else the usual one, which the requests may still overrule.
pub fn choose_stamp(
    sample: &Sample<'_>,
    fields: &Fields,
    known: Option<Stamp>,
) -> (Stamp, StampSource) {
    // Without durations, an end cannot be converted to an arrival.
    if fields.main_duration().is_none() {
        return (Stamp::Start, StampSource::Stated);
    }
    if let Some(stamp) = known {
        return (stamp, StampSource::Stated);
    }

    // A program writes its log when a request ends. Tables, and times that count from 0, usually list arrivals.
    let time = fields[Part::Time].as_ref().expect("it was checked");
    let is_own_log = sample.syntax.table().is_none() && are_calendar_times(sample.column(time));
    let stamp = if is_own_log { Stamp::End } else { Stamp::Start };
    (stamp, StampSource::Assumed)
}

/// Returns the valid timestamps in the field `time`, with their resolutions, in the order of dates that has more.
pub fn parse_all(sample: &Sample<'_>, time: &Field) -> (DateOrder, Vec<(i64, Nanos)>) {
    let [month_first, day_first] = DateOrder::BOTH.map(|order| {
        let values = sample.column(time).values();
        let stamps: Vec<_> = values
            .filter_map(|value| parse_stamp(value, time.unit_ns, order))
            .collect();
        (order, stamps)
    });
    if day_first.1.len() > month_first.1.len() {
        day_first
    } else {
        month_first
    }
}

/// Measures the timestamps of `sample`. Fails if they are too coarse to replay.
pub fn measure(sample: &Sample<'_>, fields: &Fields) -> Result<Timestamps, UserError> {
    let time = fields[Part::Time].as_ref().expect("it was checked");
    let column = sample.column(time);
    let (date_order, stamps) = parse_all(sample, time);

    let written_ns = stamps.iter().map(|(_, ns)| *ns).min().unwrap_or(1);
    if written_ns > MINUTE {
        let (name, step) = (time.name.escape_debug(), describe_duration(written_ns));
        return Err(sample
            .error_at(
                column,
                format!("the times in the field `{name}` are rounded to {step}"),
            )
            .with_note("a spreadsheet saves long numbers with only six digits")
            .with_help("use the original file"));
    }

    let fraction_ns = fields[Part::Fraction]
        .as_ref()
        .and_then(|field| field.unit_ns);
    let padded_ns = find_padded_step_ns(&stamps, are_calendar_times(column));
    Ok(Timestamps {
        resolution_ns: fraction_ns.unwrap_or(written_ns.max(padded_ns)),
        date_order,
        is_date_order_open: !stamps.is_empty() && column.values().all(has_open_order),
    })
}

/// Returns the real resolution of `stamps` that repeat and end in zeros, or else 0. A spreadsheet drops the seconds,
/// and many exports add `.000` to whole seconds.
fn find_padded_step_ns(stamps: &[(i64, Nanos)], are_calendar_times: bool) -> Nanos {
    let distinct: BTreeSet<i64> = stamps.iter().map(|(ns, _)| *ns).collect();
    let repeat_in = |step_ns: Nanos| {
        distinct.len() < stamps.len() && distinct.iter().all(|ns| ns % step_ns.cast_signed() == 0)
    };
    if repeat_in(MINUTE) && distinct.len() > 1 {
        return MINUTE;
    }
    // Times that count from 0 may be written by hand, with bursts on purpose.
    if repeat_in(SECOND) && are_calendar_times {
        SECOND
    } else {
        0
    }
}
