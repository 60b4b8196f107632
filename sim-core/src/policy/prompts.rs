//! What a load balancer knows of the memory of servers: from its own requests, or from what servers tell. It never looks into
//! a server.

use super::prelude::*;
use crate::model::key_parts::KeyParts;
use crate::model::memory::{Memory, MemoryLimits};

#[derive(Debug)]
pub struct SentPrompts {
    parts: KeyParts,
    hears: bool,
    servers: Vec<Sent>,
}

/// How a load balancer knows what servers remember.
pub const KNOWS: Words<bool> = Words(&[("own", false), ("events", true)]);

#[derive(Clone, Debug)]
struct Sent {
    limits: MemoryLimits,
    memory: Memory,
    /// Prompts in flight.
    tokens: u64,
    /// Of those, what each request has for itself.
    own: u64,
    /// What they have in common.
    shared: Memory,
    /// Prompts without a first token, and how much of each the server has to read.
    unread: Vec<(u64, u64)>,
}

impl SentPrompts {
    /// `hears`: see [`KNOWS`].
    pub fn new(fleet: &Fleet, hears: bool) -> Self {
        let sent = |&size: &u64| {
            let limits = MemoryLimits {
                size,
                keep_ns: None,
            };
            let [memory, shared] = Default::default();
            Sent {
                limits,
                memory,
                tokens: 0,
                own: 0,
                shared,
                unread: Vec::new(),
            }
        };
        let servers = fleet.memories.iter().map(sent).collect();
        Self {
            parts: fleet.parts.clone(),
            hears,
            servers,
        }
    }

    /// What a server probably remembers of a prompt [tokens].
    pub fn found(&self, server: u32, prompt: u64) -> u64 {
        let Sent { limits, memory, .. } = &self.servers[server as usize];
        memory.found(limits, &self.parts, prompt, 0)
    }

    /// Share of a prompt that a server probably remembers.
    pub fn share(&self, server: u32, prompt: u64) -> f64 {
        self.found(server, prompt) as f64 / self.size(prompt).max(1) as f64
    }

    fn own(&self, prompt: u64) -> u64 {
        self.parts.tokens_of(prompt)[0] as u64
    }

    pub fn size(&self, prompt: u64) -> u64 {
        self.parts.size(prompt) + self.own(prompt)
    }

    /// What a server would have to read, up to the end of this prompt [tokens].
    pub fn to_read(&self, server: u32, prompt: u64) -> u64 {
        let unread = self.servers[server as usize]
            .unread
            .iter()
            .map(|&(_, tokens)| tokens);
        unread.sum::<u64>() + self.size(prompt) - self.found(server, prompt)
    }

    /// What the prompts in flight and this one would take of a server's memory [tokens]. What they have in common counts once.
    pub fn in_use(&self, server: u32, prompt: u64) -> u64 {
        let Sent { own, shared, .. } = &self.servers[server as usize];
        own + shared.used + self.own(prompt) + shared.unheld(&self.parts, prompt)
    }

    /// Of the prompts in flight to a server [tokens].
    pub fn in_flight(&self, server: u32) -> u64 {
        self.servers[server as usize].tokens
    }

    pub fn note(&mut self, server: ServerId, prompt: u64, begins: bool) {
        let (size, own) = (self.size(prompt), self.own(prompt));
        let unread = if begins {
            size - self.found(server.0, prompt)
        } else {
            0
        };
        let Self {
            parts,
            hears,
            servers,
        } = self;
        let sent = &mut servers[server.0 as usize];
        if begins {
            if !*hears {
                sent.memory
                    .keep(&sent.limits, parts, parts.asked(prompt), 0);
            }
            sent.unread.push((prompt, unread));
            sent.shared.keep(
                &MemoryLimits {
                    size: u64::MAX,
                    keep_ns: None,
                },
                parts,
                prompt,
                0,
            );
            sent.tokens += size;
            sent.own += own;
        } else {
            sent.read(prompt);
            sent.tokens -= size;
            sent.own -= own;
        }
        sent.shared.hold(parts, prompt, begins);
        sent.shared.shrink(sent.shared.held);
    }

    /// A server tells of its memory.
    pub fn hear(&mut self, note: &SignalMessage) {
        let sent = &mut self.servers[note.server as usize];
        match note.kind {
            NoteKind::FirstToken => sent.read(note.memory),
            NoteKind::Remembers => sent.memory.keep(&sent.limits, &self.parts, note.memory, 0),
            NoteKind::Forgets => sent.memory.forget(note.memory),
            _ => {}
        }
    }
}

impl Sent {
    fn read(&mut self, prompt: u64) {
        if let Some(place) = self.unread.iter().position(|&(unread, _)| unread == prompt) {
            self.unread.swap_remove(place);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::setup::Setup;
    use crate::tests::fleet;

    const PROMPTS: &str = "duration = '1s'
        nodes.count = 1
        servers = [{ count = 2, capacity = 8, memory.size = 5000, tokens = { prefill = '10000/s', step = '10ms' } }]
        workload = { arrivals.poisson.rate = '1/s', tokens = { prompt = 200, output = 50 }, keys = { uniform.count = 9, parts = [{ size = 1000 }] } }";

    /// Two questions of 200 tokens about one document of 1000, by hand.
    #[test]
    fn what_prompts_have_in_common_is_read_and_held_once() {
        let setup = Setup::new(&fleet(PROMPTS), 0, 0);
        let [one, two] = [1, 2];
        let tell = |kind, memory| SignalMessage {
            kind,
            memory,
            ..SignalMessage::default()
        };
        for hears in [false, true] {
            let mut prompts = SentPrompts::new(&setup.fleet, hears);
            let state = |prompts: &SentPrompts| {
                [0, 1].map(|server| (prompts.to_read(server, two), prompts.in_use(server, two)))
            };
            assert_eq!(state(&prompts), [(1200, 1200); 2]);
            prompts.note(ServerId(0), one, true);
            // Until the server says that it has read the document, nobody knows.
            let both = if hears { 2400 } else { 1400 };
            assert_eq!(state(&prompts), [(both, 1400), (1200, 1200)]);
            prompts.hear(&tell(NoteKind::FirstToken, one));
            prompts.hear(&tell(NoteKind::Remembers, one));
            assert_eq!(state(&prompts), [(200, 1400), (1200, 1200)]);
            prompts.note(ServerId(0), one, false);
            assert_eq!(state(&prompts), [(200, 1200), (1200, 1200)]);
            // The server starts anew.
            let mut memory = Memory::new(true);
            memory.reset();
            for name in memory.forgotten.into_iter().flatten() {
                prompts.hear(&tell(NoteKind::Forgets, name));
            }
            assert_eq!(state(&prompts), [(1200, 1200); 2]);
        }
    }
}
