//! The events of a scenario and their effects under each policy, as means over the replications.

use lbsim_runner::results::Point;
use sim_core::config::Model;
use sim_core::config::events::Event;
use sim_core::model::events::EventResult;

/// The start and the end of a single fault say no more than the error rate of the run does.
const MIN_COMPARED_EVENTS: usize = 3;

/// One event, and what it did under each policy.
#[derive(Clone, Debug, PartialEq)]
pub struct EventReport {
    /// The service in which it happens, numbered as for [`Model::service`].
    pub service: usize,
    /// The event.
    pub event: Event,
    /// Its effects, in the order of the policies.
    pub effects: Vec<Effect>,
}

/// The effects of an event under one policy. A time is infinite if it is in any replication, and
/// `None` if the load balancers had nothing to notice.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Effect {
    /// Seconds until the first load balancer noticed.
    pub first_noticed_s: Option<f64>,
    /// Seconds until all load balancers knew.
    pub known_to_all_s: Option<f64>,
    /// The share of the attempts that went to the affected servers before and after the event. It
    /// is given only if a fault hit some of the servers and no load balancer marked them as down.
    pub shares: Option<(f64, f64)>,
    /// Failed requests per run. `None` if they count for a simultaneous event.
    pub failed: Option<f64>,
}

/// Returns the events of all services in time order. `points` are the policies of one scenario.
pub fn report(points: &[Point]) -> Vec<EventReport> {
    let front: &Model = &points[0].scenario;
    let mut reports = Vec::new();
    for service in 0..=front.dependencies.len() {
        let events = front.service(service).events();
        for (index, event) in events.iter().enumerate() {
            let is_simultaneous = index > 0 && events[index - 1].at_ns == event.at_ns;
            let effect = |point: &Point| {
                let runs = point.details().map(|run| match service.checked_sub(1) {
                    None => run.events[index],
                    Some(dependency) => run.dependencies[dependency].events[index],
                });
                Effect::new(event, &runs.collect::<Vec<_>>(), is_simultaneous)
            };
            reports.push(EventReport {
                service,
                event: event.clone(),
                effects: points.iter().map(effect).collect(),
            });
        }
    }
    reports.sort_by_key(|report| report.event.at_ns);
    reports
}

/// Returns the position of the policy that alone has the fewest failed requests in more than half of
/// `reports`, and the number of those events. There is none among fewer than three events.
pub fn find_most_reliable(reports: &[EventReport]) -> Option<(usize, usize)> {
    let policy_count = reports.get(MIN_COMPARED_EVENTS - 1)?.effects.len();
    let wins = |policy: usize| {
        let is_fewest = |report: &&EventReport| {
            let mut others = report.effects.iter().enumerate();
            others.all(|(other, it)| other == policy || report.effects[policy].failed < it.failed)
        };
        (policy, reports.iter().filter(is_fewest).count())
    };
    let mut all = (0..policy_count).map(wins);
    all.find(|(_, count)| policy_count > 1 && 2 * count > reports.len())
}

impl Effect {
    fn new(event: &Event, runs: &[EventResult], is_simultaneous: bool) -> Self {
        let mean = |value: fn(&EventResult) -> Option<f64>| {
            let values: Vec<f64> = runs.iter().filter_map(value).collect();
            (!values.is_empty()).then(|| values.iter().sum::<f64>() / values.len() as f64)
        };
        let mut effect = Self {
            first_noticed_s: mean(|run| run.notices.first_noticed_s()),
            known_to_all_s: mean(|run| run.notices.known_to_all_s()),
            ..Self::default()
        };
        if !event.is_up() && effect.first_noticed_s.is_none_or(f64::is_infinite) {
            let shares = mean(|run| run.shares()[0]).zip(mean(|run| run.shares()[1]));
            effect.shares = shares.filter(|(before, after)| before.min(*after) < 1.0);
        }
        if !is_simultaneous {
            effect.failed = mean(|run| Some(run.failed as f64));
        }
        effect
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::test_points::scenario;

    #[test]
    fn a_policy_is_the_most_reliable_if_it_wins_more_than_half_of_several_events() {
        let scenario = scenario("faults = [{ at = '1s', crash.servers = '0..1' }]");
        let report = |failed: &[f64; 2]| EventReport {
            service: 0,
            event: scenario.events()[0].clone(),
            effects: Vec::from(failed.map(|failed| Effect {
                failed: Some(failed),
                ..Effect::default()
            })),
        };
        let [win, tie] = [[2.0, 1.0], [1.0, 1.0]];
        for (events, expected) in [
            (&[win, win][..], None),
            (&[win, win, tie], Some((1, 2))),
            (&[win, win, tie, tie], None),
        ] {
            let reports: Vec<_> = events.iter().map(report).collect();
            assert_eq!(find_most_reliable(&reports), expected);
        }
    }
}
