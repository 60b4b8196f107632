//! C3: of a few servers the one with the lowest score of response time, service time and estimated queue. O(replicas).
//!
//! Source: Suresh, Canini, Schmid, Feldmann, "C3: Cutting tail latency in cloud data stores via adaptive replica
//! selection", NSDI 2015, and its simulator absim. Signals: the load balancer's own response times and in-flight
//! requests; with each response the service time and the number of waiting requests.
//!
//! `score = R - s + q^3 s`, `q = 1 + in flight * load balancers + w`: `R`, `s` and `w` are averages of response time,
//! service time and waiting requests. Until its first response a server has score 0, the best, as in Elasticsearch.
//! Ties: the first drawn; with "all" a random one. Without rate control, as in Elasticsearch.

use super::prelude::*;

settings! {
    pub struct C3Config {
        /// Random servers looked at for each request. More: closer to the best, and more nodes choose it.
        "replicas" => replicas: Option<u32> = Some(3), Or("all", count(1..=100));
        /// Weight of a new value in the averages of response time, service time and queue. Less: slower to
        /// follow.
        "alpha" => alpha: f64 = 0.9, Within("above 0, up to 1", above(0.0).to(1.0));
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }
}

impl Parameters for C3Config {
    fn needs(&self) -> Needs {
        Needs {
            feedback: true,
            timed_answers: true,
            ..Needs::default()
        }
    }

    fn growth(&self) -> Growth {
        if self.replicas.is_none() {
            Growth::Linear
        } else {
            Growth::Small
        }
    }

    fn build(&self, fleet: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
        boxed(C3 {
            config: self.clone(),
            nodes: fleet.nodes.into(),
            means: vec![Means::default(); fleet.servers as usize],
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

/// Averages of a server; `None` before the first value.
#[derive(Clone, Copy, Debug, Default)]
struct Means {
    response_ns: Option<f64>,
    service_ns: Option<f64>,
    waiting: Option<f64>,
}

fn add(mean: &mut Option<f64>, alpha: f64, value: f64) {
    *mean = Some(mean.map_or(value, |mean| alpha * value + (1.0 - alpha) * mean));
}

impl Means {
    fn score(&self, in_flight: u32, nodes: f64) -> f64 {
        let (Some(response_ns), Some(service_ns)) = (self.response_ns, self.service_ns) else {
            return 0.0;
        };
        let queue = 1.0 + f64::from(in_flight) * nodes + self.waiting.unwrap_or(0.0);
        response_ns - service_ns + queue * queue * queue * service_ns
    }
}

impl Policy for C3 {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        let gate = self.config.capacity_gate;
        self.compared.clear();
        if self.config.replicas.is_none() {
            self.compared
                .extend(candidates.eligible(gate).map(ServerId));
        }
        for _ in 0..self.config.replicas.unwrap_or(0) {
            let drawn = candidates.draw_other(gate, &self.compared, stream);
            let Some(server) = drawn else { break };
            self.compared.push(ServerId(server));
        }
        let Self {
            config,
            nodes,
            means,
            compared,
            ..
        } = self;
        let score =
            |server: &ServerId| means[server.index()].score(candidates.state(server.0).own, *nodes);
        let scored = compared.iter().map(|server| (score(server), *server));
        let (lowest, best) = scored.min_by(|a, b| a.0.total_cmp(&b.0))?;
        if config.replicas.is_some() {
            return Some(best);
        }
        compared.retain(|server| score(server).total_cmp(&lowest).is_eq());
        Some(compared[below(stream, compared.len() as u32) as usize])
    }

    fn on_response(&mut self, server: ServerId, _: &ServerState, response: &AttemptResult) {
        if response.is_ok() {
            let response_ns = response.took_ns() as f64;
            add(
                &mut self.means[server.index()].response_ns,
                self.config.alpha,
                response_ns,
            );
        }
    }

    fn on_note(&mut self, note: &SignalMessage, _: Nanos) {
        if note.kind == NoteKind::AttemptResult {
            let (alpha, means) = (self.config.alpha, &mut self.means[note.server as usize]);
            add(&mut means.service_ns, alpha, f64::from(note.latency_ns));
            add(&mut means.waiting, alpha, f64::from(note.waiting));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_score_is_as_published() {
        let mut means = Means::default();
        // Response time, service time, waiting requests, requests in flight, and the score.
        for (response, service, waiting, in_flight, expected) in [
            (100.0, 20.0, 4.0, 0, 100.0 - 20.0 + 125.0 * 20.0),
            (100.0, 20.0, 4.0, 2, 100.0 - 20.0 + 15_625.0 * 20.0),
            (200.0, 40.0, 0.0, 0, 175.0 - 35.0 + 8.0 * 35.0),
        ] {
            add(&mut means.response_ns, 0.75, response);
            add(&mut means.service_ns, 0.75, service);
            add(&mut means.waiting, 0.75, waiting);
            let score = means.score(in_flight, 10.0);
            assert!((score - expected).abs() < 1e-6, "{score}, not {expected}");
        }
    }
}
