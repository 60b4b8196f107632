//! What a server rejects after it was let in: by controlled delay ([`CoDel`]), or after too long a wait.

use super::server::Server;
use super::{Context, Job};
use crate::base::time::Nanos;
use crate::config::CoDel;
use crate::messages::Status;

#[derive(Clone, Copy, Debug, Default)]
pub struct Waits {
    /// The shortest wait of the present interval; `None` before the first.
    least_ns: Option<Nanos>,
    /// The interval ends with the first request after this moment.
    end_ns: Nanos,
    is_overloaded: bool,
}

impl Waits {
    /// Whether to reject a request that could start now and has waited for `wait_ns`. The first of an interval never is.
    pub fn sheds(&mut self, codel: CoDel, at_ns: Nanos, wait_ns: Nanos) -> bool {
        if let Some(least_ns) = self.least_ns
            && at_ns > self.end_ns
        {
            self.end_ns = at_ns + codel.interval_ns;
            self.is_overloaded = least_ns > codel.target_ns;
            self.least_ns = None;
        }
        let is_first = self.least_ns.is_none();
        self.least_ns = Some(
            self.least_ns
                .map_or(wait_ns, |least_ns| least_ns.min(wait_ns)),
        );
        !is_first && self.is_overloaded && wait_ns > 2 * codel.target_ns
    }
}

impl Server {
    /// CoDel: whether a request that could start now is rejected instead.
    pub(super) fn sheds(&mut self, cx: &mut Context<'_>, job: &Job) -> bool {
        let Some(codel) = cx.shedding().codel else {
            return false;
        };
        let sheds = self.waits.sheds(codel, cx.at_ns, cx.at_ns - job.arrived_ns);
        if sheds {
            self.result.shed += 1;
            cx.response(job, Status::Full);
        }
        sheds
    }

    pub(super) fn expire(&mut self, cx: &mut Context<'_>, admission: u32) {
        let found = self
            .waiting
            .binary_search_by_key(&admission, |job| job.admission);
        let Some(job) = found.ok().and_then(|at| self.waiting.remove(at)) else {
            return;
        };
        self.result.shed += 1;
        cx.response(&job, Status::Full);
        self.settle(cx, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::{Purpose, RngExt, stream};

    /// Random waits, short and long in turn, compared with a transcription of `folly::Codel::overloaded`.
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
            let mut waits = Waits::default();
            let (mut min_delay_ns, mut interval_time_ns) = (0, 0);
            let (mut reset_delay, mut overloaded) = (true, false);
            let (mut now_ns, mut most_ns) = (0, 1);
            for step in 0..500 {
                now_ns += rng.random_range(0..5);
                if rng.random_bool(0.05) {
                    most_ns = rng.random_range(1..40);
                }
                let wait_ns = rng.random_range(most_ns / 2..=most_ns);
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
                let sheds = waits.sheds(codel, now_ns, wait_ns);
                assert_eq!(sheds, expected, "seed {seed}, step {step}");
                shed += u32::from(sheds);
            }
        }
        assert!(shed > 5_000, "{shed} shed");
    }
}
