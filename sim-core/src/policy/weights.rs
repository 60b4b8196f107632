//! Weights of servers, from the configuration or from their load reports.
//!
//! Source: gRFC A58 and grpc-go's `weightedroundrobin`; Envoy's `client_side_weighted_round_robin`. Both use ORCA load
//! reports: `weight = qps / (utilisation + eps / qps * error_utilization_penalty)`, what a server would serve at full
//! utilisation. Utilisation is the share of busy slots, `qps` counts completed and failed requests, `eps` the latter.
//!
//! Reports come with each successful response (the default in both systems) or with heartbeats (their out-of-band
//! reports; gossip does not pass them on). Every `update_period` weights are computed from the changes since the report
//! used last (ours: real servers choose their own period). A report without a request or without busy time is not
//! useful. For `blackout_period` after the first useful report, and `expiration_period` after the last, a server counts
//! as average: the mean with strides, the median with deadlines.

use super::members::Members;
use super::prelude::*;
use crate::messages::load_signal::Counters;

settings! {
    #[derive(Copy)]
    pub struct WeightsConfig {
        /// Where weights come from: servers.weight, or throughput over utilisation as servers report them.
        /// reported: weights follow speed, with its age.
        "weights" => are_reported: bool = false,
            Words(&[("configured", false), ("reported", true)]);
        /// With what servers report their counters, for weights = "reported". heartbeats: silent servers are
        /// heard of too, and news is older.
        "load_reports" => with_heartbeats: bool = false,
            Words(&[("answers", false), ("heartbeats", true)]);
        /// A reported weight is used so long after the first report. Longer: new servers count as average for
        /// longer.
        "blackout_period" => blackout_ns: Nanos = 10 * SECOND, TIME;
        /// A reported weight is used until the last report came longer ago than this. Shorter: silent servers
        /// count as average sooner.
        "expiration_period" => expiration_ns: Nanos = 180 * SECOND, POSITIVE_TIME;
        /// How often reported weights are worked out. Shorter: fresher weights, of fewer requests each.
        "update_period" => update_ns: Nanos = SECOND, POSITIVE_TIME;
        /// What the share of errors counts beside utilisation. 0: a server that fails fast looks fast.
        "error_utilization_penalty" => error_penalty: f64 = 1.0, at_least(0.0).to(1e6);
    }
}

impl WeightsConfig {
    pub(super) fn needs(&self) -> Needs {
        let notes = (self.are_reported && self.with_heartbeats).then_some(Notice::Heartbeats);
        let feedback = self.are_reported && !self.with_heartbeats;
        Needs {
            counters: self.are_reported,
            notes,
            feedback,
            ..Needs::default()
        }
    }
}

#[derive(Debug)]
pub struct Weights {
    pub config: WeightsConfig,
    pub members: Members,
    /// By id; 0: not usable now.
    by_id: Vec<f64>,
    reported: Vec<Reported>,
    next_update_ns: Nanos,
}

#[derive(Clone, Debug, Default)]
struct Reported {
    /// The report from which the weight was computed.
    used: Counters,
    newest: Counters,
    /// Arrival of the first useful report, and of the last.
    useful_ns: Option<(Nanos, Nanos)>,
    weight: f64,
}

impl Reported {
    fn add(&mut self, counters: Counters, at_ns: Nanos) {
        if counters > self.newest {
            self.newest = counters;
            if self.is_useful() {
                let (first_ns, _) = self.useful_ns.unwrap_or((at_ns, at_ns));
                self.useful_ns = Some((first_ns, at_ns));
            }
        }
    }

    const fn is_useful(&self) -> bool {
        let Self { used, newest, .. } = self;
        newest.busy_ns > used.busy_ns
            && (newest.completed > used.completed || newest.failed > used.failed)
    }

    /// 0 if it must not be used.
    fn weight(&mut self, config: &WeightsConfig, at_ns: Nanos) -> f64 {
        let Some((first_ns, last_ns)) = self.useful_ns else {
            return 0.0;
        };
        if self.is_useful() {
            self.weight = weight(&self.used, &self.newest, config.error_penalty);
            self.used = self.newest;
        }
        if at_ns - last_ns >= config.expiration_ns {
            self.useful_ns = None;
            return 0.0;
        }
        if at_ns - first_ns < config.blackout_ns {
            0.0
        } else {
            self.weight
        }
    }
}

/// Requests per second over utilisation, between two reports.
fn weight(from: &Counters, to: &Counters, error_penalty: f64) -> f64 {
    let failed = f64::from(to.failed - from.failed);
    let requests = f64::from(to.completed - from.completed) + failed;
    let elapsed_ns = (to.at_ns - from.at_ns) as f64;
    let slot_ns = f64::from(to.slots.max(1)) * elapsed_ns;
    let utilisation = (to.busy_ns - from.busy_ns) as f64 / slot_ns;
    let per_second = requests * 1e9 / elapsed_ns;
    per_second / (utilisation + failed / requests * error_penalty)
}

impl Weights {
    pub fn new(fleet: &Fleet, config: &WeightsConfig) -> Self {
        let servers = fleet.weights.len();
        let (by_id, reported) = if config.are_reported {
            (vec![0.0; servers], vec![Reported::default(); servers])
        } else {
            (fleet.weights.to_vec(), Vec::new())
        };
        let members = Members::default();
        Self {
            config: *config,
            members,
            by_id,
            reported,
            next_update_ns: 0,
        }
    }

    /// The weight at a position of `members`; 0 if none is usable.
    pub fn at(&self, position: u32) -> f64 {
        self.by_id[self.members.server(position) as usize]
    }

    pub fn on_note(&mut self, note: &SignalMessage, at_ns: Nanos) {
        if let Some(reported) = self.reported.get_mut(note.server as usize) {
            reported.add(note.counters, at_ns);
        }
    }

    /// Updates the list of servers, and reported weights when it is time; true if something may have changed.
    #[inline]
    pub fn update(&mut self, candidates: &Candidates<'_>) -> bool {
        let are_new = self.members.has_changed(candidates);
        let is_time =
            self.config.are_reported && (are_new || candidates.at_ns() >= self.next_update_ns);
        if is_time {
            let at_ns = candidates.at_ns();
            self.next_update_ns = at_ns + self.config.update_ns;
            for server in candidates.servers() {
                let server = server as usize;
                self.by_id[server] = self.reported[server].weight(&self.config, at_ns);
            }
        }
        are_new || is_time
    }

    /// Gives servers without a usable weight the median of the others, or all of them the same.
    pub fn fill_with_median(&mut self) {
        let Self { members, by_id, .. } = self;
        let all = members.iter().map(|server| by_id[server as usize]);
        let mut known: Vec<f64> = all.filter(|&weight| weight > 0.0).collect();
        known.sort_by(f64::total_cmp);
        let median = known.get(known.len() / 2).copied().unwrap_or(1.0);
        for server in members.iter() {
            let weight = &mut by_id[server as usize];
            *weight = if *weight > 0.0 { *weight } else { median };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::tests::{candidates, view};

    fn weights(by_id: Vec<f64>) -> Weights {
        let config = WeightsConfig {
            are_reported: true,
            ..WeightsConfig::default()
        };
        let reported = vec![Reported::default(); by_id.len()];
        Weights {
            config,
            members: Members::default(),
            by_id,
            reported,
            next_update_ns: 0,
        }
    }

    /// Of a server with two slots.
    fn counters(second: u64, completed: u32, failed: u32, busy: u64) -> Counters {
        let (at_ns, busy_ns) = (second * SECOND, busy * SECOND);
        Counters {
            at_ns,
            completed,
            failed,
            busy_ns,
            slots: 2,
        }
    }

    #[test]
    fn a_reported_weight_has_a_blackout_and_expires() {
        let view = view(1, 6);
        let mut weights = weights(vec![0.0]);
        // Arrival of a report [s], its counters, and the weights used at some seconds.
        for (second, counters, expected) in [
            (5, counters(5, 0, 0, 1), &[(16, 0.0)][..]), // Without a request: not useful.
            // 40 requests took 2 s of busy time: 20 per second and slot, two slots.
            (20, counters(20, 40, 0, 2), &[(29, 0.0), (30, 40.0)]),
            (31, counters(15, 39, 0, 1), &[(31, 40.0)]), // Late: ignored.
            (33, counters(32, 50, 0, 3), &[(33, 20.0)]),
            (60, counters(60, 50, 0, 3), &[(212, 20.0), (213, 0.0)]),
            (215, counters(215, 60, 0, 4), &[(224, 0.0), (225, 20.0)]),
        ] {
            weights.on_note(
                &SignalMessage {
                    counters,
                    ..SignalMessage::default()
                },
                second * SECOND,
            );
            for &(second, expected) in expected {
                assert!(weights.update(&candidates(&view, second * SECOND, None)));
                assert!(
                    (weights.at(0) - expected).abs() < 1e-9,
                    "{second}: {weights:?}"
                );
            }
        }
    }

    #[test]
    fn servers_without_weight_get_the_median() {
        for (known, expected) in [
            ([0.0; 5], [1.0; 5]),
            ([0.0, 8.0, 2.0, 3.0, 0.0], [3.0, 8.0, 2.0, 3.0, 3.0]),
        ] {
            let mut weights = weights(known.to_vec());
            assert!(
                weights
                    .members
                    .has_changed(&candidates(&view(5, 1), 0, None))
            );
            weights.fill_with_median();
            assert_eq!(weights.by_id, expected);
        }
    }
}
