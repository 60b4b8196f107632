//! Programs that are known by their lines, and logs of web servers whose format is the user's own.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::LazyLock;

use serde::Deserialize;
use sim_core::base::time::{MICROSECOND, Nanos, SECOND};
use sim_core::document::tables::built_in;
use sim_core::model::trace::Stamp;

use super::{Column, Field, Fields, Part, are_most, names, parse_length, split, unit};

static FORMATS: LazyLock<Vec<LogFormat>> =
    LazyLock::new(|| built_in(include_str!("formats.toml"), "format"));

/// An entry of `formats.toml`, which describes the fields.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct LogFormat {
    name: String,
    system: String,
    stamp: String,
    columns: Vec<String>,
    shapes: BTreeMap<String, String>,
    fields: Vec<String>,
}

/// The program that wrote a log.
#[derive(Default)]
pub struct Program {
    pub name: &'static str,
    /// The system's name in scenarios. Empty if the program is not a load balancer.
    pub system: &'static str,
    /// Whether timestamps mark the start or the end of a request, if the program determines that.
    pub stamp: Option<Stamp>,
    /// Where each part of a request is, in the syntax of `--field`.
    pub parts: &'static [String],
}

/// Whether a line of HAProxy is of no request: `Server shop/web1 is DOWN`, or `[time] www/1: SSL handshake failure`.
pub fn is_news(line: &str) -> bool {
    // Behind what syslog writes.
    let text = line.split_once("]: ").map_or(line, |(_, text)| text);
    let after_time = text
        .split_once("] ")
        .and_then(|(_, rest)| rest.split(' ').next());
    after_time.map_or(text.starts_with(char::is_alphabetic), |word| {
        word.ends_with(':')
    })
}

/// Whether a field begins like `9/9`, in which a 9 stands for any number, and `$` for the end.
fn is_like(field: &str, start: &str) -> bool {
    let unsigned = field.chars().filter(|c| !matches!(c, '-' | '+'));
    let mut shape: Vec<char> = unsigned
        .map(|c| if c.is_ascii_digit() { '9' } else { c })
        .collect();
    shape.dedup_by(|next, c| (*next, *c) == ('9', '9'));
    (String::from_iter(shape) + "$").starts_with(start)
}

/// Number of the field from which the others are counted: the time in brackets, or the first one.
pub fn start(fields: &[&str]) -> Option<usize> {
    let is_time = |field: &&str| field.len() > 20 && field.contains(':') && is_like(field, "[9");
    match fields.first()? {
        &("http" | "https" | "h2" | "grpcs" | "ws" | "wss") => Some(0),
        _ => fields.iter().position(is_time),
    }
}

/// The fields of lines that seem to be of requests, from their time on.
pub fn requests<'a>(lines: &[&'a str]) -> Vec<Vec<&'a str>> {
    let split = lines.iter().filter_map(|line| {
        let fields = split::text(line);
        let from = start(&fields)?;
        let is_part = |field: &&str| field.starts_with('"') || is_like(field, "9/9/9");
        fields[from + 1..]
            .iter()
            .any(is_part)
            .then(|| fields[from..].to_vec())
    });
    split.collect()
}

/// The fields of [`requests`], of which there is one at least, with their names or numbers.
pub fn columns(mut lines: Vec<Vec<&str>>) -> Vec<Column> {
    // Some lines may be cut off, or of another program.
    let mut widths: Vec<usize> = lines.iter().map(Vec::len).collect();
    widths.sort_unstable();
    let usual = widths[widths.len() / 2];
    lines.retain(|fields| fields.len() == usual);
    let column = |number: usize| {
        let name = split::name(lines[0][number]).map_or_else(|| number.to_string(), str::to_owned);
        (
            name,
            lines
                .iter()
                .map(|fields| split::value(fields[number]).to_owned())
                .collect(),
        )
    };
    (0..usual).map(column).collect()
}

impl Program {
    /// The program that wrote these columns.
    pub fn of(columns: &[Column]) -> Option<Self> {
        let has_name = |name: &String| {
            columns
                .iter()
                .any(|column| names::plain(&column.0).0.ends_with(name))
        };
        let has_shape = |(number, shape): (&String, &String)| {
            let column = columns.iter().find(|column| column.0 == *number);
            column.is_some_and(|column| are_most(&column.1, |value| is_like(value, shape)))
        };
        let matches = |format: &&LogFormat| {
            format.columns.iter().all(has_name) && format.shapes.iter().all(has_shape)
        };
        let LogFormat {
            name,
            system,
            stamp,
            fields,
            ..
        } = FORMATS.iter().find(matches)?;
        Some(Self {
            name,
            system,
            stamp: Stamp::named(stamp),
            parts: fields,
        })
    }
}

/// Finds out by their values what the fields of a web server's log are, in the common or the combined format, or in one of the
/// user's own.
pub fn by_values(columns: &[Column], fields: &mut Fields) -> Program {
    let known: Vec<usize> = fields.iter().flatten().map(|field| field.number).collect();
    // Whether the part is that field.
    let mut put = |part: Part, number: usize, unit_ns: Nanos| {
        let new = || Field::new(columns, number, unit_ns);
        fields[part as usize].get_or_insert_with(new).number == number
    };
    // Sums of the times in seconds, by field.
    let mut times: Vec<(Reverse<Nanos>, usize)> = Vec::new();
    let is_free = |(number, _): &(usize, &Column)| !known.contains(number);
    for (number, (_, values)) in columns.iter().enumerate().skip(2).filter(is_free) {
        // `0.031`, or a list of such times.
        let seconds = |value: &str| {
            let length = parse_length(value, SECOND).ok().flatten();
            length.filter(|_| value.contains('.'))
        };
        if names::says(Part::Status, values) {
            put(Part::Status, number, 0);
        } else if are_most(values, |value| {
            value.find('.') == Some(10) && is_like(value, "9.9")
        }) {
            // NGINX's `$msec`, `1795514400.123`, is more exact than the time in brackets.
            put(Part::Time, number, SECOND);
        } else if are_most(values, |value| seconds(value).is_some()) {
            let sum = values.iter().filter_map(|value| seconds(value)).sum();
            times.push((Reverse(sum), number));
        } else if are_servers(values) {
            put(Part::Server, number, 0);
        }
    }
    put(Part::Time, 0, 0);
    // The whole time is at least that of the server.
    times.sort_unstable();
    let is_apache = times.is_empty()
        && microseconds(columns).is_some_and(|number| put(Part::Took, number, MICROSECOND));
    let mut parts = [Part::Took, Part::Service].into_iter();
    for (_, number) in times {
        // `31.205 ms`
        let unit_ns = columns
            .get(number + 1)
            .and_then(|(_, next)| unit(next.first()?));
        parts
            .by_ref()
            .any(|part| put(part, number, unit_ns.unwrap_or(SECOND)));
    }
    let (name, system, stamp) = match fields[Part::Took as usize] {
        // It has the time of the start, %t, with %D.
        Some(_) if is_apache => ("Apache", "", Stamp::Start),
        Some(_) => ("NGINX", "nginx", Stamp::End),
        None => ("web server", "", Stamp::End),
    };
    Program {
        name,
        system,
        stamp: Some(stamp),
        ..Program::default()
    }
}

/// `192.0.2.1:8080`, lists of such addresses, or URLs. Names of hosts are what clients ask for, and clients have many ports.
fn are_servers(values: &[String]) -> bool {
    let port = |value: &str| {
        value
            .rsplit(':')
            .next()
            .and_then(|port| port.parse::<u16>().ok())
    };
    let is_address = |value: &str| {
        let last = value.rsplit([',', ' ']).next().unwrap_or(value);
        let is_url = value.contains("://") && port(value).is_some();
        is_url || value.starts_with("unix:") || last.parse::<SocketAddr>().is_ok()
    };
    let ports: BTreeSet<u16> = values.iter().filter_map(|value| port(value)).collect();
    are_most(values, is_address) && ports.len() * 4 <= values.len().max(40)
}

/// The field of Apache's `%D`: a number after the size of the response that is not itself a size, as those of `%I %O` are.
fn microseconds(columns: &[Column]) -> Option<usize> {
    /// Longer than the headers of most responses [bytes].
    const HEADERS: u64 = 2_000;
    /// Half of all requests take longer than this, or the numbers are whole seconds, `%T`.
    const LEAST_US: u64 = 100;
    let numbers = |column: usize| {
        columns[column]
            .1
            .iter()
            .map(|value| value.parse::<u64>().ok())
    };
    (4..columns.len()).rev().find(|&column| {
        let Some(mut values) = numbers(column).collect::<Option<Vec<u64>>>() else {
            return false;
        };
        let mut sizes = numbers(3).map(Option::unwrap_or_default).zip(&values);
        let is_size = sizes.all(|(size, value)| (size..size + HEADERS).contains(value));
        values.sort_unstable();
        !is_size && values[values.len() / 2] >= LEAST_US
    })
}
