//! Chooses the syntax of a file, by a vote of its first lines.

use std::collections::BTreeSet;

use sim_core::UserError;
use sim_core::config::TraceConfig;
use sim_core::model::trace::TRACE_KEY;
use sim_core::util::table::{Header, Splitter};

use super::choice::find_program;
use super::refusals::{ask_for_format, no_such_field};
use super::sample::may_be_request;
use crate::log::fields::{
    CompiledFormat, Part, built_in_formats, compile_header_format, compile_stated_format,
    find_meaning, programs,
};
use crate::log::records::{Place, Syntax, Table, TimestampStyle, trim_line, words};
use crate::log::values::{DateOrder, parse_stamp};

/// The number of lines that vote.
const VOTING_LINES: usize = 1_000;

/// The vote of a request in an access log, compared with that of a line with a bare date or with a prefix.
/// Applications write such lines too, often several for each request.
const ACCESS_LOG_VOTES: usize = 100;

/// A built-in format wins over a shorter one if it fits at least this share of the lines that the shorter one fits.
const MIN_MATCHING_SHARE: f64 = 0.9;

/// Returns the syntax of the file that starts with `head`, and the format string that its lines match, if any.
pub fn choose(
    head: &str,
    config: &TraceConfig,
) -> Result<(Syntax, Option<CompiledFormat>), UserError> {
    let lines = (1..).zip(head.lines().map(trim_line));
    let lines = lines.filter(|(_, line)| !line.trim().is_empty());
    let (numbers, lines): (Vec<usize>, Vec<&str>) = lines.take(VOTING_LINES).unzip();
    if lines.is_empty() {
        return Err("the file is empty".into());
    }

    if let Some(pasted) = &config.layout.format {
        let format = compile_stated_format(pasted)
            .filter(|format| format.stamp.is_some() || config.time.is_some());
        let format = format.ok_or_else(no_time_in_format)?;
        check_matches(&format, &lines, numbers[0], &config.file)?;
        return Ok((with_pattern(&format, &lines), Some(format)));
    }
    if let Some(format) = lines.iter().find_map(|line| compile_header_format(line))
        && check_matches(&format, &lines, numbers[0], &config.file).is_ok()
    {
        return Ok((with_pattern(&format, &lines), Some(format)));
    }
    if let Some(table) = find_table(head, |name| is_name_of_time(name, config)) {
        return Ok((Syntax::Table(table), None));
    }

    let (syntax, votes) = vote(&lines);
    // A line in a built-in format also votes for plain words, so the format needs only half as many lines.
    if let Some((format, count)) = find_built_in_format(&lines)
        && 2 * count * ACCESS_LOG_VOTES > votes
    {
        return Ok((with_pattern(format, &lines), Some(format.clone())));
    }
    if votes > 0 {
        return Ok((syntax, None));
    }

    let above_dates = list_words_above_dates(&lines);
    if let Some(table) = find_table(head, |name| above_dates.contains(name)) {
        return Ok((Syntax::Table(table), None));
    }

    let has_time = |line: &&&str| !words::list_cells(line, TimestampStyle::Bare).is_empty();
    Err(match &config.time {
        Some(name) => no_such_field(name, "time"),
        None if lines.iter().filter(has_time).count() * 2 > lines.len() => ask_for_format(
            UserError::new("no field with the status of a request was found")
                .with_note("in a text log, a status needs a name, as in `status=200`, or follows the request in quotes"),
        ),
        None => ask_for_format(
            UserError::new("no field with the time of a request was found")
                .with_note("in a text log, a request needs a status, and its time must be a word of its own, as in `2026-11-24T10:00:00Z status=200`"),
        )
        .with_help(format!(
            "in a table, name the column: --set {TRACE_KEY}.time=FIELD"
        )),
    })
}

/// Returns whether a column with this `name` holds the times.
fn is_name_of_time(name: &str, config: &TraceConfig) -> bool {
    if let Some(stated) = &config.time {
        return stated.eq_ignore_ascii_case(name);
    }
    let mut own_names = programs()
        .iter()
        .filter_map(|program| program.fields.get(&Part::Time));
    own_names.any(|own| own.eq_ignore_ascii_case(name))
        || find_meaning(name).is_some_and(|meaning| meaning.part == Part::Time)
}

/// Lists the cells without a digit that have a date below them, if `lines` are split like the rows of a table.
fn list_words_above_dates(lines: &[&str]) -> BTreeSet<String> {
    let mut words = BTreeSet::new();
    for separator in *b",;\t|" {
        let [mut upper, mut lower] = [separator; 2].map(Splitter::new);
        for [above, below] in lines.array_windows() {
            for (word, date) in upper.split(above).cells().zip(lower.split(below).cells()) {
                let is_valid = |order: &DateOrder| parse_stamp(date, None, *order).is_some();
                if !word.contains(|c: char| c.is_ascii_digit())
                    && DateOrder::BOTH.iter().any(is_valid)
                {
                    words.insert(word.to_owned());
                }
            }
        }
    }
    words
}

/// Returns the table in `head`, if a line near its start has a name that `is_time`.
fn find_table(head: &str, is_time: impl Fn(&str) -> bool) -> Option<Table> {
    let header = Header::find(head, is_time)?;

    // A request such as `GET /?fields=id,time` is no header, and neither is a message above JSON.
    let line = head.lines().nth(header.lines_above)?;
    let rows = header.list_rows(head);
    let mut splitter = Splitter::new(header.separator);
    let is_row = |(_, row): &&(usize, &str)| {
        !row.starts_with('{') && splitter.split(row).width() >= header.names.len().min(2)
    };
    let has_rows = rows.iter().filter(is_row).count() * 2 >= rows.len();
    let is_word_in_a_log = header.names.len() == 1
        && header.lines_above > 0
        && vote(&head.lines().collect::<Vec<_>>()).1 > 0;
    (has_rows && !is_word_in_a_log && vote(&[line]).1 == 0).then(|| Table::new(header, head))
}

/// Returns the syntax other than a table for which `lines` have the most votes, and those votes.
fn vote(lines: &[&str]) -> (Syntax, usize) {
    let words = |timestamp| Syntax::Text {
        timestamp,
        pattern: None,
    };
    // Each line votes for the first syntax that it has. After a request, an object is only a logged value.
    let mut candidates = [
        (Syntax::Json { has_prefix: false }, ACCESS_LOG_VOTES, 0),
        (words(TimestampStyle::InBrackets), ACCESS_LOG_VOTES, 0),
        (words(TimestampStyle::Bare), 1, 0),
        (Syntax::Json { has_prefix: true }, 1, 0),
    ];

    let mut scratch = candidates[0].0.create_scratch();
    for line in lines {
        for (syntax, weight, votes) in &mut candidates {
            let cells = syntax.list_cells(line, &mut scratch);
            if may_be_request(syntax, &cells) {
                // Heroku merges the lines of its router with those of the application, which can log a request again.
                let is_known = *weight == 1 && syntax.is_text() && has_known_pairs(&cells);
                *votes += if is_known {
                    ACCESS_LOG_VOTES * ACCESS_LOG_VOTES
                } else {
                    *weight
                };
                break;
            }
        }
    }

    let winner = candidates
        .into_iter()
        .rev()
        .max_by_key(|(.., votes)| *votes);
    let (syntax, _, votes) = winner.expect("there are four");
    (syntax, votes)
}

/// Returns whether the named words among `cells` are those of a known program.
fn has_known_pairs(cells: &[(Place, String)]) -> bool {
    let names = cells.iter().filter_map(|(place, _)| match place {
        Place::Pair(name) => Some(name.as_str()),
        _ => None,
    });
    find_program(names, |program| program.markers.is_empty()).is_some()
}

/// Returns the built-in format that fits `lines` best, and how many it fits.
fn find_built_in_format(lines: &[&str]) -> Option<(&'static CompiledFormat, usize)> {
    let count = |format: &'static CompiledFormat| {
        let mut spans = Vec::new();
        let matching = lines
            .iter()
            .filter(|line| format.pattern.find(line, &mut spans).is_ok());
        let count = matching.count();
        (format, count)
    };
    let formats: Vec<_> = built_in_formats().iter().map(count).collect();

    let most = formats.iter().map(|(_, count)| *count).max()?;
    let is_good = |(_, count): &(_, usize)| *count as f64 >= MIN_MATCHING_SHARE * most as f64;
    formats.into_iter().find(is_good)
}

/// Returns the syntax of `lines` in this `format`. Its words have numbers too, by which a scenario can select them.
fn with_pattern(format: &CompiledFormat, lines: &[&str]) -> Syntax {
    let brackets = Syntax::Text {
        timestamp: TimestampStyle::InBrackets,
        pattern: Some(format.pattern.clone()),
    };
    let mut scratch = brackets.create_scratch();
    let has_words = |line: &&str| {
        let cells = brackets.list_cells(line, &mut scratch);
        cells.iter().any(|(place, _)| *place == Place::Word(0))
    };
    if lines.iter().any(has_words) {
        return brackets;
    }
    Syntax::Text {
        timestamp: TimestampStyle::Bare,
        pattern: Some(format.pattern.clone()),
    }
}

/// Fails if none of the `lines` of `file` is in the stated `format`. The first has the `first_number`.
fn check_matches(
    format: &CompiledFormat,
    lines: &[&str],
    first_number: usize,
    file: &str,
) -> Result<(), UserError> {
    let mut spans = Vec::new();
    if lines
        .iter()
        .any(|line| format.pattern.find(line, &mut spans).is_ok())
    {
        return Ok(());
    }
    let reason = format
        .pattern
        .find(lines[0], &mut spans)
        .expect_err("no line matches");
    let note = format!(
        "none of the first lines has this format of {}",
        format.program.name
    );
    let help = format!(
        "set {TRACE_KEY}.format to the whole format of this file; a value that contains the separator needs \
         quotes there"
    );
    Err(UserError::at(file, first_number, reason)
        .with_note(note)
        .with_help(help))
}

/// Creates the error for a stated format without a timestamp.
fn no_time_in_format() -> UserError {
    UserError::new(format!("{TRACE_KEY}.format has no variable with the time of a request")).with_help(
        "paste the whole format, with `$msec`, `$time_local`, `%t`, `%tr` or `%START_TIME%`; in a shell, keep it from \
         expanding each `$`",
    )
}
