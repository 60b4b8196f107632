//! Finds the units of times and durations: in the values, in the name of the field, or in the format of
//! the log. The size of a duration says nothing about its unit.

use sim_core::util::time::{Nanos, SECOND};

use super::builtin_formats::{has_three_decimals, is_nginx_duration, is_nginx_msec};
use super::structured::{implied_unit, is_status, normalize_name};
use super::{Column, Syntax, has_ambiguous_comma, holds_for_most, unit};
use crate::times::{is_date, unix_time_unit};

/// What a file says about the unit of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// The values are numbers in a unit of this length.
    Of(Nanos),
    /// The values have decimals and count as seconds, although nothing else says so.
    AssumedSeconds,
    /// The values are dates, or end in a unit.
    InValues,
    /// The user must state it.
    Unknown,
}

impl Unit {
    /// Returns the length of the unit of a bare number.
    pub const fn length_ns(self) -> Option<Nanos> {
        match self {
            Self::Of(ns) => Some(ns),
            Self::AssumedSeconds => Some(SECOND),
            Self::InValues | Self::Unknown => None,
        }
    }
}

/// Returns the unit of timestamps. Only dates ignore a `stated_ns`.
pub fn of_time(Column { name, values }: &Column, stated_ns: Option<Nanos>) -> Unit {
    let has_fraction = |value: &String| value.parse().is_ok_and(|number: f64| number.fract() > 0.0);
    if holds_for_most(values, is_date) {
        Unit::InValues
    } else if let Some(ns) = stated_ns
        .or(normalize_name(name).1)
        .or(of_unix_times(values))
    {
        Unit::Of(ns)
    } else if values
        .iter()
        .any(|value| has_fraction(value) || has_ambiguous_comma(value))
    {
        Unit::AssumedSeconds
    } else if values.is_empty() {
        // The lack of requests is the better error.
        Unit::InValues
    } else {
        Unit::Unknown
    }
}

/// Returns whether timestamps are dates or Unix times, and do not count from the start of the trace.
pub fn are_calendar_times(values: &[String]) -> bool {
    holds_for_most(values, is_date) || of_unix_times(values).is_some()
}

fn of_unix_times(values: &[String]) -> Option<Nanos> {
    // Times that count from the start can grow as large as Unix times, but they begin small.
    let first = values.iter().find(|value| value.parse::<f64>().is_ok())?;
    let unit_ns = unix_time_unit(first)?;
    holds_for_most(values, |value| unix_time_unit(value) == Some(unit_ns)).then_some(unit_ns)
}

/// Returns the unit of the durations in the column at `number`. `of_format_ns` is the unit that the
/// program which wrote the log uses.
pub fn of_duration(
    columns: &[Column],
    number: usize,
    syntax: Syntax,
    of_format_ns: Option<Nanos>,
) -> Unit {
    let Column { name, values } = &columns[number];
    if holds_for_most(values, |value| value.ends_with(char::is_alphabetic)) {
        return Unit::InValues;
    }

    // A decimal comma counts, so that the error is about the comma and not about the unit.
    let has_decimals = values
        .iter()
        .any(|value| value.contains('.') || has_ambiguous_comma(value));
    // Seconds always have decimals. Whole numbers show that another program uses a name of NGINX, or
    // that Caddy is configured for another unit.
    let is_plausible = |unit_ns: &Nanos| *unit_ns != SECOND || has_decimals;
    let implied_ns = implied_unit(name).filter(is_plausible);
    let format_ns = of_format_ns.filter(is_plausible);
    let (_, suffix_ns) = normalize_name(name);
    if let Some(ns) = suffix_ns.or(implied_ns).or(format_ns) {
        return Unit::Of(ns);
    }

    if !syntax.is_text() {
        return Unit::Unknown;
    }

    match find_unit_in_neighbors(columns, number) {
        Some(unit) => unit,
        // Web servers log decimal seconds, but an application's `58.300` is often in milliseconds.
        None if has_decimals && !syntax.has_bare_date() => Unit::Of(SECOND),
        None if is_nginx_duration(columns, number) => Unit::AssumedSeconds,
        None => Unit::Unknown,
    }
}

/// Returns the unit that the words around the text column at `number` give, as in `31.205 ms` or
/// `request_time 0.031`.
fn find_unit_in_neighbors(columns: &[Column], number: usize) -> Option<Unit> {
    let has_nginx_label = find_nginx_label(columns, number).is_some();
    let unit_of_label = has_nginx_label.then_some(Unit::Of(SECOND));

    let next_word = columns
        .get(number + 1)
        .and_then(|column| column.values.first());
    let Some((word, unit_ns)) = next_word.and_then(|word| Some((word, unit(word)?))) else {
        return unit_of_label;
    };
    let Some(Column {
        values: following, ..
    }) = columns.get(number + 2)
    else {
        return Some(Unit::Of(unit_ns));
    };

    // In `0.031 msec 1795514400.123`, the word is the label of NGINX's `$msec`.
    let precedes_time = holds_for_most(following, is_nginx_msec);
    if precedes_time && word.eq_ignore_ascii_case("msec") {
        return unit_of_label;
    }

    // In `0.031 us 200`, the word can be a unit, or the label of the upstream's status after NGINX's seconds.
    let may_be_label = has_nginx_label || precedes_time || holds_for_most(following, is_status);
    let may_be_seconds = holds_for_most(&columns[number].values, has_three_decimals);
    if may_be_label && may_be_seconds && unit_ns != SECOND {
        return Some(Unit::AssumedSeconds);
    }
    Some(Unit::Of(unit_ns))
}

/// Returns the word before the text column at `number`, if that is one of NGINX's names for a duration, as in
/// `request_time 0.031`.
pub fn find_nginx_label(columns: &[Column], number: usize) -> Option<&str> {
    let label = columns[number.checked_sub(1)?].values.first()?;
    let is_duration = implied_unit(label) == Some(SECOND)
        && holds_for_most(&columns[number].values, has_three_decimals);
    is_duration.then_some(label)
}

/// Returns whether a column has one of NGINX's names for a duration, such as `request_time`, and decimals.
pub fn has_nginx_durations(columns: &[Column]) -> bool {
    columns.iter().any(|Column { name, values }| {
        implied_unit(name) == Some(SECOND) && values.iter().any(|value| value.contains('.'))
    })
}
