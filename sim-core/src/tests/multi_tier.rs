//! Checks multi-tier systems against closed-form results and measurements. The scenarios are in
//! `multi_tier/`.

use rayon::prelude::*;

use crate::config::Scenario;
use crate::engine::simulation::{Options, simulate};
use crate::model::result::{RequestOutcome, RunResult};

type Metric = fn(&RunResult) -> f64;

fn attempts_sent(result: &RunResult) -> f64 {
    result.nodes.iter().map(|node| node.dispatched).sum::<u64>() as f64
}

fn last_tier(result: &RunResult) -> &RunResult {
    result.dependencies.last().expect("a dependency")
}

/// Attempts sent to the last tier per client request.
const QUERIES: Metric = |result| attempts_sent(last_tier(result)) / result.total.arrived as f64;
const SUCCESS_RATE: Metric = |result| fraction(result, RequestOutcome::Ok);
const TIMED_OUT: Metric = |result| fraction(result, RequestOutcome::TimedOut);
const MEAN_MS: Metric =
    |result| result.latency_sum_ns as f64 / result.measured.with_latency() as f64 / 1e6;
/// Mean number of occupied slots in the last tier, which must have 4,000 slots.
const SLOTS: Metric = |result| {
    let busy: u128 = last_tier(result)
        .servers
        .iter()
        .map(|server| server.busy_ns)
        .sum();
    let available = last_tier(result)
        .servers
        .iter()
        .map(|server| server.slot_ns)
        .sum::<u128>();
    4000.0 * busy as f64 / available as f64
};

fn fraction(result: &RunResult, outcome: RequestOutcome) -> f64 {
    result.measured.count(outcome) as f64 / result.measured.arrived as f64
}

/// Number of client requests that did not succeed.
const FAILED: Metric =
    |result| (result.measured.arrived - result.measured.count(RequestOutcome::Ok)) as f64;
/// Number of servers in the front fleet at the end of the run.
const SERVERS: Metric = |result| result.series.last().expect("a bin").servers as f64;

/// A test case: scenario file, overrides, metric, expected value and absolute tolerance.
type Case = (
    &'static str,
    &'static [(&'static str, &'static str)],
    Metric,
    f64,
    f64,
);

#[rustfmt::skip] // One case per line.
const CASES: &[Case] = &[
    // a(p) * a(p^3) * a(p^9), where a(p) = 1 + p + p^2 and p is the database's error rate.
    ("retries-three-layers", &[("duration", "20s")], QUERIES, 2.000, 0.06),
    ("retries-three-layers", &[("duration", "8s"), ("dependency.database.faults.0.fail_fast.share", "1.0")], QUERIES, 27.0, 0.2),
    // exp(-t / m), where the database has t = 96.5 ms to respond and takes m = 50 ms on average.
    ("outer-timeout-shorter", &[("duration", "20s")], TIMED_OUT, 0.1451, 0.006),
    ("outer-timeout-shorter", &[("duration", "20s")], SLOTS, 100.0, 2.5),
    ("outer-timeout-shorter", &[("duration", "20s"), ("workload.cancel_on_timeout", "true"), ("dependency.database.workload.cancel_on_timeout", "true")], SLOTS, 86.33, 2.5),
    // Erlang's loss formula for 32 slots.
    ("slow-database", &[], SUCCESS_RATE, 0.3029, 0.01),
    ("limited-calls", &[], SUCCESS_RATE, 0.5000, 0.01),
    ("limited-calls", &[("dependency.database.servers.0.service_time", "{ constant.mean = '200ms' }")], SUCCESS_RATE, 0.829, 0.01),
    // A request that is blocked on the database uses no CPU.
    ("slow-database", &[("servers.0.discipline", "processor_sharing"), ("servers.0.concurrency", "1"), ("servers.0.backlog", "off")], SUCCESS_RATE, 0.5, 0.01),
    ("slow-database", &[("servers.0.slowdown", "{ knee = 8, slope = 1 }"), ("servers.0.concurrency", "1000")], SUCCESS_RATE, 0.5, 0.01),
    ("slow-database", &[("servers.0.autoscale", "{ target = '40%', min = 10, max = 30, start = '1s' }"), ("servers.0.concurrency", "64")], SERVERS, 10.0, 0.0),
    // M/M/4 plus the network delays.
    ("alb-ingress-pods", &[("duration", "40s")], MEAN_MS, 37.61, 2.5),
    // M/M/8 in the pool.
    ("service-with-pool", &[("duration", "30s")], MEAN_MS, 59.93, 3.0),
    // Measured with HAProxy 2.6 in front of NGINX 1.22: 13 of 1,276 requests failed, then none.
    ("real-chain", &[], FAILED, 13.5, 3.0),
    ("real-chain", &[("workload.retries.attempt_timeout", "5s")], FAILED, 0.0, 0.0),
    // The front tier retries gateway errors three times. A proxy passes on the class of an error,
    // and returns a gateway error if it gets no response. An application returns its own error.
    ("real-chain", &[RETRY_GATEWAY_ERRORS, PROXY, (POD_FAULTS, "[{ at = '0s', fail_fast.servers = '100%' }]")], QUERIES, 1.0, 0.01),
    ("real-chain", &[RETRY_GATEWAY_ERRORS, PROXY, (POD_FAULTS, "[{ at = '0s', fail_fast = { servers = '100%', error = 'gateway' } }]")], QUERIES, 4.0, 0.01),
    ("real-chain", &[RETRY_GATEWAY_ERRORS, (POD_FAULTS, "[{ at = '0s', fail_fast = { servers = '100%', error = 'gateway' } }]")], QUERIES, 1.0, 0.01),
    ("real-chain", &[RETRY_GATEWAY_ERRORS, PROXY, ("dependency.pods.workload.proxy_timeout", "2ms"), ("dependency.pods.servers.0.service_time", "{ constant.mean = '20ms' }")], QUERIES, 4.0, 0.01),
    // Three tiers make three attempts each, so the system recovers only if the load is below
    // capacity / 3^3. If only one tier retries, the limit is capacity / 3.
    ("hiccup-three-layers", &[SMALL[0], SMALL[1], SMALL[2], ("workload.arrivals.poisson.rate", "100/s")], SUCCESS_RATE, 0.0, 0.0),
    ("hiccup-three-layers", &[SMALL[0], SMALL[1], SMALL[2], ("workload.arrivals.poisson.rate", "15/s")], SUCCESS_RATE, 1.0, 0.0),
    ("hiccup-three-layers", &[SMALL[0], SMALL[1], SMALL[2], ("workload.arrivals.poisson.rate", "30/s")], SUCCESS_RATE, 0.0, 0.05),
    ("hiccup-three-layers", &[SMALL[0], SMALL[1], SMALL[2], ONE_TIER[0], ONE_TIER[1], ("workload.arrivals.poisson.rate", "100/s")], SUCCESS_RATE, 1.0, 0.0),
    ("hiccup-three-layers", &[SMALL[0], SMALL[1], SMALL[2], ONE_TIER[0], ONE_TIER[1], ("workload.arrivals.poisson.rate", "220/s")], SUCCESS_RATE, 0.0, 0.05),
];

/// Makes the front tier retry only gateway errors.
const RETRY_GATEWAY_ERRORS: (&str, &str) = ("workload.retries.on", "['gateway_error']");
/// Makes the servers of the front tier pass on errors.
const PROXY: (&str, &str) = ("servers.0.calls", "{ to = 'pods', passes_errors = true }");
const POD_FAULTS: &str = "dependency.pods.faults";
/// Overrides that reduce the database's capacity to 500 req/s.
const SMALL: [(&str, &str); 3] = [
    ("dependency.database.servers.0.count", "2"),
    ("dependency.database.servers.0.concurrency", "5"),
    ("duration", "65s"),
];
/// Overrides that leave retries enabled only in the front tier.
const ONE_TIER: [(&str, &str); 2] = [
    ("dependency.service.workload.retries.max", "0"),
    ("dependency.database.workload.retries.max", "0"),
];

/// Slow cases that run only in a campaign. NGINX retries every idempotent request successfully, but
/// the ALB has timed out by then unless its timeout is raised.
#[rustfmt::skip] // One case per line.
const SLOW_CASES: &[Case] = &[
    ("alb-nginx-defaults", &[], SUCCESS_RATE, 0.948, 0.01),
    ("alb-nginx-defaults", &[("workload.retries.attempt_timeout", "100s"), ("workload.proxy_timeout", "200s"), ("workload.idempotent", "1")], SUCCESS_RATE, 1.0, 0.0),
];

fn scenario(file: &str, changes: &[(&str, &str)]) -> Scenario {
    let path = format!(
        "{}/src/tests/multi_tier/{file}.toml",
        env!("CARGO_MANIFEST_DIR")
    );
    let text = std::fs::read_to_string(path).expect("a scenario");
    let to_owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    let changes: Vec<_> = changes.iter().map(to_owned).collect();
    let scenario = Scenario::parse(&text, &changes, &|_| Err(String::new()));
    scenario.unwrap_or_else(|errors| panic!("{file}: {errors:#?}"))
}

#[test]
fn multi_tier_systems_agree_with_formulas() {
    let check = |(file, changes, metric, expected, tolerance): &Case| {
        let scenario = scenario(file, changes);
        super::assert_round_trips(&scenario);
        let actual = metric(&super::run(&scenario));
        ((actual - expected).abs() > *tolerance)
            .then(|| format!("{file} {changes:?}: {actual}, not {expected}"))
    };
    let long = if super::is_campaign() {
        SLOW_CASES
    } else {
        &[]
    };
    let cases: Vec<&Case> = CASES
        .iter()
        .chain(long)
        .filter(|case| super::is_chosen(case.0))
        .collect();
    let failures: Vec<String> = cases
        .into_par_iter()
        .with_max_len(1)
        .filter_map(check)
        .collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn multi_tier_results_do_not_depend_on_the_thread_count() {
    for file in [
        "retries-three-layers",
        "limited-calls",
        "outer-timeout-shorter",
    ] {
        let mut scenario = scenario(file, &[("workload.cancel_on_timeout", "true")]);
        (scenario.warmup_ns, scenario.duration_ns) = (500_000_000, 1_500_000_000);
        let run = |threads, tick_ns| {
            let mut scenario = scenario.clone();
            scenario.engine.tick_ns = tick_ns;
            let options = Options {
                threads,
                always_parallel: threads > 1,
                ..Options::default()
            };
            simulate(&scenario, 0, 0, options, &|_| {}).expect("no trace")
        };
        let expected = run(1, 500_000);
        for (threads, tick_ns) in [(2, 500_000), (3, 500_000), (1, 100_000)] {
            assert!(
                run(threads, tick_ns) == expected,
                "{file} {threads} {tick_ns}"
            );
        }
    }
}
