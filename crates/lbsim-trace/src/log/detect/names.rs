//! Chooses fields by their names.

use sim_core::UserError;
use sim_core::config::{TraceConfig, TraceField};
use sim_core::model::trace::TRACE_KEY;
use sim_core::util::format::shell_quote;
use sim_core::util::table::NumberStyle;

use super::choice::Choice;
use super::sample::{Column, Sample};
use super::{servers, units};
use crate::log::fields::{Meaning, Part, find_meaning, normalize_name};
use crate::log::outcome::convert_grpc_name;
use crate::log::records::{Place, Syntax, TimestampStyle};
use crate::log::values::{DateOrder, is_status, parse_duration, parse_stamp, parse_status};

/// Numbers count as timestamps if more than this share of them ascend, or of them descend. Nearly all timestamps do,
/// but only about half of all durations.
const MIN_ORDERED_SHARE: f64 = 0.75;

/// The index of a column, and what its name implies.
type Named = (usize, Meaning);

/// Gives each part without a field the column with the most reliable name for it. Fails if several could be the
/// duration.
pub fn assign(
    choice: &mut Choice,
    sample: &Sample<'_>,
    config: &TraceConfig,
) -> Result<(), UserError> {
    let columns = &sample.columns;
    let mut named = find_named_columns(sample);
    if sample.syntax.pattern().is_some() {
        // The format may leave out the start and the end of a line.
        named.retain(|(index, _)| {
            matches!(columns[*index].place, Place::RequestLine | Place::Client)
        });
    }

    if let Some(rivals) = find_rival_durations(columns, &named) {
        if config.service_time == TraceField::Detected && choice.fields.main_duration().is_none() {
            return Err(ask_which_duration(&rivals));
        }
        // The duration is known or not needed, so the ambiguity does not matter.
        named.retain(|(_, meaning)| !Part::DURATIONS.contains(&meaning.part));
    }
    drop_step_durations(&mut named);
    choose_server(&mut named, sample, choice);

    // A field such as `code` that is always 0 may mean anything, so it is only a last resort. A text log has a status
    // without a name then.
    let is_doubtful = |(index, meaning): &Named| {
        meaning.part == Part::Status && !columns[*index].values().any(is_status)
    };
    named.retain(|one| !(is_doubtful(one) && sample.syntax.is_text()));
    named.sort_by_key(is_doubtful);
    for (index, meaning) in named {
        choice.assign_if_missing(meaning.part, &columns[index]);
    }
    Ok(())
}

/// Chooses a field with a path that all requests of `sample` have, if only some have the field with the best name.
pub fn prefer_complete_path(sample: &Sample<'_>, choice: &mut Choice) {
    let mut named = find_named_columns(sample);
    named.retain(|(_, meaning)| meaning.part == Part::Path);
    let mut paths = named.iter().map(|(index, _)| &sample.columns[*index]);

    let is_complete = |column: &Column| column.cells.len() == sample.records().len();
    // A field such as `func` may only name the code that has written the line.
    let has_paths = |column: &Column| column.holds_for_most(|value| value.contains('/'));
    if paths.next().is_some_and(|best| !is_complete(best))
        && let Some(other) = paths.find(|other| is_complete(other) && has_paths(other))
    {
        choice.assign_if_missing(Part::Path, other);
    }
}

/// Returns the columns whose name is known and whose values fit it. The most reliable are first.
pub fn find_named_columns(sample: &Sample<'_>) -> Vec<Named> {
    let columns = &sample.columns;
    let mut named = Vec::new();
    for (index, column) in columns.iter().enumerate() {
        let Some(mut meaning) = find_meaning(&column.name) else {
            continue;
        };
        // The last segment of OpenTelemetry's `attributes.http.target` alone would name a server.
        if column.name.ends_with(".http.target") {
            meaning.part = Part::Path;
        }
        // A text log has a date, so `time=0.031` is a duration there.
        let is_false_time = meaning.part == Part::Time
            && sample.syntax.is_text()
            && !units::are_calendar_times(column);
        if values_fit(meaning.part, column) && !is_false_time {
            named.push((index, meaning));
        }
    }
    drop_false_times(&mut named, columns);

    named.sort_by_key(|(index, meaning)| {
        let Column { name, place, .. } = &columns[*index];
        let is_nameless = matches!(place, Place::RequestLine | Place::Client);
        (
            is_nameless,
            meaning.depth,
            meaning.rank,
            name.split('.').count(),
            name,
        )
    });
    named
}

/// Returns whether most values of `column` are valid for `part`, in some unit. An ambiguous number counts, so that the
/// file is refused and no other field takes its place.
pub fn values_fit(part: Part, column: &Column) -> bool {
    // Other logs write `OK` too, beside words for a failure that are unknown.
    let has_grpc_names = part == Part::Status
        && column
            .values()
            .all(|value| convert_grpc_name(value).is_some());
    column.holds_for_most(|value| match part {
        _ if has_grpc_names => true,
        Part::Status => is_status(value) || parse_status(value).is_some_and(|code| code < 100),
        Part::Connect => parse_duration(value, Some(1)).is_ok(),
        _ if NumberStyle::default().normalize(value).is_none() => true,
        Part::Time => DateOrder::BOTH
            .iter()
            .any(|order| parse_stamp(value, Some(1), *order).is_some()),
        _ if Part::DURATIONS.contains(&part) => parse_duration(value, Some(1)).is_ok(),
        _ => true,
    })
}

/// Fails if the time, the duration or the status is needed and has no field, although a column has a name for it.
pub fn refuse_invalid_values(
    choice: &Choice,
    sample: &Sample<'_>,
    config: &TraceConfig,
) -> Result<(), UserError> {
    let fields = &choice.fields;
    for column in sample
        .columns
        .iter()
        .filter(|column| column.values().count() * 2 > sample.records().len())
    {
        let Some(Meaning { part, .. }) = find_meaning(&column.name) else {
            continue;
        };
        let (kind, key, examples) = match part {
            Part::Time if !fields.has(part) => (
                "times",
                "time",
                "a Unix time, or a date with its time such as 2026-11-24T10:00:00.123Z",
            ),
            Part::Latency | Part::Service
                if fields.main_duration().is_none()
                    && config.service_time == TraceField::Detected =>
            {
                (
                    "durations",
                    "service_time",
                    "a number such as 62.5, or 62.5s with its unit",
                )
            }
            Part::Status if !fields.has(part) && config.layout.status == TraceField::Detected => {
                ("status codes", "status", "a number such as 200")
            }
            _ => continue,
        };

        let name = column.name.escape_debug();
        let or_off = if part == Part::Time {
            ""
        } else {
            ", or `off` for none"
        };
        return Err(sample
            .error_at(
                column,
                format!("the values of the field `{name}` are not valid {kind}"),
            )
            .with_help(format!("write each as {examples}"))
            .with_help(format!(
                "or name another field{or_off}: --set {TRACE_KEY}.{key}=FIELD"
            )));
    }
    Ok(())
}

/// Leaves at most one of the `named` columns as the server, and corrects the meaning of a column `backend`.
fn choose_server(named: &mut Vec<Named>, sample: &Sample<'_>, choice: &Choice) {
    let candidates: Vec<Named> = named
        .extract_if(.., |(_, meaning)| meaning.part == Part::Server)
        .collect();
    // A load generator knows only its own host.
    let is_load_generator = choice
        .program
        .is_some_and(|program| program.is_load_generator);
    let Some(&(_, best)) = candidates.first().filter(|_| !is_load_generator) else {
        return;
    };

    // A deeper field belongs to a step of the request, such as a query.
    let outermost = candidates
        .iter()
        .filter(|(_, meaning)| meaning.depth == best.depth);
    let indices: Vec<usize> = outermost.map(|(index, _)| *index).collect();
    let has_brackets = matches!(
        sample.syntax,
        Syntax::Text {
            timestamp: TimestampStyle::InBrackets,
            ..
        }
    );
    let chosen = servers::choose(
        &sample.columns,
        &indices,
        has_brackets || units::has_names_in_seconds(sample),
    );

    for (part, index) in [
        (Part::Server, chosen.server),
        (Part::Backend, chosen.backend),
    ] {
        if let Some(index) = index {
            named.insert(0, (index, Meaning { part, ..best }));
        }
    }
}

/// Removes the durations that are nested deeper than the duration of the request. They belong to steps
/// of the request, such as a query.
fn drop_step_durations(named: &mut Vec<Named>) {
    if let Some(&(_, Meaning { depth, .. })) = named
        .iter()
        .find(|(_, meaning)| meaning.part.is_main_duration())
    {
        named.retain(|(_, meaning)| {
            meaning.depth <= depth || !Part::DURATIONS.contains(&meaning.part)
        });
    }
}

/// Removes the columns that are named like a timestamp, but hold something else.
///
/// Beside dates or Unix times, small numbers in no order are durations, as `time_ms` often is.
/// Beside any other time, `msec` is a timestamp only if it holds Unix times, as in NGINX.
fn drop_false_times(named: &mut Vec<Named>, columns: &[Column]) {
    let times = named
        .iter()
        .filter(|(_, meaning)| meaning.part == Part::Time);
    let times: Vec<&Column> = times.map(|(index, _)| &columns[*index]).collect();
    let is_msec = |column: &Column| normalize_name(&column.name).0 == "msec";
    let has_calendar = times.iter().any(|column| units::are_calendar_times(column));
    let has_other_than_msec = times.iter().any(|column| !is_msec(column));

    named.retain(|(index, meaning)| {
        let column = &columns[*index];
        if meaning.part != Part::Time || units::are_calendar_times(column) {
            true
        } else if is_msec(column) {
            !has_other_than_msec
        } else {
            !has_calendar || meaning.stamp.is_some() || is_mostly_ordered(column)
        }
    });
}

/// Returns whether more than [`MIN_ORDERED_SHARE`] of the numbers in the second half of `column` are above their
/// counterpart in the first half, or that many are below. Neighbors would say less, because a log is written in the
/// order in which requests end.
fn is_mostly_ordered(column: &Column) -> bool {
    let numbers: Vec<f64> = column
        .values()
        .filter_map(|value| value.parse().ok())
        .collect();
    let (early, late) = numbers.split_at(numbers.len() / 2);
    let rises = early
        .iter()
        .zip(late)
        .filter(|(earlier, later)| earlier < later)
        .count();
    let falls = early
        .iter()
        .zip(late)
        .filter(|(earlier, later)| earlier > later)
        .count();
    rises.max(falls) as f64 > MIN_ORDERED_SHARE * early.len() as f64
}

/// Returns all durations if several could be that of the request: no name is known as a whole, and one is outside the
/// object of the first. `named` has the most reliable first.
fn find_rival_durations<'c>(columns: &'c [Column], named: &[Named]) -> Option<Vec<&'c Column>> {
    let durations = named
        .iter()
        .filter(|(_, meaning)| meaning.part.is_main_duration());
    let (index, _) = durations
        .clone()
        .next()
        .filter(|(_, meaning)| meaning.depth > 0)?;
    let first = columns[*index].name.as_str();
    let parent = &first[..=first.rfind('.')?];

    let rivals: Vec<&Column> = durations.map(|(index, _)| &columns[*index]).collect();
    rivals
        .iter()
        .any(|rival| !rival.name.starts_with(parent))
        .then_some(rivals)
}

/// Creates the error for several `rivals` that could be the duration.
fn ask_which_duration(rivals: &[&Column]) -> UserError {
    let mut names = Vec::new();
    let mut options = String::new();
    for rival in rivals {
        // A name in a log can have control characters, which a terminal would obey.
        let name = rival.name.escape_debug();
        names.push(format!("`{name}`"));
        options += "\n    --set ";
        options += &shell_quote(&format!("{TRACE_KEY}.service_time={name}"));
    }

    let names = names.join(" or ");
    UserError::new(format!(
        "the field {names} could be the duration of a request"
    ))
    .with_help(format!("add one of these options:{options}"))
}
