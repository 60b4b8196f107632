//! Tests that `warmup = "auto"` reduces the bias that comes from starting with empty queues.
//!
//! It compares short runs of M/M/1 queues, whose mean latency is known, with and without a warmup
//! on the same seeds.

use bench_harness::bench_workload::{Workload, endless};
use lbsim_runner::execute::Executor;
use lbsim_runner::simulate::simulate;
use lbsim_runner::study::Study;
use sim_core::config::Arrivals;
use sim_core::model::distribution::ServiceDistribution;
use sim_core::model::result::RequestOutcome;
use sim_core::util::statistics::{mean_interval, paired_difference};
use sim_core::util::time::SECOND;

const SEEDS: u64 = 32;
const SERVERS: u32 = 100;
const LOAD: f64 = 0.8;
const SERVICE_NS: f64 = 1e7;

/// Returns 100 independent M/M/1 queues: servers with a concurrency of 1, selected at random. The
/// run lasts 7 relaxation times.
fn queue(seed: u64, warmup_auto: bool) -> Study {
    let mut scenario = endless(Workload::Uniform, SERVERS, 1, "random");
    (scenario.seed, scenario.warmup_ns, scenario.warmup_auto) = (seed, 0, warmup_auto);
    scenario.servers[0].concurrency = 1;
    scenario.servers[0].service_time = ServiceDistribution::Exponential {
        mean_ns: SERVICE_NS,
    };
    let rate = f64::from(SERVERS) * LOAD * SECOND as f64 / SERVICE_NS;
    scenario.workload.arrivals = Arrivals::Poisson { rate };
    (scenario.duration_ns, scenario.drain_ns) = (6 * SECOND, 10 * SECOND);
    Study {
        scenario,
        replications: 1,
        ..Study::default()
    }
}

/// Returns the relative error of the mean time that a request spends at its server.
fn relative_error(study: &Study) -> f64 {
    let results = simulate(study.clone(), &Executor::new(Some(1)));
    let results = results.expect("no trace").expect("not stopped");
    let result = results.points[0].details().next().expect("a run");
    let latency_ns =
        result.latency_sum_ns as f64 / result.measured.count(RequestOutcome::Ok) as f64;
    let delay_ns = 2.0 * study.network.node_server.mean_ns();
    (latency_ns - delay_ns) / (SERVICE_NS / (1.0 - LOAD)) - 1.0
}

#[test]
fn a_warm_up_reduces_the_bias_of_the_empty_start() {
    let errors = |auto: bool| {
        (0..SEEDS)
            .map(|seed| relative_error(&queue(seed, auto)))
            .collect::<Vec<f64>>()
    };
    let (without, with) = (errors(false), errors(true));
    let [bias_without, bias_with] =
        [&without, &with].map(|errors| mean_interval(errors, 0.99).expect("some"));
    // The runs share their seeds, so the paired difference is more precise than either mean.
    let gain = paired_difference(&with, &without, 0.99)
        .expect("pairs")
        .interval;
    println!(
        "bias without a warm-up {bias_without:?}, with the one found {bias_with:?}, difference {gain:?}"
    );
    assert!(
        bias_without.high().expect("known") < 0.0,
        "the control is not biased: {bias_without:?}"
    );
    assert!(
        gain.low().expect("known") > 0.0,
        "{bias_with:?} is no better than {bias_without:?}"
    );
    assert!(
        bias_with.mean.abs() < 0.6 * bias_without.mean.abs(),
        "{bias_with:?} against {bias_without:?}"
    );
}
