//! The catalog of configuration changes that a drill can try, read from `changes.toml`.

use std::sync::LazyLock;

use serde::Deserialize;
use sim_core::config::{Avoid, NextCheck, Protocol, Scenario, ServerGroup};
use sim_core::settings::tables::{at, set};
use sim_core::settings::toml_tree::format_key;
use toml::{Table, Value};

use super::change::{Change, Directive};
use super::safety::{self, Hazard};
use super::template::{Variable, expand_table, expand_text};

static CATALOG: LazyLock<Table> = LazyLock::new(|| {
    include_str!("changes.toml")
        .parse()
        .expect("changes.toml is valid TOML")
});

/// More retries per request than this count as uncapped. It is HAProxy's default, the highest
/// among the proxies that have a limit.
const MAX_CAPPED_RETRIES: u32 = 3;

/// A condition under which a change is tried: an item of `needs` in `changes.toml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Condition {
    /// The scenario has more than one tier.
    Dependencies,
    /// The load balancers forward HTTP to the servers.
    Http,
    /// Active health checks of any kind are configured.
    Checks,
    /// No active health checks are configured.
    NoChecks,
    /// Health checks are missing, or only open a connection.
    NoRequestChecks,
    /// A retry goes to the server that just failed.
    RetriesOnSameServer,
    /// A request can be retried more than [`MAX_CAPPED_RETRIES`] times.
    UncappedRetries,
}

impl Condition {
    /// Returns whether the condition holds for `tier`, which is `front` or one of its dependencies.
    fn holds(self, tier: &Scenario, front: &Scenario) -> bool {
        let balancer = tier.balancer(0);
        let retries = &balancer.attempts.retries;
        // Reconnecting is modeled as a health check, but the user has not configured it.
        let checks = balancer.health.health_checks;
        let checks = checks.filter(|checks| !matches!(checks.next, NextCheck::Reconnect(_)));
        match self {
            Self::Dependencies => !front.dependencies.is_empty(),
            Self::Http => tier.protocol == Protocol::Http,
            Self::Checks => checks.is_some(),
            Self::NoChecks => checks.is_none(),
            Self::NoRequestChecks => !checks.is_some_and(|checks| checks.are_requests()),
            Self::RetriesOnSameServer => retries.avoid == Avoid::Others,
            Self::UncappedRetries => retries.max > MAX_CAPPED_RETRIES,
        }
    }
}

/// The value of a change in `changes.toml`. The header of that file describes the keys.
#[derive(Deserialize)]
struct Declaration {
    #[serde(default)]
    needs: Vec<Condition>,
    #[serde(default)]
    with: Vec<String>,
    guard: Option<String>,
    measured_load: Option<String>,
    #[serde(rename = "where")]
    location: Option<String>,
    #[serde(flatten)]
    settings: Table,
}

/// A change from the catalog, before it is checked against a fleet.
pub struct Remediation {
    /// The change, without risks or a hazard.
    pub change: Change,
    needs: Vec<Condition>,
    /// The names of the changes that accompany this one wherever they apply.
    companions: Vec<String>,
    guard: Option<String>,
    measured_load: Option<String>,
}

/// Returns whether the servers in `group` are Kubernetes pods. `system` names the proxy in front of
/// them.
pub fn are_pods(system: &str, group: &ServerGroup) -> bool {
    ["istio", "kubernetes", "linkerd", "vllm", "llm_d"].contains(&system)
        || group.pre_stop_ns.is_some()
}

/// Returns all catalog entries under the top-level key `system`, with `variables` expanded.
pub fn catalog(system: &str, variables: &[Variable]) -> Vec<Remediation> {
    const HAS_VALUE: &str = "the variables of changes.toml have values";
    let mut remediations = Vec::new();
    let sections = CATALOG.get(system).and_then(Value::as_table);
    for (section_name, section) in sections.into_iter().flatten() {
        let section_text = |key: &str| section.get(key).and_then(Value::as_str).unwrap_or_default();
        for (lines, value) in section.as_table().into_iter().flatten() {
            // The values that are not tables describe the section itself.
            let Some(table) = value.as_table() else {
                continue;
            };
            let declaration: Declaration = expand_table(table, variables)
                .expect(HAS_VALUE)
                .try_into()
                .expect("a change in changes.toml has the documented keys");
            let location = declaration.location.as_deref();
            let directive = |line: &str| Directive {
                text: expand_text(line, variables).expect(HAS_VALUE),
                tier: None,
                location: location.unwrap_or(section_text("where")).to_owned(),
                section: section_name.clone(),
                yaml_path: section_text("path").to_owned(),
            };
            remediations.push(Remediation {
                change: Change::new(lines.lines().map(directive).collect(), declaration.settings),
                needs: declaration.needs,
                companions: declaration.with,
                guard: declaration.guard,
                measured_load: declaration.measured_load,
            });
        }
    }
    remediations
}

/// Returns the changes that apply to `tier`, which is `front` or one of its dependencies. `system`
/// names the proxy of that tier.
///
/// Each change has its risks. Those that must not be recommended are included, and have a
/// [`Change::hazard`].
pub fn for_tier(system: &str, tier: &Scenario, front: &Scenario) -> Vec<Change> {
    if !are_pods(system, &tier.servers[0]) {
        return applicable(system, tier, front);
    }
    // In a cluster, NGINX is an Ingress controller and is configured through annotations.
    let catalog_key = if system == "nginx" {
        "ingress_nginx"
    } else {
        system
    };
    let mut pod_changes = applicable("pods", tier, front);
    // An ALB runs its own health checks and ignores the readiness probe.
    pod_changes.retain(|change| system != "aws_alb" || !change.sets("health_checks"));
    [applicable(catalog_key, tier, front), pod_changes].concat()
}

/// Returns the changes under one top-level key of the catalog whose conditions hold for `tier`.
fn applicable(system: &str, tier: &Scenario, front: &Scenario) -> Vec<Change> {
    let holds = |condition: &Condition| condition.holds(tier, front);
    let twice = Variable::new("{twice}", tier.servers[0].count.saturating_mul(2));
    let mut remediations = catalog(system, &[twice]);
    // A change that lacks only HTTP stays, so that the drill can say why it is not recommended.
    remediations.retain(|remediation| {
        let mut needs = remediation.needs.iter();
        needs.all(|need| holds(need) || *need == Condition::Http)
    });

    let assess = |remediation: &Remediation| {
        let mut change = remediation.change.clone();
        for name in &remediation.companions {
            if let Some(companion) = remediations.iter().find(|other| other.change.name == *name) {
                change = change.combine(&companion.change).unwrap_or(change);
            }
        }
        let assessment = if remediation.needs.iter().all(holds) {
            let guard = remediation.guard.as_deref();
            let measured_load = remediation.measured_load.as_deref();
            safety::assess(&change.settings, guard, measured_load, tier)
        } else {
            Err(Hazard::NotHttp)
        };
        match assessment {
            Ok(risks) => change.risks = risks,
            Err(hazard) => change.hazard = Some(hazard),
        }
        double_each_zone(&mut change.settings, &tier.servers[0]);
        only_relaxes_limits(&change, tier).then_some(change)
    };
    remediations.iter().filter_map(assess).collect()
}

/// If `settings` double the server count of a group with zones, restates that for each zone.
fn double_each_zone(settings: &mut Table, group: &ServerGroup) {
    if at(settings, "servers.0.count").is_none() {
        return;
    }
    for (zone, count) in &group.by_zone {
        let key = format!("servers.0.count.{}", format_key(zone));
        set(settings, &key, &(2 * count).to_string());
    }
}

/// Returns whether each limit that `change` is meant to raise exists in `tier` and is lower there.
fn only_relaxes_limits(change: &Change, tier: &Scenario) -> bool {
    let autoscale = tier.servers[0].autoscale;
    let raises = |key: &str, current: Option<u32>| {
        let new = at(&change.settings, key).and_then(Value::as_integer);
        new.is_none_or(|new| current.is_some_and(|current| i64::from(current) < new))
    };
    let max_servers = autoscale.map(|autoscale| autoscale.max);
    let limits_scale_up = autoscale.is_some_and(|autoscale| autoscale.up.is_some());
    raises("max_connections", tier.balancer(0).health.max_connections)
        && raises("servers.0.autoscale.max", max_servers)
        && (limits_scale_up || !change.sets("up"))
}

#[cfg(test)]
mod tests;
