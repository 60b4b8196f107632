//! Tells the requests in a sample from the other events that a program logs.

use std::collections::BTreeSet;

use sim_core::config::{TraceConfig, TraceField};

use super::choice::Choice;
use super::names::find_named_columns;
use super::sample::{Column, Sample};
use crate::log::fields::Part;
use crate::log::outcome::{convert_grpc_name, is_regular};
use crate::log::values::parse_status;

/// Only this many of the most reliable names of a duration, and of a status, are tried. That bounds the work.
const MAX_CANDIDATES: usize = 20;

/// Removes the lines of other events from `sample`, so that they supply no field.
///
/// In the log of an application, a request is a line with the duration and the status that share the most lines. That
/// holds only if some status is below 400, because some loggers give only errors a status. If the log has only durations or
/// only statuses, a request is a line with one of these.
pub fn keep_requests(sample: &mut Sample<'_>, choice: &mut Choice, config: &TraceConfig) {
    if let (Some(marker), Some(program)) = (&choice.fields[Part::Marker], choice.program) {
        let cells = sample.column(marker).cells.iter();
        let marked = cells.filter(|(_, text)| program.is_marker(text));
        sample.keep(&marked.map(|(line, _)| *line).collect());
    }
    if !sample.syntax.has_events() {
        return;
    }

    let named = find_named_columns(sample);
    let list_candidates = |chosen: Option<&Column>, is_wanted: fn(Part) -> bool| -> Vec<usize> {
        let indices = 0..sample.columns.len();
        match chosen {
            Some(chosen) => indices
                .filter(|index| sample.columns[*index].place == chosen.place)
                .collect(),
            None => named
                .iter()
                .filter(|(_, meaning)| is_wanted(meaning.part))
                .map(|(index, _)| *index)
                .collect(),
        }
    };
    let chosen_duration = choice
        .fields
        .main_duration()
        .map(|field| sample.column(field));
    let chosen_status = choice.fields[Part::Status]
        .as_ref()
        .map(|field| sample.column(field));
    let durations = list_candidates(chosen_duration, Part::is_main_duration);
    let mut statuses = list_candidates(chosen_status, |part| part == Part::Status);
    let has_status = config.layout.status != TraceField::Off;
    statuses.retain(|index| has_status && has_regular_status(&sample.columns[*index]));

    let mut best = None;
    let mut lines = BTreeSet::new();
    for status in statuses
        .iter()
        .take(MAX_CANDIDATES)
        .map(|index| &sample.columns[*index])
    {
        for duration in durations
            .iter()
            .take(MAX_CANDIDATES)
            .map(|index| &sample.columns[*index])
        {
            let shared = duration
                .cells
                .keys()
                .filter(|line| status.cells.contains_key(line));
            if shared.clone().count() > lines.len() {
                lines = shared.copied().collect();
                best = Some(status.to_field());
            }
        }
    }
    let Some(status) = best else {
        if durations.is_empty() != statuses.is_empty() {
            let columns = durations.iter().chain(&statuses);
            lines.extend(columns.flat_map(|index| sample.columns[*index].cells.keys()));
            sample.keep(&lines);
        }
        return;
    };

    choice.fields[Part::Status].get_or_insert(status);
    sample.keep(&lines);
    // A response time that some requests lack is that of a step. A time at the server can be missing.
    for (index, meaning) in named {
        let cells = &mut sample.columns[index].cells;
        if meaning.part == Part::Latency && cells.len() < lines.len() {
            cells.clear();
        }
    }
}

/// Returns whether some value of `statuses` is an HTTP status below 400.
pub fn has_regular_status(statuses: &Column) -> bool {
    let parse = |text| parse_status(text).or_else(|| convert_grpc_name(text));
    statuses.values().filter_map(parse).any(is_regular)
}
