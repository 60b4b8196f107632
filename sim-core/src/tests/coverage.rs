//! A 95 % confidence interval holds the truth in 95 % of all experiments. Each experiment does what a user
//! does: a few replications of M/M/1, warm-up left out, Student's t over their means.

use super::{fleet, is_campaign};
use crate::base::statistics::target::{HalfWidth, Target, counts};
use crate::base::statistics::{CONFIDENCE, Interval, mean_interval};
use crate::engine::simulation::{Options, simulate};

/// Mean latencies [ms] of `replications` runs at 50 % load, about 2 500 requests each.
fn means(experiment: u32, replications: std::ops::Range<u32>) -> impl Iterator<Item = f64> {
    let mut scenario = fleet(
        "policy = 'random'
         nodes.count = 1
         duration = '50s'
         warmup = '5s'
         servers.0 = { count = 1, capacity = 1, backlog = 'unbounded', service.exponential.mean = '10ms' }
         workload.arrivals.poisson.rate = '50%'",
    );
    scenario.seed = u64::from(experiment);
    replications.map(move |replication| {
        let run =
            simulate(&scenario, 0, replication, Options::default(), &|_| {}).expect("no trace");
        run.latency_sum_ns as f64 / run.latency.count() as f64 / 1e6
    })
}

/// In how many of all experiments the interval holds the mean in theory, 20 ms and two delays.
fn covered(experiments: u32, interval: impl Fn(u32) -> Interval) -> f64 {
    let holds = |interval: Interval| {
        (interval.mean - 21.0).abs() <= interval.half_width.expect("several values")
    };
    let covered = (0..experiments).filter(|&experiment| holds(interval(experiment)));
    covered.count() as f64 / f64::from(experiments)
}

#[test]
fn intervals_hold_the_truth_as_often_as_they_say() {
    // Of 200, an honest 95 % covers 91 to 99 % in all but one of a hundred sets of seeds.
    let (experiments, honest) = if is_campaign() {
        (200, 0.91..=0.99)
    } else {
        (20, 0.8..=1.0)
    };
    let fixed = covered(experiments, |experiment| {
        mean_interval(&means(experiment, 0..5).collect::<Vec<_>>(), CONFIDENCE).expect("values")
    });
    assert!(honest.contains(&fixed), "{fixed}");

    // To stop as soon as the interval is narrow enough costs a little.
    let target = Target {
        metric: String::new(),
        half_width: HalfWidth::Percent(6.0),
    };
    let stopped = covered(experiments, |experiment| {
        let mut values = Vec::new();
        for count in counts(5, 50) {
            values.extend(means(experiment, values.len() as u32..count));
            if target.is_met(&values) {
                break;
            }
        }
        mean_interval(&values, CONFIDENCE).expect("values")
    });
    assert!(stopped >= honest.start() - 0.02, "{stopped}");
}
