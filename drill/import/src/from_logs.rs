//! Builds a scenario and a trace file from the requests in access logs.

use std::io;

use lbsim_trace::REQUESTS_HEADER;
use serde::{Deserialize, Serialize};
use sim_core::UserError;
use sim_core::settings::units::format_duration;
use sim_core::util::format::{format_rounded_duration, group_digits, pluralize};
use sim_core::util::histogram::LatencyHistogram;
use sim_core::util::rng::mix;
use sim_core::util::time::{MICROSECOND, Nanos, SECOND, seconds};
use toml::Table;

use super::external_sort::ExternalSorter;
use super::logs::{Logs, NETWORK_NS};
use super::server_fit::ServerFit;
use super::server_model::{ServerModel, StatedLimits};
use super::service_time::{ServiceTime, Span};
use super::{
    Assumption, CAPACITY_KEY, CONCURRENCY_HINT, COUNT_KEY, Diagnostic, DiagnosticKind,
    ImportedScenario, LOGNORMAL_SERVICE_KEY, POLICY_HINT, POLICY_KEY, UTILIZATION_HINT,
    server_groups,
};
use crate::settings::set;

/// With fewer requests, the p99 rests on so few samples that the import warns about it.
const MIN_REQUESTS: u64 = 1_000;
/// Maximum number of control quanta in a run. The engine counts them in 32 bits, and the margin
/// lets the user extend the duration.
const MAX_QUANTA: u64 = 4_000_000_000;
/// The duration of a scenario that does not replay its logs. An imported configuration has the
/// same.
const DURATION_WITHOUT_TRACE_NS: Nanos = 60 * SECOND;

/// The result of analyzing the logs of one backend.
pub struct LogSummary {
    /// The logs that were analyzed.
    pub logs: Logs,
    /// The requests to the backend.
    pub requests: Requests,
    /// The number of servers that ran at the same time.
    pub servers: usize,
    /// The limits that were known before the logs were analyzed.
    pub stated: StatedLimits,
    /// How the servers process requests.
    pub fit: ServerFit,
}

/// The logged requests that the scenario replays.
#[derive(Default)]
pub struct Requests {
    /// The base name of the first log.
    name: String,
    /// The first arrival, in nanoseconds since the Unix epoch.
    first_ns: i64,
    /// The last arrival, in nanoseconds since the Unix epoch.
    last_ns: i64,
    /// The number of requests, including failed ones.
    pub count: u64,
    longest_pause: Pause,
    failed: u64,
    /// The response times of successful requests.
    response_times: LatencyHistogram,
    service_times: LatencyHistogram,
    rows: ExternalSorter<Row>,
}

/// A period without arrivals.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Pause {
    duration_ns: i64,
    /// In nanoseconds since the Unix epoch.
    start_ns: i64,
}

/// One row of the trace file.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Row {
    /// In nanoseconds since the Unix epoch.
    arrived_ns: i64,
    /// `None` if the request failed or its service time is unknown.
    service_ns: Option<Nanos>,
    key: i64,
}

/// Formats the mean, the median and the p99 of `times`.
fn describe_times(times: &LatencyHistogram) -> String {
    let [median, p99] = [0.5, 0.99].map(|q| times.quantile_ns(q).unwrap_or(0) as f64);
    let [mean, median, p99] = [times.to_hdr().mean(), median, p99].map(format_rounded_duration);
    format!("mean {mean}, median {median}, p99 {p99}")
}

impl Requests {
    pub(crate) fn new(name: String) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }

    /// Adds a request. Requests must be added in approximately their order of arrival.
    pub(crate) fn add(&mut self, request: &ServiceTime) -> Result<(), UserError> {
        let Span {
            arrived_ns,
            took_ns,
            key,
            is_success,
            ..
        } = request.span;
        if self.count == 0 {
            (self.first_ns, self.last_ns) = (arrived_ns, arrived_ns);
        }
        self.longest_pause = self.longest_pause.max(Pause {
            duration_ns: arrived_ns.saturating_sub(self.last_ns),
            start_ns: self.last_ns,
        });
        self.first_ns = self.first_ns.min(arrived_ns);
        self.last_ns = self.last_ns.max(arrived_ns);
        self.count += 1;
        self.failed += u64::from(!is_success);
        if let Some(ns) = took_ns.filter(|_| is_success) {
            self.response_times.record(ns);
        }
        let service_ns = Some(request.service_ns).filter(|ns| is_success && *ns > 0);
        if let Some(ns) = service_ns {
            self.service_times.record(ns);
        }
        self.rows.push(Row {
            arrived_ns,
            service_ns,
            key,
        })
    }

    /// Returns the mean service time in nanoseconds and its coefficient of variation.
    ///
    /// Returns `None` if the logged times are missing, zero, or shorter than the network round
    /// trip.
    pub(crate) fn service_mean_and_cv(&self) -> Option<(f64, f64)> {
        let histogram = self.service_times.to_hdr();
        let mean_ns = histogram.mean();
        (mean_ns >= MICROSECOND as f64).then(|| (mean_ns, histogram.stdev() / mean_ns))
    }

    fn span_ns(&self) -> Nanos {
        self.last_ns.abs_diff(self.first_ns)
    }

    /// Returns a file name that includes a digest of the requests, such as
    /// `access-1f8fc21a.requests.csv`.
    pub fn file_name(&mut self) -> Result<String, UserError> {
        let mut digest = 0;
        self.rows.try_for_each(
            |Row {
                 arrived_ns,
                 service_ns,
                 key,
             }| {
                let parts = [
                    arrived_ns.cast_unsigned(),
                    service_ns.unwrap_or(0),
                    key.cast_unsigned(),
                ];
                digest = parts
                    .into_iter()
                    .fold(digest, |digest, part| mix(digest ^ part));
                Ok(())
            },
        )?;
        Ok(format!("{}-{:08x}.requests.csv", self.name, digest >> 32))
    }

    /// Writes the requests as a trace, which `arrivals.trace` reads.
    pub fn write(&mut self, file: &mut dyn io::Write) -> Result<(), UserError> {
        let start_ns = self.first_ns;
        let us = |ns: Nanos| format!("{}.{:03}", ns / 1_000, ns % 1_000);
        let text = |error: io::Error| UserError::new(error.to_string());
        writeln!(file, "{REQUESTS_HEADER}").map_err(text)?;
        self.rows.try_for_each(
            |Row {
                 arrived_ns,
                 service_ns,
                 key,
             }| {
                let service = service_ns.map_or_else(String::new, us);
                let at = us(arrived_ns.abs_diff(start_ns));
                writeln!(file, "{at},{service},{key:016x}").map_err(text)
            },
        )
    }
}

impl LogSummary {
    /// Returns whether the model has a limit. If not, the scenario assumes one.
    const fn has_limit(&self) -> bool {
        self.fit.model.workers.is_some() || self.fit.model.cpu.is_some()
    }

    fn settings(&self, trace: Option<&str>) -> Table {
        let Self {
            logs,
            requests,
            servers,
            fit,
            ..
        } = self;
        let model = if self.has_limit() {
            fit.model
        } else {
            ServerModel::fifo(fit.peak)
        };
        let cpu_ns = model.cpu.map_or(0.0, |cpu| cpu.time_ns);
        let (mean_ns, cv) = requests.service_mean_and_cv().unwrap_or((10e6, 1.0));
        // A service time includes the CPU time. Failed requests can make its mean a little lower.
        let mean_us = (mean_ns.max(cpu_ns) / 1e3).round().max(1.0);
        let logged_ns = requests.span_ns().max(1);
        let span_ns = if trace.is_some() {
            logged_ns
        } else {
            DURATION_WITHOUT_TRACE_NS
        };
        let arrivals = if let Some(file) = trace {
            let p99_ns = requests
                .service_mean_and_cv()
                .and(requests.response_times.quantile_ns(0.99));
            let service = p99_ns.map_or_else(String::new, |p99_ns| {
                let p99_us = (p99_ns as f64 / 1e3).round();
                format!(", service_time = \"service_us\", measured_p99 = \"{p99_us}us\"")
            });
            format!(
                "trace = {{ file = {}, key = \"key\"{service} }}",
                toml::Value::from(file)
            )
        } else {
            format!(
                "poisson.rate = \"{:.4}/s\"",
                requests.count as f64 / seconds(logged_ns)
            )
        };
        let text = format!(
            "name = \"{}\"\nduration = \"{}ms\"\nwarmup = \"0s\"\nreplications = 1\npolicy = \"{}\"\n\
             nodes.count = {}\nnetwork.node_server.constant.mean = \"{}us\"\n\
             workload.arrivals.{arrivals}\n\
             [[servers]]\ncount = {servers}\nbacklog = \"unbounded\"\n\
             service_time.lognormal = {{ mean = \"{mean_us:.0}us\", cv = {:.3} }}\n",
            requests.name,
            span_ns.div_ceil(1_000_000) + 1,
            logs.system.map_or("round_robin", |id| id.system().name),
            logs.balancers(),
            NETWORK_NS / 1_000,
            cv.clamp(0.01, 100.0),
        );
        let mut settings: Table = text.parse().expect("the template is valid TOML");
        for group in server_groups(&mut settings) {
            group.extend(model.settings(mean_us * 1e3));
        }
        // The default quantum is the network delay. A long log needs a longer one.
        let mut quanta = (0..).map(|power| NETWORK_NS.cast_unsigned() * 10_u64.pow(power));
        let quantum_ns = quanta
            .find(|ns| span_ns / ns <= MAX_QUANTA)
            .unwrap_or(span_ns);
        if quantum_ns > NETWORK_NS.cast_unsigned() {
            set(&mut settings, "engine.quantum", format_duration(quantum_ns));
        }
        settings
    }

    /// Builds the scenario of the logs. It replays the requests in the file `trace` if there is
    /// one, and otherwise has Poisson arrivals at their mean rate.
    pub fn into_scenario(self, trace: Option<&str>) -> ImportedScenario {
        let (settings, idempotent) = (self.settings(trace), self.logs.idempotent());
        let is_known = self.has_limit();
        let Self {
            logs,
            requests,
            servers,
            stated,
            fit,
        } = self;
        let (mut notes, mut warnings) = (logs.notes, logs.warnings);
        let mut assumptions = Vec::new();
        let (span_ns, count) = (requests.span_ns().max(1), requests.count);
        let percent = |share: f64| format!("{:.1}%", 100.0 * share);
        let rate = format_rate(count as f64 / seconds(span_ns));
        notes.push(Diagnostic::note(format!(
            "Traffic: {rate} req/s over {}, with {} errors",
            format_rounded_duration(span_ns as f64),
            percent(requests.failed as f64 / count as f64)
        )));
        if trace.is_none() {
            let warning = "requests arrive randomly at the mean rate of the logs, so bursts are not simulated";
            let help = "`lbsim-drill import` on the command line replays the logged requests";
            warnings.push(Diagnostic::new(DiagnosticKind::Approximated, warning).with_help(help));
        }
        // For example, the night between two logs.
        let Pause {
            duration_ns: pause_ns,
            start_ns: from_ns,
        } = requests.longest_pause;
        if pause_ns.cast_unsigned() > span_ns / 2 && count > 100 {
            let [after, pause] = [from_ns - requests.first_ns, pause_ns]
                .map(|ns| format_rounded_duration(ns as f64));
            let warning = format!(
                "the logs have a gap of {pause}, which starts {after} after the first request"
            );
            let help = "import only the part before or after the gap";
            warnings.push(Diagnostic::new(DiagnosticKind::Suspicious, warning).with_help(help));
        }
        if !requests.response_times.is_empty() {
            let times = describe_times(&requests.response_times);
            notes.push(Diagnostic::note(format!(
                "Latency of successful requests: {times}"
            )));
        }
        if let Some((mean_ns, _)) = requests.service_mean_and_cv() {
            let arrival_interval_ns = span_ns as f64 / count as f64 * servers as f64;
            let load = if is_known {
                fit.model.describe(arrival_interval_ns, mean_ns)
            } else {
                let in_flight = mean_ns / arrival_interval_ns;
                format!("{in_flight:.2} requests in flight on average")
            };
            notes.push(Diagnostic::note(format!(
                "Servers: {servers}, each with {load}"
            )));
            let times = describe_times(&requests.service_times);
            notes.push(Diagnostic::note(format!(
                "Service time (latency without queueing): {times}"
            )));
        } else {
            let hint = if requests.response_times.is_empty() {
                "add the response time to the log format, such as $request_time in NGINX"
            } else {
                "log response times with a finer resolution; these are too short or too coarse"
            };
            assumptions.push(Assumption::new(LOGNORMAL_SERVICE_KEY, hint));
            if !is_known {
                assumptions.push(Assumption::new(CAPACITY_KEY, CONCURRENCY_HINT));
            }
        }
        // A limit that only the log suggests is simulated, but no capacity may rest on it.
        let is_stated = stated.workers.is_some() || stated.cpu_interval_ns.is_some();
        if requests.service_mean_and_cv().is_some() && !(is_known && is_stated) {
            assumptions.push(Assumption::new(CAPACITY_KEY, UTILIZATION_HINT));
        }
        notes.extend(fit.consistency_note());
        warnings.extend(fit.warning(stated));
        let help = "log the server address and timestamps in milliseconds, such as $upstream_addr \
                    and $msec in NGINX";
        warnings.extend(fit.model.waiting.warning(help));
        if !logs.has_servers {
            let hint = "add the server address to the log format, such as $upstream_addr in NGINX";
            assumptions.push(Assumption::new(COUNT_KEY, hint));
        }
        assumptions.push(Assumption::new(POLICY_KEY, POLICY_HINT));
        if count < MIN_REQUESTS {
            let warning = format!(
                "{} are too few for a reliable p99",
                pluralize(count, "request")
            );
            let help = format!("import at least {}", pluralize(MIN_REQUESTS, "request"));
            warnings.push(Diagnostic::new(DiagnosticKind::Limitation, warning).with_help(help));
        }
        let mut imported = ImportedScenario {
            settings,
            notes,
            warnings,
            assumptions,
            fitted: None,
        };
        imported.explain_cores(fit.model, stated);
        imported.with_idempotent(idempotent)
    }
}

/// Formats a positive number of requests per second, with at least two significant digits.
fn format_rate(rate: f64) -> String {
    if rate >= 100.0 {
        return group_digits(rate.round() as u64);
    }
    let decimals = (1.0 - libm::floor(libm::log10(rate))).clamp(1.0, 9.0) as usize;
    format!("{rate:.decimals$}")
}

#[cfg(test)]
mod tests {
    use super::format_rate;

    #[test]
    fn a_low_rate_is_not_rounded_to_zero() {
        let rates = [0.007_3, 0.02, 1.0, 99.9, 4_200.0].map(format_rate);
        assert_eq!(rates, ["0.0073", "0.020", "1.0", "99.9", "4,200"]);
    }
}
