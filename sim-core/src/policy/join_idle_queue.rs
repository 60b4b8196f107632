//! Join-Idle-Queue: an idle server informs a random load balancer, which sends it one of its next requests. O(1), amortised.
//!
//! Source: Lu, Xie, Kliot, Geller, Larus, Greenberg, "Join-Idle-Queue", Performance Evaluation 2011 (JIQ-Random). The load balancer
//! keeps the idle servers in a queue and sends a request to the first one that is eligible; if there is none, to a
//! random eligible server.
//!
//! **Outdated entries.** A server withdraws by another signal when a request comes from another load balancer, or when
//! it drains. Of two signals of a server the newer one counts, whatever came first. Entries of crashed servers are used
//! once like any other. Servers that are idle from the start inform with their first heartbeat, those that recover at
//! once.

use super::prelude::*;
use crate::base::recent::Recent;

settings! {
    pub struct JoinIdleQueueConfig {
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }
}

impl Parameters for JoinIdleQueueConfig {
    fn needs(&self) -> Needs {
        Needs {
            notes: Some(Notice::Idle),
            ..Needs::default()
        }
    }

    fn build(&self, fleet: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
        let next_numbers = vec![0; fleet.servers as usize];
        boxed(JoinIdleQueue {
            idle: Recent::default(),
            next_numbers,
            config: self.clone(),
        })
    }
}

#[derive(Debug)]
struct JoinIdleQueue {
    /// Idle servers in the order of their signals.
    idle: Recent<()>,
    /// By server: signals with lower numbers are older.
    next_numbers: Vec<u32>,
    config: JoinIdleQueueConfig,
}

impl Policy for JoinIdleQueue {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        let gate = self.config.capacity_gate;
        let mut idle = self.idle.from_oldest().map(|(server, ())| server as u32);
        let first = idle.find(|&server| candidates.is_eligible(server, gate));
        first
            .or_else(|| candidates.draw_eligible(gate, stream))
            .map(ServerId)
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, _: Nanos) {
        self.idle.remove(server.0.into());
    }

    fn on_note(&mut self, note: &SignalMessage, _: Nanos) {
        let next_number = &mut self.next_numbers[note.server as usize];
        if note.number < *next_number {
            return;
        }
        *next_number = note.number + 1;
        let server = u64::from(note.server);
        match note.kind {
            NoteKind::Idle if self.idle.get(server).is_none() => {
                self.idle.renew(server, || ());
            }
            NoteKind::Busy => _ = self.idle.remove(server),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::{Purpose, stream};
    use crate::policy::tests::{candidates, view};
    use proptest::prelude::*;

    proptest! {
        /// Against a plain list. Signals may arrive in another order.
        #[test]
        fn the_longest_idle_server_is_selected(
            steps in proptest::collection::vec((0_u8..3, 0_u32..6, 0_u32..3), 1..200),
        ) {
            let (view, mut s) = (view(6, 1), stream(1, 0, Purpose::Policy, 0));
            let (idle, config) = (Recent::default(), JoinIdleQueueConfig::default());
            let mut policy = JoinIdleQueue { idle, next_numbers: vec![0; 6], config };
            let mut plain: Vec<u32> = Vec::new();
            let mut newest = [0; 6];
            for (step, (what, server, early)) in (1_u32..).zip(steps) {
                let number = step * 2 + early * 3;
                let kind = if what == 0 { NoteKind::Idle } else { NoteKind::Busy };
                let is_newer = what == 2 || number > newest[server as usize];
                if what == 2 {
                    policy.on_send(ServerId(server), &ServerState::default(), 0);
                } else {
                    let note = SignalMessage { server, number, kind, ..SignalMessage::default() };
                    policy.on_note(&note, 0);
                    newest[server as usize] = u32::max(number, newest[server as usize]);
                }
                if is_newer && what > 0 {
                    plain.retain(|&idle| idle != server);
                } else if is_newer && !plain.contains(&server) {
                    plain.push(server);
                }
                if let Some(&first) = plain.first() {
                    let selected = policy.choose(&candidates(&view, 0, None), &mut s);
                    prop_assert_eq!(selected, Some(ServerId(first)));
                }
                prop_assert_eq!(policy.idle.from_oldest().count(), plain.len());
            }
        }
    }
}
