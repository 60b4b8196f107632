//! `[servers.N.memory]`: what servers remember of earlier requests.

use super::{CallsConfig, RequestKind, Scenario, ServerGroup, WorkloadConfig, requests};
use crate::base::time::{Nanos, seconds};
use crate::document::prelude::*;
use crate::model::distribution::ServiceDistribution;

settings! {
    /// A cache: requests for what the server remembers are served in the service time, others take longer. It is looked up
    /// when service starts and remembered when it ends, and empty after a crash or a restart.
    pub struct MemoryConfig {
        /// What a server remembers; a key takes 1, or the size of its workload.keys.parts. The least recently used goes
        /// first. More: more requests find what they need.
        "size" => size: u64 = 1_000, count(1..).of("keys"), "required";
        /// What a request takes longer that finds nothing: the origin, a disk, a store of sessions. It holds its slot
        /// meanwhile. Longer: less capacity, and it matters more where a request goes.
        "miss" => miss: Option<ServiceDistribution> = None,
            optional(Brief("distribution", "as servers.N.service", OneOf));
        /// It is fetched again when it is so old. Shorter: fresher, and fewer requests find what they need.
        "keep" => keep_ns: Option<Nanos> = None, Or("for ever", POSITIVE_TIME);
    }
}

impl ServerGroup {
    /// What a request takes longer on the mean that finds nothing in the memory [ns].
    fn miss_ns(&self) -> f64 {
        let miss = self
            .conduct
            .memory
            .as_ref()
            .and_then(|memory| memory.miss.as_ref());
        miss.map_or(0.0, ServiceDistribution::mean_ns)
    }

    /// What a server can serve a second if this share of the requests finds nothing in its memory.
    pub(super) fn requests_per_s(&self, kinds: &[RequestKind], missing: f64) -> f64 {
        let calls = self.conduct.calls.as_ref();
        let own_ns = requests::mean_ns(kinds, self.service.mean_ns()) / self.speed
            + missing * self.miss_ns();
        let busy_ns = own_ns + calls.map_or(0.0, CallsConfig::wait_ns);
        let per_s = f64::from(self.capacity) * 1e9 / busy_ns;
        calls.map_or(per_s, |calls| calls.limited(per_s))
    }
}

impl Scenario {
    /// How long it takes until servers remember what they can, or all there is [s].
    pub fn memory_fills_s(&self) -> f64 {
        if !self.has_memory() {
            return 0.0;
        }
        // By then, one in twenty of keys that are asked for equally often has not come.
        let chats = self.workload.sessions.filter(|sessions| sessions.history);
        let chats = chats.map_or(0.0, |_| self.session_count());
        3.0 * self.key_count().min(self.remembered()).max(chats) / self.arrivals_per_s()
    }

    /// How many keys all servers together remember, at most.
    pub fn keys_remembered(&self) -> f64 {
        let copies = f64::from(self.server_count()) * self.key_count();
        let asked = self.arrivals_per_s() * seconds(self.duration_ns);
        if self.has_memory() {
            self.remembered().min(copies).min(asked)
        } else {
            0.0
        }
    }

    /// The same if there were enough of them.
    fn remembered(&self) -> f64 {
        let size = |group: &ServerGroup| {
            let size = group
                .conduct
                .memory
                .as_ref()
                .map_or(0, |memory| memory.size);
            f64::from(group.count) * size as f64
        };
        let size: f64 = self.servers.iter().map(size).sum();
        size / self
            .workload
            .keys
            .as_ref()
            .map_or(1.0, |keys| keys.size_mean().max(1e-9))
    }

    /// How many different keys requests have; without keys, how many sessions there are.
    fn key_count(&self) -> f64 {
        let keys = self.workload.keys.as_ref();
        keys.map_or_else(
            || self.session_count(),
            |keys| keys.popularity.count() as f64,
        )
    }

    pub fn has_memory(&self) -> bool {
        self.all_groups()
            .any(|group| group.conduct.memory.is_some())
    }

    /// Share of what requests need that they do not find if any server gets any of them.
    pub(super) fn missing_share(&self) -> f64 {
        1.0 - self.found_share(self.remembered() / f64::from(self.configured_count()).max(1.0))
    }

    /// Share of the requests whose key is in a memory of this size.
    pub(super) fn held_share(&self, size: u64) -> f64 {
        let each = self
            .workload
            .keys
            .as_ref()
            .map_or(1.0, |keys| keys.size_mean().max(1e-9));
        self.found_share(size as f64 / each)
    }

    /// Share of the requests whose key is one of so many that are remembered.
    fn found_share(&self, remembered: f64) -> f64 {
        let Some(keys) = &self.workload.keys else {
            // The first request of a session finds nothing.
            let first = self
                .workload
                .sessions
                .and_then(|sessions| sessions.requests);
            let again = 1.0 - first.map_or(0.0, f64::recip);
            return again * (remembered / self.session_count().max(1.0)).min(1.0);
        };
        keys.popularity.share_of(remembered.max(1.0)).min(1.0)
    }

    /// Share of what requests need that they find if each goes where it is remembered; `None` if nobody knows.
    pub fn findable_share(&self) -> Option<f64> {
        let is_known =
            self.has_memory() && !self.workload.states_keys_or_tokens() && self.requests.is_empty();
        let [common, said, own] = self.workload.needed();
        let found = self.found_share(self.remembered()) * common + said;
        is_known.then(|| found / (common + said + own))
    }

    /// How long a server takes to read or fetch all that a request needs [ns].
    pub fn reading_ns(&self) -> f64 {
        let Some(group) = self.servers.first() else {
            return 0.0;
        };
        group.conduct.tokens.map_or(group.miss_ns(), |tokens| {
            self.workload.needed().iter().sum::<f64>() / tokens.prefill_per_s * 1e9
        })
    }

    /// How many requests can be read or fetched at once.
    pub fn readers(&self) -> f64 {
        let reads_one = self
            .servers
            .iter()
            .any(|group| group.conduct.tokens.is_some());
        match self.prefill_servers {
            0 if reads_one => self.configured_count().into(),
            0 => self.slots() as f64,
            readers => readers.into(),
        }
    }

    pub(super) fn check_memory(&self, checker: &mut Checker) {
        if !self.has_memory() {
            return;
        }
        let WorkloadConfig { keys, .. } = &self.workload;
        let message = "servers remember keys, and requests have none; \
                       help: add keys.zipf = { count = 10000, exponent = 1.0 } to [workload], or sessions";
        let has_keys = self.workload.has_keys() || self.workload.tokens.is_some();
        checker.check(has_keys, "servers", &["workload"], message);
        let message = "are too many for servers that remember them; allowed: up to 2^32";
        let fine = keys
            .as_ref()
            .is_none_or(|keys| keys.popularity.count() <= 1 << 32);
        checker.check(fine, "workload.keys", &[], message);
        for (number, group) in self.servers.iter().enumerate() {
            let Some(memory) = &group.conduct.memory else {
                continue;
            };
            let message = "is missing: how much longer does a request take that finds nothing? \
                           help: write miss.constant.mean = \"50ms\"";
            let fine = memory.miss.is_some() || group.conduct.tokens.is_some();
            checker.check(fine, &format!("servers.{number}.memory.miss"), &[], message);
        }
        let message = "the trace states how long requests take, whatever servers remember; \
                       help: leave `service` out of the trace, or take servers.N.memory out";
        let fine = !self.workload.states_service();
        checker.check(fine, "workload.arrivals.trace.service", &[], message);
    }
}
