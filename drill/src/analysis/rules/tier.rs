//! What a rule sees of a fleet.

use crate::analysis::scenario::Scenario;
use crate::analysis::scenario::{Protocol, ServiceSettings};
use lbsim_import::proxy::KeptSetting;
use lbsim_import::proxy::UpstreamFacts;
use lbsim_report::analysis::dependencies::is_proxy;
use sim_core::config::{
    Avoid, HealthChecks, Model, NextCheck, Retries, ServerGroup, SystemId, is_older,
};
use sim_core::model::failure::FailureKind;

use super::proxy::Proxy;
use crate::analysis::scenario_builder::system_of;

/// With more load balancers than this, more frequent health checks are a noticeable load on each
/// server.
pub const MAX_CHECKING_BALANCERS: u32 = 10;
/// Envoy's default limit on ejected servers, in percent.
const DEFAULT_EJECTION_PERCENT: u32 = 10;

/// One group of load balancers and the servers behind them.
#[derive(Clone, Copy)]
pub struct Tier<'a> {
    /// The number of the tier, which is 0 for the front tier.
    pub number: usize,
    /// The scenario of the whole fleet, as the user gave it.
    pub front: &'a Scenario,
    /// The scenario of this tier, with the edits of the earlier rules.
    pub scenario: &'a Model,
    /// The protocol and the kept settings of this tier, with the edits of the earlier rules.
    pub settings: &'a ServiceSettings,
    /// The load balancer.
    pub proxy: Proxy,
    /// Whether the servers are Kubernetes pods.
    pub has_pods: bool,
    /// What the user's files say beyond the scenario. Without files, it has the defaults.
    pub facts: &'a UpstreamFacts,
}

impl<'a> Tier<'a> {
    /// Returns the name of the tier in a scenario with dependencies.
    pub fn name(&self) -> &'a str {
        self.front.service_name(self.number)
    }

    /// Returns whether the load balancers forward HTTP.
    pub fn is_http(&self) -> bool {
        self.settings.protocol == Protocol::Http
    }

    /// Returns the retry policy.
    pub fn retries(&self) -> Retries {
        self.scenario.balancer(0).attempts.retries
    }

    /// Returns the active health checks. Reconnecting is modeled as a health check too, but it is
    /// not one of these.
    pub fn checks(&self) -> Option<HealthChecks> {
        let checks = self.scenario.balancer(0).health.health_checks;
        checks.filter(|checks| !matches!(checks.next, NextCheck::Reconnect(_)))
    }

    /// Returns whether the load balancers eject a server after failed requests.
    pub fn has_outlier_detection(&self) -> bool {
        self.scenario.balancer(0).health.outlier_detection.is_some()
    }

    /// Iterates over the groups of servers that are not backups.
    fn active_groups(&self) -> impl Iterator<Item = &'a ServerGroup> {
        let groups = self.scenario.servers.iter();
        let first = groups.clone().map(|group| group.priority).min();
        // Caddy has no backup servers. Priorities only model its `lb_policy first`.
        let has_backups = self.proxy != Proxy::Caddy;
        groups.filter(move |group| !has_backups || Some(group.priority) == first)
    }

    /// Returns the number of servers that are not backups.
    pub fn active_count(&self) -> u32 {
        self.active_groups().map(|group| group.count).sum()
    }

    /// Returns whether a request that fails on one server could succeed on another.
    pub fn has_other_server(&self) -> bool {
        self.active_count() > 1 && !self.facts.checks_for_leader
    }

    /// Returns the number of active servers when the autoscaler has removed as many as it may.
    pub fn fewest_count(&self) -> u32 {
        let fewest =
            |group: &ServerGroup| group.autoscale.and_then(|it| it.min).unwrap_or(group.count);
        self.active_groups().map(fewest).sum()
    }

    /// Returns the limit on ejected servers, in percent, that allows one ejection with the fewest
    /// servers. It never exceeds 50.
    pub fn ejection_percent(&self) -> u32 {
        let one_server = 100_u32.div_ceil(self.fewest_count().max(2));
        one_server.max(DEFAULT_EJECTION_PERCENT)
    }

    /// Returns whether a request belongs on a particular server, because of a session, a hash or a
    /// failover order.
    pub fn is_pinned(&self) -> bool {
        let hashes_keys = self.scenario.policies[0].requirements().keys;
        let has_order =
            self.proxy == Proxy::Caddy && self.scenario.servers.iter().any(|it| it.priority > 0);
        self.scenario.sticky.is_some()
            || self.settings.keep.contains(&KeptSetting::Policy)
            || hashes_keys
            || has_order
    }

    /// Returns whether a request whose connection is refused is tried on another server.
    pub fn retries_connections_elsewhere(&self) -> bool {
        let retries = self.retries();
        // Caddy selects the same server again until a health check marks it down.
        let repeats_selection = self.proxy == Proxy::Caddy
            && self.is_pinned()
            && self.checks().is_none()
            && !self.has_outlier_detection();
        retries.max > 0
            && retries.on.contains(&FailureKind::Refused)
            && retries.avoid != Avoid::Others
            && !repeats_selection
    }

    /// Returns whether the owner has turned retries off, as opposed to never turning them on.
    pub fn has_retries_off(&self) -> bool {
        let retries = self.retries();
        let retries_by_default = matches!(
            self.proxy,
            Proxy::Haproxy | Proxy::Nginx | Proxy::IngressNginx | Proxy::Istio
        );
        self.facts.has_retries_off
            || retries_by_default && (retries.max == 0 || retries.on.is_empty())
    }

    /// Returns whether so many load balancers each run the health checks that more checks would
    /// load the servers. The kubelet probes a pod only once, and AWS operates the nodes of an ALB.
    pub fn has_many_checkers(&self) -> bool {
        self.scenario.nodes.count > MAX_CHECKING_BALANCERS
            && !self.has_pods
            && system_of(self.scenario) != Some(SystemId::AwsAlb)
    }

    /// Returns the utilization of the servers from 0 to 1, or `None` if it rests on an assumption.
    pub fn given_utilization(&self) -> Option<f64> {
        // An import derives the concurrency from a given utilization, whatever the service time.
        let mut assumptions = self.front.load_assumptions().into_iter();
        if assumptions.any(|it| !it.key.contains(".service_time")) {
            return None;
        }
        let tier = self.front.service(self.number);
        Some(tier.offered_per_s()? / tier.capacity_per_s())
    }

    /// Returns whether the given load exceeds the capacity of all servers but the largest. It is false
    /// if the load is assumed, or if backups or an autoscaler could make up for the loss.
    pub fn is_overloaded_without_one_server(&self) -> bool {
        let tier = self.front.service(self.number);
        let Some(utilization) = self.given_utilization() else {
            return false;
        };
        let capacity = |group| tier.server_capacity(group).per_s();
        let groups = tier.servers.iter();
        let total: f64 = (groups.clone().map(|it| f64::from(it.count) * capacity(it))).sum();
        let largest = groups.map(capacity).fold(0.0, f64::max);
        !tier.has_priorities() && !tier.is_autoscaled() && utilization * total >= total - largest
    }

    /// Returns whether any caller of this tier is application code, as opposed to a proxy.
    pub fn is_called_by_application(&self) -> bool {
        let mut callers = self.front.callers(self.number).iter();
        callers.any(|caller| !is_proxy(self.front.service(*caller)))
    }

    /// Returns whether the simulated version of the proxy is at least `version`.
    pub fn has_version(&self, version: &str) -> bool {
        let system = self.scenario.policies[0].system();
        system.is_none_or(|(_, variant)| !is_older(&variant.version, version))
    }
}
