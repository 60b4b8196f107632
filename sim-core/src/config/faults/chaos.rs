//! The `[chaos]` table: random faults.
//!
//! Faults start as a Poisson process. Each affects one server or load balancer for an exponentially
//! distributed time. A fault that conflicts with an earlier one is dropped only after all of its
//! random numbers are drawn, so that later faults are unaffected.

use super::{Fault, FaultKind, Inconsistency, PauseTargets, Side, Slowdown};
use crate::config::fault_schedule::CrashMode;
use crate::config::{Scenario, Targets};
use crate::model::failure::ErrorClass;
use crate::settings::prelude::*;
use crate::util::rng::{Purpose, stream, uniform_below};
use crate::util::time::{Nanos, SECOND};
use crate::util::ziggurat::Exponential;

settings! {
    /// A campaign of random faults. Each replication gets different ones.
    pub struct ChaosConfig {
        /// Mean rate of random faults (a Poisson process). Each fault affects one server or load
        /// balancer.
        "rate" => rate: f64 = 0.5, Rate {
            counts: "faults",
            unit: "faults/time",
            range_text: "above 0",
            range: above(0.0),
            accepts_percent: false,
        }, "required";
        /// Kinds of fault to draw from, all equally likely.
        "kinds" => kinds: Vec<FaultKind> =
            ["crash", "slow"].into_iter().filter_map(FaultKind::named).collect::<Vec<_>>(),
            WithRangeText("kinds of fault, without spike, add, remove, restart, node_join and others that do not last", ListOf(FAULT_KIND)), "required";
        /// Mean duration of a fault (exponentially distributed).
        "for" => for_ns: Nanos = SECOND, INTERVAL;
        /// Seed for the random faults. Changing it gives different faults for the same requests.
        "seed" => seed: Option<u64> = None, optional(WithRangeText("0 to 2^64 - 1", count(..))), "as seed";
        }
}

/// The name of a fault kind that accepts a duration. [`with_single_target`] supplies its
/// parameters.
const FAULT_KIND: CustomType<FaultKind> = CustomType {
    unit: "",
    range_text: "",
    read: read_kind,
    write: |kind| Some(kind.word().into()),
};

fn read_kind(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<FaultKind> {
    let kinds = FaultKind::WORDS
        .iter()
        .filter_map(|word| FaultKind::named(word));
    let words = kinds
        .filter(|kind| {
            kind.no_duration_hint().is_none() && !matches!(kind, FaultKind::Spike { .. })
        })
        .map(|kind| kind.word());
    FaultKind::named(word(reader, item, words)?)
}

/// Returns the faults of one replication: the scheduled ones, followed by the random ones.
pub fn all_faults(scenario: &Scenario, replication: u32) -> Vec<Fault> {
    let mut faults = scenario.faults.clone();
    let Some(chaos) = &scenario.chaos else {
        return faults;
    };
    let mut all_target_ids: Vec<_> = faults
        .iter()
        .enumerate()
        .map(|(index, fault)| fault.target_ids(scenario, index))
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
        let kind = &chaos.kinds[uniform_below(&mut stream, chaos.kinds.len() as u32) as usize];
        let total = if kind.targets_servers() {
            scenario.configured_count()
        } else {
            scenario.nodes.count
        };
        let target = uniform_below(&mut stream, total);
        let drawn_ns = exponential.draw(&mut stream) * chaos.for_ns as f64;
        let for_ns = (drawn_ns as Nanos).max(scenario.engine.quantum_ns);
        let Some(kind) = with_single_target(scenario, kind, target, for_ns) else {
            continue;
        };
        let fault = Fault {
            at_ns: at_ns as Nanos,
            for_ns: Some(for_ns),
            kind,
        };
        let target_ids = fault.target_ids(scenario, faults.len());
        let mut earlier = faults.iter().zip(&all_target_ids);
        if !earlier.any(|(other, other_target_ids)| {
            fault.conflicts_with(&target_ids, other, other_target_ids)
        }) {
            faults.push(fault);
            all_target_ids.push(target_ids);
        }
    }
}

/// Builds a fault of the given kind for one target. Returns `None` if the duration is too short or
/// the fleet too small for that kind.
fn with_single_target(
    scenario: &Scenario,
    kind: &FaultKind,
    target: u32,
    for_ns: Nanos,
) -> Option<FaultKind> {
    let servers = Targets::Ids(target..target + 1);
    let nodes = servers.clone();
    let heartbeat = &scenario.heartbeat;
    Some(match kind {
        FaultKind::Crash { .. } => FaultKind::Crash {
            servers,
            mode: CrashMode::Exit,
        },
        FaultKind::Slow { .. } => FaultKind::Slow {
            servers,
            slowdown: Slowdown::Factor(10.0),
        },
        FaultKind::Pause { .. } => FaultKind::Pause {
            targets: PauseTargets::Servers(servers),
        },
        FaultKind::FailFast { .. } => FaultKind::FailFast {
            servers,
            share: 1.0,
            passes_checks: false,
            error: ErrorClass::Application,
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
                mode: CrashMode::Exit,
            }
        }
        FaultKind::Concurrency { .. } => FaultKind::Concurrency { servers, limit: 1 },
        FaultKind::Drain { .. } => FaultKind::Drain { servers },
        FaultKind::HeartbeatLoss { .. } => FaultKind::HeartbeatLoss {
            servers,
            share: 0.5,
        },
        FaultKind::HeartbeatDelay { .. } => FaultKind::HeartbeatDelay {
            servers,
            by_ns: heartbeat
                .failure_timeout_ns
                .unwrap_or(heartbeat.interval_ns),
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
        FaultKind::RegistryCrash {} => FaultKind::RegistryCrash {},
        FaultKind::Partition { .. } => {
            if scenario.nodes.count == 1 {
                return None;
            }
            let side = |nodes| Side {
                nodes: Some(nodes),
                servers: None,
            };
            // The target is on both sides, which is harmless because it has no link to itself.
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
