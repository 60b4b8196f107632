//! Checks on generated small fleets that the lines of a close-up agree with its bars.

use lbsim_runner::execute::Executor;
use lbsim_runner::study::load::Loader;
use lbsim_runner::sweep::{Inputs, Sweep, Verb};
use sim_core::util::rng::{Purpose, stream, uniform_below};

use super::*;
use crate::analysis::report::Report;

/// Simulates the fleet with the number `seed`. Its rate is so low that many outages show only in all runs together.
fn simulate(seed: u64) -> (String, Report) {
    let mut random = stream(seed, 0, Purpose::Policy, 0);
    let mut pick =
        |values: &[&'static str]| values[uniform_below(&mut random, values.len() as u32) as usize];
    let scenario = format!(
        "seed = {seed}
        duration = '20s'
        replications = {}
        policy = ['round_robin', '{}']
        workload.arrivals.poisson.rate = '{}/s'
        servers = [{{ count = {}, concurrency = 8, service_time = '50ms' }}]
        faults = [{{ {} }}]",
        pick(&["3", "4", "5"]),
        pick(&["least_connections", "adaptive", "random"]),
        pick(&["30", "50", "100", "200"]),
        pick(&["3", "4", "8"]),
        pick(&[
            "crash = {}",
            "crash = {}, for = '2s'",
            "fail_fast = {}, for = '1s'",
            "fail_fast = {}"
        ]),
    );

    let inputs = Inputs {
        scenario: scenario.clone(),
        verb: Verb::Run,
        ..Inputs::default()
    };
    let sweep = Sweep::new(inputs, Loader::default()).expect(&scenario);
    let results = sweep.simulate(&Executor::new(Some(1))).ok().flatten();
    let report = Report::new(&results.expect(&scenario));
    (scenario, report)
}

#[test]
fn the_errors_of_an_incident_lie_under_its_bars() {
    /// Chance can cause this many errors in one run without an outage.
    const STRAY_ERRORS_PER_RUN: f64 = 4.0;

    let (mut pooled, mut endless) = (0, 0);
    for (scenario, report) in (0..60).map(simulate) {
        for row in &report.rows {
            let series = Series(row);
            let run = series.median_run();
            let shares = coarsen(&BadRequests::Failed.list_shares(series), 0);
            let case = format!(
                "{}\n{scenario}\n{:?}\n{shares:?}",
                row.policy, run.outages_ns
            );
            if run.downtime_ns() == 0 {
                continue;
            }

            let drawn_runs = if run.has_pooled_outages() {
                row.runs
            } else {
                1
            };
            assert!(
                shares
                    .iter()
                    .any(|it| it.is_outage && it.percent() > Some(1.0)),
                "{case}"
            );
            // Each stretch beside a bar keeps the limit of 1%, apart from chance.
            for stretch in shares.split(|it| it.is_outage) {
                let excess: f64 = stretch.iter().map(|it| it.bad - 0.01 * it.requests).sum();
                assert!(excess <= STRAY_ERRORS_PER_RUN * drawn_runs as f64, "{case}");
            }
            pooled += usize::from(run.has_pooled_outages());

            if row.policy == "round_robin" && scenario.contains("fail_fast = {} }") {
                let last = shares.last().expect("an outage");
                assert!(last.is_outage && last.percent() > Some(1.0), "{case}");
                endless += 1;
            }
        }
    }
    assert!(pooled >= 5 && endless >= 5, "{pooled}, {endless}");
}
