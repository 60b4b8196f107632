//! Turns the lines of a series into times and rates.
//!
//! A row stands for many requests, so a bad row is an error, whereas a bad line of a log is skipped.

use sim_core::UserError;
use sim_core::util::table::Splitter;

use super::bad_line::{BadLine, ParseError, ValueKind};
use super::fields::Part;
use super::format::{Field, LogFormat, SeriesFormat};
use super::values::{DateOrder, is_missing_rate, parse_rate, parse_stamp};

/// The highest value of a row. No run could simulate more, and their sum must stay finite.
const MAX_REQUESTS: f64 = 1e12;

/// The name of the rows in which Locust sums all endpoints.
const LOCUST_TOTAL: &str = "Aggregated";

/// One row of a series.
#[derive(Clone, Copy, Debug)]
pub struct SeriesRow {
    /// The time on the clock of the file.
    pub at_ns: i64,
    /// The value in the unit of the series, or `None` if it is missing. It is not negative.
    pub value: Option<f64>,
    /// The line of the row, counted from 1.
    line: u64,
}

/// Returns the rows in `text`, which is the whole `file`, in order of time. Fails at the first invalid row, or if two
/// rows have the same time.
pub fn read_series_rows(
    text: &str,
    log: &LogFormat,
    series: &SeriesFormat,
    file: &str,
) -> Result<Vec<SeriesRow>, UserError> {
    let read = |order| read_in_order(text, log, series, file, order);
    if !log.is_date_order_open {
        return read(log.date_order);
    }

    // With the day and the month exchanged, each midnight would skip a month.
    let span_ns = |rows: &[SeriesRow]| Some(rows.last()?.at_ns - rows[0].at_ns);
    match DateOrder::BOTH.map(read) {
        [Ok(rows), Ok(other)] if span_ns(&rows) <= span_ns(&other) => Ok(rows),
        [_, Ok(rows)] => Ok(rows),
        [result, Err(_)] => result,
    }
}

/// Like [`read_series_rows`], for dates in this `order`.
fn read_in_order(
    text: &str,
    log: &LogFormat,
    series: &SeriesFormat,
    file: &str,
    order: DateOrder,
) -> Result<Vec<SeriesRow>, UserError> {
    let time = log.fields[Part::Time].as_ref().expect("it was checked");
    let places = [&time.place, &series.rate.place].into_iter();
    let selection: Vec<_> = places
        .chain(&series.locust_name)
        .cloned()
        .enumerate()
        .collect();
    let mut scratch = log.syntax.create_scratch();
    let mut table = log
        .syntax
        .table()
        .map(|table| &table.header)
        .map(|header| (Splitter::new(header.separator), header.names.len()));

    let mut rows = Vec::new();
    for (line, record) in log.syntax.split_block(text, true, &mut 0, &mut scratch).0 {
        let error = |problem: String| UserError::at(file, line as usize, problem);
        if record.starts_with('#') {
            continue;
        }
        // A comma without quotes would cut `1,200` down to 1.
        if let Some((splitter, width)) = &mut table
            && splitter
                .split(record)
                .cells()
                .skip(*width)
                .any(|cell| !cell.is_empty())
        {
            return Err(error("the row has more fields than the header".to_owned())
                .with_help("quote every value that has a comma"));
        }

        let mut cells = [None, None, None];
        match log
            .syntax
            .select(record, &selection, &mut scratch, &mut cells, |_, _| {})
        {
            Ok(()) => {}
            Err(ParseError::Bad(reason)) => return Err(error(reason.to_string())),
            Err(_) => return Err(error("the row cannot be read".to_owned())),
        }
        let [stamp, value, name] = cells.map(Option::unwrap_or_default);
        if series.locust_name.is_some() && name != LOCUST_TOTAL {
            continue;
        }

        rows.push(SeriesRow {
            at_ns: read_time(&stamp, time, order).map_err(error)?,
            value: read_value(&value, &series.rate).map_err(error)?,
            line,
        });
    }

    rows.sort_by_key(|row| row.at_ns);
    if series.locust_name.is_some() {
        // Locust rounds its times down to seconds, and can be told to write more often.
        rows.dedup_by_key(|row| row.at_ns);
    }
    refuse_equal_times(&rows, file)?;
    Ok(rows)
}

/// Parses a `cell` of the field `time`. The error does not repeat the cell, which could hold anything.
fn read_time(cell: &str, time: &Field, order: DateOrder) -> Result<i64, String> {
    let plain = time.style.normalize(cell).unwrap_or_default();
    let Some((at_ns, _)) = parse_stamp(&plain, time.unit_ns, order) else {
        let (field, expected) = (time.name.clone(), ValueKind::Time);
        return Err(BadLine::InvalidValue { field, expected }.to_string());
    };
    Ok(at_ns)
}

/// Like [`read_time`], for the field of the `rate`. Returns `None` for a missing value.
fn read_value(cell: &str, rate: &Field) -> Result<Option<f64>, String> {
    if is_missing_rate(cell) {
        return Ok(None);
    }

    let problem = match rate.style.normalize(cell).map(|plain| parse_rate(&plain)) {
        Some(Some(rate)) if rate.requests > MAX_REQUESTS => "is over a trillion",
        Some(Some(rate)) if rate.requests >= 0.0 => return Ok(Some(rate.requests)),
        Some(Some(_)) => "is negative",
        Some(None) => "is not a request rate, such as 150, 1.2 K or 150 req/s",
        None => "has a comma or a point that could separate thousands or decimals",
    };
    Err(format!(
        "the value of field `{}` {problem}",
        rate.name.escape_debug()
    ))
}

/// Fails if two of the sorted `rows` have the same time. Their sum could count requests twice.
fn refuse_equal_times(rows: &[SeriesRow], file: &str) -> Result<(), UserError> {
    let mut pairs = rows.array_windows();
    let Some([first, second]) = pairs.find(|[first, second]| first.at_ns == second.at_ns) else {
        return Ok(());
    };

    let problem = format!("the series has the same time as in line {}", first.line);
    Err(UserError::at(file, second.line as usize, problem)
        .with_help("if the file has several series, export their sum")
        .with_help(
            "if the clocks were set back, export Unix times: in Grafana, turn off `Formatted data`",
        ))
}
