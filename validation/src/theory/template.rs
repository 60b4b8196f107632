//! The scenario template of a case, and a view of one finished run of it.

use sim_core::config::fault_schedule::CrashMode;
use sim_core::config::{Fault, FaultKind, Scenario, Targets};
use sim_core::metrics::MetricId;
use sim_core::metrics::run_result::{RunResult, SeriesBin};
use sim_core::model::failure::RequestOutcome;
use sim_core::util::rng::{Purpose, RngExt, stream};
use sim_core::util::time::{Nanos, SECOND};

/// The mean service time, which is the unit of time in the tables.
pub const SERVICE_NS: Nanos = 10_000_000;

/// The maximum number of samples in a run. It stays below the engine's limit of one million.
const MAX_SAMPLES: u64 = 990_000;

/// The time in which the last requests of a run can finish: one hour.
const DRAIN_NS: Nanos = 3_600 * SECOND;

/// The maximum number of quanta in the measurement window and the cooldown. The engine counts quanta
/// in 32 bits, and the rest is left for the warmup.
const MAX_QUANTA: u64 = 4_000_000_000;

/// A scenario whose length and seed are still open. Times are in mean service times.
#[derive(Clone, Debug)]
pub struct ScenarioTemplate {
    /// The TOML tables of the scenario file.
    pub body: String,
    /// The quantum of the engine, which is also the one-way network delay.
    pub quantum_ns: Nanos,
    /// The time at the start that is not measured.
    pub warmup: f64,
    /// The measurement window of the pilot run.
    pub pilot_window: f64,
    /// Whether a longer run gives a more precise result. If not, the window is always `pilot`.
    pub is_scalable: bool,
    /// The maximum number of samples in the measurement window.
    pub max_samples: u64,
    /// The minimum time between samples.
    pub min_sample_interval: f64,
    /// The longest measurement window that the case allows.
    pub max_window: f64,
    /// The longest window of one run. A replication with a longer window is the mean of several runs.
    pub max_part: f64,
    /// The work per mean service time, in events that each cost as much as a plain request.
    pub events_per_service: f64,
    /// The mean time from the start of a server to its crash. It is infinite if servers do not crash.
    pub mean_up: f64,
    /// The mean time from the crash of a server to its restart.
    pub mean_down: f64,
}

impl ScenarioTemplate {
    /// Returns the longest window that both the case and the engine allow, in mean service times.
    pub fn longest_window(&self) -> f64 {
        let limit_ns = MAX_QUANTA * self.quantum_ns - DRAIN_NS;
        self.max_window.min(limit_ns as f64 / SERVICE_NS as f64)
    }

    /// Builds the scenario with a measurement window of at least `window` mean service times.
    pub fn scenario(&self, name: &str, window: f64, seed: u64) -> Scenario {
        let quanta = |services: f64| {
            ((services * SERVICE_NS as f64 / self.quantum_ns as f64).ceil() as u64).max(1)
        };
        let all = quanta(self.warmup) + quanta(window);
        let sample = quanta(self.min_sample_interval)
            .max(quanta(window) / self.max_samples)
            .max(all.div_ceil(MAX_SAMPLES));
        // Round up to whole samples, so that the samples of the warmup can be dropped.
        let warmup = quanta(self.warmup).next_multiple_of(sample);
        let duration = warmup + quanta(window).next_multiple_of(sample);
        let time = |quanta: u64| format!("\"{}ns\"", quanta * self.quantum_ns);
        // The known results describe loss systems, or queues at the servers.
        let text = format!(
            "duration = {}\nwarmup = {}\ncooldown = \"{DRAIN_NS}ns\"\nseed = {seed}\n\
             on_no_server = \"reject\"\n\
             [engine]\nquantum = {}\nsample_interval = {}\n{}",
            time(duration),
            time(warmup),
            time(1),
            time(sample),
            self.body
        );
        Scenario::parse(&text, &[], &|file| Err(format!("no file `{file}` here")))
            .unwrap_or_else(|errors| panic!("{name} is no scenario: {errors:#?}\n{text}"))
    }

    /// Generates the crashes of one replication. Each server is up and down in turn, for independent
    /// exponential times.
    pub fn draw_crashes(&self, scenario: &Scenario, replication: u32) -> Vec<Fault> {
        let mut crashes = Vec::new();
        if self.mean_up.is_infinite() {
            return crashes;
        }

        let down_share = self.mean_down / (self.mean_up + self.mean_down);
        for server in 0..scenario.server_count() {
            let mut rng = stream(scenario.seed, replication, Purpose::FaultTargets, server);
            // The schedule starts in its steady state, because the counts of a server include the warm-up.
            let starts_down = rng.random_bool(down_share);
            let mut draw_ns = |mean_service_times: f64| {
                let service_times = -mean_service_times * libm::log(1.0 - rng.random::<f64>());
                ((service_times * SERVICE_NS as f64) as Nanos).max(self.quantum_ns)
            };

            let mut at_ns = if starts_down {
                0
            } else {
                draw_ns(self.mean_up)
            };
            while at_ns < scenario.duration_ns {
                let down_ns = draw_ns(self.mean_down);
                crashes.push(Fault {
                    at_ns,
                    for_ns: Some(down_ns),
                    surge_of: None,
                    kind: FaultKind::Crash {
                        servers: Targets::Ids(server..server + 1),
                        mode: CrashMode::Exit,
                    },
                });
                at_ns += down_ns + draw_ns(self.mean_up);
            }
        }
        crashes
    }
}

/// A finished run and its scenario.
#[derive(Clone, Copy)]
pub struct RunView<'a> {
    /// The scenario that was simulated.
    pub scenario: &'a Scenario,
    /// The result of the run.
    pub result: &'a RunResult,
}

impl RunView<'_> {
    /// Returns the network round-trip time in mean service times. It is constant in all
    /// experiments.
    pub fn round_trip_time(&self) -> f64 {
        let network = &self.scenario.network;
        network.latency.mean_ns() / SERVICE_NS as f64
            + network.return_latency.mean_ns() / SERVICE_NS as f64
    }

    /// Returns the length of the measurement window in mean service times.
    pub fn window(&self) -> f64 {
        let window = self.scenario.window();
        (window.end - window.start) as f64 / SERVICE_NS as f64
    }

    /// Returns a metric exactly as lbsim reports it, or NaN if it is unknown.
    pub fn metric(&self, id: MetricId) -> f64 {
        id.metric()
            .compute(self.scenario, self.result)
            .unwrap_or(f64::NAN)
    }

    /// Returns the fraction of the measured requests that had this outcome.
    pub fn fraction(&self, outcome: RequestOutcome) -> f64 {
        let counts = &self.result.measured;
        counts.count(outcome) as f64 / counts.arrived as f64
    }

    /// Returns the samples that lie in the measurement window.
    pub fn bins(&self) -> &[SeriesBin] {
        let Scenario {
            warmup_ns,
            duration_ns,
            engine,
            ..
        } = self.scenario;
        let bin = |ns: Nanos| (ns / engine.sample_interval_ns) as usize;
        &self.result.series[bin(*warmup_ns)..bin(*duration_ns).min(self.result.series.len())]
    }

    /// Returns the mean of a value over the samples in the measurement window.
    pub fn sample_mean(&self, value: impl Fn(&SeriesBin) -> f64) -> f64 {
        self.bins().iter().map(value).sum::<f64>() / self.bins().len() as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::theory::table::cases;

    #[test]
    fn the_engine_accepts_the_longest_window_of_every_case() {
        for case in cases(false, None) {
            let template = &case.template;
            if template.is_scalable {
                template.scenario(&case.name, template.longest_window(), 1);
            }
        }
    }

    /// In 50,000 service times, 4 servers have 50,000 × 4 / 110 = 1,818 crashes, and are down 1/11 of
    /// the time. The standard errors are about 2% and 3%.
    #[test]
    fn generated_crashes_are_valid_and_have_the_stated_means() {
        let template = cases(false, Some("avail-n4-100-10"))
            .swap_remove(0)
            .template;
        let mut scenario = template.scenario("crashes", 50_000.0, 1);
        scenario.faults = template.draw_crashes(&scenario, 0);
        assert_eq!(scenario.validate(), Ok(()));
        assert!((1_700..1_940).contains(&scenario.faults.len()));
        let down_ns: Nanos = scenario
            .faults
            .iter()
            .filter_map(|fault| fault.for_ns)
            .sum();
        let down_share = down_ns as f64 / (4 * scenario.duration_ns) as f64;
        assert!((0.082..0.1).contains(&down_share), "{down_share}");
        assert_ne!(template.draw_crashes(&scenario, 1), scenario.faults);

        // Of 4 × 1,100 servers, 400 ± 19 start down.
        let short = template.scenario("crashes", 1.0, 1);
        let crashes = (0..1_100).flat_map(|replication| template.draw_crashes(&short, replication));
        let initial = crashes.filter(|crash| crash.at_ns == 0).count();
        assert!((343..457).contains(&initial), "{initial}");
    }

    #[test]
    fn warmup_and_duration_are_whole_samples_within_the_limit() {
        let case = cases(false, Some("mmc-c1-r0.5")).swap_remove(0);
        for (warmup, samples, window) in [(40.3, 20_000, 333.3), (2e5, 900_000, 9e5)] {
            let template = ScenarioTemplate {
                warmup,
                max_samples: samples,
                ..case.template.clone()
            };
            let scenario = template.scenario("a-b=1@c", window, 9);
            let sample_ns = scenario.engine.sample_interval_ns;
            let warmup_ns = scenario.warmup_ns;
            let duration_ns = scenario.duration_ns;
            assert_eq!((warmup_ns % sample_ns, duration_ns % sample_ns), (0, 0));
            assert!(warmup_ns as f64 >= warmup * SERVICE_NS as f64);
            assert!((duration_ns - warmup_ns) as f64 >= window * SERVICE_NS as f64);
            assert!(duration_ns / sample_ns <= 1_000_000);
        }
    }
}
