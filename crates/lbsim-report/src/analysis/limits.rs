//! Finds the limits that a run hit, and the scenario keys that set them.

use lbsim_runner::results::Results;
use serde::Serialize;
use sim_core::metrics::MetricId;
use sim_core::util::format::unique;

use crate::analysis::diagnosis::{Evidence, Observations};

/// An event that shows that a run hit a limit or a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LimitEvent {
    /// A full server refused a request.
    ServerFull,
    /// A load balancer rejected a request because it had too many in flight.
    OverLimit,
    /// A load balancer rejected a request for another reason.
    Rejected,
    /// A request timed out.
    TimedOut,
    /// A server was down and refused the connection.
    ConnectionRefused,
    /// A request was lost in a crash.
    Lost,
    /// A server returned an error.
    ServerError,
    /// A request was still in flight at the end of the run.
    Unfinished,
    /// The retry budget denied a retry.
    RetryDenied,
    /// The hedge budget denied a hedge.
    HedgeDenied,
    /// A load balancer entered panic mode.
    Panic,
}

/// Each event, and the metric that counts it.
const EVENTS: [(LimitEvent, MetricId); 11] = [
    (LimitEvent::ServerFull, MetricId::Full),
    (LimitEvent::OverLimit, MetricId::OverLimitTotal),
    (LimitEvent::Rejected, MetricId::Rejected),
    (LimitEvent::TimedOut, MetricId::TimedOut),
    (LimitEvent::ConnectionRefused, MetricId::Refused),
    (LimitEvent::Lost, MetricId::Lost),
    (LimitEvent::ServerError, MetricId::ErrorResponses),
    (LimitEvent::Unfinished, MetricId::InFlight),
    (LimitEvent::RetryDenied, MetricId::RetriesDeniedTotal),
    (LimitEvent::HedgeDenied, MetricId::HedgesDeniedTotal),
    (LimitEvent::Panic, MetricId::PanicsTotal),
];

/// A limit that at least one policy hit.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct LimitHit {
    /// What happened.
    pub event: LimitEvent,
    /// Mean number of events per run, under the policy with the most.
    pub max_count: f64,
    /// The settings that took effect under the affected policies.
    pub settings: Vec<Evidence>,
}

/// Lists the limits that were hit in the results of one scenario.
pub fn limits_hit(results: &Results) -> Vec<LimitHit> {
    let runs: Vec<_> = results.points.iter().map(Observations::new).collect();
    let mut hits = Vec::new();
    for (event, metric) in EVENTS {
        let (mut max_count, mut settings) = (0.0_f64, Vec::new());
        for run in &runs {
            let mut count = run.mean(metric);
            if event == LimitEvent::Rejected {
                count -= run.mean(MetricId::OverLimitTotal);
            }
            if count > 0.0 {
                max_count = max_count.max(count);
                settings.extend(find_settings(event, run));
            }
        }
        if max_count > 0.0 {
            hits.push(LimitHit {
                event,
                max_count,
                settings: unique(settings.into_iter()),
            });
        }
    }
    hits
}

/// Returns the settings behind an event. If several can cause it, each is named only if its
/// counter shows that it took effect.
fn find_settings(event: LimitEvent, run: &Observations<'_>) -> Vec<Evidence> {
    let settings = |keys: &[&str]| keys.iter().flat_map(|key| run.settings(key)).collect();
    let occurred = |id: MetricId| run.mean(id) > 0.0;
    let mut causes = Vec::new();
    match event {
        LimitEvent::ServerFull => {
            causes.extend(run.exceeded_backlogs());
            if occurred(MetricId::ShedTotal) {
                causes.extend(settings(&["servers.N.shed", "faults.N.add.shed"]));
            }
        }
        LimitEvent::OverLimit => causes.extend(run.request_limit()),
        LimitEvent::Rejected => {
            if occurred(MetricId::QueuedTotal) {
                causes.extend(run.setting("on_no_server.queue"));
            }
            if occurred(MetricId::RetriedTotal) {
                causes.extend(run.max_fails());
            }
        }
        LimitEvent::TimedOut => causes.extend(run.timeout()),
        LimitEvent::Unfinished => causes.extend(run.setting("drain")),
        LimitEvent::RetryDenied => {
            causes = settings(&["workload.retries.budget", "workload.retries.concurrency"]);
        }
        LimitEvent::HedgeDenied => causes.extend(run.setting("workload.hedge.budget")),
        LimitEvent::Panic => causes.extend(run.setting("panic_threshold")),
        // Faults cause these, and no limit does.
        LimitEvent::ConnectionRefused | LimitEvent::Lost | LimitEvent::ServerError => {}
    }
    causes
}

#[cfg(test)]
mod tests {
    use MetricId::{
        DispatchedFullTotal, Full, OverLimitTotal, QueuedTotal, Rejected, RetriedTotal, ShedTotal,
        TimedOut,
    };

    use super::*;
    use crate::analysis::test_points::{Values, point, results};

    /// Lists each event with its count and its keys.
    fn describe(hits: &[LimitHit]) -> String {
        let key = |setting: &Evidence| match setting {
            Evidence::Setting { key, .. } => format!(" {key}"),
            other => panic!("{other:?} is not a setting"),
        };
        let hits = hits.iter().map(|hit| {
            let keys: String = hit.settings.iter().map(key).collect();
            format!("{:?} {}{keys}", hit.event, hit.max_count)
        });
        hits.collect::<Vec<_>>().join("; ")
    }

    #[test]
    fn only_events_that_happened_are_reported_with_their_highest_count() {
        let points = [3.0, 0.0, 2.0].map(|n| point("", &[(Full, n), (DispatchedFullTotal, n)]));
        let hits = limits_hit(&results(points.into()));
        assert_eq!(describe(&hits), "ServerFull 3 servers.0.backlog");
    }

    #[test]
    fn a_setting_is_named_only_if_its_counter_shows_that_it_took_effect() {
        const SHEDS: &str = "servers.0.shed.queue_timeout = '1s'";
        const QUEUES: &str = "on_no_server.queue.limit = 9";
        let cases: &[(&str, Values<'_>, &str)] = &[
            ("max_requests = 9", &[(Rejected, 5.0)], "Rejected 5"),
            (
                "max_requests = 9",
                &[(Rejected, 5.0), (OverLimitTotal, 2.0)],
                "OverLimit 2 max_requests; Rejected 3",
            ),
            (
                "max_requests = 9\nmax_connections = 9\nmax_pending = 1",
                &[(Rejected, 5.0), (OverLimitTotal, 5.0)],
                "OverLimit 5 max_pending",
            ),
            (QUEUES, &[(Rejected, 5.0)], "Rejected 5"),
            (
                QUEUES,
                &[(Rejected, 5.0), (QueuedTotal, 5.0)],
                "Rejected 5 on_no_server.queue",
            ),
            ("policy = 'nginx'", &[(Rejected, 5.0)], "Rejected 5"),
            (
                "policy = 'nginx'",
                &[(Rejected, 5.0), (RetriedTotal, 1.0)],
                "Rejected 5 policy.nginx.max_fails",
            ),
            (
                "policy = { nginx.max_fails = 0 }",
                &[(Rejected, 5.0), (RetriedTotal, 1.0)],
                "Rejected 5",
            ),
            (
                SHEDS,
                &[(Full, 5.0), (ShedTotal, 5.0)],
                "ServerFull 5 servers.0.shed",
            ),
            (
                SHEDS,
                &[(Full, 5.0), (DispatchedFullTotal, 5.0)],
                "ServerFull 5 servers.0.backlog",
            ),
            (
                "policy = 'haproxy'\nworkload.timeout = '2s'",
                &[(TimedOut, 5.0)],
                "TimedOut 5 policy.haproxy.workload.timeout",
            ),
            (
                "policy = 'haproxy'\nworkload.timeout = '51s'",
                &[(TimedOut, 5.0)],
                "TimedOut 5 policy.haproxy.workload.retries.attempt_timeout",
            ),
        ];
        for &(changes, values, expected) in cases {
            let hits = limits_hit(&results(vec![point(changes, values)]));
            assert_eq!(describe(&hits), expected, "{changes}");
        }
    }
}
