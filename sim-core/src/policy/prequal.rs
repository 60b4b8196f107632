//! Prequal: probes random servers after each request and selects from a small pool of their responses. O(pool) per
//! selection, O(128) per response.
//!
//! Source: Wydrowski, Kleinberg, Rumble, Archer, "Load is not what you should balance: Introducing Prequal", NSDI 2024,
//! asynchronous mode; what is marked (ours) is not in it. A response to a probe has the requests in flight (RIF, in
//! service and waiting) and the recent latency at about that RIF. The latency of an idle server decays
//! (`heartbeat.latency_decay`, ours), otherwise a server with a few slow responses would never get a request again.
//!
//! * **Pool.** At most `pool` responses, one per server: the newer replaces the older (ours). Removed are the oldest
//!   when the pool overflows, those older than `max_age`, and those used `b` times, where `b` is rounded at random to
//!   an adjacent whole number: `b = max(1, (1 + delta) / ((1 - pool / servers) probes - removals))`, without limit
//!   where that is not positive. After each request `removals` responses are removed, in turn the oldest and the worst:
//!   the hot one with the highest RIF, or the slowest if none is hot.
//! * **Selection.** A response is hot if its RIF is above the value of rank `floor(hot_quantile 128)` in the last 128
//!   responses; with rank 0 all are hot. Of the eligible servers: the cold one with the lowest latency, otherwise the
//!   hot one with the lowest RIF. Ties: the lower of the other number, then the older response. With fewer than two
//!   responses of eligible servers: a random server. Each request sent adds 1 to the RIF and counts as a use.
//! * **Probes.** `probes` per request, to different random available servers; fractions add up.
//!
//! Near the capacity limit, with some servers slowed, the default is worse than two choices; lower quantiles last
//! longer.

use super::prelude::*;
use crate::base::rng::split;
use crate::base::sorted_window::SortedWindow;

/// Responses that decide which RIF is hot.
const RECENT: usize = 128;

settings! {
    pub struct PrequalConfig {
        /// Most answers to probes that a node keeps. More: older answers.
        "pool" => pool: u32 = 16, count(2..=1_000);
        /// Servers a node asks for each request; fractions add up. Fewer: fewer messages, and choices among
        /// fewer.
        "probes" => probes: f64 = 3.0, at_least(0.0).to(100.0);
        /// Answers removed for each request, the oldest and the worst in turn; fractions add up. 0: slow servers
        /// fill the pool.
        "removals" => removals: f64 = 1.0, at_least(0.0).to(100.0);
        /// Older answers are removed. Longer: staler answers where requests are rare.
        "max_age" => max_age_ns: Nanos = SECOND, POSITIVE_TIME;
        /// Share of recent answers, by requests in flight, that are not hot. 0: requests in flight alone decide;
        /// 1: latency alone.
        "hot_quantile" => hot_quantile: f64 = 0.840_896_415_253_714_6, at_least(0.0).to(1.0).of("share");
        /// How much more often than needed a response may be used. More: rarely a random choice, and staler
        /// answers.
        "delta" => delta: f64 = 1.0, at_least(0.0).to(100.0);
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }
}

impl PrequalConfig {
    /// How often a response may be used; infinite: without limit.
    fn uses(&self, servers: u32) -> f64 {
        let stay = 1.0 - f64::from(self.pool) / f64::from(servers);
        let surplus = stay * self.probes - self.removals;
        if surplus > 0.0 {
            ((1.0 + self.delta) / surplus).max(1.0)
        } else {
            f64::INFINITY
        }
    }
}

impl Parameters for PrequalConfig {
    fn needs(&self) -> Needs {
        Needs {
            probes: true,
            ..Needs::default()
        }
    }

    fn build(&self, fleet: &Fleet, _: NodeId, stream: &mut Stream) -> SelectionIndex {
        boxed(Prequal::new(self.clone(), fleet.servers, stream))
    }
}

#[derive(Debug)]
struct Prequal {
    config: PrequalConfig,
    /// How often a response may be used, before rounding.
    uses: f64,
    rounding: Stream,
    /// Oldest first.
    pool: Vec<Reply>,
    /// Requests in flight in the last responses.
    recent_rifs: SortedWindow<u32>,
    /// Fractions of a probe and of a removal.
    probes_due: f64,
    removals_due: f64,
    /// The next removal takes the worst.
    takes_worst: bool,
}

/// A response to a probe.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Reply {
    server: u32,
    rif: u32,
    latency_ns: f32,
    came_ns: Nanos,
    uses_left: u32,
}

impl Prequal {
    fn new(config: PrequalConfig, servers: u32, stream: &mut Stream) -> Self {
        Self {
            uses: config.uses(servers),
            config,
            rounding: split(stream),
            pool: Vec::new(),
            recent_rifs: SortedWindow::new(RECENT),
            probes_due: 0.0,
            removals_due: 0.0,
            takes_worst: false,
        }
    }

    /// The largest RIF that is not hot, if any.
    fn most_cold(&self) -> Option<u32> {
        let rifs = self.recent_rifs.sorted();
        let rank = (self.config.hot_quantile * rifs.len() as f64) as usize;
        rank.checked_sub(1).map(|place| rifs[place])
    }

    /// Orders responses, the best first: all cold ones before all hot ones.
    fn rank(&self) -> impl Fn(&Reply) -> u64 + use<> {
        let most_cold = self.most_cold();
        move |reply| {
            let is_hot = most_cold.is_none_or(|most| reply.rif > most);
            // The bits order numbers that are not negative: 31 are enough.
            let (rif, latency) = (u64::from(reply.rif), u64::from(reply.latency_ns.to_bits()));
            if is_hot {
                1 << 63 | rif << 31 | latency
            } else {
                latency << 32 | rif
            }
        }
    }

    fn remove_old(&mut self, at_ns: Nanos) {
        let is_old = |reply: &Reply| at_ns - reply.came_ns > self.config.max_age_ns;
        if self.pool.first().is_some_and(is_old) {
            let old = self.pool.partition_point(is_old);
            self.pool.drain(..old);
        }
    }
}

impl Policy for Prequal {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        self.remove_old(candidates.at_ns());
        let gate = self.config.capacity_gate;
        let rank = self.rank();
        let (mut best, mut count) = ((u64::MAX, 0), 0);
        for reply in &self.pool {
            if candidates.is_eligible(reply.server, gate) {
                count += 1;
                let rank = rank(reply);
                // Equal ones are newer.
                if rank < best.0 {
                    best = (rank, reply.server);
                }
            }
        }
        if count < 2 {
            candidates.draw_eligible(gate, stream)
        } else {
            Some(best.1)
        }
        .map(ServerId)
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, _: Nanos) {
        let Some(place) = self.pool.iter().position(|reply| reply.server == server.0) else {
            return;
        };
        let reply = &mut self.pool[place];
        reply.rif += 1;
        reply.uses_left -= 1;
        if reply.uses_left == 0 {
            self.pool.remove(place);
        }
    }

    fn on_note(&mut self, note: &SignalMessage, at_ns: Nanos) {
        if note.kind != NoteKind::Probe {
            return;
        }
        self.remove_old(at_ns);
        self.recent_rifs.add(note.load);
        let known = self
            .pool
            .iter()
            .position(|reply| reply.server == note.server);
        let is_full = self.pool.len() == self.config.pool as usize;
        if let Some(place) = known.or(is_full.then_some(0)) {
            self.pool.remove(place);
        }
        let mut uses_left = self.uses as u32;
        if uses_left < u32::MAX {
            uses_left += u32::from(self.rounding.random_bool(self.uses.fract()));
        }
        let SignalMessage {
            server,
            load: rif,
            latency_ns,
            ..
        } = *note;
        self.pool.push(Reply {
            server,
            rif,
            latency_ns,
            came_ns: at_ns,
            uses_left,
        });
    }

    fn probes(
        &mut self,
        candidates: &Candidates<'_>,
        stream: &mut Stream,
        out: &mut Vec<ServerId>,
    ) {
        self.removals_due += self.config.removals;
        while self.removals_due >= 1.0 {
            self.removals_due -= 1.0;
            let place = if self.takes_worst {
                let rank = self.rank();
                (0..self.pool.len()).max_by_key(|&place| rank(&self.pool[place]))
            } else {
                (0..self.pool.len()).next()
            };
            if let Some(place) = place {
                self.pool.remove(place);
            }
            self.takes_worst = !self.takes_worst;
        }
        self.probes_due += self.config.probes;
        while self.probes_due >= 1.0 {
            self.probes_due -= 1.0;
            out.extend(candidates.draw_other(false, out, stream).map(ServerId));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::{Purpose, stream};
    use crate::policy::tests::{candidates, view};
    use proptest::prelude::*;

    /// A policy that has received responses (server, RIF, latency, time), in a fleet of 100 servers.
    fn policy(config: PrequalConfig, responses: &[(u32, u32, f32, Nanos)]) -> Prequal {
        let mut policy = Prequal::new(config, 100, &mut stream(1, 0, Purpose::Policy, 0));
        for &(server, load, latency_ns, at_ns) in responses {
            let note = SignalMessage {
                server,
                load,
                latency_ns,
                ..SignalMessage::default()
            };
            policy.on_note(&note, at_ns);
        }
        policy
    }

    fn servers(policy: &Prequal) -> Vec<u32> {
        policy.pool.iter().map(|reply| reply.server).collect()
    }

    fn choose(policy: &mut Prequal, at_ns: Nanos, seed: u64) -> u32 {
        let mut s = stream(seed, 0, Purpose::Policy, 1);
        policy
            .choose(&candidates(&view(100, 1), at_ns, None), &mut s)
            .unwrap()
            .0
    }

    fn after_request(policy: &mut Prequal) -> Vec<ServerId> {
        let (mut out, mut s) = (Vec::new(), stream(1, 0, Purpose::Policy, 2));
        policy.probes(&candidates(&view(100, 1), 0, None), &mut s, &mut out);
        out
    }

    #[test]
    fn reuse_is_as_published() {
        // 2 / (0.84 * 3 - 1), 2 / (0.84 * 5 - 1) < 1, no surplus, fewer servers than the pool has room for.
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

        // Exactly 2 uses.
        let config = PrequalConfig {
            delta: 2.04,
            ..PrequalConfig::default()
        };
        let mut used = policy(config, &[(4, 7, 0.0, 0)]);
        for (server, left) in [(4, Some((8, 1))), (5, Some((8, 1))), (4, None)] {
            used.on_send(ServerId(server), &ServerState::default(), 0);
            assert_eq!(
                used.pool.first().map(|reply| (reply.rif, reply.uses_left)),
                left
            );
        }

        // The oldest, then the hot one with the highest RIF, then the oldest; without a hot one the slowest.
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
        // One response is not enough.
        let mut policy = policy(PrequalConfig::default(), &responses[..1]);
        assert!((0..50).any(|seed| choose(&mut policy, 0, seed) != 0));
    }

    proptest! {
        /// Against the definition over all responses.
        #[test]
        fn hot_is_relative_to_the_last_responses(
            rifs in proptest::collection::vec(0_u32..30, 1..400),
            hot_quantile in 0.0_f64..=1.0,
        ) {
            let responses: Vec<_> = rifs.iter().map(|&rif| (0, rif, 0.0, 0)).collect();
            let config = PrequalConfig { hot_quantile, ..PrequalConfig::default() };
            let mut last: Vec<u32> = rifs.iter().rev().take(RECENT).copied().collect();
            last.sort_unstable();
            let rank = (hot_quantile * last.len() as f64).floor() as usize;
            let expected = (rank > 0).then(|| last[rank - 1]);
            prop_assert_eq!(policy(config, &responses).most_cold(), expected);
        }
    }
}
