//! The `servers.N.calls` list: the calls that each request makes to dependencies.

use std::collections::BTreeMap;

use crate::config::{ServerBehavior, no_keys};
use crate::settings::prelude::*;
use crate::settings::reader::list;

/// Maximum number of entries in `calls`. The index of an entry selects 8 bits of its random draws.
const MAX_ENTRIES: usize = 256;
/// Maximum value of `each`.
pub(super) const MAX_CALLS_PER_ENTRY: f64 = 1000.0;

settings! {
    /// Calls to one dependency. A request makes them after its own work. It keeps its slot until
    /// they return, but uses no CPU in the meantime.
    pub struct CallsConfig {
        /// The dependency, a `[dependency.NAME]`, that each request calls after its own work.
        /// `"NAME"` is short for `{ to = "NAME" }`.
        "to" => to: String = "database".to_owned(),
            NonEmptyText("the name of a [dependency.NAME]"), "required";
        /// Mean number of calls per request. With 0.3, 30% of requests make one call.
        "each" => each: f64 = 1.0, above(0.0).to(MAX_CALLS_PER_ENTRY);
        /// Whether all `each` calls start concurrently, along with those of the adjacent entries
        /// that are also parallel. The request continues when all have ended. The first call that
        /// fails ends the request immediately, and the calls that are in flight run to their end.
        "parallel" => parallel: bool = false, Flag;
        /// Whether a failed call is ignored. The request still waits for the call, so set a
        /// timeout in the dependency.
        "optional" => optional: bool = false, Flag;
        /// Whether only requests that miss the server's `cache` make the call. Other entries are
        /// called on a hit too. The key is not cached if the call fails.
        "on_miss" => on_miss: bool = false, Flag;
        /// Maximum calls of this entry in flight per server, such as the size of its connection
        /// pool or its circuit breaker limit.
        "limit" => limit: Option<u32> = None, or_off(count(1..).with_unit("calls"));
        /// What a call does at the `limit`. `wait`: it queues while its request occupies the
        /// server. `fail`: it fails immediately.
        "when_full" => when_full: WhenBusy = WhenBusy::Wait, OneOf;
        /// Whether a failed call's error is passed on unchanged, as by a proxy, so that the caller
        /// can retry on `full`. Otherwise the server returns its own error, as an application does.
        "passes_errors" => passes_errors: bool = false,
            Flag, "false; true where nothing says what the servers can do";
        /// Mean latency of a call when nothing is queued, limited by its timeout. Derived from the
        /// dependency.
        latency_ns: f64 = 0.0, no_keys;
        /// Estimated share of the requests that reach this entry: the miss ratio with `on_miss`,
        /// and otherwise 1.
        request_share: f64 = 1.0, no_keys;
        /// The value of `request_share` near the capacity, if it differs: slow fetches raise the
        /// miss ratio of a cache whose entries expire.
        saturated_share: Option<f64> = None, no_keys;
        /// Time that a request waits for the calls, divided by the sum of their latencies. It is
        /// below 1 for parallel calls.
        wait_share: f64 = 1.0, no_keys;
        /// Utilization that one call per second causes in the dependency and in each service
        /// behind it, by name.
        utilization_per_call: BTreeMap<String, f64> = BTreeMap::new(), no_keys;
    }

    /// What a call does when its server already has the maximum number in flight.
    #[derive(Copy, Eq)]
    pub enum WhenBusy {
        /// It waits for another call to end.
        "wait" => Wait;
        /// It fails immediately.
        "fail" => Fail;
    }
}

impl CallsConfig {
    /// Estimates the mean number of calls per request once the caches are warm.
    pub fn mean_calls(&self) -> f64 {
        self.each * self.request_share
    }

    /// Estimates the mean time that these calls add to a request when nothing is queued. Parallel
    /// entries divide their common wait among them, so the values of all entries can be added.
    pub fn wait_ns(&self) -> f64 {
        self.mean_calls() * self.latency_ns * self.wait_share
    }

    /// Estimates the mean number of calls per request near the capacity.
    pub(super) fn saturated_calls(&self) -> f64 {
        self.each * self.saturated_share.unwrap_or(self.request_share)
    }

    /// Estimates the requests per second that the `limit` allows one server. Returns `None` if
    /// there is no limit, or if requests continue without the calls that it rejects.
    pub fn pool_per_s(&self) -> Option<f64> {
        let is_skipped = self.optional && self.when_full == WhenBusy::Fail;
        let limit = self.limit.filter(|_| !is_skipped)?;
        Some(f64::from(limit) * 1e9 / (self.saturated_calls() * self.latency_ns))
    }

    /// Returns whether the pool rejects calls of a single request on an idle server, because more
    /// than `limit` of them start at once.
    pub fn exceeds_pool(&self) -> bool {
        let is_too_small = self.limit.is_some_and(|limit| self.each > f64::from(limit));
        self.parallel && self.when_full == WhenBusy::Fail && is_too_small
    }
}

/// Returns the path of an entry in a `calls` list of `length` entries, relative to its server
/// group. A single entry needs no index.
pub(super) fn entry_key(index: usize, length: usize) -> String {
    if length == 1 {
        "calls".to_owned()
    } else {
        format!("calls.{index}")
    }
}

impl ServerBehavior {
    /// Returns whether a cache miss makes the server call a dependency.
    pub fn calls_on_miss(&self) -> bool {
        self.calls.iter().any(|calls| calls.on_miss)
    }

    /// Estimates the mean time that a request waits for all its calls when nothing is queued.
    pub fn call_wait_ns(&self) -> f64 {
        self.calls.iter().map(CallsConfig::wait_ns).sum()
    }

    pub(crate) fn check_calls(&self, checker: &mut Checker) {
        let message = ErrorMessage::new("has too many entries")
            .allowed(format!("at most {MAX_ENTRIES}"))
            .help("use `each` for repeated calls to one dependency");
        checker.check(self.calls.len() <= MAX_ENTRIES, "calls", &[], message);
        for (index, calls) in self.calls.iter().enumerate() {
            let message = ErrorMessage::new("needs a cache in the same server group").help(
                "add cache.size = 10000 to the group, or replace `on_miss` \
                 with a fixed miss ratio such as each = 0.1",
            );
            let key = join(&entry_key(index, self.calls.len()), "on_miss");
            let is_valid = !calls.on_miss || self.cache.is_some();
            checker.check(is_valid, &key, &["cache"], message);
        }
    }
}

/// The value type of the `calls` key: one entry or a list of entries. Names have already been
/// expanded to tables when it is read.
pub(crate) struct CallList;

impl ValueType<Vec<CallsConfig>> for CallList {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Vec<CallsConfig>> {
        let items = match item.node.value {
            Value::List(_) => list(reader, item)?,
            _ => vec![item.clone()],
        };
        let read_entry = |item: &Item<'_>| {
            if matches!(item.node.value, Value::Table(_)) {
                return Table.read(reader, item);
            }
            let example = r#"for example, calls = ["auth", { to = "db", each = 2 }]"#;
            let error = reader.reject_type(item, "the name of a dependency or a table");
            error.fix = Some(example.to_owned());
            // A placeholder keeps the indexes of the later entries.
            Some(CallsConfig::default())
        };
        items.iter().map(read_entry).collect()
    }

    fn write(&self, entries: &mut Vec<CallsConfig>) -> Option<Value> {
        match &mut entries[..] {
            [entry] => Table.write(entry),
            _ => Tables.write(entries),
        }
    }

    fn check(&self, entries: &mut Vec<CallsConfig>, checker: &mut Checker) {
        match &mut entries[..] {
            [entry] => Table.check(entry, checker),
            _ => Tables.check(entries, checker),
        }
    }

    fn list(&self, key: KeyDoc, keys: &mut Vec<KeyDoc>) {
        const ENTRY: Shape = Shape::Either(&Shape::Text, &Shape::Table);
        let first = keys.len();
        ValueType::<CallsConfig>::list(&Table, key, keys);
        keys[first].range = "a name, a table, or a list of those";
        keys[first].shape = Shape::Either(&ENTRY, &Shape::List(&Shape::Like("servers.N.calls")));
    }
}
