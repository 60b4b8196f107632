//! Fleets behind fleets agree with closed formulas. The scenarios are in `fleets/`.

use rayon::prelude::*;

use crate::config::Scenario;
use crate::engine::simulation::{Options, simulate};
use crate::model::result::{Outcome, RunResult};

type Figure = fn(&RunResult) -> f64;

fn sent(result: &RunResult) -> f64 {
    result.nodes.iter().map(|node| node.dispatched).sum::<u64>() as f64
}

fn last(result: &RunResult) -> &RunResult {
    result.behind.last().expect("a fleet behind")
}

/// Requests to the last fleet for one of a client.
const QUERIES: Figure = |result| sent(last(result)) / result.total.arrived as f64;
const GOOD: Figure = |result| share(result, Outcome::Ok);
const TIMED_OUT: Figure = |result| share(result, Outcome::TimedOut);
const MEAN_MS: Figure =
    |result| result.latency_sum_ns as f64 / result.measured.with_latency() as f64 / 1e6;
/// Slots in use at the last fleet.
const SLOTS: Figure = |result| {
    let busy: u128 = last(result)
        .servers
        .iter()
        .map(|server| server.busy_ns)
        .sum();
    let bins = last(result)
        .servers
        .iter()
        .map(|server| server.slot_ns)
        .sum::<u128>();
    4000.0 * busy as f64 / bins as f64
};

fn share(result: &RunResult, outcome: Outcome) -> f64 {
    result.measured.of(outcome) as f64 / result.measured.arrived as f64
}

/// Clients without a good answer.
const FAILED: Figure = |result| (result.measured.arrived - result.measured.of(Outcome::Ok)) as f64;
/// Servers of the fleet in front at the end.
const SERVERS: Figure = |result| result.series.last().expect("a bin").servers as f64;

/// File, changed keys, figure, what it must be, and how far off a run may be.
type Row = (
    &'static str,
    &'static [(&'static str, &'static str)],
    Figure,
    f64,
    f64,
);

#[rustfmt::skip] // One a row.
const ROWS: &[Row] = &[
    // a(p) a(p^3) a(p^9) with a(p) = 1 + p + p^2, where the share p of the answers are errors.
    ("retries-three-layers", &[("duration", "20s")], QUERIES, 2.000, 0.06),
    ("retries-three-layers", &[("duration", "8s"), ("fleet.database.faults.0.fail_fast.share", "1.0")], QUERIES, 27.0, 0.2),
    // exp(-t / m): the database has 96.5 ms, and takes 50 ms on the mean.
    ("outer-timeout-shorter", &[("duration", "20s")], TIMED_OUT, 0.1451, 0.006),
    ("outer-timeout-shorter", &[("duration", "20s")], SLOTS, 100.0, 2.5),
    ("outer-timeout-shorter", &[("duration", "20s"), ("workload.cancel_on_timeout", "true"), ("fleet.database.workload.cancel_on_timeout", "true")], SLOTS, 86.33, 2.5),
    // Erlang's loss formula for 32 slots.
    ("slow-database", &[], GOOD, 0.3029, 0.01),
    ("limited-calls", &[], GOOD, 0.5000, 0.01),
    ("limited-calls", &[("fleet.database.servers.0.service", "{ constant.mean = '200ms' }")], GOOD, 0.829, 0.01),
    // Who waits for the database needs no processor.
    ("slow-database", &[("servers.0.discipline", "processor_sharing"), ("servers.0.capacity", "1"), ("servers.0.backlog", "unbounded")], GOOD, 0.5, 0.01),
    ("slow-database", &[("servers.0.slowdown", "{ knee = 8, slope = 1 }"), ("servers.0.capacity", "1000")], GOOD, 0.5, 0.01),
    ("slow-database", &[("servers.0.autoscale", "{ target = '40%', min = 10, max = 30, start = '1s' }"), ("servers.0.capacity", "64")], SERVERS, 10.0, 0.0),
    // M/M/4 and the ways.
    ("alb-ingress-pods", &[("duration", "40s")], MEAN_MS, 37.61, 2.5),
    // M/M/8 in the pool.
    ("service-with-pool", &[("duration", "30s")], MEAN_MS, 59.93, 3.0),
    // HAProxy 2.6 before NGINX 1.22, measured twice: 13 of 1276 clients, and nobody.
    ("real-chain", &[], FAILED, 13.5, 3.0),
    ("real-chain", &[("workload.retries.attempt_timeout", "5s")], FAILED, 0.0, 0.0),
    // Three layers ask three times each: a load recovers below capacity / 3^3, and capacity / 3 if only one does.
    ("hiccup-three-layers", &[SMALL[0], SMALL[1], SMALL[2], ("workload.arrivals.poisson.rate", "100/s")], GOOD, 0.0, 0.0),
    ("hiccup-three-layers", &[SMALL[0], SMALL[1], SMALL[2], ("workload.arrivals.poisson.rate", "15/s")], GOOD, 1.0, 0.0),
    ("hiccup-three-layers", &[SMALL[0], SMALL[1], SMALL[2], ("workload.arrivals.poisson.rate", "30/s")], GOOD, 0.0, 0.05),
    ("hiccup-three-layers", &[SMALL[0], SMALL[1], SMALL[2], ONE_LAYER[0], ONE_LAYER[1], ("workload.arrivals.poisson.rate", "100/s")], GOOD, 1.0, 0.0),
    ("hiccup-three-layers", &[SMALL[0], SMALL[1], SMALL[2], ONE_LAYER[0], ONE_LAYER[1], ("workload.arrivals.poisson.rate", "220/s")], GOOD, 0.0, 0.05),
];

/// A capacity of 500/s.
const SMALL: [(&str, &str); 3] = [
    ("fleet.database.servers.0.count", "2"),
    ("fleet.database.servers.0.capacity", "5"),
    ("duration", "65s"),
];
const ONE_LAYER: [(&str, &str); 2] = [
    ("fleet.service.workload.retries.max", "0"),
    ("fleet.database.workload.retries.max", "0"),
];

/// With its defaults NGINX mends all requests, and ALB has given up by then, unless it has more time.
#[rustfmt::skip] // One a row.
const LONG_ROWS: &[Row] = &[
    ("alb-nginx-defaults", &[], GOOD, 0.948, 0.01),
    ("alb-nginx-defaults", &[("workload.retries.attempt_timeout", "100s"), ("workload.proxy_timeout", "200s")], GOOD, 1.0, 0.0),
];

fn scenario(file: &str, changes: &[(&str, &str)]) -> Scenario {
    let path = format!(
        "{}/src/tests/fleets/{file}.toml",
        env!("CARGO_MANIFEST_DIR")
    );
    let text = std::fs::read_to_string(path).expect("a scenario");
    let own = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    let changes: Vec<_> = changes.iter().map(own).collect();
    let scenario = Scenario::parse(&text, &changes, &|_| Err(String::new()));
    scenario.unwrap_or_else(|errors| panic!("{file}: {errors:#?}"))
}

#[test]
fn fleets_behind_fleets_agree_with_formulas() {
    let check = |(file, changes, figure, expected, most): &Row| {
        let scenario = scenario(file, changes);
        super::assert_survives(&scenario);
        let found = figure(&super::run(&scenario));
        ((found - expected).abs() > *most)
            .then(|| format!("{file} {changes:?}: {found}, not {expected}"))
    };
    let long = if super::is_campaign() { LONG_ROWS } else { &[] };
    let rows: Vec<&Row> = ROWS
        .iter()
        .chain(long)
        .filter(|row| super::is_chosen(row.0))
        .collect();
    let wrong: Vec<String> = rows
        .into_par_iter()
        .with_max_len(1)
        .filter_map(check)
        .collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn fleets_behind_fleets_give_the_same_on_any_number_of_threads() {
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
