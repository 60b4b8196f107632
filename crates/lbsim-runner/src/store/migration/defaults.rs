//! Gives a point the defaults of a build of 0.1.0, where they differ from the current ones.

use std::sync::{Arc, LazyLock};

use serde::Deserialize;
use sim_core::config::{CustomPolicy, FaultKind, PolicyConfig, Scenario};
use sim_core::settings::option_syntax::parse_value;
use sim_core::settings::path_covers;

use super::start_up;
use crate::plan::PlannedPoint;
use crate::study::audit::SettingsAudit;
use crate::study::{DefaultWorkers, Document, Study, assign};
use crate::sweep::Sweep;
use crate::util::files::embedded_text;

/// The content of `defaults.toml`.
#[derive(Deserialize)]
struct Table {
    released: Vec<ProxyDefault>,
    first_build: Vec<ProxyDefault>,
}

#[derive(Deserialize)]
struct ProxyDefault {
    proxies: Vec<String>,
    #[serde(default)]
    only_plain: bool,
    key: String,
    value: String,
}

static TABLE: LazyLock<Table> =
    LazyLock::new(|| toml::from_str(include_str!("defaults.toml")).expect("valid"));

/// Returns `scenario` with the defaults that its proxy had at fafc9ee98, and removes the newer defaults from the
/// audit of `point`.
pub(super) fn restore_release(
    point: &mut PlannedPoint,
    scenario: Scenario,
    custom: &[CustomPolicy],
) -> Scenario {
    let mut scenario = restore_proxy(&TABLE.released, &scenario, point, custom).unwrap_or(scenario);

    // The other proxies stated no maximum, so they had the default of the key.
    let system = scenario.policy.system();
    if system.is_some_and(|(proxy, _)| !matches!(proxy.name, "envoy" | "linkerd"))
        && !point.audit.states(&scenario, "outlier_detection.max_time")
        && let Some(rules) = &mut scenario.health.outlier_detection
    {
        rules.max_time_ns = rules.base_time_ns.saturating_mul(10);
    }

    let is_linkerd = system.is_some_and(|(proxy, _)| proxy.name == "linkerd");
    let mut stated_keys = point.audit.explicit.iter().map(|(key, _)| key);
    if is_linkerd
        && !stated_keys.any(|key| key.ends_with(".version"))
        && let PolicyConfig::Preset(preset) = &mut scenario.policy
        && let Some(variant) = &mut preset.variant
    {
        "2.18".clone_into(&mut variant.version);
    }
    scenario
}

/// Gives each pod without a `grace` the `preStop` sleep that equals its wait in 0.1.0, where it served requests until
/// the load balancers knew of its shutdown. The ID of `scenario` must be computed before, because it has no such `grace`.
pub(super) fn state_waits_of_pods(scenario: &mut Scenario) {
    if !scenario.has_pods() {
        return;
    }

    // A `grace` of 0 would be a kill.
    let wait_ns = scenario.notification_delay_ns().filter(|ns| *ns > 0);
    for fault in &mut scenario.faults {
        if let FaultKind::Remove { grace_ns, .. } | FaultKind::Restart { grace_ns, .. } =
            &mut fault.kind
        {
            *grace_ns = grace_ns.or(wait_ns);
        }
    }
}

/// Returns the scenario that edbda7801 has simulated for `point` of `sweep`, and removes the newer defaults from the
/// point's audit. `scenario` is what fafc9ee98 would have simulated.
pub(super) fn restore_first_build(
    sweep: &Sweep,
    point: &mut PlannedPoint,
    scenario: Scenario,
    custom: &[CustomPolicy],
) -> Scenario {
    restore_workers(sweep, point);
    let scenario = restore_times(sweep, point, &scenario).unwrap_or(scenario);
    restore_proxy(&TABLE.first_build, &scenario, point, custom).unwrap_or(scenario)
}

/// Marks the workers of the built-in scenario as assumed, if they have served a log. Later builds remove that key.
fn restore_workers(sweep: &Sweep, point: &mut PlannedPoint) {
    let inputs = &sweep.inputs;
    if point.study.trace_summary.is_some()
        && inputs.scenario == embedded_text("fleet.toml")
        && !inputs.changes.affects("servers.0.concurrency")
    {
        let workers = point.scenario().servers[0].concurrency;
        Arc::make_mut(&mut point.study).default_workers = Some(DefaultWorkers::Assumed(workers));
    }
}

/// Returns the `scenario` of `point` with times that do not wait for an initial herd, or `None` if it has those.
fn restore_times(sweep: &Sweep, point: &PlannedPoint, scenario: &Scenario) -> Option<Scenario> {
    if sweep.kind.is_league() {
        return None;
    }
    let plain = start_up::resolve_without_start_up(sweep, point)?;
    if plain.warmup_ns >= scenario.warmup_ns {
        return None;
    }

    let mut restored =
        start_up::resolve_with_times(sweep, point, plain.warmup_ns, Some(plain.duration_ns))?;
    start_up::restore_start(sweep, point, &mut restored);
    Some(restored)
}

/// Returns `scenario` with the `rows` that apply to it, or `None` if no row names its proxy.
fn restore_proxy(
    rows: &[ProxyDefault],
    scenario: &Scenario,
    point: &mut PlannedPoint,
    custom: &[CustomPolicy],
) -> Option<Scenario> {
    let (proxy, variant) = scenario.policy.system()?;
    let names_proxy = |row: &ProxyDefault| row.proxies.iter().any(|name| name == proxy.name);
    if !rows.iter().any(names_proxy) {
        return None;
    }

    let mut document = Document::parse(&scenario.to_toml(), &[]).ok()?.into_saved();
    let mut audit = SettingsAudit::clone(&point.audit);

    for row in rows {
        let table = row.key.rsplit_once('.').map(|(table, _)| table);
        let is_on = table.is_none_or(|table| {
            document
                .get(table)
                .is_some_and(|node| !node.entries().is_empty())
        });
        let is_for_proxy = names_proxy(row) && (variant.is_plain || !row.only_plain);
        if is_for_proxy && is_on && !audit.states(scenario, &row.key) {
            document.set([assign(&row.key, parse_value(&row.value))]);
            audit
                .settings
                .retain(|setting| !path_covers(&row.key, &setting.key));
        }
    }

    let study = Study::resolve(&document, &|_| Err(String::new()), custom).ok()?;
    point.audit = Arc::new(audit);
    Some(Scenario {
        measured_limits: scenario.measured_limits.clone(),
        has_default_p99_limit: scenario.has_default_p99_limit,
        ..study.first().clone()
    })
}

#[cfg(test)]
mod tests {
    use sim_core::config::NextCheck;
    use sim_core::util::time::SECOND;

    use super::*;
    use crate::study::load::Loader;
    use crate::sweep::Inputs;

    /// Returns the scenario that 0.1.0 has simulated for a file with these `keys`.
    fn restore(keys: &str) -> Scenario {
        let scenario = format!(
            "name = 'x'\nduration = '9s'\nworkload.arrivals.poisson.rate = '10/s'\n{keys}\n\
             servers = [{{ count = 3, concurrency = 4, service_time.constant.mean = '10ms' }}]"
        );
        let inputs = Inputs {
            scenario,
            is_saved: true,
            ..Inputs::default()
        };
        let sweep = Sweep::restore_with_all_log_checks(inputs, Loader::default()).expect(keys);

        let mut point = sweep.plan.points[0].clone();
        let scenario = Scenario::clone(point.scenario());
        restore_release(&mut point, scenario, &[])
    }

    #[test]
    fn stored_results_keep_the_defaults_of_their_proxy() {
        for (keys, expected) in [("", Some(20)), ("clients.connections = 'off'", None)] {
            let clients = restore(&format!("policy = 'kubernetes'\n{keys}"))
                .handling
                .clients;
            assert_eq!(clients.connections.map(|it| it.per_node), expected);
        }

        let checks = restore("policy = 'linkerd'").health.health_checks;
        assert!(matches!(checks.expect("on").next, NextCheck::Reconnect(_)));

        let grpc = restore("policy = 'grpc'\noutlier_detection.base_time = '1s'");
        let rules = grpc.health.outlier_detection.expect("on");
        assert_eq!(
            (rules.consecutive_failures, rules.max_time_ns),
            (5, 10 * SECOND)
        );
    }

    #[test]
    fn a_stored_pod_has_waited_for_the_discovery() {
        for (policy, grace, expected_s) in [
            ("kubernetes", "", Some(3)),
            ("kubernetes", "grace = '0s'", Some(0)),
            ("haproxy", "", None),
        ] {
            let mut scenario = restore(&format!(
                "policy = '{policy}'\ndiscovery.delay = '3s'\nfaults = [{{ remove = {{ {grace} }} }}]"
            ));
            state_waits_of_pods(&mut scenario);
            let FaultKind::Remove { grace_ns, .. } = scenario.faults[0].kind else {
                panic!("another fault");
            };
            assert_eq!(grace_ns.map(|ns| ns / SECOND), expected_s, "{policy}");
        }
    }

    #[test]
    fn stored_results_can_have_a_version_that_is_now_refused() {
        let scenario = restore("policy.caddy.version = '2.6'");
        assert_eq!(scenario.handling.retries.on.len(), 2);
    }
}
