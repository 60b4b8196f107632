//! What somebody remembers of requests: parts of keys, the least recently used out first.

use super::key_parts::KeyParts;
use crate::base::recent::Recent;
use crate::base::time::Nanos;

#[derive(Clone, Copy, Debug)]
pub struct MemoryLimits {
    pub size: u64,
    /// What is older is fetched again [ns].
    pub keep_ns: Option<Nanos>,
}

#[derive(Clone, Debug, Default)]
pub struct Memory {
    parts: Recent<Part>,
    /// Sum of the sizes.
    pub used: u64,
    /// Of those, the parts of requests in service.
    pub held: u64,
    /// Names of parts that are gone, if somebody is to be told.
    pub forgotten: Option<Vec<u64>>,
}

/// In place of the name of a part: all of them.
const ALL: u64 = u64::MAX;

#[derive(Clone, Copy, Debug)]
struct Part {
    size: u32,
    fetched_ns: Nanos,
    /// Requests in service that need it: it stays as long.
    users: u32,
}

impl Part {
    fn is_fresh(&self, limits: &MemoryLimits, at_ns: Nanos) -> bool {
        limits
            .keep_ns
            .is_none_or(|keep_ns| at_ns < self.fetched_ns.saturating_add(keep_ns))
    }
}

impl Memory {
    /// `is_told`: somebody is told what it forgets.
    pub fn new(is_told: bool) -> Self {
        Self {
            forgotten: is_told.then(Vec::new),
            ..Self::default()
        }
    }

    /// Size of what a request for this key finds here. A part counts only if all before it are there.
    pub fn found(&self, limits: &MemoryLimits, parts: &KeyParts, demand: u64, at_ns: Nanos) -> u64 {
        let is_there = |name| {
            self.parts
                .get(name)
                .is_some_and(|part| part.is_fresh(limits, at_ns))
        };
        let found = parts.of(demand).take_while(|&(name, _)| is_there(name));
        found.map(|(_, size)| u64::from(size)).sum()
    }

    /// Remembers a key. Its most general part becomes the newest, so that special ones leave before it.
    pub fn keep(&mut self, limits: &MemoryLimits, parts: &KeyParts, demand: u64, at_ns: Nanos) {
        for (name, size) in parts.of(demand).rev() {
            let mut new = 0;
            let part = self.parts.renew(name, || {
                new = u64::from(size);
                Part {
                    size,
                    fetched_ns: at_ns,
                    users: 0,
                }
            });
            if !part.is_fresh(limits, at_ns) {
                part.fetched_ns = at_ns;
            }
            self.used += new;
        }
        self.shrink(limits.size);
    }

    /// Forgets what nobody uses, the oldest first, until no more than `size` is left. Returns whether that is possible.
    pub fn shrink(&mut self, size: u64) -> bool {
        while self.used > size {
            let mut unused = self.parts.from_oldest().filter(|(_, part)| part.users == 0);
            let Some(oldest) = unused.next().map(|(name, _)| name) else {
                return false;
            };
            drop(unused);
            self.forget(oldest);
            self.forgotten
                .iter_mut()
                .for_each(|names| names.push(oldest));
        }
        true
    }

    /// `name`: of a part that is gone.
    pub fn forget(&mut self, name: u64) {
        if name == ALL {
            return self.reset();
        }
        let Some(Part { size, users, .. }) = self.parts.remove(name) else {
            return;
        };
        self.used -= u64::from(size);
        self.held -= if users > 0 { size.into() } else { 0 };
    }

    /// Forgets all at once, requests in service too.
    pub fn reset(&mut self) {
        let forgotten = self.forgotten.take().map(|_| vec![ALL]);
        *self = Self {
            forgotten,
            ..Self::default()
        };
    }

    /// Size of the parts of a key that no request in service needs.
    pub fn unheld(&self, parts: &KeyParts, demand: u64) -> u64 {
        let is_held = |name| self.parts.get(name).is_some_and(|part| part.users > 0);
        parts
            .of(demand)
            .filter(|&(name, _)| !is_held(name))
            .map(|(_, size)| u64::from(size))
            .sum()
    }

    /// A request in service begins or ends to need a key that is remembered.
    pub fn hold(&mut self, parts: &KeyParts, demand: u64, begins: bool) {
        for (name, _) in parts.of(demand) {
            let Some(part) = self.parts.get_mut(name) else {
                continue;
            };
            let was_held = part.users > 0;
            // Of a prompt that is larger than the memory, only a part was there when it began.
            part.users = if begins {
                part.users + 1
            } else {
                part.users.saturating_sub(1)
            };
            match (was_held, part.users > 0) {
                (false, true) => self.held += u64::from(part.size),
                (true, false) => self.held -= u64::from(part.size),
                _ => {}
            }
        }
    }
}
