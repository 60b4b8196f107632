//! The warning at the start of a command that will spend a long time on heartbeats or health checks.

use lbsim_runner::plan::Plan;
use lbsim_runner::plan::periodic_work::PeriodicWork;
use sim_core::config::Scenario;
use sim_core::model::trace::TRACE_KEY;

use crate::format::number;

/// Returns a warning that says why the runs of `plan` will be slow, and how to shorten them.
/// Returns `None` unless heartbeats or health checks will make the runs slow.
pub fn warning(plan: &Plan) -> Option<String> {
    let scenarios = || plan.specs.iter().map(|spec| &*spec.scenario);
    let simulations = plan.specs.iter().flat_map(|spec| {
        let count = spec.job.simulation_count() as usize;
        std::iter::repeat_n(PeriodicWork::estimate(&spec.scenario), count)
    });
    let work = PeriodicWork::total_if_slow(simulations, plan.replications)?;

    let has_trace_end = |scenario: &Scenario| scenario.trace_end_ns().is_some();
    let mut remedies = vec![if scenarios().any(has_trace_end) {
        format!("Replay a part of the trace with `--set {TRACE_KEY}.window=FROM..TO`.")
    } else {
        "Shorten the runs with `--duration`.".to_owned()
    }];

    let mut message_kinds = Vec::new();
    if work.heartbeats > 0.0 {
        message_kinds.push("heartbeats");
        let has_gossip = scenarios().any(|scenario| scenario.gossip.is_some());
        let gossip = if has_gossip {
            " and `gossip.interval`"
        } else {
            ""
        };
        remedies.push(format!("Or raise `--heartbeat`{gossip}."));
    }
    if work.checks > 0.0 {
        message_kinds.push("health checks");
        remedies.push(
            "Or raise `health_checks.interval`, which follows `--heartbeat` only under `--design health_checks`."
                .to_owned(),
        );
    }

    Some(format!(
        "Simulating about {} million {} for only {} requests takes a long time. {} A longer interval can \
         change the results.",
        number::count((work.heartbeats + work.checks) / 1e6),
        message_kinds.join(" and "),
        number::count(work.requests),
        remedies.join(" ")
    ))
}
