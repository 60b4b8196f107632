//! Gives the time, the duration and the status the only field that can hold them, if no name of a table or of JSON is known.

use sim_core::config::{TraceConfig, TraceField};

use super::choice::Choice;
use super::names::values_fit;
use super::sample::{Column, Sample};
use super::units::are_calendar_times;
use crate::log::fields::{Part, find_meaning, find_unit_in_name};
use crate::log::outcome::{STATUS_OK, is_defined, is_regular};
use crate::log::values::{is_date, is_placeholder, parse_status};

/// Fills in those parts of `choice`.
pub fn assign(choice: &mut Choice, sample: &Sample<'_>, config: &TraceConfig) {
    // A program's uptime and the steps of a request have units too, but no status.
    if choice.fields.main_duration().is_none()
        && choice.fields.has(Part::Status)
        && config.service_time == TraceField::Detected
        && !has_name_of(Part::Latency, sample)
        && let Some(duration) = find_only(choice, sample, is_duration)
    {
        choice.assign_if_missing(Part::Latency, duration);
    }

    let is_time = |column: &Column| {
        values_fit(Part::Time, column) && column.values().all(is_date) && varies(column)
    };
    if !has_name_of(Part::Time, sample)
        && let Some(time) = find_only(choice, sample, is_time)
    {
        choice.assign_if_missing(Part::Time, time);
    }

    // Beside nothing but a time, a number is more likely a rate.
    let describes_requests = choice.fields.iter().count() > 1;
    // The first failure can lie beyond the sample, so a status that is always 200 counts too.
    let status = find_only(choice, sample, |column| {
        has_statuses(column) && varies(column)
    })
    .or_else(|| {
        find_only(choice, sample, |column| {
            column
                .values()
                .all(|it| parse_status(it) == Some(STATUS_OK))
        })
    });
    if describes_requests
        && config.layout.status == TraceField::Detected
        && let Some(status) = status
    {
        choice.assign_if_missing(Part::Status, status);
    }
}

/// Returns the only unused column that `fits`. A column counts only if all lines with a regular status have a value
/// in it, because the others would be lost.
fn find_only<'s>(
    choice: &Choice,
    sample: &'s Sample<'_>,
    fits: impl Fn(&Column) -> bool,
) -> Option<&'s Column> {
    let is_used = |column: &Column| {
        choice
            .fields
            .iter()
            .any(|(_, field)| field.place == column.place)
    };
    let status = choice.fields[Part::Status]
        .as_ref()
        .map(|field| sample.column(field));
    let is_irregular = |line: &u64| {
        let text = status.and_then(|status| status.cells.get(line));
        text.and_then(|text| parse_status(text))
            .is_some_and(|status| !is_regular(status))
    };
    let is_complete = |column: &Column| {
        let has_value = |line: &u64| {
            column
                .cells
                .get(line)
                .is_some_and(|text| !is_placeholder(text))
        };
        column.values().next().is_some()
            && sample
                .lines()
                .all(|line| has_value(&line) || is_irregular(&line))
    };

    let mut candidates: Vec<&Column> = sample.columns.iter().collect();
    candidates.retain(|column| !is_used(column) && is_complete(column) && fits(column));
    (candidates.len() == 1).then(|| candidates[0])
}

/// Returns whether a column has a known name for `part`. If its values are invalid, no other column may take its place.
fn has_name_of(part: Part, sample: &Sample<'_>) -> bool {
    let mut columns = sample
        .columns
        .iter()
        .filter(|column| column.values().next().is_some());
    columns
        .any(|column| find_meaning(&column.name).is_some_and(|it| it.part == part && it.depth == 0))
}

/// A constant, such as `timeout_ms`, is a setting.
fn varies(column: &Column) -> bool {
    column
        .values()
        .any(|value| Some(value) != column.values().next())
}

fn is_duration(column: &Column) -> bool {
    find_unit_in_name(&column.name).is_some()
        && values_fit(Part::Latency, column)
        && !are_calendar_times(column)
        && varies(column)
}

fn has_statuses(column: &Column) -> bool {
    let mut statuses = column.values().map(parse_status);
    statuses
        .clone()
        .all(|status| status.is_some_and(is_defined))
        && statuses.any(|status| status.is_some_and(is_regular))
}
