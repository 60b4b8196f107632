//! Converts log entries into trace records.

use sim_core::model::arrivals::TraceRecord;
use sim_core::util::rng;

use super::log::Entry;

/// A recorded request and its arrival time in nanoseconds, on the clock of the file. The arrival
/// can be negative. The replay later fills in the record's own `at_ns`.
pub type Request = (i64, TraceRecord);

/// Converts the entry in line `number` into a request. Only a successful request has a service time.
pub fn request(entry: &Entry<'_>, number: u64) -> Request {
    let service_ns = match entry.at_server_ns {
        // A duration below the log's resolution is logged as 0.
        Some(ns) if entry.is_success() && entry.log.has_service_times => Some(ns.max(1)),
        _ => None,
    };
    let key = entry.log.key.map(|part| match entry.text(part) {
        // Requests without a key have nothing in common, so they must not all go to one server.
        "" => rng::mix(number),
        text => hash(text.as_bytes()),
    });
    (
        entry.arrived_ns(),
        TraceRecord {
            service_ns,
            key,
            ..TraceRecord::default()
        },
    )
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
