//! Decides whether a replay has more traffic than its log, or can give a server more load than the logged servers had.

use sim_core::config::{Arrivals, FaultKind, Scenario, TraceConfig, ZoneRule};

use super::Point;

/// A load that exceeds the logged load by this fraction differs from it only by rounding.
const ROUNDING_ERROR: f64 = 1e-9;

/// Traffic up to this multiple of the logged traffic counts as equal, because the traffic within one log varies by more.
const MAX_TRAFFIC_FACTOR: f64 = 1.1;

impl Point {
    /// Returns whether the point replays a trace at clearly more than the recorded rate.
    pub fn has_more_traffic_than_log(&self) -> bool {
        matches!(&self.scenario.workload.arrivals, Arrivals::Trace(trace) if trace.traffic_factor() > MAX_TRAFFIC_FACTOR)
    }

    /// Returns whether the error events of the log would add clearly more traffic if they were failed requests. Near
    /// capacity, they are compared with the spare capacity instead of the traffic, because the latency depends on that.
    pub(super) fn may_lack_logged_traffic(&self) -> bool {
        let Some(log) = &self.study.trace_summary else {
            return false;
        };
        let omitted = log
            .error_events
            .map_or(0, |it| it.count.saturating_sub(it.replayed));
        let share = omitted as f64 / log.requests as f64;
        let max_share = MAX_TRAFFIC_FACTOR - 1.0;
        let after_faults = self.scenario.load_factor_after_faults().unwrap_or(1.0);
        let load_factor = after_faults.max(1.0) * (1.0 + share / max_share);
        share > max_share || (share > 0.0 && self.scenario.is_full_at(load_factor))
    }

    /// Returns whether the point replays a log, and some server may get more load than any logged server had.
    pub fn may_be_busier_than_log(&self) -> bool {
        let (Arrivals::Trace(trace), Some(log)) =
            (&self.scenario.workload.arrivals, &self.study.trace_summary)
        else {
            return false;
        };
        let servers = log.fleet.servers;
        let lowest_speed = log.speeds.list().into_iter().fold(1.0, f64::min);
        servers.is_none_or(|count| {
            may_be_busier(&self.scenario, trace, f64::from(count) * lowest_speed)
        })
    }
}

/// Returns whether some server of `scenario` may get more load than any logged server had. `logged_capacity` is the
/// number of those servers, times their lowest speed.
fn may_be_busier(scenario: &Scenario, trace: &TraceConfig, logged_capacity: f64) -> bool {
    let work = trace.traffic_factor() * trace.scale_service_time * logged_capacity;
    let has_more_load = work * find_highest_load_share(scenario) > 1.0 + ROUNDING_ERROR;
    let mut faults = scenario.faults.iter();
    has_more_load || restricts_choice(scenario) || faults.any(|fault| hits_servers(&fault.kind))
}

/// Returns whether a request can go to only some of the servers, so that a few servers may get most of the load.
fn restricts_choice(scenario: &Scenario) -> bool {
    scenario.subset.is_some()
        || scenario.zones != ZoneRule::All
        || scenario.sticky.is_some()
        || scenario.handling.clients.connections.is_some()
        || scenario.policy.requirements().keys
}

/// Returns an upper limit on the share of the logged work that one server of `scenario` has to do, if the policy
/// follows the weights or ignores them. Backups are idle.
fn find_highest_load_share(scenario: &Scenario) -> f64 {
    // Unlike `primary_groups`, this skips empty groups, because their backups would get all the traffic.
    let groups = || scenario.servers.iter().filter(|group| group.count > 0);
    let top_priority = groups().map(|group| group.priority).min();

    let mut total_weight = 0.0;
    let mut highest_weight: f64 = 0.0;
    let mut lowest_speed = f64::INFINITY;
    for group in groups().filter(|group| Some(group.priority) == top_priority) {
        total_weight += f64::from(group.count) * group.weight;
        highest_weight = highest_weight.max(group.weight);
        lowest_speed = lowest_speed.min(group.speed);
    }
    highest_weight / total_weight / lowest_speed
}

/// Returns whether a fault can give some server more requests at a time. A new kind of fault counts as such.
const fn hits_servers(kind: &FaultKind) -> bool {
    !matches!(
        kind,
        FaultKind::Add { .. }
            | FaultKind::NodeCrash { .. }
            | FaultKind::NodeLeave { .. }
            | FaultKind::NodeJoin { .. }
    )
}
