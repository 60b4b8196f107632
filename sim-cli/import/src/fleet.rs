//! A fleet as its logs show it.

use std::io;

use sim_core::base::latency_table::LatencyTable;
use sim_core::base::rng::mix;
use sim_core::base::text::{counted, rounded};
use sim_core::base::time::{MICROSECOND, Nanos, SECOND, seconds};
use sim_core::document::tables::set;
use sim_core::document::units::format_duration;
use toml::Table;

use super::external_sort::ExternalSorter;
use super::logs::{Logs, NETWORK_NS};
use super::work::{Found, Visit, Work};
use super::{CAPACITY, COUNT, HOW_BUSY, HOW_MANY, HOW_SELECTED, Imported, is_usual};

/// Fewer requests have no p99 to speak of.
const FEW: u64 = 1_000;
/// Control quanta in a run. lbsim counts them in 32 bits; the rest is left for what the user adds to the duration.
const QUANTA_MAX: u64 = 4_000_000_000;
/// The duration of a scenario that does not replay its logs: that of an imported configuration.
const DURATION_WITHOUT_TRACE_NS: Nanos = 60 * SECOND;
/// The first line of the files that [`Requests::write`] makes.
pub const REQUESTS_HEADER: &str = "t_us,service_us,key";

pub struct Fleet {
    pub logs: Logs,
    pub requests: Requests,
    pub servers: usize,
    pub found: Found,
    /// Of each server: slots are whole.
    pub speed: f64,
}

/// The requests that the scenario repeats.
#[derive(Default)]
pub struct Requests {
    /// Of the first log.
    name: String,
    /// Arrivals [ns since 1970].
    first_ns: i64,
    last_ns: i64,
    pub count: u64,
    /// The longest time without one, and when it began [ns since 1970].
    pause: (i64, i64),
    failed: u64,
    /// Response times of the others.
    answered: LatencyTable,
    work: LatencyTable,
    /// Arrival [ns since 1970], work [ns], key. Failed requests have no work.
    rows: ExternalSorter<(i64, Option<Nanos>, i64)>,
}

/// For people.
fn figures(times: &LatencyTable) -> String {
    let [median, p99] = [0.5, 0.99].map(|q| times.quantile_ns(q).unwrap_or(0) as f64);
    let [mean, median, p99] = [times.to_histogram().mean(), median, p99].map(rounded);
    format!("mean {mean}, median {median}, p99 {p99}")
}

impl Requests {
    pub fn of(name: String) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }

    /// Adds a request, in about the order of arrival.
    pub fn add(&mut self, request: &Work) -> Result<(), String> {
        let Visit {
            arrived_ns,
            took_ns,
            key,
            is_good,
            ..
        } = request.visit;
        if self.count == 0 {
            (self.first_ns, self.last_ns) = (arrived_ns, arrived_ns);
        }
        self.pause = self
            .pause
            .max((arrived_ns.saturating_sub(self.last_ns), self.last_ns));
        self.first_ns = self.first_ns.min(arrived_ns);
        self.last_ns = self.last_ns.max(arrived_ns);
        self.count += 1;
        self.failed += u64::from(!is_good);
        if let Some(ns) = took_ns.filter(|_| is_good) {
            self.answered.record(ns);
        }
        let work = Some(request.took_ns).filter(|ns| is_good && *ns > 0);
        if let Some(ns) = work {
            self.work.record(ns);
        }
        self.rows.push((arrived_ns, work, key))
    }

    /// Mean work of a request [ns], and the standard deviation as a multiple of it. `None`: the logs do not show it. Times that
    /// are 0, or shorter than the way to the server, leave nothing for it.
    fn work(&self) -> Option<(f64, f64)> {
        let work = self.work.to_histogram();
        let mean_ns = work.mean();
        (mean_ns >= MICROSECOND as f64).then(|| (mean_ns, work.stdev() / mean_ns))
    }

    /// The mean number of requests at all servers.
    pub fn inside(&self) -> Option<f64> {
        let arrivals = self.count as f64 / self.span_ns().max(1) as f64;
        self.work().map(|(mean_ns, _)| arrivals * mean_ns)
    }

    fn span_ns(&self) -> Nanos {
        self.last_ns.abs_diff(self.first_ns)
    }

    /// `access-1f8fc21a.requests.csv`: other requests have another name.
    pub fn file_name(&mut self) -> Result<String, String> {
        let mut digest = 0;
        self.rows.each(|(arrived_ns, work, key)| {
            let parts = [
                arrived_ns.cast_unsigned(),
                work.unwrap_or(0),
                key.cast_unsigned(),
            ];
            digest = parts
                .into_iter()
                .fold(digest, |digest, part| mix(digest ^ part));
            Ok(())
        })?;
        Ok(format!("{}-{:08x}.requests.csv", self.name, digest >> 32))
    }

    /// Writes the requests as a trace, which `arrivals.trace` reads.
    pub fn write(&mut self, file: &mut dyn io::Write) -> Result<(), String> {
        let start_ns = self.first_ns;
        let us = |ns: Nanos| format!("{}.{:03}", ns / 1_000, ns % 1_000);
        let text = |error: io::Error| error.to_string();
        writeln!(file, "{REQUESTS_HEADER}").map_err(text)?;
        self.rows.each(|(arrived_ns, work, key)| {
            let work = work.map_or_else(String::new, us);
            let at = us(arrived_ns.abs_diff(start_ns));
            writeln!(file, "{at},{work},{key:016x}").map_err(text)
        })
    }
}

impl Fleet {
    fn settings(&self, trace: Option<&str>) -> Table {
        let Self {
            logs,
            requests,
            servers,
            found: Found { model, .. },
            speed,
        } = self;
        let (mean_ns, cv) = requests.work().unwrap_or((10e6, 1.0));
        let logged_ns = requests.span_ns().max(1);
        let span_ns = if trace.is_some() {
            logged_ns
        } else {
            DURATION_WITHOUT_TRACE_NS
        };
        let arrivals = if let Some(file) = trace {
            let p99_ns = requests.work().and(requests.answered.quantile_ns(0.99));
            let service = p99_ns.map_or_else(String::new, |p99_ns| {
                let p99_us = (p99_ns as f64 / 1e3).round();
                format!(", service = \"service_us\", measured_p99 = \"{p99_us}us\"")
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
             [[servers]]\ncount = {servers}\ncapacity = {}\n{}backlog = \"unbounded\"\ndiscipline = \"{}\"\n\
             service.lognormal = {{ mean = \"{:.0}us\", cv = {:.3} }}\n",
            requests.name,
            span_ns.div_ceil(1_000_000) + 1,
            if logs.system.is_empty() {
                "round_robin"
            } else {
                logs.system
            },
            logs.balancers(),
            NETWORK_NS / 1_000,
            model.slots,
            if is_usual(*speed) {
                String::new()
            } else {
                format!("speed = {speed:?}\n")
            },
            if model.is_shared {
                "processor_sharing"
            } else {
                "fifo"
            },
            (mean_ns / 1e3).max(1.0),
            cv.clamp(0.01, 100.0),
        );
        let mut settings: Table = text.parse().expect("this is TOML");
        // The usual quantum is the way to the server.
        let mut quanta = (0..).map(|power| NETWORK_NS.cast_unsigned() * 10_u64.pow(power));
        let quantum_ns = quanta
            .find(|ns| span_ns / ns <= QUANTA_MAX)
            .unwrap_or(span_ns);
        if quantum_ns > NETWORK_NS.cast_unsigned() {
            set(
                &mut settings,
                "engine.quantum",
                &format!("\"{}\"", format_duration(quantum_ns)),
            );
        }
        settings
    }

    /// Builds the scenario of the logs. It replays the requests in the file `trace` if there is one,
    /// and otherwise has Poisson arrivals at their mean rate.
    pub fn imported(self, trace: Option<&str>) -> Imported {
        let settings = self.settings(trace);
        let Self {
            logs,
            requests,
            servers,
            found: Found {
                model, is_known, ..
            },
            speed,
        } = self;
        let (mut found, mut open, slots) = (logs.found, logs.open, model.slots);
        let mut guessed = Vec::new();
        let (span_ns, count) = (requests.span_ns().max(1), requests.count);
        let percent = |share: f64| format!("{:.1} %", 100.0 * share);
        found.push(format!(
            "{:.1} requests/s over {}, {} of them failed ({})",
            count as f64 / seconds(span_ns),
            rounded(span_ns as f64),
            requests.failed,
            percent(requests.failed as f64 / count as f64)
        ));
        if trace.is_none() {
            let note = "requests arrive at random at the mean rate of the logs, without their \
                        bursts. `lbsim import` replays the logged requests instead";
            open.push(note.to_owned());
        }
        // Such as a night between two logs.
        let (pause_ns, from_ns) = requests.pause;
        if pause_ns.cast_unsigned() > span_ns / 2 && count > 100 {
            let [after, pause] =
                [from_ns - requests.first_ns, pause_ns].map(|ns| rounded(ns as f64));
            open.push(format!(
                "duration: no request for {pause}, {after} after the first one; import one of the two parts alone"
            ));
        }
        if !requests.answered.is_empty() {
            let times = figures(&requests.answered);
            found.push(format!("response times of successful requests: {times}"));
        }
        if let Some(inside) = requests.inside() {
            let each = inside / servers as f64;
            let at_work = if is_known {
                let shared = if model.is_shared {
                    " that all requests share (processor sharing)"
                } else {
                    ""
                };
                let busy = percent(each / f64::from(slots) / speed);
                format!(
                    "with {}{shared}, busy {busy} of the time",
                    counted(slots.into(), "slot")
                )
            } else {
                format!("with {each:.2} requests inside on the mean and {slots} at most")
            };
            found.push(format!(
                "{} {at_work}; work on a request: {}",
                counted(servers as u64, "server"),
                figures(&requests.work)
            ));
        } else {
            let help = if requests.answered.is_empty() {
                "The logs have no response times of successful requests; add them to the format of the log, such as $request_time"
            } else {
                "The response times are too coarse or too short to show it"
            };
            guessed.push((
                "servers.N.service.lognormal.mean",
                format!("How long does a server work on a request? {help}"),
            ));
            if !is_known {
                guessed.push((CAPACITY, HOW_MANY.to_owned()));
            }
        }
        if requests.inside().is_some() && !is_known {
            let help = "; or log exact times, such as $msec: they tell who waited";
            let help = if logs.resolution_ns >= SECOND {
                help
            } else {
                ""
            };
            guessed.push((CAPACITY, HOW_BUSY.to_owned() + help));
        }
        if let Some(ratio) = self.found.self_check {
            let check = format!(
                "requests that met all slots busy needed {ratio:.2} times the work of the others"
            );
            if self.found.fits() {
                found.push(format!("self-check: {check}"));
            } else {
                let help = self
                    .found
                    .likely_slots
                    .map_or("is it right?".to_owned(), |slots| {
                        format!("the logs look like {slots}: --slots {slots}")
                    });
                open.push(format!(
                    "servers.0.capacity = {slots}: {check}, instead of 1; {help}"
                ));
            }
        }
        if !logs.has_servers {
            let help =
                "The logs name no server; add it to the format of the log, such as $upstream_addr";
            guessed.push((COUNT, format!("How many servers are there? {help}")));
        }
        guessed.push(("policy", HOW_SELECTED.to_owned()));
        if count < FEW {
            open.push(format!(
                "{count} requests are few: their p99 is that of the slowest ones"
            ));
        }
        Imported {
            settings,
            found,
            open,
            guessed,
            fitted: None,
        }
    }
}
