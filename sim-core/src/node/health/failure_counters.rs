//! The limits of outlier detection that a single failure can reach: consecutive failures, failures
//! within a window, and consecutive gateway failures.

use std::collections::VecDeque;

use crate::config::OutlierDetection;
use crate::model::failure::FailureKind;
use crate::util::ids::ServerId;
use crate::util::time::Nanos;

/// The recent failures of each server, as one node has seen them.
#[derive(Clone, Debug)]
pub(super) struct FailureCounters {
    config: OutlierDetection,
    streaks: Vec<Streaks>,
    /// For each server, the times of its latest counted failures, oldest first. Empty unless
    /// failures are counted within a window.
    recent_ns: Vec<VecDeque<Nanos>>,
}

/// The numbers of consecutive failures of one server.
#[derive(Clone, Copy, Debug, Default)]
struct Streaks {
    /// Failures of the kinds in `on`.
    listed: u32,
    /// Failures other than application errors.
    gateway: u32,
}

/// Extends or ends a streak, and returns whether it has reached `limit`. A limit of 0 is never
/// reached. As in Envoy and HAProxy, the streak restarts at the limit, whatever happens next.
const fn advance(streak: &mut u32, is_failure: bool, limit: u32) -> bool {
    *streak = if is_failure && limit > 0 {
        *streak + 1
    } else {
        0
    };
    let is_at_limit = limit > 0 && *streak >= limit;
    if is_at_limit {
        *streak = 0;
    }
    is_at_limit
}

impl FailureCounters {
    /// Creates the counters of `servers` servers without failures.
    pub(super) fn new(config: &OutlierDetection, servers: u32) -> Self {
        let windows = config.window_ns.map_or(0, |_| servers as usize);
        Self {
            config: *config,
            streaks: vec![Streaks::default(); servers as usize],
            recent_ns: vec![VecDeque::new(); windows],
        }
    }

    /// Returns whether failures of this kind count toward a limit.
    pub(super) const fn counts(&self, kind: FailureKind) -> bool {
        self.config.on.contains(kind)
            || self.config.consecutive_gateway_failures > 0 && !matches!(kind, FailureKind::Failed)
    }

    /// Counts an attempt that ended at `at_ns`. `failure` is `None` for a success.
    ///
    /// If the server reaches a limit, returns the time from which its ejection is measured. That is
    /// `at_ns` for a streak, and the time of the oldest failure for a window.
    #[inline]
    pub(super) fn record(
        &mut self,
        server: ServerId,
        failure: Option<FailureKind>,
        at_ns: Nanos,
    ) -> Option<Nanos> {
        let config = &self.config;
        let streaks = &mut self.streaks[server];
        let Some(kind) = failure else {
            *streaks = Streaks::default();
            return None;
        };

        let is_gateway_failure = kind != FailureKind::Failed;
        let gateway_limit = config.consecutive_gateway_failures;
        let is_at_gateway_limit = advance(&mut streaks.gateway, is_gateway_failure, gateway_limit);

        let is_listed = config.on.contains(kind);
        let listed_limit_ns = match config.window_ns {
            Some(window_ns) if is_listed => self.record_in_window(server, at_ns, window_ns),
            Some(_) => None,
            // Unless it is listed, a rejection by a full server neither extends nor ends the streak.
            None if !is_listed && kind == FailureKind::Full => None,
            None => {
                let is_at_limit =
                    advance(&mut streaks.listed, is_listed, config.consecutive_failures);
                is_at_limit.then_some(at_ns)
            }
        };

        if is_at_gateway_limit {
            Some(at_ns)
        } else {
            listed_limit_ns
        }
    }

    /// Adds a failure to the window of a server. If the window holds as many failures as the limit,
    /// returns the time of the oldest of them.
    fn record_in_window(
        &mut self,
        server: ServerId,
        at_ns: Nanos,
        window_ns: Nanos,
    ) -> Option<Nanos> {
        let limit = self.config.consecutive_failures as usize;
        let recent_ns = &mut self.recent_ns[server];
        recent_ns.push_back(at_ns);
        while let Some(&oldest_ns) = recent_ns.front()
            && (recent_ns.len() > limit || at_ns - oldest_ns >= window_ns)
        {
            recent_ns.pop_front();
        }
        recent_ns
            .front()
            .copied()
            .filter(|_| recent_ns.len() == limit)
    }

    /// Resets the consecutive failures of a server. Failures in a window remain until they expire.
    pub(super) fn end_streaks(&mut self, server: ServerId) {
        self.streaks[server] = Streaks::default();
    }

    /// Forgets all failures.
    pub(super) fn reset(&mut self) {
        self.streaks.fill(Streaks::default());
        self.recent_ns.iter_mut().for_each(VecDeque::clear);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::base_scenario_with;

    /// One attempt ends per nanosecond. `+` is a success, `a` an application error, `g` a gateway
    /// error, `r` a refused connection and `f` a full server. Where a limit is reached, `expected`
    /// has the time from which the ejection is measured.
    #[test]
    fn limits_count_only_their_kinds_of_failures() {
        for (settings, outcomes, expected) in [
            ("consecutive_failures = 3", "ag+agfr", "......6"),
            ("consecutive_failures = 2, on = ['full']", "fafff", "...3."),
            (
                "consecutive_failures = 2, on = ['refused']",
                "rarfr",
                "....4",
            ),
            ("consecutive_failures = 0", "aaaaaa", "......"),
            (
                "consecutive_failures = 0, consecutive_gateway_failures = 3",
                "ggagrf",
                ".....5",
            ),
            (
                "consecutive_failures = 4, consecutive_gateway_failures = 2",
                "gaga+gg",
                "...3..6",
            ),
            (
                "consecutive_failures = 2, window = '3ns'",
                "a++a+aa",
                ".....35",
            ),
            (
                "consecutive_failures = 1, window = '3ns', on = ['refused']",
                "agr",
                "..2",
            ),
            ("consecutive_failures = 0, window = '3ns'", "aaa", "..."),
        ] {
            let scenario = base_scenario_with(&format!("outlier_detection = {{ {settings} }}"));
            let config = scenario.health.outlier_detection.expect("given");
            let mut counters = FailureCounters::new(&config, 1);

            let record = |(at_ns, outcome)| {
                let failure = match outcome {
                    'a' => Some(FailureKind::Failed),
                    'g' => Some(FailureKind::GatewayError),
                    'r' => Some(FailureKind::Refused),
                    'f' => Some(FailureKind::Full),
                    _ => None,
                };
                let tripped_ns = counters.record(ServerId(0), failure, at_ns);
                tripped_ns.map_or_else(|| ".".to_owned(), |ns| ns.to_string())
            };
            let actual: String = (0..).zip(outcomes.chars()).map(record).collect();
            assert_eq!(actual, expected, "{settings}");
        }
    }
}
