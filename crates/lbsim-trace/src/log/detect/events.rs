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

/// This share of the successes may differ from the others in whether they have a path. So few lines hardly change a result.
const MAX_ODD_SHARE: f64 = 0.01;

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

/// Empties each field for a path that some successes of an application lack, because it describes something else.
///
/// Fails if no such field remains. The lines with a status and a duration are then of two kinds, such as requests and
/// outgoing calls, and nothing shows which of them are the requests.
pub fn keep_common_paths(sample: &mut Sample<'_>, choice: &Choice) -> Result<(), UserError> {
    let is_application = sample.syntax.has_events() && choice.program.is_none();
    let Some(status) = choice.fields[Part::Status]
        .as_ref()
        .filter(|_| is_application)
    else {
        return Ok(());
    };
    let mut successes = sample.column(status).cells.clone();
    successes.retain(|_, status| is_2xx(status));
    let max_odd = (MAX_ODD_SHARE * successes.len() as f64) as usize;

    let mut has_common_path = false;
    let mut refusal = None;
    for (index, meaning) in find_named_columns(sample) {
        let column = &mut sample.columns[index];
        if meaning.part != Part::Path || !matches!(column.place, Place::Key(_) | Place::Pair(_)) {
            continue;
        }

        let (with, without): (Vec<u64>, Vec<u64>) = successes
            .keys()
            .partition(|line| column.cells.contains_key(line));
        if without.len() <= max_odd {
            has_common_path = true;
            continue;
        }
        if with.len() > max_odd {
            refusal.get_or_insert_with(|| {
                describe_two_kinds(sample.file, &column.name, with[0], without[0])
            });
        }
        column.cells.clear();
    }
    refusal.filter(|_| !has_common_path).map_or(Ok(()), Err)
}

/// Creates the error for a `file` that has the field `path` in the line `with`, but not in the line `without`.
fn describe_two_kinds(file: &str, path: &str, with: u64, without: u64) -> UserError {
    let path = path.escape_debug();
    let problem =
        format!("this line has a status and a duration, but unlike line {with} no field `{path}`");
    UserError::at(file, without as usize, problem)
        .with_note("one of the two lines may describe an outgoing call, and not a request")
        .with_help("keep only the lines of requests, for example with grep")
        .with_help("if both lines are requests, give them the same field for the path")
}

fn is_2xx(status: &str) -> bool {
    matches!(parse_status(status), Some(200..300))
}

/// Returns whether some value of `statuses` is a 2xx.
pub fn has_2xx(statuses: &Column) -> bool {
    statuses.values().any(is_2xx)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::detect;

    /// Returns the field of the paths in a log of 200 successes, of which `odd` have `odd_fields` instead of a `path`.
    fn find_path(odd: usize, odd_fields: &str) -> Result<Option<String>, String> {
        let mut log = String::new();
        for number in 0..200 {
            let fields = if number < odd {
                odd_fields
            } else {
                r#","path":"/a""#
            };
            let start_ms = number * number;
            log += &format!(r#"{{"start_ms":{start_ms},"status":200,"took_ms":5{fields}}}"#);
            log += "\n";
        }
        let format =
            detect(&log, &TraceConfig::default()).map_err(|error| error.message().to_owned())?;
        Ok(format.fields[Part::Path].clone().map(|field| field.name))
    }

    #[test]
    fn all_but_one_in_100_successes_must_agree_on_the_field_of_the_path() {
        let path = Ok(Some("path".to_owned()));
        assert_eq!(find_path(2, ""), path);
        assert_eq!(find_path(198, ""), Ok(None));
        assert_eq!(find_path(100, r#","path":"/a","url":"http://b""#), path);

        for (odd, fields, expected) in [
            (3, "", "unlike line 4 no field `path`"),
            (197, "", "unlike line 198 no field `path`"),
            (100, r#","url":"http://b""#, "unlike line 1 no field `url`"),
        ] {
            let found = find_path(odd, fields);
            assert!(
                found.as_ref().is_err_and(|error| error.ends_with(expected)),
                "{found:?}"
            );
        }
    }
}
