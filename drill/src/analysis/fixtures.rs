//! Invented results for the unit tests of the drill. Nothing here runs a simulation.

use std::sync::{Arc, LazyLock};

use super::scenario::FailureTest;
use super::scenario::Scenario;
use lbsim_runner::results::{Point, Results, Run};
use lbsim_runner::study::{Document, Study};
use sim_core::config::Model;
use sim_core::metrics::MetricId;
use sim_core::metrics::results::RunMetrics;
use sim_core::model::result::{Outcome, RunResult, SeriesBin};
use sim_core::util::time::{MILLISECOND, SECOND};

use super::capacity::estimate;
use super::measurement::{Measurement, TestResult};
use super::report::DrillReport;
use super::scenario_builder::ScenarioBuilder;
use super::slo::Slo;
use super::target::{DrillTarget, Simulate};

/// Ten servers that can handle 1,000 req/s together and receive 500, measured for 10 s.
pub const FLEET: &str = "name = 'app'\nduration = '10s'\nwarmup = '0s'\npolicy = 'haproxy_leastconn'\n\
                     workload.arrivals.poisson.rate = '500/s'\n\
                     servers = [{ count = 10, concurrency = 10, service_time.constant.mean = '100ms' }]";
/// An ALB and NGINX in front of an application with a cache, a database and an optional service.
pub const SHOP: &str = "name = 'shop'
duration = '10s'
policy = 'aws_alb'
workload.arrivals.poisson.rate = '200/s'
servers = [{ count = 2, calls = 'app' }]
[dependency.app]
policy = 'nginx'
[[dependency.app.servers]]
count = 4
concurrency = 32
service_time.constant.mean = '10ms'
calls = [{ to = 'cache', each = 2 }, { to = 'db', each = 0.5 }, { to = 'ads', optional = true }]
[dependency.cache]
workload.keys.uniform.count = 1000
[[dependency.cache.servers]]
concurrency = 500
service_time.constant.mean = '1ms'
cache.size = 900
calls = { to = 'db', on_miss = true }
[dependency.db]
servers = [{ concurrency = 4, service_time.constant.mean = '20ms' }]
[dependency.ads]
servers = [{ count = 2, concurrency = 100, service_time.constant.mean = '50ms' }]
";
/// The number of requests in each invented run.
const REQUESTS: u64 = 10_000;

/// The scenario key for the request rate.
pub const RATE: &str = "workload.arrivals.poisson.rate";
/// An override that adds an autoscaler.
pub const AUTOSCALER: (&str, &str) = ("servers.0.autoscale", "{ target = '70%', max = 20 }");
/// An override that marks the concurrency of the servers as assumed.
pub const ASSUMED_CONCURRENCY: (&str, &str) = (
    "drill.assumptions",
    "[{ key = 'servers.0.concurrency', value = 10, hint = 'How many?' }]",
);

/// Scenario keys and their values in TOML syntax.
type Settings<'a> = [(&'a str, &'a str)];

/// Returns the document of [`FLEET`] with `settings`.
pub fn document(settings: &Settings<'_>) -> Document {
    let to_owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    let overrides: Vec<_> = settings.iter().map(to_owned).collect();
    Document::parse(FLEET, &overrides).expect("the test fleet is TOML")
}

/// Returns the test fleet with `settings`.
pub fn scenario(settings: &Settings<'_>) -> Scenario {
    Scenario::from_document(&document(settings)).expect("the test fleet is valid")
}

/// Passes a builder for the test fleet with `settings` to `work`.
pub fn with_builder<T>(settings: &Settings<'_>, work: impl FnOnce(&ScenarioBuilder<'_>) -> T) -> T {
    let builder = ScenarioBuilder::new(document(settings), &Study::from_document);
    work(&builder.expect("the test fleet is valid"))
}

/// Passes the test fleet with `settings` to `work`. Instead of simulating, the drill gets the
/// metrics that `model` invents for a scenario and a replication number.
pub fn with_fake_simulator<T>(
    settings: &Settings<'_>,
    model: &dyn Fn(&Model, u32) -> Metrics,
    work: impl FnOnce(&DrillTarget<'_>) -> T,
) -> T {
    let simulate: &Simulate<'_> = &|scenarios| {
        let points = scenarios.into_iter().map(|(_, scenario)| {
            let runs: Vec<Metrics> = (0..scenario.replications)
                .map(|replication| model(&scenario, replication))
                .collect();
            point(scenario, &runs)
        });
        Ok(Results {
            points: points.collect(),
            ..Results::default()
        })
    };
    let target = DrillTarget::new(document(settings), &Study::from_document, simulate);
    work(&target.expect("the test fleet is valid"))
}

/// Passes the fleet that the scenario `toml` describes to `work`, which must not simulate it.
pub fn with_scenario<T>(toml: &str, work: impl FnOnce(&DrillTarget<'_>) -> T) -> T {
    let document = Document::parse(toml, &[]).expect(toml);
    let simulate: &Simulate<'_> = &|_| unreachable!("nothing is simulated");
    work(&DrillTarget::new(document, &Study::from_document, simulate).expect(toml))
}

/// Returns a report on all tests of `target`. Only the listed tests have errors.
pub fn invented_report(target: &DrillTarget<'_>, error_rates: &[(&str, f64)]) -> DrillReport {
    let result = |test: &FailureTest| {
        let listed = error_rates.iter().find(|(id, _)| *id == test.id);
        let mut current = with_errors(listed.map_or(0.0, |(_, rate)| *rate));
        current.point.scenario = Arc::new(target.builder.base.study.clone());
        TestResult {
            test: test.clone(),
            ..test_result(current)
        }
    };
    let (tests, capacity) = (target.tests().map(result), estimate(&target.builder.base));
    DrillReport::new(default_slo().clone(), tests.collect(), Vec::new(), capacity)
}

/// The results of one invented run.
#[derive(Clone, Copy, Debug)]
pub struct Metrics {
    pub error_rate: f64,
    pub p99_ms: f64,
    pub mean_ms: f64,
    pub goodput_per_s: f64,
    pub cache_hit_ratio: Option<f64>,
    /// The number of seconds, from the start of the measurement, in which the p99 is ten times
    /// higher.
    pub slow_seconds: u64,
    /// Whether the servers are overloaded. It only takes effect at an error rate above 1%.
    pub is_overloaded: bool,
}

/// A run without errors and with a p99 latency of 100 ms.
impl Default for Metrics {
    fn default() -> Self {
        Self {
            error_rate: 0.0,
            p99_ms: 100.0,
            mean_ms: 50.0,
            goodput_per_s: 500.0,
            cache_hit_ratio: None,
            slow_seconds: 0,
            is_overloaded: false,
        }
    }
}

impl Metrics {
    /// Returns the default metrics with another error rate and p99 latency.
    pub fn new(error_rate: f64, p99_ms: f64) -> Self {
        Self {
            error_rate,
            p99_ms,
            ..Self::default()
        }
    }

    /// Returns the default metrics with another error rate.
    pub fn errors(error_rate: f64) -> Self {
        Self::new(error_rate, Self::default().p99_ms)
    }

    /// Returns a point with this single run, for the test fleet with `settings`.
    pub fn point_in(self, settings: &Settings<'_>) -> Point {
        point(scenario(settings).study, &[self])
    }

    fn figures(&self) -> RunMetrics {
        let success_rate = 1.0 - self.error_rate;
        let values = [
            (MetricId::SuccessRate, success_rate),
            (MetricId::ErrorRate, self.error_rate),
            (MetricId::Arrived, REQUESTS as f64),
            (MetricId::Ok, success_rate * REQUESTS as f64),
            (MetricId::LatencyMsP99, self.p99_ms),
            (MetricId::LatencyMsMean, self.mean_ms),
            (MetricId::GoodputPerS, self.goodput_per_s),
            (MetricId::OfferedLoad, f64::from(self.is_overloaded)),
        ];
        let hit_ratio = self
            .cache_hit_ratio
            .map(|ratio| (MetricId::CacheHitRatio, ratio));
        RunMetrics::from_values(values.into_iter().chain(hit_ratio))
    }

    fn details(&self, scenario: &Model) -> RunResult {
        let mut result = RunResult::default();
        let failed = (self.error_rate * REQUESTS as f64) as u64;
        result.total.arrived = REQUESTS;
        result.total.by_outcome[Outcome::Ok as usize] = REQUESTS - failed;
        result.total.by_outcome[Outcome::Failed as usize] = failed;
        result.measured = result.total;
        if self.slow_seconds > 0 {
            let interval_ns = scenario.engine.sample_interval_ns;
            let slow_until_ns = scenario.warmup_ns + self.slow_seconds * SECOND;
            let bin = |index: u64| {
                let is_slow = index * interval_ns < slow_until_ns;
                let p99_ms = self.p99_ms * if is_slow { 10.0 } else { 1.0 };
                SeriesBin {
                    latency_p99_ns: p99_ms as u64 * MILLISECOND,
                    ..SeriesBin::default()
                }
            };
            result.series = (0..scenario.duration_ns / interval_ns).map(bin).collect();
        }
        result
    }
}

/// Returns a point with one replication for each of `runs`.
pub fn point(scenario: Study, runs: &[Metrics]) -> Point {
    let runs = (0..).zip(runs).map(|(replication, metrics)| Run {
        replication,
        outcome: Ok(metrics.figures()),
        details: Some(Arc::new(metrics.details(&scenario))),
    });
    Point {
        runs: runs.collect(),
        ..Point::new(Arc::new(scenario), 0, String::new())
    }
}

/// Returns the SLO that the default metrics imply: at most 1% errors and a p99 of 200 ms.
pub fn default_slo() -> &'static Slo {
    static SLO: LazyLock<Slo> = LazyLock::new(|| Slo::new(&[], &Metrics::default().point_in(&[])));
    &SLO
}

/// Evaluates one run against the default SLO.
pub fn measured(error_rate: f64, p99_ms: f64) -> Measurement {
    default_slo().evaluate(Metrics::new(error_rate, p99_ms).point_in(&[]))
}

/// Evaluates one run with a p99 latency of 100 ms against the default SLO.
pub fn with_errors(error_rate: f64) -> Measurement {
    measured(error_rate, Metrics::default().p99_ms)
}

/// Evaluates one run without errors against the default SLO.
pub fn with_p99(p99_ms: f64) -> Measurement {
    measured(0.0, p99_ms)
}

/// Returns the result of an unnamed test.
pub fn test_result(current: Measurement) -> TestResult {
    TestResult {
        test: FailureTest::baseline(SECOND),
        current,
        with_change: None,
    }
}
