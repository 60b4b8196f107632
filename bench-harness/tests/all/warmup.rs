//! Goal: the warm-up that `warmup = "auto"` finds reduces the bias of the empty start. Method: short runs of M/M/1,
//! whose mean latency is known, with and without a warm-up, on the same seeds.

use bench_harness::execute::Executor;
use bench_harness::fleet;
use bench_harness::simulate::simulate;
use sim_core::base::statistics::{mean_interval, paired_difference};
use sim_core::base::time::SECOND;
use sim_core::config::{Arrivals, Scenario};
use sim_core::model::distribution::ServiceDistribution;
use sim_core::model::result::Outcome;

const SEEDS: u64 = 32;
const SERVERS: u32 = 100;
const LOAD: f64 = 0.8;
const SERVICE_NS: f64 = 1e7;

/// 100 servers with one slot each, chosen at random: a hundred M/M/1 at once, over 7 relaxation times.
fn queue(seed: u64, warmup_auto: bool) -> Scenario {
    let mut scenario = fleet::scenario(SERVERS, 1, "random", 1_500);
    (scenario.seed, scenario.warmup_ns, scenario.warmup_auto) = (seed, 0, warmup_auto);
    scenario.servers[0].capacity = 1;
    scenario.servers[0].service = ServiceDistribution::Exponential {
        mean_ns: SERVICE_NS,
    };
    let rate = f64::from(SERVERS) * LOAD * SECOND as f64 / SERVICE_NS;
    scenario.workload.arrivals = Arrivals::Poisson { rate };
    scenario.duration_ns = 6 * SECOND;
    scenario
}

/// Relative error of the mean time at the servers.
fn error(scenario: &Scenario) -> f64 {
    let results = simulate(scenario.clone(), &Executor::new(Some(1)));
    let results = results.expect("no trace").expect("not stopped");
    let result = results.points[0].details().next().expect("a run");
    let latency_ns = result.latency_sum_ns as f64 / result.measured.of(Outcome::Ok) as f64;
    let delay_ns = 2.0 * scenario.network.node_server.mean_ns();
    (latency_ns - delay_ns) / (SERVICE_NS / (1.0 - LOAD)) - 1.0
}

#[test]
fn a_warm_up_reduces_the_bias_of_the_empty_start() {
    let errors = |auto: bool| {
        (0..SEEDS)
            .map(|seed| error(&queue(seed, auto)))
            .collect::<Vec<f64>>()
    };
    let (without, with) = (errors(false), errors(true));
    let [none, found] = [&without, &with].map(|errors| mean_interval(errors, 0.99).expect("some"));
    // The same seeds, so the difference is known better than either.
    let gain = paired_difference(&with, &without, 0.99)
        .expect("pairs")
        .interval;
    println!("bias without a warm-up {none:?}, with the one found {found:?}, difference {gain:?}");
    assert!(
        none.high().expect("known") < 0.0,
        "the control is not biased: {none:?}"
    );
    assert!(
        gain.low().expect("known") > 0.0,
        "{found:?} is no better than {none:?}"
    );
    assert!(
        found.mean.abs() < 0.6 * none.mean.abs(),
        "{found:?} against {none:?}"
    );
}
