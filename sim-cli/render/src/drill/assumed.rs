//! What a drill takes for granted because the file does not say it.

use bench_harness::simulate::is_without_failures;
use sim_core::config::{Accident, Arrivals, Fault, FaultKind, Scenario};
use sim_core::policy::view::sets::ZoneRule;

use super::fleet::Fleet;
use super::judge::{Row, failed};
use crate::format::number::{count, counted, rounded};

/// A guess, and what else may be true: keys of the scenario with other values.
#[derive(Clone, Debug)]
pub struct Guess {
    pub text: String,
    /// The key that says it, if the text does not; otherwise empty.
    pub key: &'static str,
    /// The question that settles it, if it depends on it how busy the servers are: then all the drill says does.
    pub ask: Option<String>,
    /// What is tried instead, in words, and its settings; `None`: nothing.
    pub otherwise: Option<(String, Vec<(&'static str, String)>)>,
    /// Whether it matters in an accident.
    matters: fn(&Row) -> bool,
}

/// As a share.
const FAILED_MANY: f64 = 0.05;

const ALWAYS: fn(&Row) -> bool = |_| true;

impl Guess {
    /// The accident if it is otherwise.
    pub fn otherwise(&self, row: &Row) -> Option<Accident> {
        let (_, settings) = self.otherwise.as_ref().filter(|_| (self.matters)(row))?;
        let mut accident = row.accident.clone();
        let settings = settings
            .iter()
            .map(|(key, value)| ((*key).to_owned(), value.clone()));
        accident.settings.extend(settings);
        Some(accident)
    }
}

/// A server that refuses or fails at once takes more requests where the round trip is shorter. That changes no mark where none
/// fails, or where many do already.
fn may_swallow_more(row: &Row) -> bool {
    use FaultKind::{Crash, FailFast, Restart};
    let is_quick = |fault: &Fault| {
        matches!(
            fault.kind,
            Crash {
                silent: false,
                vanish: false,
                ..
            } | FailFast { .. }
                | Restart { .. }
        )
    };
    let today = &row.points[0];
    today.scenario.faults.iter().any(is_quick)
        && !today.details().all(is_without_failures)
        && failed(today) < FAILED_MANY
}

pub fn guesses(fleet: &Fleet<'_>) -> Vec<Guess> {
    let Scenario {
        network,
        nodes,
        servers,
        guessed,
        workload,
        ..
    } = &fleet.scenario;
    let of_load = fleet
        .scenario
        .guesses_of_load()
        .into_iter()
        .map(|guess| Guess {
            text: guess.to_string(),
            key: "",
            ask: Some(guess.ask.clone()),
            otherwise: guess.key.starts_with("servers.0.service.").then(|| {
                let slots = servers[0].capacity.saturating_mul(2).to_string();
                let settings = vec![
                    ("servers.0.speed", "0.5".to_owned()),
                    ("servers.0.capacity", slots),
                ];
                (
                    "with twice the time and twice the slots".to_owned(),
                    settings,
                )
            }),
            matters: ALWAYS,
        });
    let mut found: Vec<Guess> = of_load.collect();
    let mut add = |text: String, key, otherwise, matters| {
        found.push(Guess {
            text,
            key,
            ask: None,
            otherwise,
            matters,
        });
    };
    if !fleet.scenario.is_calm() {
        let text = "the faults of the file are left out here: `[[drill.accidents]]` takes them";
        add(text.to_owned(), "", None, ALWAYS);
    }
    let is_stated = |key: &str| fleet.tree.has(key) && guessed.iter().all(|guess| guess.key != key);
    if fleet.scenario.policies.len() > 1 || !is_stated("policy") {
        add(
            format!("today's policy is `{}`", fleet.today.line),
            "policy",
            None,
            ALWAYS,
        );
    }
    match &workload.arrivals {
        Arrivals::Burst { .. } => {
            add(
                "the burst of requests in the file is left out here".to_owned(),
                "",
                None,
                ALWAYS,
            );
        }
        Arrivals::Trace(trace) if !trace.states_tokens() => {
            let rate = trace
                .stated_rate()
                .map(|rate| format!(", {} a second", count(rate)));
            let text = "requests come at random, at the mean rate of the recorded ones";
            let text = format!(
                "{text}{}: at their peak there are more",
                rate.unwrap_or_default()
            );
            add(text, "", None, ALWAYS);
        }
        _ => {}
    }
    if !fleet.tree.has("network") {
        let text = "a request needs";
        let text = format!(
            "{text} {} to a server and back",
            rounded(network.round_trip_ns())
        );
        let delay = "{ constant.mean = \"100us\" }".to_owned();
        let delays = ["network.node_server", "network.server_node"].map(|key| (key, delay.clone()));
        let otherwise = Some(("with 200 µs".to_owned(), delays.to_vec()));
        add(text, "network", otherwise, may_swallow_more);
    }
    let zones = |count: &dyn Fn(&str) -> u64| {
        let zones = nodes
            .by_zone
            .iter()
            .map(|(zone, _)| format!("{zone:?} = {}", count(zone)));
        format!("{{ {} }}", zones.collect::<Vec<_>>().join(", "))
    };
    if !is_stated("nodes.count") {
        // With zones, those are the numbers in each.
        let by_zone = nodes.by_zone.len().max(1) as u32;
        let other = if nodes.count == by_zone { 3 } else { 1 };
        let is_one = nodes.by_zone.is_empty();
        let value = if is_one {
            other.to_string()
        } else {
            zones(&|_| other.into())
        };
        let text = counted(nodes.count.into(), "load balancer");
        let otherwise = (
            format!("with {}", other * by_zone),
            vec![("nodes.count", value)],
        );
        add(text, "nodes.count", Some(otherwise), ALWAYS);
    }
    let is_by_version = matches!(fleet.scenario.balancer(0).zones, ZoneRule::Weights(_));
    if nodes.by_zone.len() > 1 && !is_by_version && !fleet.tree.has("nodes.traffic") {
        let of_servers = fleet.scenario.server_zones();
        let servers = |zone: &str| of_servers.iter().filter(|own| **own == zone).count() as u64;
        let text = "as many requests enter in each zone".to_owned();
        let what = "with shares like those of the servers".to_owned();
        add(
            text,
            "nodes.traffic",
            Some((what, vec![("nodes.traffic", zones(&servers))])),
            ALWAYS,
        );
    }
    if nodes.count > 1 && !fleet.tree.has("nodes.failover_delay") {
        let after = rounded(nodes.failover_delay_ns as f64);
        let text = "who uses a load balancer that dies gets another one after";
        let settings = vec![("nodes.failover_delay", "\"100ms\"".to_owned())];
        let otherwise = Some(("after 100 ms".to_owned(), settings));
        add(
            format!("{text} {after}"),
            "nodes.failover_delay",
            otherwise,
            |row| {
                row.accident
                    .kinds()
                    .any(|kind| matches!(kind, FaultKind::NodeCrash { .. }))
            },
        );
    }
    found
}
