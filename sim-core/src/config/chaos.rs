//! `[chaos]`: random faults.
//!
//! They start as a Poisson process. Each hits one server or load balancer for an exponential time. A fault that
//! collides with an earlier one is left out after all its random numbers were drawn, so that the later ones stay the
//! same.

use super::faults::{Fault, FaultKind, Inconsistency, Side, Slowdown};
use super::{Scenario, Targets};
use crate::base::rng::{Purpose, below, stream};
use crate::base::time::{Nanos, SECOND};
use crate::base::ziggurat::Exponential;
use crate::document::prelude::*;

settings! {
    /// Every replication has other faults.
    pub struct ChaosConfig {
        /// Mean faults a second of a random campaign (Poisson), each on one target. Higher: more breaks at once.
        "rate" => rate: f64 = 0.5, Rate("faults", "faults/time", "above 0", above(0.0)), "required";
        /// What breaks, each as likely as any other.
        "kinds" => kinds: Vec<FaultKind> = ["crash", "slow"].into_iter().filter_map(FaultKind::named).collect::<Vec<_>>(),
            Within("kinds of fault, without add, remove, restart, node_join and others that do not last", Several(KIND)), "required";
        /// Mean time a fault lasts; exponential. Longer: more breaks at once.
        "for" => for_ns: Nanos = SECOND, INTERVAL;
        /// Seed of the campaign. Another seed is another campaign on the same requests.
        "seed" => seed: Option<u64> = None, optional(Within("0 to 2^64 - 1", count(..))), "seed";
        }
}

/// The name of a kind of fault that ends by itself. [`single`] has its parameters.
const KIND: Special<FaultKind> = Special("", "", read_kind, |kind| Written::text(kind.word()));

fn read_kind(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<FaultKind> {
    let kinds = FaultKind::WORDS
        .iter()
        .filter_map(|word| FaultKind::named(word));
    let words = kinds
        .filter(|kind| kind.undone_by().is_none())
        .map(|kind| kind.word());
    FaultKind::named(word(reader, item, words)?)
}

/// The faults of a replication: those of the scenario, then random ones.
pub fn all_faults(scenario: &Scenario, replication: u32) -> Vec<Fault> {
    let mut faults = scenario.faults.clone();
    let Some(chaos) = &scenario.chaos else {
        return faults;
    };
    let mut hits: Vec<_> = faults
        .iter()
        .enumerate()
        .map(|(i, fault)| fault.hit(scenario, i))
        .collect();
    let mut stream = stream(
        chaos.seed.unwrap_or(scenario.seed),
        replication,
        Purpose::Chaos,
        0,
    );
    let exponential = Exponential::default();
    let mut at_ns = 0.0;
    loop {
        at_ns += exponential.draw(&mut stream) * 1e9 / chaos.rate;
        if at_ns >= scenario.duration_ns as f64 {
            return faults;
        }
        let kind = &chaos.kinds[below(&mut stream, chaos.kinds.len() as u32) as usize];
        let total = if kind.hits_servers() {
            scenario.configured_count()
        } else {
            scenario.nodes.count
        };
        let target = below(&mut stream, total);
        let lasts_ns = exponential.draw(&mut stream) * chaos.for_ns as f64;
        let for_ns = (lasts_ns as Nanos).max(scenario.engine.quantum_ns);
        let Some(kind) = single(scenario, kind, target, for_ns) else {
            continue;
        };
        let fault = Fault {
            at_ns: at_ns as Nanos,
            for_ns: Some(for_ns),
            kind,
        };
        let hit = fault.hit(scenario, faults.len());
        let mut met = faults.iter().zip(&hits);
        if !met.any(|(other, other_hit)| fault.collides(&hit, other, other_hit)) {
            faults.push(fault);
            hits.push(hit);
        }
    }
}

/// `None` if the time or the fleet is too small for this kind.
fn single(scenario: &Scenario, kind: &FaultKind, target: u32, for_ns: Nanos) -> Option<FaultKind> {
    let servers = Targets::Ids(target..target + 1);
    let nodes = servers.clone();
    let heartbeat = &scenario.heartbeat;
    Some(match kind {
        FaultKind::Crash { .. } => FaultKind::Crash {
            servers,
            silent: false,
            vanish: false,
        },
        FaultKind::Slow { .. } => FaultKind::Slow {
            servers,
            slowdown: Slowdown::Factor(10.0),
        },
        FaultKind::FailFast { .. } => FaultKind::FailFast {
            servers,
            share: 1.0,
            passes_checks: false,
        },
        FaultKind::Flap { .. } => {
            let period_ns = for_ns / 5;
            if period_ns < 2 * scenario.engine.quantum_ns {
                return None;
            }
            FaultKind::Flap {
                servers,
                period_ns,
                up: 0.5,
                silent: false,
            }
        }
        FaultKind::Capacity { .. } => FaultKind::Capacity { servers, slots: 1 },
        FaultKind::Drain { .. } => FaultKind::Drain { servers },
        FaultKind::HeartbeatLoss { .. } => FaultKind::HeartbeatLoss {
            servers,
            share: 0.5,
        },
        FaultKind::HeartbeatDelay { .. } => FaultKind::HeartbeatDelay {
            servers,
            by_ns: heartbeat.failure_timeout_ns,
        },
        FaultKind::Lie { .. } => FaultKind::Lie {
            servers,
            load: 0.1,
            latency: 0.1,
        },
        FaultKind::Inconsistent { .. } => FaultKind::Inconsistent {
            servers,
            what: Inconsistency::Impossible,
            share: 0.5,
        },
        FaultKind::NodeCrash { .. } => FaultKind::NodeCrash { nodes },
        FaultKind::NodeLeave { .. } => FaultKind::NodeLeave { nodes },
        FaultKind::Partition { .. } => {
            if scenario.nodes.count == 1 {
                return None;
            }
            let side = |nodes| Side {
                nodes: Some(nodes),
                servers: None,
            };
            // The node is on both sides, but it has no link to itself.
            let all = Targets::Ids(0..scenario.nodes.count);
            FaultKind::Partition {
                a: side(nodes),
                b: side(all),
                one_way: false,
            }
        }
        _ => return None,
    })
}
