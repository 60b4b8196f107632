//! Finds the units of times and durations: in the values, in the name of the field, or in the format of the log.

use sim_core::UserError;
use sim_core::config::{TraceConfig, TraceField};
use sim_core::model::trace::{Stamp, TRACE_KEY};
use sim_core::util::table::NumberStyle;
use sim_core::util::time::{MILLISECOND, Nanos, SECOND};

use super::sample::{Column, Sample};
use crate::log::fields::{Part, Program, find_meaning, find_unit_in_name, normalize_name};
use crate::log::format::{Field, Fields};
use crate::log::values::{is_date, is_number, parse_duration, unit, unix_time_unit};

/// A number needs this many decimals to be a duration. NGINX writes its times with three, and `$gzip_ratio` with two.
const MIN_DECIMALS: usize = 3;

/// Decimals in a text log are seconds only if some value is then shorter than this. Express and PHP-FPM log milliseconds in the
/// same form, but hardly any request takes under 0.1 ms.
const MAX_SHORTEST_NS: Nanos = SECOND / 10;

/// The days from 2009 to 2064, as a spreadsheet counts them.
const SPREADSHEET_DAYS: std::ops::Range<f64> = 40_000.0..60_000.0;

/// What a file says about the unit of a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unit {
    /// The values are numbers in a unit of this length.
    Of(Nanos),
    /// The values end in a unit.
    InValues,
    /// The user must state it.
    Unknown,
}

/// Gives the field of the time its unit. Returns the name of the field if the user must state the unit.
pub fn set_time_unit(
    fields: &mut Fields,
    sample: &Sample<'_>,
    program: &Program,
    config: &TraceConfig,
) -> Result<Option<String>, UserError> {
    let time = fields[Part::Time].as_mut().expect("it was checked");
    let column = sample.column(time);
    if column.holds_for_most(is_date) {
        return match config.time_unit_ns {
            Some(_) => Err(refuse_needless_unit(time, "time_unit")),
            None => Ok(None),
        };
    }

    let (_, suffix_ns) = normalize_name(&time.name);
    time.unit_ns = config
        .time_unit_ns
        .or(suffix_ns)
        .or(find_unix_unit(column))
        .or(unit(&program.time_unit));
    let is_day = |value: &str| {
        value
            .parse()
            .is_ok_and(|days: f64| days.fract() > 0.0 && SPREADSHEET_DAYS.contains(&days))
    };
    if time.unit_ns.is_none() && column.holds_for_most(is_day) {
        let name = time.name.escape_debug();
        return Err(sample
            .error_at(
                column,
                format!("the times in the field `{name}` look like the days of a spreadsheet"),
            )
            .with_help("save the column as dates with milliseconds")
            .with_help(format!(
                "or state another unit: --set {TRACE_KEY}.time_unit=UNIT"
            )));
    }
    // Without values, the lack of requests is the better error.
    let is_missing = time.unit_ns.is_none() && column.values().next().is_some();
    Ok(is_missing.then(|| time.name.clone()))
}

/// Returns whether timestamps are dates or Unix times, and do not count from the start of the trace.
pub fn are_calendar_times(column: &Column) -> bool {
    column.holds_for_most(is_date) || find_unix_unit(column).is_some()
}

fn find_unix_unit(column: &Column) -> Option<Nanos> {
    // Times that count from the start can grow as large as Unix times, but they begin small.
    let numbers = column.values().filter(|value| is_number(value));
    let unit_ns = unix_time_unit(numbers.clone().next()?)?;
    column
        .holds_for_most(|value| unix_time_unit(value) == Some(unit_ns))
        .then_some(unit_ns)
}

/// Gives the fields with durations their units, and removes those that have none. If that removes the service time,
/// and the trace `needs_durations`, returns the name of its field.
pub fn set_duration_units(
    fields: &mut Fields,
    sample: &Sample<'_>,
    program: &Program,
    needs_durations: bool,
    config: &TraceConfig,
) -> Result<Option<String>, UserError> {
    let Some(main) = fields.main_duration().cloned() else {
        if config.service_time_unit_ns.is_none() && config.stamp != Some(Stamp::End) {
            return Ok(None);
        }
        return Err(
            UserError::new("no field with the duration of a request was found")
                .with_help(format!("name it: --set {TRACE_KEY}.service_time=FIELD")),
        );
    };

    let detected = Part::DURATIONS.map(|part| {
        let field = fields[part].as_ref()?;
        Some(detect(field, sample, program))
    });
    let main_unit = detect(&main, sample, program);
    let has_unit = |ns| {
        let names_it =
            |value: &str| unit(value.trim_start_matches(|c: char| !c.is_alphabetic())) == Some(ns);
        sample.column(&main).holds_for_most(names_it)
    };
    if main_unit == Unit::InValues && config.service_time_unit_ns.is_some_and(|ns| !has_unit(ns)) {
        return Err(refuse_needless_unit(&main, "service_time_unit"));
    }

    for (part, detected) in Part::DURATIONS.into_iter().zip(detected) {
        let (Some(field), Some(detected)) = (&mut fields[part], detected) else {
            continue;
        };
        // A stated unit also holds for the durations that are written like the detected service time.
        let is_like_main = match config.service_time {
            TraceField::Named(_) => field.place == main.place,
            _ => detected == main_unit,
        };
        field.unit_ns = match (config.service_time_unit_ns, detected) {
            (Some(ns), _) if is_like_main => Some(ns),
            (_, Unit::Of(ns)) => Some(ns),
            (_, Unit::InValues) => None,
            (_, Unit::Unknown) => {
                fields[part] = None;
                continue;
            }
        };

        // A number in an unknown text format may not be the program's own.
        let is_truncated = program.truncates_to_ms
            && (!sample.syntax.is_text() || sample.syntax.pattern().is_some())
            && part.is_main_duration()
            && field.unit_ns.is_none_or(|ns| ns == MILLISECOND)
            && !has_decimals(sample.column(field));
        field.bias_ns = if is_truncated { MILLISECOND / 2 } else { 0 };
    }

    let is_missing = main_unit == Unit::Unknown && config.service_time_unit_ns.is_none();
    Ok((is_missing && needs_durations).then_some(main.name))
}

/// Returns the unit of a duration in `field`.
fn detect(field: &Field, sample: &Sample<'_>, program: &Program) -> Unit {
    let column = sample.column(field);
    if column.holds_for_most(|value| value.ends_with(char::is_alphabetic)) {
        return Unit::InValues;
    }
    if let Some(ns) = field.unit_ns.or(find_stated_unit(column, program)) {
        return Unit::Of(ns);
    }
    if !sample.syntax.is_text() {
        return find_unit_in_template(column, sample).map_or(Unit::Unknown, Unit::Of);
    }

    // The times of one line have the same unit.
    let is_bare_time = |value: &str| is_time(value) && !value.ends_with('s');
    let mut times = sample
        .columns
        .iter()
        .filter(|other| other.place == field.place || other.holds_for_most(is_bare_time));
    let looks_like_seconds = times.any(|column| {
        let is_short = |value: &str| {
            matches!(
                parse_duration(value, Some(SECOND)),
                Ok(Some(..MAX_SHORTEST_NS))
            )
        };
        column.values().any(is_short) || find_stated_unit(column, program) == Some(SECOND)
    });
    if looks_like_seconds && has_decimals(column) {
        Unit::Of(SECOND)
    } else {
        Unit::Unknown
    }
}

/// Returns whether `value` has a time unit or enough decimals, also as the last item of a list. A decimal comma counts,
/// so that the file is refused for that.
pub fn is_time(value: &str) -> bool {
    let last = value.rsplit(' ').next().unwrap_or(value);
    let decimals = last
        .rsplit_once(['.', ','])
        .map_or(0, |(_, decimals)| decimals.len());
    let is_valid = matches!(parse_duration(value, Some(SECOND)), Ok(Some(_)));
    let has_comma = NumberStyle::default().normalize(value).is_none();
    (is_valid && value.ends_with('s')) || ((is_valid || has_comma) && decimals >= MIN_DECIMALS)
}

/// Returns the unit that the name of `column` or its `program` gives.
fn find_stated_unit(column: &Column, program: &Program) -> Option<Nanos> {
    // Seconds always have decimals. Whole numbers show that another program uses a name of NGINX, or
    // that Caddy is configured for another unit.
    let is_plausible = |unit_ns: &Nanos| *unit_ns != SECOND || has_decimals(column);
    let implied_ns = find_meaning(&column.name).and_then(|meaning| meaning.unit_ns);
    find_unit_in_name(&column.name)
        .or(implied_ns.filter(is_plausible))
        .or(unit(&program.unit).filter(is_plausible))
}

/// Returns the unit that follows the name of `column` in a template of Serilog, as in `{Elapsed:0.0000} ms`.
fn find_unit_in_template(column: &Column, sample: &Sample<'_>) -> Option<Nanos> {
    let placeholder = format!("{{{}", column.name.rsplit('.').next()?);
    sample
        .columns
        .iter()
        .flat_map(Column::values)
        .find_map(|text| {
            let (_, rest) = text.split_once(&placeholder)?;
            let (_, after) = rest
                .split_once('}')
                .filter(|_| rest.starts_with(['}', ':']))?;
            unit(
                after
                    .trim_start()
                    .split(|c: char| !c.is_alphabetic())
                    .next()?,
            )
        })
}

/// Returns whether some value has decimals. A comma counts, so that the error is about the comma and not the unit.
fn has_decimals(column: &Column) -> bool {
    column.values().any(|value| value.contains(['.', ',']))
}

/// Returns whether a column has one of NGINX's names for a duration, such as `request_time`, and decimals.
pub fn has_names_in_seconds(sample: &Sample<'_>) -> bool {
    sample.columns.iter().any(|column| {
        let meaning = find_meaning(&column.name);
        meaning.is_some_and(|meaning| meaning.unit_ns == Some(SECOND)) && has_decimals(column)
    })
}

/// Fails if the field of the `time` or that of the `duration` has no unit.
pub fn refuse_missing(time: Option<String>, duration: Option<String>) -> Result<(), UserError> {
    let [time, duration] =
        [time, duration].map(|name| name.map(|name| name.escape_debug().to_string()));
    let mut error = UserError::new(match (&time, &duration) {
        (None, None) => return Ok(()),
        (Some(time), Some(duration)) => {
            format!("the fields `{time}` and `{duration}` have no unit")
        }
        (Some(name), None) | (None, Some(name)) => format!("the field `{name}` has no unit"),
    });
    for (name, key) in [(time, "time_unit"), (duration, "service_time_unit")] {
        if let Some(name) = name {
            error = error.with_help(format!(
                "state the unit of `{name}`, which can be ns, us, ms, s or min:\n    --set {TRACE_KEY}.{key}=UNIT"
            ));
        }
    }
    Err(error)
}

/// Creates the error for a scenario's `key` that states a unit, although the values of `field` have their own.
fn refuse_needless_unit(field: &Field, key: &str) -> UserError {
    let name = field.name.escape_debug();
    UserError::new(format!(
        "the values of the field `{name}` have their own unit"
    ))
    .with_help(format!(
        "remove {TRACE_KEY}.{key}, which would have no effect"
    ))
}
