//! Prequal: probes random servers after each request, and selects from a small pool of probe
//! responses.
//!
//! A probe response contains the server's requests in flight (RIF, in service and queued) and its
//! recent latency at about that RIF.
//!
//! * **Probes.** Each request triggers `probes` probes to distinct random available servers.
//!   Fractions accumulate.
//! * **Selection.** A response is *hot* if its RIF is at least the `hot_quantile` of the last 128
//!   responses. With a quantile of 1, none is hot. The cold response with the lowest latency
//!   wins, or else the hot one with the lowest RIF. Ties go to the lower value of the other metric,
//!   then to the older response. With fewer than two responses from eligible servers, the choice is
//!   random. Sending a request adds 1 to the RIF and counts as one use of the response.
//! * **Pool.** It holds at most `pool` responses. A response is removed if it is the oldest in an
//!   overflowing pool, is older than `max_age`, or has been used `b` times. Here `b = max(1, (1 +
//!   delta) / ((1 - pool / servers) * probes - removals))`, randomly rounded, or unlimited if the
//!   divisor is not positive. Each request also removes `removals` responses, alternating between
//!   the oldest and the worst: the hot one with the highest RIF, or the slowest if none is hot.
//!
//! An RIF that equals the quantile is hot, as in section 5.3 of the paper. Section 4 counts only a
//! higher RIF as hot.
//!
//! Cost: O(pool) per selection, and up to 128 steps per probe response.
//!
//! Source: Wydrowski, Kleinberg, Rumble and Archer, 2024.
//! `docs/reference/policies.md` lists the deviations from the source.

use crate::policy::common::sorted_window::SortedWindow;
use crate::policy::prelude::*;
use crate::util::rng::split;

/// Number of recent probe responses from which the hot quantile is computed.
const RIF_WINDOW: usize = 128;

settings! {
    /// Settings of the `prequal` policy (Wydrowski et al., 2024).
    pub struct PrequalConfig {
        /// Maximum number of probe responses that a load balancer keeps. A larger pool holds older
        /// responses.
        "pool" => pool: u32 = 16, count(2..=1_000);
        /// Number of probes sent per request. Fractions accumulate across requests.
        "probes" => probes: f64 = 3.0, at_least(0.0).to(100.0);
        /// Number of probe responses removed per request, alternating between the oldest and the
        /// worst. Fractions accumulate. With 0, slow servers fill the pool.
        "removals" => removals: f64 = 1.0, at_least(0.0).to(100.0);
        /// Age at which a probe response is discarded.
        "max_age" => max_age_ns: Nanos = SECOND, POSITIVE_TIME;
        /// Quantile of recently probed in-flight counts at or above which a server is hot. With 0, only
        /// in-flight requests decide; with 1, only latency.
        "hot_quantile" => hot_quantile: f64 = 0.840_896_415_253_714_6, at_least(0.0).to(1.0).with_unit("share");
        /// Slack in the reuse limit of a probe response. A higher value makes an empty pool, and
        /// thus a random choice, rarer, but uses staler responses.
        "delta" => delta: f64 = 1.0, at_least(0.0).to(100.0);
        /// Skip servers whose estimated load has reached their capacity.
        "capacity_gate" => capacity_gate: Gate = Gate::Off, CapacityGate;
    }
}

impl PrequalConfig {
    /// Returns how often a probe response may be used, which can be infinite.
    fn uses(&self, servers: u32) -> f64 {
        let share_outside_pool = 1.0 - f64::from(self.pool) / f64::from(servers);
        let surplus = share_outside_pool * self.probes - self.removals;
        if surplus > 0.0 {
            ((1.0 + self.delta) / surplus).max(1.0)
        } else {
            f64::INFINITY
        }
    }
}

impl Parameters for PrequalConfig {
    fn requirements(&self) -> Requirements {
        Requirements {
            probes: true,
            ..Requirements::default()
        }
    }

    fn build(&self, context: &PolicyContext, _: NodeId, stream: &mut SimRng) -> PolicyState {
        boxed(Prequal::new(self.clone(), context.initial_servers, stream))
    }
}

#[derive(Debug)]
struct Prequal {
    config: PrequalConfig,
    /// The size of the fleet at the last selection.
    servers: u32,
    /// Random numbers for rounding how often a response may be used.
    rounding: SimRng,
    /// The probe responses, oldest first.
    pool: Vec<ProbeResponse>,
    /// The RIF values of the most recent probe responses.
    recent_rifs: SortedWindow<u32>,
    /// The accumulated fraction of a probe.
    probes_due: f64,
    /// The accumulated fraction of a removal.
    removals_due: f64,
    /// Whether the next removal takes the worst response instead of the oldest.
    removes_worst: bool,
}

/// An entry of the pool.
#[derive(Clone, Copy, Debug, PartialEq)]
struct ProbeResponse {
    server: ServerId,
    rif: u32,
    latency_ns: f32,
    arrived_ns: Nanos,
    uses_left: u32,
}

impl Prequal {
    fn new(config: PrequalConfig, servers: u32, stream: &mut SimRng) -> Self {
        Self {
            servers,
            config,
            rounding: split(stream),
            pool: Vec::new(),
            recent_rifs: SortedWindow::new(RIF_WINDOW),
            probes_due: 0.0,
            removals_due: 0.0,
            removes_worst: false,
        }
    }

    /// Returns the lowest RIF that is hot, or `None` if no RIF is hot.
    fn min_hot_rif(&self) -> Option<u32> {
        let rifs = self.recent_rifs.sorted();
        let rank = (self.config.hot_quantile * rifs.len() as f64) as usize;
        rifs.get(rank).copied()
    }

    /// Returns a sort key for responses. Lower is better, and all cold responses precede all hot
    /// ones.
    fn rank(&self) -> impl Fn(&ProbeResponse) -> u64 + use<> {
        let min_hot_rif = self.min_hot_rif();
        move |response| {
            let is_hot = min_hot_rif.is_some_and(|min_rif| response.rif >= min_rif);
            // The bits of a non-negative `f32` sort like its value and fit into 31 bits.
            let rif = u64::from(response.rif);
            let latency = u64::from(response.latency_ns.to_bits());
            if is_hot {
                1 << 63 | rif << 31 | latency
            } else {
                latency << 32 | rif
            }
        }
    }

    fn remove_expired(&mut self, at_ns: Nanos) {
        let is_old =
            |response: &ProbeResponse| at_ns - response.arrived_ns > self.config.max_age_ns;
        if self.pool.first().is_some_and(is_old) {
            let old = self.pool.partition_point(is_old);
            self.pool.drain(..old);
        }
    }
}

impl Policy for Prequal {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        self.servers = candidates.fleet_size();
        self.remove_expired(candidates.at_ns());
        let gate = self.config.capacity_gate;
        let rank = self.rank();

        let mut best_rank = u64::MAX;
        let mut best_server = ServerId::default();
        let mut eligible_count = 0;
        for response in &self.pool {
            if candidates.is_eligible(response.server, gate) {
                eligible_count += 1;
                let rank = rank(response);
                // The pool is in order of arrival, so the older response wins a tie.
                if rank < best_rank {
                    best_rank = rank;
                    best_server = response.server;
                }
            }
        }

        // A single response leaves nothing to compare.
        if eligible_count < 2 {
            return candidates.draw_eligible(gate, stream);
        }
        Some(best_server)
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, _: Nanos) {
        let Some(index) = self
            .pool
            .iter()
            .position(|response| response.server == server)
        else {
            return;
        };
        let response = &mut self.pool[index];
        response.rif += 1;
        response.uses_left -= 1;
        if response.uses_left == 0 {
            self.pool.remove(index);
        }
    }

    /// Adds the response to a probe to the pool, which holds at most one response per server, oldest
    /// first. RIF stands for requests in flight.
    fn on_load_signal(&mut self, signal: &SignalMessage, at_ns: Nanos) {
        if signal.kind != SignalKind::Probe {
            return;
        }

        self.remove_expired(at_ns);
        self.recent_rifs.add(signal.load);

        // The response replaces the server's previous response, or the oldest in a full pool.
        let previous = self
            .pool
            .iter()
            .position(|response| response.server == signal.server);
        let is_full = self.pool.len() == self.config.pool as usize;
        if let Some(index) = previous {
            self.pool.remove(index);
        } else if is_full {
            self.pool.remove(0);
        }

        // Rounding at random keeps the mean number of uses exact.
        let uses = self.config.uses(self.servers);
        let mut uses_left = uses as u32;
        if uses_left < u32::MAX {
            uses_left += u32::from(self.rounding.random_bool(uses.fract()));
        }

        self.pool.push(ProbeResponse {
            server: signal.server,
            rif: signal.load,
            latency_ns: signal.latency_ns,
            arrived_ns: at_ns,
            uses_left,
        });
    }

    fn select_probe_targets(
        &mut self,
        candidates: &Candidates<'_>,
        stream: &mut SimRng,
        targets: &mut Vec<ServerId>,
    ) {
        self.removals_due += self.config.removals;
        while self.removals_due >= 1.0 {
            self.removals_due -= 1.0;
            let index = if self.removes_worst {
                let rank = self.rank();
                (0..self.pool.len()).max_by_key(|&index| rank(&self.pool[index]))
            } else {
                (0..self.pool.len()).next()
            };
            if let Some(index) = index {
                self.pool.remove(index);
            }
            self.removes_worst = !self.removes_worst;
        }
        self.probes_due += self.config.probes;
        while self.probes_due >= 1.0 {
            self.probes_due -= 1.0;
            targets.extend(candidates.draw_other(Gate::Off, targets, stream));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::tests::{candidates, view};
    use crate::util::rng::{Purpose, stream};
    use proptest::prelude::*;

    /// Returns a policy for 100 servers that has received these (server, RIF, latency, time)
    /// responses.
    fn policy(config: PrequalConfig, responses: &[(u32, u32, f32, Nanos)]) -> Prequal {
        let mut policy = Prequal::new(config, 100, &mut stream(1, 0, Purpose::Policy, 0));
        for &(server, load, latency_ns, at_ns) in responses {
            let signal = SignalMessage {
                server: ServerId(server),
                load,
                latency_ns,
                ..SignalMessage::default()
            };
            policy.on_load_signal(&signal, at_ns);
        }
        policy
    }

    fn servers(policy: &Prequal) -> Vec<u32> {
        policy
            .pool
            .iter()
            .map(|response| response.server.0)
            .collect()
    }

    fn choose(policy: &mut Prequal, at_ns: Nanos, seed: u64) -> u32 {
        let mut s = stream(seed, 0, Purpose::Policy, 1);
        policy
            .choose(&candidates(&view(100, 1), at_ns, None), &mut s)
            .unwrap()
            .0
    }

    fn after_request(policy: &mut Prequal) -> Vec<ServerId> {
        let mut targets = Vec::new();
        let mut s = stream(1, 0, Purpose::Policy, 2);
        policy.select_probe_targets(&candidates(&view(100, 1), 0, None), &mut s, &mut targets);
        targets
    }

    #[test]
    fn reuse_is_as_published() {
        // The cases: 2 / (0.84 * 3 - 1); a result below 1; no surplus of probes; fewer servers than
        // the pool size.
        for (probes, servers, expected) in [
            (3.0, 100, 2.0 / 1.52),
            (5.0, 100, 1.0),
            (1.0, 100, f64::INFINITY),
            (3.0, 10, f64::INFINITY),
        ] {
            let uses = PrequalConfig {
                probes,
                ..PrequalConfig::default()
            }
            .uses(servers);
            assert!(
                (uses - expected).abs() < 1e-12 || uses.total_cmp(&expected).is_eq(),
                "{uses}"
            );
        }
    }

    #[test]
    fn responses_leave_the_pool() {
        let config = PrequalConfig {
            pool: 3,
            max_age_ns: 10,
            ..PrequalConfig::default()
        };
        let responses = [(0, 0), (1, 0), (2, 5), (1, 5), (7, 6)];
        let mut policy_of_3 = policy(config, &responses.map(|(server, at)| (server, 1, 0.0, at)));
        for (at_ns, expected) in [(15, &[2, 1, 7][..]), (16, &[7])] {
            choose(&mut policy_of_3, at_ns, 1);
            assert_eq!(servers(&policy_of_3), expected);
        }

        // This `delta` allows exactly 2 uses.
        let config = PrequalConfig {
            delta: 2.04,
            ..PrequalConfig::default()
        };
        let mut used = policy(config, &[(4, 7, 0.0, 0)]);
        for (server, left) in [(4, Some((8, 1))), (5, Some((8, 1))), (4, None)] {
            used.on_send(ServerId(server), &ServerState::default(), 0);
            assert_eq!(
                used.pool
                    .first()
                    .map(|response| (response.rif, response.uses_left)),
                left
            );
        }

        // Removals take the oldest, the worst, and the oldest again. The worst is the hot response
        // with the highest RIF, or the slowest if none is hot.
        let responses = [
            (0, 1, 5.0, 0),
            (1, 9, 1.0, 0),
            (2, 1, 8.0, 0),
            (3, 7, 9.0, 0),
        ];
        for (hot_quantile, expected) in [
            (0.5, [&[1, 2, 3][..], &[2, 3], &[3]]),
            (1.0, [&[1, 2, 3], &[1, 2], &[2]]),
        ] {
            let config = PrequalConfig {
                hot_quantile,
                ..PrequalConfig::default()
            };
            let mut policy = policy(config, &responses);
            for expected in expected {
                after_request(&mut policy);
                assert_eq!(servers(&policy), expected);
            }
        }
    }

    #[test]
    fn the_fastest_cold_server_is_selected_otherwise_the_least_loaded_hot_one() {
        let responses = [
            (0, 1, 5.0, 0),
            (1, 2, 3.0, 0),
            (2, 8, 1.0, 0),
            (3, 9, 2.0, 0),
        ];
        for (hot_quantile, best) in [(0.0, 0), (0.25, 0), (0.5, 1), (0.75, 2), (1.0, 2)] {
            let config = PrequalConfig {
                hot_quantile,
                ..PrequalConfig::default()
            };
            assert_eq!(
                choose(&mut policy(config, &responses), 0, 1),
                best,
                "{hot_quantile}"
            );
        }
        // With a single response, the choice is random.
        let mut policy = policy(PrequalConfig::default(), &responses[..1]);
        assert!((0..50).any(|seed| choose(&mut policy, 0, seed) != 0));
    }

    /// The three fast servers have the same RIF. It is the quantile from 0.25 on, so they are all hot.
    #[test]
    fn a_tie_with_the_quantile_is_hot() {
        let responses = [
            (0, 1, 9.0, 0),
            (1, 4, 1.0, 0),
            (2, 4, 2.0, 0),
            (3, 4, 3.0, 0),
        ];
        for (hot_quantile, best) in [(0.25, 0), (0.5, 0), (0.99, 0), (1.0, 1)] {
            let config = PrequalConfig {
                hot_quantile,
                ..PrequalConfig::default()
            };
            let selected = choose(&mut policy(config, &responses), 0, 1);
            assert_eq!(selected, best, "{hot_quantile}");
        }
    }

    proptest! {
        /// Compares the incremental quantile with one computed by sorting.
        #[test]
        fn hot_is_relative_to_the_last_responses(
            rifs in proptest::collection::vec(0_u32..30, 1..400),
            hot_quantile in 0.0_f64..=1.0,
        ) {
            let responses: Vec<_> = rifs.iter().map(|&rif| (0, rif, 0.0, 0)).collect();
            let config = PrequalConfig { hot_quantile, ..PrequalConfig::default() };
            let mut last: Vec<u32> = rifs.iter().rev().take(RIF_WINDOW).copied().collect();
            last.sort_unstable();
            let rank = (hot_quantile * last.len() as f64).floor() as usize;
            let expected = (rank < last.len()).then(|| last[rank]);
            prop_assert_eq!(policy(config, &responses).min_hot_rif(), expected);
        }
    }
}
