//! Load shedding from the queue: controlled delay ([`CoDel`]) and queue timeouts.

use super::server::EventServer;
use super::{Context, Job};
use crate::config::CoDel;
use crate::messages::Status;
use crate::util::time::Nanos;

/// The state of the CoDel algorithm, as Facebook's `folly::Codel` implements it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CoDelState {
    /// The shortest queue wait in the current interval, or `None` before the first.
    min_wait_ns: Option<Nanos>,
    /// The interval ends with the first attempt after this time.
    end_ns: Nanos,
    /// Whether the shortest wait in the previous interval exceeded the target.
    is_overloaded: bool,
}

impl CoDelState {
    /// Records the wait of an attempt that could start now, and returns whether to shed it. The
    /// first attempt of an interval is never shed.
    pub(crate) fn should_shed(&mut self, codel: CoDel, at_ns: Nanos, wait_ns: Nanos) -> bool {
        if let Some(min_wait_ns) = self.min_wait_ns
            && at_ns > self.end_ns
        {
            self.end_ns = at_ns + codel.interval_ns;
            self.is_overloaded = min_wait_ns > codel.target_ns;
            self.min_wait_ns = None;
        }
        let is_first = self.min_wait_ns.is_none();
        self.min_wait_ns = Some(
            self.min_wait_ns
                .map_or(wait_ns, |min_wait_ns| min_wait_ns.min(wait_ns)),
        );
        !is_first && self.is_overloaded && wait_ns > 2 * codel.target_ns
    }
}

impl EventServer {
    /// Sheds an attempt that could start now if CoDel says so. Returns whether it was shed.
    pub(super) fn try_shed(&mut self, cx: &mut Context<'_>, job: &Job) -> bool {
        let Some(codel) = cx.shedding().codel else {
            return false;
        };
        let sheds = self
            .process
            .codel
            .should_shed(codel, cx.at_ns, cx.at_ns - job.arrived_ns);
        if sheds {
            self.result.shed += 1;
            self.respond_with_error(cx, job, Status::Full);
        }
        sheds
    }

    /// Sheds an attempt at its queue timeout, if it is still queued.
    pub(super) fn expire(&mut self, cx: &mut Context<'_>, admission: u32) {
        let position = self
            .waiting
            .binary_search_by_key(&admission, |job| job.admission);
        let Some(job) = position.ok().and_then(|at| self.waiting.remove(at)) else {
            return;
        };
        self.result.shed += 1;
        self.respond_with_error(cx, &job, Status::Full);
        self.after_change(cx, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::rng::{Purpose, RngExt, stream};

    /// Compares alternating short and long waits with a transcription of
    /// `folly::Codel::overloaded`.
    #[test]
    fn the_rule_is_that_of_folly() {
        let mut shed = 0;
        for seed in 0..100 {
            let mut rng = stream(seed, 0, Purpose::Policy, 0);
            let target_ns = rng.random_range(1..6);
            let codel = CoDel {
                target_ns,
                interval_ns: target_ns + rng.random_range(1..30),
            };
            let mut state = CoDelState::default();

            let mut min_delay_ns = 0;
            let mut interval_time_ns = 0;
            let mut reset_delay = true;
            let mut overloaded = false;
            let mut now_ns = 0;
            let mut max_wait_ns = 1;

            for step in 0..500 {
                now_ns += rng.random_range(0..5);
                if rng.random_bool(0.05) {
                    max_wait_ns = rng.random_range(1..40);
                }
                let wait_ns = rng.random_range(max_wait_ns / 2..=max_wait_ns);

                if now_ns > interval_time_ns && !reset_delay {
                    reset_delay = true;
                    interval_time_ns = now_ns + codel.interval_ns;
                    overloaded = min_delay_ns > codel.target_ns;
                }
                let expected = !reset_delay && overloaded && wait_ns > 2 * codel.target_ns;
                min_delay_ns = if reset_delay {
                    wait_ns
                } else {
                    wait_ns.min(min_delay_ns)
                };
                reset_delay = false;

                let sheds = state.should_shed(codel, now_ns, wait_ns);
                assert_eq!(sheds, expected, "seed {seed}, step {step}");
                shed += u32::from(sheds);
            }
        }
        assert!(shed > 5_000, "{shed} shed");
    }
}
