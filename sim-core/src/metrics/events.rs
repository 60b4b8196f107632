//! What was measured about each fault event of a run, and in the
//! periods between its faults.

use serde::{Deserialize, Serialize};

use crate::util::by_name::ByName;
use crate::util::time::{Nanos, seconds};

/// The measured requests of one of
/// [`Scenario::period_starts_ns`](crate::config::Scenario::period_starts_ns).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeriodResult {
    /// When the period starts. It lasts until the next one does, or the measurement window ends.
    pub start_ns: Nanos,
    /// The requests that arrived in it. One that a fault meets in flight can count for the period of
    /// that fault instead.
    pub arrived: u64,
    /// Those of them that failed.
    pub failed: u64,
    /// Their p99 latency, or `None` if none has a latency.
    pub p99_ns: Option<Nanos>,
}

/// The effects of one event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventResult {
    /// When the event happened.
    pub at_ns: Nanos,
    /// When the load balancers noticed the event.
    pub notices: Notices,
    /// The attempts that the event's servers had received at three times: the previous event at any
    /// of these servers (or the start of the run), this event, and the next such event (or the end
    /// of the measurement window).
    #[serde(with = "ByName::<Moment>")]
    pub attempts: [u64; 3],
    /// The attempts that all servers had received at the same times.
    #[serde(with = "ByName::<Moment>")]
    pub all_attempts: [u64; 3],
}

/// An index into [`EventResult::attempts`]. The order must be that of
/// [`Event::share_times_ns`](crate::config::events::Event::share_times_ns).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Moment {
    Previous,
    Current,
    Next,
}

impl EventResult {
    /// Returns the share of all attempts that went to the event's servers between their previous event
    /// and this event. It is `None` if the event has no servers, or if there were no attempts.
    pub fn share_before(&self) -> Option<f64> {
        self.share_between(Moment::Previous, Moment::Current)
    }

    /// Like [`Self::share_before`], but between this event and the next event of its servers.
    pub fn share_after(&self) -> Option<f64> {
        self.share_between(Moment::Current, Moment::Next)
    }

    fn share_between(&self, from: Moment, to: Moment) -> Option<f64> {
        let increase = |counts: [u64; 3]| counts[to as usize].saturating_sub(counts[from as usize]);
        let part = increase(self.attempts);
        let all = increase(self.all_attempts);
        (all > 0).then(|| part as f64 / all as f64)
    }
}

/// How long the load balancers took to notice the changes that an event made. There is one notice
/// for each load balancer and each machine about which it had to change its belief.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notices {
    /// The shortest time from a change to its notice.
    pub first_ns: Option<Nanos>,
    /// The longest time from a change to its notice.
    pub last_ns: Option<Nanos>,
    /// The number of notices that were still missing when the change was undone or the run ended.
    pub missed: u64,
    /// The number of notices that were still missing when their load balancer stopped.
    pub abandoned: u64,
}

impl Notices {
    /// Adds a notice that took `elapsed_ns`, or a missed one for `None`.
    pub(crate) fn record(&mut self, elapsed_ns: Option<Nanos>) {
        self.add(&Self {
            first_ns: elapsed_ns,
            last_ns: elapsed_ns,
            missed: elapsed_ns.is_none().into(),
            abandoned: 0,
        });
    }

    /// Adds the notices of `other` to these.
    pub(crate) fn add(&mut self, other: &Self) {
        self.first_ns = self.first_ns.into_iter().chain(other.first_ns).min();
        self.last_ns = self.last_ns.max(other.last_ns);
        self.missed += other.missed;
        self.abandoned += other.abandoned;
    }

    /// Returns the seconds until the first notice. They are infinite if there was none, and `None`
    /// if there was nothing to notice.
    pub fn first_noticed_s(&self) -> Option<f64> {
        let first_s = self.first_ns.map(seconds);
        first_s.or(self.known_to_all_s())
    }

    /// Returns the seconds until the last notice. They are infinite if any was missed or all were
    /// abandoned, and `None` if there was nothing to notice.
    pub fn known_to_all_s(&self) -> Option<f64> {
        if self.missed > 0 || self.abandoned > 0 && self.last_ns.is_none() {
            return Some(f64::INFINITY);
        }
        self.last_ns.map(seconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_counts_only_the_attempts_of_its_period() {
        let event = EventResult {
            attempts: [10, 60, 110],
            all_attempts: [100, 200, 400],
            ..EventResult::default()
        };
        assert_eq!(event.share_before(), Some(0.5));
        assert_eq!(event.share_after(), Some(0.25));
        assert_eq!(EventResult::default().share_after(), None);
    }
}
