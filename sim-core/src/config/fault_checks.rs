//! Checks of faults that need the whole scenario.

use std::ops::Range;

use super::faults::overlap;
use super::fleet::SERVERS_MAX;
use super::{Arrivals, Fault, FaultKind, Scenario, Side, Slowdown};
use crate::base::time::seconds;
use crate::document::prelude::*;

/// Most crashes of one flapping fault, and most random faults.
const REPEATS_MAX: u64 = 100_000;

pub(super) fn check(scenario: &Scenario, checker: &mut Checker) {
    let Scenario {
        faults,
        servers,
        nodes,
        ..
    } = scenario;
    let is_sound = checker.limits.servers_ever <= SERVERS_MAX
        && nodes.count > 0
        && servers.iter().any(|group| group.count > 0);
    let mut names: Vec<_> = servers
        .iter()
        .filter_map(|group| group.name.as_ref())
        .collect();
    let hit = |(index, fault): (usize, &Fault)| {
        if is_sound {
            fault.hit(scenario, index)
        } else {
            Vec::new()
        }
    };
    let hits: Vec<_> = faults.iter().enumerate().map(hit).collect();
    for (index, fault) in faults.iter().enumerate() {
        checker.below(&format!("faults.{index}"), |checker| {
            time(scenario, fault, checker);
            checker.below(fault.kind.name(), |checker| {
                effect(scenario, fault, checker);
                if let FaultKind::Add { group } = &fault.kind
                    && let Some(name) = &group.name
                {
                    let is_new = !names.contains(&name);
                    checker.check(is_new, "name", &[], "is the name of another group");
                    names.push(name);
                }
                presence(scenario, &hits, index, checker);
                collision(scenario, &hits, index, checker);
                autoscaled(scenario, fault, &hits[index], checker);
            });
        });
    }
    campaign(scenario, checker);
}

fn time(scenario: &Scenario, fault: &Fault, checker: &mut Checker) {
    let message = format_args!(
        "the run's arrivals are over by then; allowed: below the duration, {}",
        format_duration(scenario.duration_ns)
    );
    checker.check(
        fault.at_ns < scenario.duration_ns,
        "at",
        &["duration"],
        message,
    );
    let Some(instead) = fault.kind.undone_by() else {
        return;
    };
    let message = format_args!(
        "{} has no end; help: leave it out; {instead}",
        fault.kind.name()
    );
    checker.check(fault.for_ns.is_none(), "for", &[], message);
}

fn effect(scenario: &Scenario, fault: &Fault, checker: &mut Checker) {
    match &fault.kind {
        FaultKind::Flap { period_ns, up, .. } => {
            let quantum_ns = scenario.engine.quantum_ns;
            let shorter_ns = *period_ns as f64 * up.min(1.0 - up);
            let message = format_args!(
                "is too short: servers crash and recover on control quanta; \
                 allowed: up and down for at least {} each",
                format_duration(quantum_ns)
            );
            let is_long = shorter_ns >= quantum_ns as f64;
            checker.check(is_long, "period", &["up", "engine", "network"], message);
            let repeats =
                scenario.duration_ns.saturating_add(scenario.drain_ns) / (*period_ns).max(1);
            let message =
                format_args!("makes {repeats} crashes in the run; allowed: at most {REPEATS_MAX}");
            checker.check(
                repeats <= REPEATS_MAX,
                "period",
                &["duration", "drain"],
                message,
            );
        }
        FaultKind::Slow {
            slowdown: Slowdown::Fixed(_),
            ..
        } => {
            let message = "has no effect where servers count tokens; help: write factor = 3, say";
            let counts_tokens = scenario
                .all_groups()
                .any(|group| group.conduct.tokens.is_some());
            checker.check(!counts_tokens, "service", &["servers"], message);
        }
        FaultKind::Lie { load, latency, .. } => {
            let message = "says the truth; help: write a factor other than 1: load = 0.1, say";
            let is_false = |factor: &f64| (factor - 1.0).abs() > 0.0;
            let lies = is_false(load) || is_false(latency);
            checker.check(lies, "", &["load", "latency"], message);
        }
        FaultKind::Reconnect { clients, .. } => {
            let message = "the trace has all requests; help: write clients = 0, or other arrivals";
            let is_trace = matches!(scenario.workload.arrivals, Arrivals::Trace(_));
            checker.check(
                *clients == 0 || !is_trace,
                "clients",
                &["workload.arrivals"],
                message,
            );
        }
        FaultKind::Partition { a, b, .. } => {
            let message = "cuts nothing: servers send nothing to servers; \
                           help: name nodes on one side at least";
            checker.check(a.nodes.is_some() || b.nodes.is_some(), "", &[], message);
            let splits = |from: &Side, to: &Side| from.nodes.is_some() && to.servers.is_some();
            if splits(a, b) || splits(b, a) {
                timeout(scenario, "", checker);
            }
        }
        _ => {}
    }
}

/// A request that is lost in a partition ends only with a timeout.
fn timeout(scenario: &Scenario, key: &str, checker: &mut Checker) {
    let message = "keeps nodes from servers, and a request sent across would wait for ever; \
                   help: write workload.timeout = \"1s\", say";
    let has_timeout = scenario.workload.attempts.deadline_ns().is_some();
    checker.check(has_timeout, key, &["workload.timeout"], message);
}

/// Checks that the servers of a fault exist at that time.
fn presence(scenario: &Scenario, hits: &[Vec<Range<u32>>], index: usize, checker: &mut Checker) {
    let (fault, hit) = (&scenario.faults[index], &hits[index]);
    if !fault.kind.hits_servers() || hit.is_empty() {
        return;
    }
    let mut first = scenario.configured_count();
    for (number, other) in scenario.faults.iter().enumerate() {
        let said = || (format!("faults.{number}"), format_duration(other.at_ns));
        match &other.kind {
            FaultKind::Add { group } => {
                let (added, (name, at)) = (first..first.saturating_add(group.count), said());
                first = added.end;
                let message =
                    format!("some of these come only with {name}; allowed: {added:?} from {at} on");
                let is_early = fault.at_ns < other.at_ns && overlap(hit, &[added]);
                checker.check(!is_early, "servers", &[&format!("{name}.at")], message);
            }
            FaultKind::Remove { .. } => {
                let (name, at) = said();
                let message = format!("some of these are removed by {name}; allowed: before {at}");
                let is_late =
                    (fault.at_ns, index) > (other.at_ns, number) && overlap(hit, &hits[number]);
                checker.check(!is_late, "servers", &[&name], message);
            }
            _ => {}
        }
    }
}

/// Checks that no autoscaler decides the same.
fn autoscaled(scenario: &Scenario, fault: &Fault, hit: &[Range<u32>], checker: &mut Checker) {
    let mut scaled = scenario
        .groups_by_id()
        .filter(|(_, group)| group.autoscale.is_some());
    let is_hit = fault.kind.sets_stage() && scaled.any(|(ids, _)| overlap(hit, &[ids]));
    let message = "some of these are added and removed by an autoscaler; \
                   help: name servers of another group, or take `autoscale` out of theirs";
    checker.check(!is_hit, "servers", &["servers.N.autoscale"], message);
}

/// Checks that no earlier fault changes the same of a target at the same time.
fn collision(scenario: &Scenario, hits: &[Vec<Range<u32>>], index: usize, checker: &mut Checker) {
    let fault = &scenario.faults[index];
    let mut earlier = scenario.faults.iter().zip(hits).take(index);
    let collides = |(other, hit): (&Fault, &Vec<_>)| fault.collides(&hits[index], other, hit);
    let Some(other) = earlier.position(collides) else {
        return;
    };
    let done = match fault.kind {
        FaultKind::Crash { .. } | FaultKind::Flap { .. } => "down",
        FaultKind::Slow { .. } => "slow",
        _ => "changed in the same way",
    };
    let other = format!("faults.{other}");
    let message = format_args!(
        "some of these are {done} already, by {other}; \
         help: let the earlier fault end first, or name others"
    );
    let key = if fault.kind.hits_servers() {
        "servers"
    } else {
        "nodes"
    };
    checker.check(false, key, &[&other], message);
}

fn campaign(scenario: &Scenario, checker: &mut Checker) {
    let Some(chaos) = &scenario.chaos else { return };
    let faults = chaos.rate * seconds(scenario.duration_ns);
    let message =
        format_args!("makes {faults:.0} faults in the run; allowed: at most {REPEATS_MAX}");
    checker.check(
        faults <= REPEATS_MAX as f64,
        "chaos.rate",
        &["duration"],
        message,
    );
    let message = "a campaign needs a kind of fault; help: write kinds = [\"crash\"], say";
    checker.check(!chaos.kinds.is_empty(), "chaos.kinds", &[], message);
    let message = "drain servers that an autoscaler adds and removes; \
                   help: take drain out, or `autoscale` out of the servers";
    let fine = !(scenario.is_scaled() && chaos.kinds.iter().any(FaultKind::sets_stage));
    checker.check(fine, "chaos.kinds", &["servers.N.autoscale"], message);
    if chaos
        .kinds
        .iter()
        .any(|kind| matches!(kind, FaultKind::Partition { .. }))
    {
        timeout(scenario, "chaos.kinds", checker);
    }
}
