//! C3: ranks a few random servers by response time, service time and estimated queue length.
//!
//! The lowest `score = R - s + q^3 * s` wins, where `q = 1 + in_flight * load balancers + w`. `R`
//! is the moving average of the response times that the load balancer measures. `s` and `w` are
//! moving averages of the service time and queue length, which servers attach to each response.
//!
//! The first server drawn wins ties; with `replicas = "all"`, a random one wins.
//!
//! Only responses update the averages, so a server with a bad score would never be used again. After a
//! share of the selections, `refresh` therefore feeds the midpoint between a loser's and the winner's
//! averages into the loser's, like `adjustStats` in Elasticsearch's `IndexShardRoutingTable.java`.
//!
//! Cost: O(replicas).
//!
//! Source: Suresh, Canini, Schmid and Feldmann, 2015.
//! `docs/reference/policies.md` lists the deviations from the source.

use crate::policy::prelude::*;

settings! {
    /// Settings of the `c3` policy (Suresh et al., 2015).
    pub struct C3Config {
        /// Number of random servers compared for each request. More get closer to the best server,
        /// but more load balancers pick the same one.
        "replicas" => replicas: Option<u32> = Some(3), OrWord("all", count(1..=100));
        /// Weight of a new sample in the moving averages of response time, service time and queue
        /// length. A lower value reacts more slowly.
        "alpha" => alpha: f64 = 0.9, WithRangeText("above 0, up to 1", above(0.0).to(1.0));
        /// Share of the selections that move the averages of the losers toward those of the winner.
        /// With 0, a server that was slow once may never be used again.
        "refresh" => refresh: f64 = 0.1, at_least(0.0).to(1.0);
        /// Skip servers whose estimated load has reached their capacity.
        "capacity_gate" => capacity_gate: Gate = Gate::Off, CapacityGate;
    }
}

impl Parameters for C3Config {
    fn requirements(&self) -> Requirements {
        Requirements {
            response_signals: true,
            response_times: true,
            ..Requirements::default()
        }
    }

    fn selection_cost(&self) -> SelectionCost {
        if self.replicas.is_none() {
            SelectionCost::Linear
        } else {
            SelectionCost::Sublinear
        }
    }

    fn build(&self, context: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        boxed(C3 {
            config: self.clone(),
            nodes: context.nodes.into(),
            means: vec![Means::default(); context.servers as usize],
            compared: Vec::new(),
        })
    }
}

#[derive(Debug)]
struct C3 {
    config: C3Config,
    nodes: f64,
    means: Vec<Means>,
    compared: Vec<ServerId>,
}

/// The moving averages of one server. Each is `None` before its first sample.
#[derive(Clone, Copy, Debug, Default)]
struct Means {
    response_ns: Option<f64>,
    service_ns: Option<f64>,
    waiting: Option<f64>,
}

fn update_mean(mean: &mut Option<f64>, alpha: f64, value: f64) {
    *mean = Some(mean.map_or(value, |mean| alpha * value + (1.0 - alpha) * mean));
}

impl Means {
    /// Adds the midpoints between these averages and those of `winner` as new samples.
    fn approach(&mut self, winner: &Self, alpha: f64) {
        for (mean, target) in [
            (&mut self.response_ns, winner.response_ns),
            (&mut self.service_ns, winner.service_ns),
            (&mut self.waiting, winner.waiting),
        ] {
            if let (Some(value), Some(target)) = (*mean, target) {
                update_mean(mean, alpha, f64::midpoint(value, target));
            }
        }
    }

    fn score(&self, in_flight: u32, nodes: f64) -> f64 {
        let (Some(response_ns), Some(service_ns)) = (self.response_ns, self.service_ns) else {
            return 0.0;
        };
        let queue = 1.0 + f64::from(in_flight) * nodes + self.waiting.unwrap_or(0.0);
        response_ns - service_ns + queue * queue * queue * service_ns
    }
}

impl C3 {
    /// Fills `compared` with a random sample of the eligible servers, or with all of them.
    #[inline]
    fn draw_replicas(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) {
        let gate = self.config.capacity_gate;
        self.compared.clear();

        let Some(replicas) = self.config.replicas else {
            self.compared.extend(candidates.eligible(gate));
            return;
        };
        for _ in 0..replicas {
            let drawn = candidates.draw_other(gate, &self.compared, stream);
            let Some(server) = drawn else { break };
            self.compared.push(server);
        }
    }
}

impl Policy for C3 {
    /// Selects the replica with the lowest score. With the probability `refresh`, also moves the means
    /// of the other replicas toward those of the winner.
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        self.draw_replicas(candidates, stream);
        let Self {
            config,
            nodes,
            means,
            compared,
            ..
        } = self;

        let score = |&server: &ServerId| {
            means[server].score(candidates.state(server).local_in_flight, *nodes)
        };
        let scored = compared.iter().map(|server| (score(server), *server));
        let (lowest, mut best) = scored.min_by(|a, b| a.0.total_cmp(&b.0))?;

        // A sample is in random order already. Among all servers, the lowest ID would win every tie.
        if config.replicas.is_none() {
            let mut tied = compared
                .iter()
                .filter(|server| score(server).total_cmp(&lowest).is_eq());
            let position = uniform_below(stream, tied.clone().count() as u32);
            best = *tied.nth(position as usize)?;
        }

        // Without a refresh, a server that was slow once might never be measured again.
        if stream.random_bool(config.refresh) {
            let winner = means[best];
            for &loser in compared.iter().filter(|&&server| server != best) {
                means[loser].approach(&winner, config.alpha);
            }
        }

        Some(best)
    }

    fn on_response(&mut self, server: ServerId, _: &ServerState, response: &AttemptResult) {
        if response.is_ok() {
            let response_ns = response.latency_ns() as f64;
            update_mean(
                &mut self.means[server].response_ns,
                self.config.alpha,
                response_ns,
            );
        }
    }

    fn on_load_signal(&mut self, signal: &SignalMessage, _: Nanos) {
        if signal.kind == SignalKind::Response {
            let alpha = self.config.alpha;
            let means = &mut self.means[signal.server];
            update_mean(&mut means.service_ns, alpha, f64::from(signal.latency_ns));
            update_mean(&mut means.waiting, alpha, f64::from(signal.waiting));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_score_is_as_published() {
        let mut means = Means::default();
        // Columns: response time, service time, queue length, in-flight requests, expected score.
        for (response, service, waiting, in_flight, expected) in [
            (100.0, 20.0, 4.0, 0, 100.0 - 20.0 + 125.0 * 20.0),
            (100.0, 20.0, 4.0, 2, 100.0 - 20.0 + 15_625.0 * 20.0),
            (200.0, 40.0, 0.0, 0, 175.0 - 35.0 + 8.0 * 35.0),
        ] {
            update_mean(&mut means.response_ns, 0.75, response);
            update_mean(&mut means.service_ns, 0.75, service);
            update_mean(&mut means.waiting, 0.75, waiting);
            let score = means.score(in_flight, 10.0);
            assert!((score - expected).abs() < 1e-6, "{score}, not {expected}");
        }
    }

    /// The comment on Elasticsearch's `adjustStats` has queues of 18 and 10, and a sample of 14.
    #[test]
    fn a_loser_gets_the_midpoint_as_a_sample() {
        let with_queue = |waiting| Means {
            waiting: Some(waiting),
            ..Means::default()
        };
        let mut loser = with_queue(18.0);
        loser.approach(&with_queue(10.0), 0.25);
        assert_eq!((loser.waiting, loser.response_ns), (Some(17.0), None));
    }
}
