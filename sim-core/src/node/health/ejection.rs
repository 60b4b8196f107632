//! Outlier ejection ([`OutlierEjection`]): servers are excluded because of their responses.
//!
//! Errors, refused and lost attempts and timeouts are failures; attempts at full servers are not. Rates are compared at the
//! end of each interval. A load balancer's first interval ends at a random time, as if it had begun before the simulation.
//! The k-th ejection of a server is longer than the one before; each interval at whose end the server is in use reduces k
//! by one.

use std::collections::BTreeSet;

use crate::base::ids::ServerId;
use crate::base::rng::{RngExt, Stream};
use crate::base::time::Nanos;
use crate::config::setup::Setup;
use crate::config::{EjectionCap, EjectionEnd, OutlierEjection};

#[derive(Clone, Debug)]
pub struct Ejections {
    config: OutlierEjection,
    stream: Stream,
    servers: Vec<Record>,
    ejected: BTreeSet<u32>,
    next_look_ns: Nanos,
}

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    failures_in_a_row: u32,
    /// Responses in the present interval.
    good: u32,
    bad: u32,
    /// Ejections, less those forgiven.
    times: u32,
    until_ns: Nanos,
    trial: Trial,
}

/// Of an ejected server whose time is over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Trial {
    #[default]
    None,
    /// The next request is sent to it.
    Open,
    /// That was sent at this time [ns]: its end decides.
    Sent(Nanos),
}

/// Changes at the end of an interval, or of ejections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decision {
    pub back: Vec<ServerId>,
    pub out: Vec<ServerId>,
}

impl Ejections {
    pub fn new(setup: &Setup, config: &OutlierEjection, mut stream: Stream) -> Self {
        let phase = stream.random::<f64>();
        let mut config = *config;
        if config.ends == EjectionEnd::Checks && setup.health.health_checks.is_none() {
            config.ends = EjectionEnd::Sweep;
        }
        Self {
            config,
            stream,
            servers: vec![Record::default(); setup.servers as usize],
            ejected: BTreeSet::new(),
            next_look_ns: (phase * config.interval_ns as f64) as Nanos,
        }
    }

    /// Counts the end of an attempt that was sent at `sent_ns`. Returns whether its server is out from now on, if that
    /// changes or is confirmed. `known`: servers known to the node.
    pub fn count(
        &mut self,
        server: ServerId,
        good: bool,
        [sent_ns, at_ns]: [Nanos; 2],
        known: u32,
    ) -> Option<bool> {
        let record = &mut self.servers[server.index()];
        record.good += u32::from(good);
        record.bad += u32::from(!good);
        record.failures_in_a_row = if good {
            0
        } else {
            record.failures_in_a_row + 1
        };
        if record.trial == Trial::Sent(sent_ns) {
            self.release(server);
            if good {
                self.servers[server.index()].times = 0;
            } else {
                self.put_out(server, at_ns);
            }
            return Some(!good);
        }
        let limit = self.config.consecutive_failures;
        let is_out = limit > 0 && record.failures_in_a_row >= limit;
        if is_out {
            // Also if too many are out already: then as many failures must follow again, as in Envoy.
            record.failures_in_a_row = 0;
        }
        (is_out && self.eject(server, at_ns, known)).then_some(true)
    }

    /// An attempt is sent to a server. Returns whether it is a trial: no other may follow.
    pub fn send(&mut self, server: ServerId, at_ns: Nanos) -> bool {
        let trial = &mut self.servers[server.index()].trial;
        let is_trial = *trial == Trial::Open;
        if is_trial {
            *trial = Trial::Sent(at_ns);
        }
        is_trial
    }

    /// The end of an attempt will not be known: if it was a trial, there is another one. Returns whether it was.
    pub fn abandon(&mut self, server: ServerId, sent_ns: Nanos) -> bool {
        let record = &mut self.servers[server.index()];
        let was_trial = record.trial == Trial::Sent(sent_ns);
        if was_trial {
            (record.trial, record.until_ns) = (Trial::None, sent_ns);
        }
        was_trial
    }

    fn eject(&mut self, server: ServerId, at_ns: Nanos, known: u32) -> bool {
        let OutlierEjection {
            cap, max_ejected, ..
        } = self.config;
        let most = max_ejected * f64::from(known);
        let out = self.ejected.len() as f64;
        let fits = match cap {
            EjectionCap::Never => out + 1.0 <= most,
            EjectionCap::ButOne => out == 0.0 || out + 1.0 <= most,
            EjectionCap::Once => out < most,
        };
        let is_new = fits && !self.ejected.contains(&server.0);
        if is_new {
            self.put_out(server, at_ns);
        }
        is_new
    }

    /// Whether only health checks bring a server back.
    pub fn end_by_checks(&self) -> bool {
        self.config.ends == EjectionEnd::Checks
    }

    fn put_out(&mut self, server: ServerId, at_ns: Nanos) {
        self.ejected.insert(server.0);
        let ends_by_itself = !self.end_by_checks();
        let record = &mut self.servers[server.index()];
        record.until_ns = if ends_by_itself {
            at_ns + self.config.length_ns(record.times, &mut self.stream)
        } else {
            Nanos::MAX
        };
        record.times += 1;
        record.failures_in_a_row = 0;
    }

    /// Ends an ejection; returns whether there was one.
    pub fn release(&mut self, server: ServerId) -> bool {
        self.servers[server.index()].trial = Trial::None;
        self.ejected.remove(&server.0)
    }

    /// The quantum in which the present interval ends, or a trial may begin.
    pub fn due(&self, setup: &Setup) -> u64 {
        let has_trials = self.config.ends == EjectionEnd::Trial;
        let out = self
            .ejected
            .iter()
            .filter(|_| has_trials)
            .map(|&s| &self.servers[s as usize]);
        let over = out
            .filter(|record| record.trial == Trial::None)
            .map(|record| record.until_ns);
        setup
            .ticks
            .quantum_from(over.fold(self.next_look_ns, Nanos::min))
    }

    pub fn look(&mut self, now_ns: Nanos, known: u32) -> Decision {
        let mut decision = Decision::default();
        let is_sweep = self.next_look_ns <= now_ns;
        let over = |server: &u32| {
            let Record {
                until_ns, trial, ..
            } = self.servers[*server as usize];
            until_ns <= now_ns && trial == Trial::None
        };
        decision
            .back
            .extend(self.ejected.iter().copied().filter(over).map(ServerId));
        if self.config.ends == EjectionEnd::Trial {
            for server in &decision.back {
                self.servers[server.index()].trial = Trial::Open;
            }
        } else if !is_sweep {
            decision.back.clear();
        }
        if !is_sweep {
            return decision;
        }
        while self.next_look_ns <= now_ns {
            self.next_look_ns += self.config.interval_ns;
        }
        for (server, record) in (0..).zip(&mut self.servers) {
            if !self.ejected.contains(&server) {
                record.times = record.times.saturating_sub(1);
            }
        }
        if self.config.ends == EjectionEnd::Sweep {
            decision
                .back
                .iter()
                .for_each(|server| _ = self.ejected.remove(&server.0));
        }
        decision.out = self.outliers();
        decision
            .out
            .retain(|&server| self.eject(server, now_ns, known));
        for record in &mut self.servers {
            (record.good, record.bad) = (0, 0);
        }
        decision
    }

    /// Servers in use with too low a success rate, in order.
    fn outliers(&self) -> Vec<ServerId> {
        let OutlierEjection {
            success_rate,
            failure_share,
            ..
        } = self.config;
        let rates = |min_requests: u32, min_hosts: u32| -> Vec<(ServerId, f64)> {
            let counted = (0..)
                .map(ServerId)
                .zip(&self.servers)
                .filter(|(server, record)| {
                    !self.ejected.contains(&server.0) && record.good + record.bad >= min_requests
                });
            let rate = |r: &Record| f64::from(r.good) / f64::from(r.good + r.bad);
            let rates: Vec<_> = counted
                .map(|(server, record)| (server, rate(record)))
                .collect();
            if rates.len() < min_hosts as usize {
                Vec::new()
            } else {
                rates
            }
        };
        let below = |rates: Vec<(ServerId, f64)>, floor: f64| -> Vec<ServerId> {
            rates
                .into_iter()
                .filter(|&(_, rate)| rate < floor)
                .map(|(server, _)| server)
                .collect()
        };
        let mut outliers = success_rate.map_or_else(Vec::new, |rule| {
            let rates = rates(rule.min_requests, rule.min_hosts);
            let hosts = rates.len() as f64;
            let mean = rates.iter().map(|(_, rate)| rate).sum::<f64>() / hosts;
            let square = |rate: f64| (rate - mean) * (rate - mean);
            let variance = rates.iter().map(|&(_, rate)| square(rate)).sum::<f64>() / hosts;
            below(rates, mean - rule.factor * libm::sqrt(variance))
        });
        if let Some(rule) = failure_share {
            // At the limit too.
            let floor = (1.0 - rule.share).next_up();
            outliers.extend(below(rates(rule.min_requests, rule.min_hosts), floor));
            outliers.sort_unstable();
            outliers.dedup();
        }
        outliers
    }

    /// The end of the interval stays.
    pub fn reset(&mut self) {
        self.servers.fill(Record::default());
        self.ejected.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fleet;

    /// Ten servers, seen every 100 ns.
    fn ejections(settings: &str) -> Ejections {
        let text = format!(
            "outlier_ejection = {{ success_rate = {{ min_requests = 10 }}, max_ejected = 0.2 }}\n{settings}"
        );
        let setup = Setup::new(&fleet(text.trim()), 0, 0);
        let config = OutlierEjection {
            interval_ns: 100,
            base_time_ns: 150,
            max_time_ns: 400,
            ..setup.health.outlier_ejection.expect("given")
        };
        let stream = setup.node_stream(
            crate::base::rng::Purpose::Policy,
            crate::base::ids::NodeId(0),
        );
        Ejections {
            next_look_ns: 100,
            ..Ejections::new(&setup, &config, stream)
        }
    }

    fn fail(ejections: &mut Ejections, server: u32, at_ns: Nanos, known: u32) -> bool {
        let count = |_| ejections.count(ServerId(server), false, [at_ns, at_ns], known);
        (0..5).filter_map(count).any(|out| out)
    }

    /// Fleets in which each server fails, and how many may be out at once. Sources: Envoy's changelog of 1.28 and its
    /// `outlier_detection_impl.cc`; grpc-go `outlierdetection`.
    #[test]
    fn caps_are_those_of_real_systems() {
        for (cap, most) in [
            ("never", [(5, 0), (10, 1), (19, 1), (20, 2)]),
            ("but_one", [(5, 1), (10, 1), (19, 1), (20, 2)]),
            ("once", [(5, 1), (10, 1), (15, 2), (20, 2)]),
        ] {
            for (servers, expected) in most {
                let mut ejections = ejections(&format!(
                    "servers.0.count = 20\noutlier_ejection.max_ejected = 0.1\noutlier_ejection.cap = '{cap}'"
                ));
                let out = (0..servers)
                    .filter(|&s| fail(&mut ejections, s, 7, servers))
                    .count();
                assert_eq!(out, expected, "{cap} of {servers}");
            }
        }
    }

    #[test]
    fn failures_in_a_row_eject_and_successes_between_do_not() {
        let mut ejections = ejections("outlier_ejection.consecutive_failures = 3");
        for (server, outcomes, expected) in [
            (0, "--+---", "     x"),
            (1, "---", "  x"), // Two of ten.
            (2, "---", "   "),
            (0, "---", "   "), // It is ejected already.
            (2, "--", "  "),
        ] {
            let count = |c| {
                ejections
                    .count(ServerId(server), c == '+', [7, 7], 10)
                    .is_some()
            };
            let ejected = outcomes
                .chars()
                .map(count)
                .map(|out| if out { 'x' } else { ' ' });
            assert_eq!(ejected.collect::<String>(), expected, "{server}");
        }
    }

    /// Times out of use [ns]. A sweep comes every 100 ns; four of them forgive four ejections.
    #[test]
    fn ejections_get_longer_and_are_forgiven() {
        for (growth, expected_ns) in [
            ("linear", [200, 300, 400, 400]),
            ("double", [200, 300, 400, 400]),
            ("none", [200; 4]),
        ] {
            let mut ejections = ejections(&format!("outlier_ejection.growth = '{growth}'"));
            let mut now_ns = 0;
            for expected_ns in expected_ns.into_iter().chain([200]) {
                if expected_ns == 200 {
                    for _ in 0..4 {
                        now_ns += 100;
                        ejections.look(now_ns, 10);
                    }
                }
                assert!(fail(&mut ejections, 4, now_ns, 10));
                let start_ns = now_ns;
                while ejections.look(now_ns, 10).back != [ServerId(4)] {
                    now_ns += 100;
                }
                assert_eq!(now_ns - start_ns, expected_ns, "{growth}");
            }
        }
    }

    /// Linkerd, NGINX: after its time a server gets one request, whose end decides.
    #[test]
    fn one_request_tries_an_ejected_server() {
        let mut ejections = ejections("outlier_ejection.ends = 'trial'");
        let server = ServerId(4);
        assert!(fail(&mut ejections, 4, 0, 10));
        assert_eq!(ejections.look(149, 10).back, []);
        assert_eq!(ejections.look(150, 10).back, [server]);
        assert_eq!(
            [160, 161].map(|at_ns| ejections.send(server, at_ns)),
            [true, false]
        );
        // An attempt from before decides nothing.
        assert_eq!(ejections.count(server, true, [0, 170], 10), None);
        assert_eq!(ejections.count(server, false, [160, 170], 10), Some(true));
        // The second time is twice as long.
        assert_eq!(
            [469, 470].map(|ns| ejections.look(ns, 10).back.len()),
            [0, 1]
        );
        assert!(ejections.send(server, 480) && ejections.abandon(server, 480));
        assert_eq!(ejections.look(490, 10).back, [server]);
        assert!(ejections.send(server, 500));
        assert_eq!(ejections.count(server, true, [500, 510], 10), Some(false));
        assert!(!ejections.release(server));
    }

    /// Nine servers at 100 % and one at 50 %: mean 0.95, standard deviation 0.15, floor 0.665.
    #[test]
    fn rates_eject_outliers() {
        for (settings, is_out) in [
            ("outlier_ejection.consecutive_failures = 0", true),
            ("outlier_ejection.success_rate = 'off'", false),
            (
                "outlier_ejection = { success_rate = 'off', failure_share = { share = 0.5, min_requests = 10 } }",
                true,
            ),
            (
                "outlier_ejection = { success_rate = 'off', failure_share = { share = 0.51, min_requests = 10 } }",
                false,
            ),
        ] {
            let mut ejections = ejections(settings);
            for server in (0..10).map(ServerId) {
                for attempt in 0..10 {
                    let is_good = server.0 != 3 || attempt % 2 == 0;
                    assert_eq!(ejections.count(server, is_good, [1, 1], 10), None);
                }
            }
            let out = if is_out {
                vec![ServerId(3)]
            } else {
                Vec::new()
            };
            assert_eq!(
                ejections.look(100, 10),
                Decision {
                    back: Vec::new(),
                    out
                },
                "{settings}"
            );
            assert_eq!(
                ejections.look(200, 10),
                Decision::default(),
                "no responses, no rates"
            );
        }
    }
}
