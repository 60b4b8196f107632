//! Connects a scenario's trace format to the log parser, and converts log entries into trace
//! records.

use sim_core::UserError;
use sim_core::config::{CsvColumns, TraceFormat};
use sim_core::model::arrivals::TraceRecord;
use sim_core::model::trace::{AUTO_UNIT, LogKey};
use sim_core::util::rng;
use sim_core::util::time::{Nanos, SECOND};

use super::log::{Entry, LogFormat, NamedField, Part};
use crate::REQUESTS_HEADER;

/// A recorded request and its arrival time in nanoseconds, on the clock of the file. The arrival
/// can be negative. The replay later fills in the record's own `at_ns`.
pub type Request = (i64, TraceRecord);

/// Converts a log entry into a request. Only a successful request has a service time.
pub fn request(entry: &Entry<'_>) -> Request {
    // A duration below the log's resolution is logged as 0.
    let service_ns = entry
        .at_server_ns
        .filter(|_| entry.is_success())
        .map(|ns| ns.max(1));
    let key = entry.log.key.map(|part| hash(entry.text(part).as_bytes()));
    (
        entry.arrived_ns(),
        TraceRecord {
            service_ns,
            key,
            ..TraceRecord::default()
        },
    )
}

/// Returns the parser for a file in `format` that starts with `head`.
pub fn log(format: &TraceFormat, head: &str) -> Result<LogFormat, UserError> {
    let field = |part, name: &str, unit_ns| NamedField {
        part,
        name: name.to_owned(),
        unit_ns,
    };
    match format {
        TraceFormat::Csv(columns) => {
            let CsvColumns {
                time_unit_ns,
                service_time_unit_ns,
                ..
            } = *columns;
            let stated = [
                (
                    Part::Service,
                    &columns.service_time,
                    Some(service_time_unit_ns),
                ),
                (Part::Key, &columns.key, None),
            ];
            let mut fields = vec![field(Part::Time, &columns.time, Some(time_unit_ns))];
            for (part, name, unit_ns) in stated {
                fields.extend(name.as_ref().map(|name| field(part, name, unit_ns)));
            }
            let header = head.lines().next().ok_or("the file is empty")?;
            LogFormat::from_csv_header(header, &fields).map_err(|error| {
                if LogFormat::recognize(head, &[]).is_err() {
                    return error;
                }
                let advice = "if this is an access log, set format = \"access_log\"";
                format!("{error}; {advice}").into()
            })
        }
        TraceFormat::AccessLog {
            stamp,
            request_time_unit_ns,
            key,
        } => {
            let unit_ns = request_time_unit_ns.filter(|unit_ns| *unit_ns != AUTO_UNIT);
            let took = unit_ns.map(|_| field(Part::Latency, "", unit_ns));
            let mut log = LogFormat::recognize(head, took.as_slice())?;
            log.stamp = stamp.unwrap_or(log.stamp);
            log.key = Some(if *key == LogKey::Client {
                Part::Client
            } else {
                Part::Key
            });
            if request_time_unit_ns.is_none() {
                log.drop_durations();
            } else if !log.has(Part::Latency) {
                return Err("the log has no response times; set format.access_log.request_time = \"none\" to use \
                            the service_time of the servers".into());
            }
            Ok(log)
        }
    }
}

/// Returns warnings about a trace file that starts with `head`, to be shown with the results.
pub fn notes(format: &TraceFormat, log: &LogFormat, head: &str) -> Vec<String> {
    let TraceFormat::Csv(columns) = format else {
        let text = "if they include queueing, use `lbsim-drill import` to derive the service times";
        let note = || {
            format!(
                "{}: {}; {text}",
                log.name,
                log.describe_response_time_field()
            )
        };
        return Vec::from_iter(log.has(Part::Latency).then(note));
    };
    let is_used = columns.service_time.is_some() && columns.key.is_some();
    let unused = "some columns are unused; set service_time = \"service_us\", key = \"key\"";
    let times: Vec<(i64, Nanos)> = head
        .lines()
        .take(1_000)
        .filter_map(|line| log.time(line))
        .collect();
    let simultaneous = times
        .windows(2)
        .filter(|pair| pair[0] == pair[1] && pair[0].1 >= SECOND)
        .count();
    let coarse =
        "timestamps are whole seconds, so all requests of one second arrive simultaneously";
    let notes = [
        (head.starts_with(REQUESTS_HEADER) && !is_used, unused),
        (simultaneous * 2 > times.len(), coarse),
    ];
    notes
        .into_iter()
        .filter(|(is_true, _)| *is_true)
        .map(|(_, note)| note.to_owned())
        .collect()
}

/// Hashes a request key with FNV-1a, followed by a mixing step because its high bits are weak for
/// short keys.
///
/// The hasher of the standard library may change between Rust versions, which would change results.
pub fn hash(key: &[u8]) -> u64 {
    let fnv = key.iter().fold(0xCBF2_9CE4_8422_2325, |hash: u64, &byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01B3)
    });
    rng::mix(fnv)
}
