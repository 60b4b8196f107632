//! Checks that a run takes only the control steps that it needs, and that a step runs only the systems that
//! have work. Each case also asserts that running all systems gives the same result.

use rayon::prelude::*;

use super::waiting_heartbeats::{ObservedRun, run_both_ways};
use super::{base_scenario_with, behavior, is_complete};
use crate::config::Arrivals;
use crate::util::time::SECOND;

/// Runs ten servers and two nodes for 100 s, with about ten requests and `changes`.
fn run_idle(changes: &str) -> ObservedRun {
    run_both_ways(&base_scenario_with(&format!(
        "duration = '100s'
        policy = 'round_robin'
        engine.sample_interval = '10s'
        workload.arrivals.poisson.rate = '0.1/s'
        {changes}"
    )))
}

/// `waiting_heartbeats.rs` runs the other cases. With little traffic, few steps run a system by chance.
#[test]
fn behavior_cases_have_the_same_results_if_all_systems_run() {
    let mut scenarios = behavior::scenarios(if is_complete() { 1 } else { 10 });
    scenarios.retain(|scenario| {
        let is_small = u64::from(scenario.server_count()) * scenario.duration_ns <= 200 * SECOND;
        is_small && !scenario.can_heartbeats_wait()
    });
    assert!(scenarios.len() > 10);
    scenarios.into_par_iter().for_each(|mut scenario| {
        scenario.workload.arrivals = Arrivals::Poisson { rate: 30.0 };
        scenario.engine.sample_interval_ns *= 5;
        run_both_ways(&scenario);
    });
}

/// Jitter keeps the 10,000 heartbeats on time. Sending one runs `heartbeat`, its arrival runs `heartbeat` and
/// `merge`, and each of these is followed by a reading of the clock. With `advance_clock` in both steps, that
/// makes eight fetches per heartbeat. Running all systems would make 24.
#[test]
fn a_heartbeat_runs_only_the_systems_that_send_and_merge_it() {
    // Sessions rule out the cheap steps, and add two fetches to each step.
    let sessions = "workload.sessions.count = 9";
    for (changes, limit) in [
        (sessions, 130_000),
        // This fleet processes its requests in batches.
        ("balancers.count = 129", 90_000),
        // Half of the heartbeats take only three fetches, because their servers are down. Watching these
        // servers in each step would add 30,000.
        (
            "balancers.count = 129\nfaults = [{ at = '1s', crash.servers = '0..5' }]",
            70_000,
        ),
    ] {
        let fetches = run_idle(&format!("heartbeat.jitter = 0.1\n{changes}")).fetches;
        assert!(fetches < limit, "{changes}: {fetches} fetches");
    }
}

/// Each series of 64 cheap steps takes about five fetches, and so does each of the 100 CPU seconds. If the 1,000
/// intervals of herding or the gossip left the series, they would add at least three fetches each.
#[test]
fn a_small_fleet_fetches_its_systems_once_for_many_steps() {
    for changes in [
        "heartbeat.jitter = 0.1",
        "heartbeat.jitter = 0.1\nfaults = [{ at = '1s', crash.servers = '0..5' }]",
        "design = 'gossip'",
        "design = 'monitors'\nbalancers.count = 5",
    ] {
        let ObservedRun { steps, fetches, .. } = run_idle(changes);
        assert!(steps > 10_000, "{changes}: {steps} steps");
        assert!(
            fetches < 2_000 + steps / 12,
            "{changes}: {fetches} fetches in {steps} steps"
        );
    }
}

/// There are 2,000 checks. The herding intervals share their steps, and the CPU seconds add 100. A result that
/// cannot wait takes a second step. No timeout takes one, because the node has an earlier step.
#[test]
fn a_passed_check_takes_one_step() {
    for (changes, expected) in [
        ("health_checks.timeout = '1s'", 2_100),
        ("health_checks.next = 'beat'", 2_100),
        // The node would have no step in time to send the next check.
        ("health_checks.timeout = '2s'", 4_100),
        // A passed check also resets the counters of outlier detection.
        ("outlier_detection = {}", 4_100),
    ] {
        let run = run_idle(&format!(
            "heartbeat = 'off'
            health_checks = {{ interval = '1s', timeout = '1s' }}
            {changes}"
        ));
        let steps = run.steps;
        assert!(steps.abs_diff(expected) < 300, "{changes}: {steps} steps");
    }
}

/// On time, the 10,000 heartbeats would take 20,000 steps.
#[test]
fn heartbeats_wait_despite_the_faults_of_load_balancers() {
    for fault in [
        "balancer_crash.balancers = 1",
        "for = '30s', balancer_crash.balancers = 1",
        "for = '1s', pause.balancers = 1",
        "balancer_join = {}",
        "balancer_leave = {}",
    ] {
        let steps = run_idle(&format!("faults = [{{ at = '20s', {fault} }}]")).steps;
        assert!(steps < 1_000, "{fault}: {steps} steps");
    }
}
