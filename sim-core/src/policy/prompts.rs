//! A load balancer's estimate of what each LLM server has cached and still has to process.
//!
//! The estimate comes from the load balancer's own requests or from the servers' cache events,
//! never from the servers' true state. All sizes are in tokens. A `prompt` is a value that
//! [`KeyParts`] decodes.

use super::prelude::*;
use crate::model::key_parts::KeyParts;
use crate::model::memory::{Memory, MemoryLimits};

/// Tracks the prompts that one load balancer has sent to each server.
#[derive(Debug)]
pub struct SentPrompts {
    parts: KeyParts,
    uses_events: bool,
    servers: Vec<ServerPrompts>,
}

/// The values of the `knows` key. `true` means that cache contents are learned from the servers'
/// events instead of being inferred from sent requests.
pub const CACHE_SOURCES: Words<bool> = Words(&[("own", false), ("events", true)]);

/// The load balancer's model of one server.
#[derive(Clone, Debug)]
struct ServerPrompts {
    limits: MemoryLimits,
    /// The presumed contents of the server's prefix cache.
    memory: Memory,
    /// Total size of the in-flight prompts.
    tokens: u64,
    /// The part of `tokens` that cannot be shared between requests.
    unshared_tokens: u64,
    /// The shareable parts of the in-flight prompts, each stored once.
    shared: Memory,
    /// The prompts that have produced no first token yet, each with its uncached size.
    pending_prefills: Vec<(u64, u64)>,
}

impl SentPrompts {
    /// Creates an empty tracker. With `uses_events`, cache contents are updated only by
    /// [`Self::on_load_signal`].
    pub fn new(context: &Fleet, uses_events: bool) -> Self {
        let sent = |&size: &u64| {
            let limits = MemoryLimits {
                size,
                keep_ns: None,
            };
            let [memory, shared] = Default::default();
            ServerPrompts {
                limits,
                memory,
                tokens: 0,
                unshared_tokens: 0,
                shared,
                pending_prefills: Vec::new(),
            }
        };
        let servers = context.memories.iter().map(sent).collect();
        Self {
            parts: context.parts.clone(),
            uses_events,
            servers,
        }
    }

    /// Returns how many tokens of `prompt` the server has probably cached.
    pub fn found(&self, server: u32, prompt: u64) -> u64 {
        let ServerPrompts { limits, memory, .. } = &self.servers[server as usize];
        memory.found(limits, &self.parts, prompt, 0)
    }

    /// Returns the fraction of `prompt` that the server has probably cached.
    pub fn share(&self, server: u32, prompt: u64) -> f64 {
        self.found(server, prompt) as f64 / self.size(prompt).max(1) as f64
    }

    fn unshared_tokens(&self, prompt: u64) -> u64 {
        self.parts.tokens_of(prompt)[0] as u64
    }

    /// Returns the length of `prompt` in tokens.
    pub fn size(&self, prompt: u64) -> u64 {
        self.parts.size(prompt) + self.unshared_tokens(prompt)
    }

    /// Returns how many tokens the server would have to prefill before this prompt's first token,
    /// including earlier prompts that are still pending.
    pub fn to_read(&self, server: u32, prompt: u64) -> u64 {
        let pending = self.servers[server as usize]
            .pending_prefills
            .iter()
            .map(|&(_, tokens)| tokens);
        pending.sum::<u64>() + self.size(prompt) - self.found(server, prompt)
    }

    /// Returns how much of the server's memory the in-flight prompts and this one would occupy.
    /// Shared parts count once.
    pub fn in_use(&self, server: u32, prompt: u64) -> u64 {
        let ServerPrompts {
            unshared_tokens,
            shared,
            ..
        } = &self.servers[server as usize];
        unshared_tokens
            + shared.used
            + self.unshared_tokens(prompt)
            + shared.unheld(&self.parts, prompt)
    }

    /// Returns the total size of the prompts in flight to `server`.
    pub fn in_flight(&self, server: u32) -> u64 {
        self.servers[server as usize].tokens
    }

    /// Records that a request with this prompt was sent to `server` (`begins`) or has ended.
    pub fn note(&mut self, server: ServerId, prompt: u64, begins: bool) {
        let (size, unshared_tokens) = (self.size(prompt), self.unshared_tokens(prompt));
        let uncached = if begins {
            size - self.found(server.0, prompt)
        } else {
            0
        };
        let Self {
            parts,
            uses_events,
            servers,
        } = self;
        let sent = &mut servers[server.0 as usize];
        if begins {
            if !*uses_events {
                sent.memory
                    .keep(&sent.limits, parts, parts.asked(prompt), 0);
            }
            sent.pending_prefills.push((prompt, uncached));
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
            sent.unshared_tokens += unshared_tokens;
        } else {
            sent.finish_prefill(prompt);
            sent.tokens -= size;
            sent.unshared_tokens -= unshared_tokens;
        }
        sent.shared.hold(parts, prompt, begins);
        sent.shared.shrink(sent.shared.held);
    }

    /// Applies a server's first-token or cache event. Ignores other load signals.
    pub fn hear(&mut self, signal: &SignalMessage) {
        let sent = &mut self.servers[signal.server as usize];
        match signal.kind {
            NoteKind::FirstToken => sent.finish_prefill(signal.memory),
            NoteKind::Remembers => sent
                .memory
                .keep(&sent.limits, &self.parts, signal.memory, 0),
            NoteKind::Forgets => sent.memory.forget(signal.memory),
            _ => {}
        }
    }
}

impl ServerPrompts {
    fn finish_prefill(&mut self, prompt: u64) {
        if let Some(index) = self
            .pending_prefills
            .iter()
            .position(|&(pending, _)| pending == prompt)
        {
            self.pending_prefills.swap_remove(index);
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

    /// Two questions of 200 tokens share a document of 1,000 tokens.
    #[test]
    fn a_shared_prefix_is_prefilled_and_stored_once() {
        let setup = Setup::new(&fleet(PROMPTS), 0, 0);
        let [first, second] = [1, 2];
        let signal = |kind, memory| SignalMessage {
            kind,
            memory,
            ..SignalMessage::default()
        };
        for uses_events in [false, true] {
            let mut prompts = SentPrompts::new(&setup.fleet, uses_events);
            let state = |prompts: &SentPrompts| {
                [0, 1].map(|server| {
                    (
                        prompts.to_read(server, second),
                        prompts.in_use(server, second),
                    )
                })
            };
            assert_eq!(state(&prompts), [(1200, 1200); 2]);
            prompts.note(ServerId(0), first, true);
            // With events, the document counts as uncached until the server announces it.
            let both = if uses_events { 2400 } else { 1400 };
            assert_eq!(state(&prompts), [(both, 1400), (1200, 1200)]);
            prompts.hear(&signal(NoteKind::FirstToken, first));
            prompts.hear(&signal(NoteKind::Remembers, first));
            assert_eq!(state(&prompts), [(200, 1400), (1200, 1200)]);
            prompts.note(ServerId(0), first, false);
            assert_eq!(state(&prompts), [(200, 1200), (1200, 1200)]);
            // The server restarts with an empty cache.
            let mut memory = Memory::new(true);
            memory.reset();
            for name in memory.forgotten.into_iter().flatten() {
                prompts.hear(&signal(NoteKind::Forgets, name));
            }
            assert_eq!(state(&prompts), [(1200, 1200); 2]);
        }
    }
}
