//! Cache-aware routing: the server that had the beginning of the prompt first, unless the load is too uneven.
//!
//! Source: sglang's router 0.3.2, src/policies/cache_aware.rs and tree.rs, and its successor smg 1.9.0. O(servers).

use std::cmp::Reverse;

use super::prelude::*;
use super::prompts::{KNOWS, SentPrompts};
use crate::base::recent::Recent;
use crate::model::key_parts::KeyParts;

/// The tree of the router has so much of each server: `max_tree_size` is 2^26 characters, and a token has about four [tokens].
const TREE_MAX: u64 = 1 << 24;

settings! {
    #[derive(Copy)]
    pub struct CacheAwareConfig {
        /// A server gets the request if it probably remembers more than this share of it. Higher: more requests go to the
        /// least busy server.
        "match" => least_share: f64 = 0.3, at_least(0.0).to(1.0);
        /// The load is uneven if the busiest server has so many more of the node's own requests than the least busy, and ...
        /// Higher: requests stay with their server for longer. Each node counts for itself.
        "difference" => difference: u32 = 64, count(..).of("requests");
        /// ... so many times as many. Then the least busy gets the request. Higher: requests stay with their server for longer.
        "ratio" => ratio: f64 = 1.5, at_least(1.0).to(1e6);
        /// Of equally busy servers: the one that has had fewer requests, or the first of the list.
        "ties" => prefers_fewer: bool = true, Words(&[("fewer", true), ("first", false)]);
        /// own: the server that this node has sent the beginning of a prompt to first. events: the one that remembers most of it,
        /// from what servers tell all nodes.
        "knows" => hears: bool = false, KNOWS;
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }
}

impl Parameters for CacheAwareConfig {
    fn needs(&self) -> Needs {
        let memory = self.hears.then_some(Listeners::All);
        Needs {
            keys: true,
            prompts: true,
            memory,
            ..Needs::default()
        }
    }

    fn growth(&self) -> Growth {
        Growth::Linear
    }

    fn build(&self, fleet: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
        boxed(CacheAware {
            config: *self,
            prompts: SentPrompts::new(fleet, self.hears),
            owners: Owners::new(fleet),
            had: vec![0; fleet.servers as usize],
            prompt: 0,
        })
    }
}

#[derive(Debug)]
struct CacheAware {
    config: CacheAwareConfig,
    /// What servers tell.
    prompts: SentPrompts,
    /// What the node knows without that.
    owners: Owners,
    /// Number of requests that each server has had.
    had: Vec<u32>,
    prompt: u64,
}

/// Who had each part of a prompt first.
#[derive(Debug)]
struct Owners {
    parts: KeyParts,
    known: Recent<Owned>,
    /// [tokens]
    used: u64,
    /// How often each server has been forgotten: what it owned before is nobody's.
    forgotten: Vec<u32>,
}

#[derive(Clone, Copy, Debug)]
struct Owned {
    server: u32,
    forgotten: u32,
    size: u32,
}

impl Owners {
    fn new(fleet: &Fleet) -> Self {
        let forgotten = vec![0; fleet.servers as usize];
        Self {
            parts: fleet.parts.clone(),
            known: Recent::default(),
            used: 0,
            forgotten,
        }
    }

    fn is_valid(&self, owned: &Owned) -> bool {
        self.forgotten[owned.server as usize] == owned.forgotten
    }

    /// How much of a prompt is known, and who had the last part of that first.
    fn find(&self, prompt: u64) -> Option<(u64, u32)> {
        let known = |(name, _)| self.known.get(name).filter(|owned| self.is_valid(owned));
        let known = self.parts.of(prompt).map_while(known);
        known.fold(None, |before, owned| {
            let found = before.map_or(0, |(found, _)| found);
            Some((found + u64::from(owned.size), owned.server))
        })
    }

    fn keep(&mut self, server: u32, prompt: u64) {
        let new = |size| Owned {
            server,
            forgotten: self.forgotten[server as usize],
            size,
        };
        for (name, size) in self.parts.of(self.parts.asked(prompt)).rev() {
            let mut added = 0;
            let owned = self.known.renew(name, || {
                added = u64::from(size);
                new(size)
            });
            if self.forgotten[owned.server as usize] != owned.forgotten {
                *owned = new(size);
            }
            self.used += added;
        }
        while self.used > TREE_MAX * self.forgotten.len() as u64 {
            let oldest = self.known.from_oldest().next().map(|(name, _)| name);
            let Some(owned) = oldest.and_then(|name| self.known.remove(name)) else {
                break;
            };
            self.used -= u64::from(owned.size);
        }
    }
}

impl CacheAware {
    /// Who knows the beginning of the prompt, if that is enough of it.
    fn closest(
        &self,
        servers: impl Iterator<Item = u32>,
        busy: impl Fn(u32) -> (u32, u32),
    ) -> Option<u32> {
        let Self {
            prompts, prompt, ..
        } = self;
        let (found, server) = if self.config.hears {
            let found = servers.map(|server| (prompts.found(server, *prompt), server));
            found.min_by_key(|&(found, server)| (Reverse(found), busy(server)))?
        } else {
            self.owners.find(*prompt)?
        };
        let share = found as f64 / prompts.size(*prompt).max(1) as f64;
        (share > self.config.least_share).then_some(server)
    }
}

impl Policy for CacheAware {
    fn choose(&mut self, candidates: &Candidates<'_>, _: &mut Stream) -> Option<ServerId> {
        let CacheAwareConfig {
            difference,
            ratio,
            prefers_fewer,
            capacity_gate,
            ..
        } = self.config;
        let all = || candidates.eligible(capacity_gate);
        let own = |server: u32| candidates.state(server).own;
        let busy = |server: u32| {
            (
                own(server),
                if prefers_fewer {
                    self.had[server as usize]
                } else {
                    0
                },
            )
        };
        let least = all().min_by_key(|&server| busy(server))?;
        let most = all().map(own).max()?;
        let is_uneven =
            most - own(least) > difference && f64::from(most) > ratio * f64::from(own(least));
        let closest = if is_uneven {
            None
        } else {
            self.closest(all(), busy)
        };
        let Some(server) = closest else {
            return Some(ServerId(least));
        };
        if candidates.is_eligible(server, capacity_gate) {
            return Some(ServerId(server));
        }
        if !candidates.is_available(server) {
            self.owners.forgotten[server as usize] += 1;
        }
        all().next().map(ServerId)
    }

    fn on_note(&mut self, note: &SignalMessage, _: Nanos) {
        self.prompts.hear(note);
    }

    fn ask(&mut self, prompt: u64) {
        self.prompt = prompt;
    }

    fn on_prompt(&mut self, server: ServerId, prompt: u64, begins: bool) {
        if begins {
            self.had[server.0 as usize] += 1;
            if !self.config.hears {
                self.owners.keep(server.0, prompt);
            }
        }
    }
}
