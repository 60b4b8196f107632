//! Connects a scenario's trace format to the log parser, and converts log entries into trace
//! records.

use sim_core::UserError;
use sim_core::config::{CsvColumns, TraceFormat};
use sim_core::model::arrivals::TraceRecord;
use sim_core::model::trace::{AUTO_UNIT, LogKey};
use sim_core::util::rng;
use sim_core::util::time::{Nanos, SECOND, describe_duration};

use super::log::{Entry, LogFormat, NamedField, Part};

/// A recorded request and its arrival time in nanoseconds, on the clock of the file. The arrival
/// can be negative. The replay later fills in the record's own `at_ns`.
pub type Request = (i64, TraceRecord);

/// Converts a log entry into a request. Only a successful request has a service time.
pub fn request(entry: &Entry<'_>) -> Request {
    let service_ns = match entry.at_server_ns {
        // A duration below the log's resolution is logged as 0.
        Some(ns) if entry.is_success() && entry.log.has_service_times => Some(ns.max(1)),
        _ => None,
    };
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
                if LogFormat::recognize(head, None).is_err() {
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
            let mut log = LogFormat::recognize(head, unit_ns)?;
            log.stamp = stamp.unwrap_or(log.stamp);
            log.key = Some(if *key == LogKey::Client {
                Part::Client
            } else {
                Part::Key
            });
            if request_time_unit_ns.is_none() {
                log.has_service_times = false;
            } else if log.describe_service_times().is_none() {
                return Err(UserError::new("the log has no response times").with_help(
                    "state them with --service-time, or set `workload.arrivals.trace.format.access_log.request_time` to off",
                ));
            }
            Ok(log)
        }
    }
}

/// Returns warnings about a trace file that starts with `head`, to be shown with the results.
pub fn notes(format: &TraceFormat, log: &LogFormat, head: &str) -> Vec<String> {
    if !matches!(format, TraceFormat::Csv(_)) {
        let Some(source) = log.describe_service_times() else {
            return Vec::new();
        };
        // A value lets the user see whether the field and its unit were detected correctly.
        let entries = head
            .lines()
            .filter_map(|line| log.parse(line.trim(), 0).ok()?);
        let mut times_ns: Vec<Nanos> = entries
            .filter_map(|entry| request(&entry).1.service_ns)
            .collect();
        times_ns.sort_unstable();
        let median = match times_ns.get(times_ns.len() / 2) {
            Some(ns) => format!(", median {} in the first lines", describe_duration(*ns)),
            None => String::new(),
        };
        return vec![format!(
            "the service times are the logged times ({source}{median}). These include any queueing \
             at the servers, which then counts twice. --service-time replaces them."
        )];
    }
    let times: Vec<(i64, Nanos)> = head
        .lines()
        .take(1_000)
        .filter_map(|line| log.time(line))
        .collect();
    let simultaneous = times
        .windows(2)
        .filter(|pair| pair[0] == pair[1] && pair[0].1 >= SECOND)
        .count();
    if simultaneous * 2 <= times.len() {
        return Vec::new();
    }
    vec!["timestamps are whole seconds, so all requests of one second arrive simultaneously".into()]
}

/// Hashes a request key with FNV-1a, followed by a mixing step because its high bits are weak for
/// short keys.
///
/// The hasher of the standard library may change between Rust versions, which would change results.
fn hash(key: &[u8]) -> u64 {
    let fnv = key.iter().fold(0xCBF2_9CE4_8422_2325, |hash: u64, &byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01B3)
    });
    rng::mix(fnv)
}
