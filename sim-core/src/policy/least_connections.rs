//! HAProxy's least connections: the fewest own in-flight requests by weight of all, the next one included.
//! O(log servers); while a server is in slow start O(servers), because its key changes by itself.
//!
//! Source: HAProxy `src/lb_fwlc.c`. The server with the lowest key is selected: 0 if it is idle, otherwise `(in flight +
//! 1) / weight`, in steps of 1/256. So a light server gets its second request later than by `in flight / weight`.

use std::sync::Arc;

use super::prelude::*;
use super::ranking::{Ranking, Watch, Winner};

settings! {
    #[derive(Eq)]
    pub struct LeastConnectionsConfig {
        /// Who wins among servers with equal keys. oldest: who has had it for longest, HAProxy up to 3.1. random:
        /// as good as HAProxy from 3.2, which has four lists in random order.
        "ties" => takes_oldest: bool = false, Words(&[("random", false), ("oldest", true)]);
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }
}

impl Parameters for LeastConnectionsConfig {
    fn scales_weights(&self) -> bool {
        true
    }

    fn build(&self, fleet: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
        boxed(LeastConnections {
            config: self.clone(),
            weights: Arc::clone(&fleet.weights),
            ranking: Ranking::new(
                fleet,
                if self.takes_oldest {
                    Winner::Oldest
                } else {
                    Winner::Random
                },
            ),
            changed: vec![0; fleet.servers as usize],
            changes: 0,
            had_slow_starts: false,
        })
    }
}

#[derive(Debug)]
struct LeastConnections {
    config: LeastConnectionsConfig,
    weights: Arc<[f64]>,
    ranking: Ranking,
    /// The last change of the key, by server. Changes are numbered.
    changed: Vec<u64>,
    changes: u64,
    /// At the last selection.
    had_slow_starts: bool,
}

impl LeastConnections {
    fn change(&mut self, server: ServerId) {
        self.changes += 1;
        self.changed[server.index()] = self.changes;
    }
}

impl Policy for LeastConnections {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        let has_slow_starts = candidates.has_slow_starts();
        if std::mem::replace(&mut self.had_slow_starts, has_slow_starts) || has_slow_starts {
            self.ranking.watch = Watch::default();
        }
        let Self {
            config,
            weights,
            ranking,
            changed,
            ..
        } = self;
        ranking.choose(candidates, config.capacity_gate, stream, |server, state| {
            let weight = weights[server as usize] * candidates.weight_share(server);
            // `floor` would be a call.
            let key = (256.0 * (f64::from(state.own) + 1.0) / weight) as i64 as f64;
            (
                if state.own == 0 { 0.0 } else { key },
                changed[server as usize],
            )
        })
    }

    fn watch(&mut self) -> Option<&mut Watch> {
        Some(&mut self.ranking.watch)
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, _: Nanos) {
        self.ranking.watch.note(server);
        self.change(server);
    }

    fn on_response(&mut self, server: ServerId, state: &ServerState, response: &AttemptResult) {
        self.ranking.watch.note_response(server, state, response);
        self.change(server);
    }
}
