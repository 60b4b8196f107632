//! Tells the requests in a sample from the other events that a program logs.

use std::collections::BTreeSet;

use sim_core::UserError;
use sim_core::config::{TraceConfig, TraceField};

use super::choice::Choice;
use super::names::find_named_columns;
use super::sample::{Column, Sample};
use crate::log::fields::Part;
use crate::log::records::Place;
use crate::log::values::parse_status;

/// Only this many of the most reliable names of a duration, and of a status, are tried. That bounds the work.
const MAX_CANDIDATES: usize = 20;

/// Removes the lines of other events from `sample`, so that they supply no field.
///
/// In the log of an application, a request is a line with the duration and the status that share the most lines. That
/// holds only if some status is a 2xx, because some loggers give only errors a status.
pub fn keep_requests(sample: &mut Sample<'_>, choice: &mut Choice, config: &TraceConfig) {
    if let (Some(marker), Some(program)) = (&choice.fields[Part::Marker], choice.program) {
        let cells = sample.column(marker).cells.iter();
        let marked = cells.filter(|(_, text)| text.starts_with(&program.marker_prefix));
        sample.keep(&marked.map(|(line, _)| *line).collect());
    }
    if !sample.syntax.has_events() || config.layout.status == TraceField::Off {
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
    statuses.retain(|index| has_2xx(&sample.columns[*index]));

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
    let Some(status) = best else { return };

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

/// Fails if the lines of `sample` without the field of the path have their own field: another path, or a field that most
/// lines have. The lines are then of two kinds, typically requests and outgoing calls. A request can make many calls, so
/// even a rare kind can be the requests.
pub fn refuse_two_kinds(sample: &Sample<'_>) -> Result<(), UserError> {
    let is_named = |column: &&Column| matches!(column.place, Place::Key(_) | Place::Pair(_));
    let mut paths = Vec::new();
    for (index, meaning) in find_named_columns(sample) {
        let column = &sample.columns[index];
        if meaning.part == Part::Path && is_named(&column) {
            paths.push(column);
        }
    }
    let Some(best) = paths.first() else {
        return Ok(());
    };

    // Two optional fields can exclude each other too, but most lines have neither.
    let is_other_kind = |other: &&Column| {
        let is_path = paths.iter().any(|path| path.place == other.place);
        let covered = other.cells.len() + if is_path { best.cells.len() } else { 0 };
        let mut lines = other.cells.keys();
        2 * covered > sample.records().len() && !lines.any(|line| best.cells.contains_key(line))
    };
    let Some(other) = sample.columns.iter().filter(is_named).find(is_other_kind) else {
        return Ok(());
    };

    let [best_name, other_name] = [*best, other].map(|column| column.name.escape_debug());
    let problem = format!(
        "this line has the field `{other_name}`, but other lines with a duration have `{best_name}`"
    );
    Err(sample
        .error_at(other, problem)
        .with_note("one of these kinds of line may describe outgoing calls, and not requests")
        .with_help("keep only the lines of requests, for example with grep")
        .with_help(format!(
            "if both kinds are requests, give each line the field `{best_name}`"
        )))
}

/// Returns whether some value of `statuses` is a 2xx.
pub fn has_2xx(statuses: &Column) -> bool {
    statuses
        .values()
        .any(|status| matches!(parse_status(status), Some(200..300)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::detect;

    #[test]
    fn a_log_is_refused_if_the_path_excludes_another_path_or_a_common_field() {
        for (fields_by_line, is_refused) in [
            (["path", "path", "path", "url"], true),
            (["path", "url", "url", ""], true),
            (["path", "peer", "peer", "peer"], true),
            (["path", "peer", "peer", ""], false),
            (["path peer", "peer", "peer", "peer"], false),
            (["path", "url", "", ""], false),
            (["path", "path", "path", ""], false),
            (["path", "path", "path", "path url"], false),
        ] {
            let mut log = String::new();
            for (start_ms, fields) in [1, 7, 9, 30].into_iter().zip(fields_by_line) {
                let mut line =
                    serde_json::json!({ "start_ms": start_ms, "status": 200, "took_ms": 5 });
                for field in fields.split_whitespace() {
                    line[field] = "/a".into();
                }
                log = format!("{log}{line}\n");
            }

            let error = detect(&log, &TraceConfig::default()).err();
            let is_expected = error.map(|error| error.message().contains("but other lines"));
            assert_eq!(
                is_expected,
                is_refused.then_some(true),
                "{fields_by_line:?}"
            );
        }
    }
}
