//! Simulates a part of a log with the imported fleet.

use lbsim_study::{LatencySummary, Study};
use sim_core::UserError;
use sim_core::model::arrivals::{TraceRecord, TraceSource};
use sim_core::util::rng::mix;
use sim_core::util::time::{MILLISECOND, Nanos};
use sim_core::{Options, simulate};
use toml::Table;

use super::agreement::summarize;
use crate::service_time::Span;
use crate::settings::{remove, set, to_document};
use crate::{server_groups, servers_in_use};

/// A longer gap between arrivals is shortened to this many times the logged p99. The servers are
/// idle by then, and simulating days of health checks would take long.
const MAX_GAP_IN_P99: Nanos = 2;
/// The run waits for its last requests for this many times the logged p99. A request that takes
/// longer counts with its time so far, which is far beyond any tolerance.
const DRAIN_IN_P99: Nanos = 100;

struct InMemoryTrace(std::vec::IntoIter<TraceRecord>);

impl TraceSource for InMemoryTrace {
    fn next(&mut self) -> Result<Option<TraceRecord>, UserError> {
        Ok(self.0.next())
    }
}

/// Gives the fleet in `settings` a fixed number of servers. If it has another number, they all
/// become like its first one.
pub fn resize(settings: &mut Table, servers: usize) {
    for group in server_groups(settings) {
        group.remove("autoscale");
    }
    if servers_in_use(settings) != servers {
        let first = server_groups(settings).find(|group| !group.contains_key("priority"));
        let mut group = first.cloned().unwrap_or_default();
        group.insert("count".to_owned(), (servers as u32).into());
        settings.insert("servers".to_owned(), vec![group].into());
    }
}

/// Simulates `requests`, each with its service time, on the fleet in `settings`.
///
/// Fails if the settings are not a valid scenario, or if no request gets a response.
pub fn simulate_requests(
    mut settings: Table,
    mut requests: Vec<(Span, Nanos)>,
    logged_p99_ns: Nanos,
) -> Result<LatencySummary, UserError> {
    // The order of the spans depends on their ends, which must not decide among equal arrivals.
    requests.sort_by_key(|(span, service_ns)| {
        (span.arrived_ns, mix(*service_ns ^ span.key.cast_unsigned()))
    });
    let p99_ns = logged_p99_ns.max(MILLISECOND);
    let (mut at_ns, mut previous_ns): (Nanos, _) = (0, None);
    let to_record = |(span, service_ns): (Span, Nanos)| {
        let gap_ns = previous_ns.map_or(0, |ns| span.arrived_ns.abs_diff(ns));
        previous_ns = Some(span.arrived_ns);
        at_ns = at_ns.saturating_add(gap_ns.min(p99_ns.saturating_mul(MAX_GAP_IN_P99)));
        TraceRecord {
            at_ns,
            service_ns: Some(service_ns.max(1)),
            key: Some(span.key.cast_unsigned()),
        }
    };
    let records: Vec<TraceRecord> = requests.into_iter().map(to_record).collect();

    for key in ["workload.arrivals", "workload.keys", "faults", "chaos"] {
        remove(&mut settings, key);
    }
    let rounded_up = |ns: Nanos| format!("{}ms", ns / MILLISECOND + 1);
    let drain_ns = p99_ns.saturating_mul(DRAIN_IN_P99);
    // The engine gets the requests from memory, so the file is never opened.
    let trace = toml::toml! { file = "log.csv"  key = "key"  service_time = "service_us" };
    set(&mut settings, "workload.arrivals.trace", trace);
    set(&mut settings, "duration", rounded_up(at_ns));
    set(&mut settings, "drain", rounded_up(drain_ns));
    let scenario =
        Study::from_document(&to_document(&settings)).map_err(|errors| errors[0].to_string())?;
    let options = Options {
        trace: Some(Box::new(InMemoryTrace(records.into_iter()))),
        ..Options::default()
    };
    let run = simulate(&scenario, 0, 0, options, &|_| ()).map_err(|error| error.to_string())?;
    let p99_ns = run.latency.quantile_ns(0.99);
    let p99_ns = p99_ns.ok_or("no simulated request got a response")?;
    let mean_ns = run.latency_sum_ns as f64 / run.latency.count() as f64;
    Ok(summarize(mean_ns, p99_ns))
}
