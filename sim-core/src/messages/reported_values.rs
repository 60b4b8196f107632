//! The values that a server reports about itself, with everything that must cover all of them.
//!
//! Each function here names every field, without `..`. A new field therefore does not compile until
//! it has a size on the wire, a place in the order and the hash, and a rule for the fault `lie`.

#![deny(unused_variables, reason = "a field that is named must also be used")]

use super::Lifecycle;
use crate::util::rng::mix;

/// What a server reports about itself, in a heartbeat or in a response.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct ReportedValues {
    /// The number of requests in service or queued. It saturates at `u16::MAX`.
    pub(crate) load: u16,
    /// The number of requests in service.
    pub(crate) active: u16,
    /// The number of requests that the server can serve concurrently.
    pub(crate) capacity: u16,
    /// Whether the server accepts new requests.
    pub(crate) lifecycle: Lifecycle,
    /// The mean time that completed requests spent at the server, including queueing. It is 0 until
    /// the first completion.
    pub(crate) latency_ns: f32,
}

/// The kind of message that carries [`ReportedValues`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum Carrier {
    /// A heartbeat, also one that gossip passes on.
    Heartbeat,
    /// The response to a request (`heartbeat.piggyback`).
    Response,
}

impl ReportedValues {
    /// Returns the values of a server that has not had a request yet.
    pub(crate) const fn idle(capacity: u16) -> Self {
        Self {
            load: 0,
            active: 0,
            capacity,
            lifecycle: Lifecycle::Serving,
            latency_ns: 0.0,
        }
    }

    /// Returns the size of the values on the wire, in bytes.
    pub(crate) const fn wire_bytes(carrier: Carrier) -> u64 {
        const fn bytes<T: Copy>(_field: T, size: u64) -> u64 {
            size
        }
        let Self {
            load,
            active,
            capacity,
            lifecycle,
            latency_ns,
        } = Self::idle(0);
        // The lifecycle takes two spare bits of the capacity.
        let in_both =
            bytes(load, 4) + bytes(capacity, 4) + bytes(lifecycle, 0) + bytes(latency_ns, 8);
        match carrier {
            Carrier::Heartbeat => in_both + bytes(active, 4),
            Carrier::Response => in_both,
        }
    }

    /// Returns a key that totally orders the values. Different values have different keys.
    pub(crate) fn sort_key(self) -> impl Ord + IntoIterator<Item = u64> {
        let Self {
            load,
            active,
            capacity,
            lifecycle,
            latency_ns,
        } = self;
        [
            u64::from(load) << 32 | u64::from(active) << 16 | u64::from(capacity),
            (lifecycle as u64) << 32 | u64::from(latency_ns.to_bits()),
        ]
    }

    /// Returns a hash of all values.
    pub(crate) fn hash(self) -> u32 {
        let words = self.sort_key().into_iter();
        (words.fold(0, |hash, word| mix(hash ^ word)) >> 32) as u32
    }

    /// Returns what the server reports under a `lie` fault with these factors.
    pub(crate) fn falsify(self, [load_factor, latency_factor]: [f64; 2]) -> Self {
        // The cast saturates, so a large factor cannot wrap around.
        let load = (f64::from(self.load) * load_factor).round() as u16;
        Self {
            load,
            active: load.min(self.capacity),
            capacity: self.capacity,
            lifecycle: self.lifecycle,
            latency_ns: (f64::from(self.latency_ns) * latency_factor) as f32,
        }
    }
}

impl Default for ReportedValues {
    fn default() -> Self {
        Self::idle(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_changes_the_order_and_the_hash() {
        let changes: [fn(&mut ReportedValues); 5] = [
            |values| values.latency_ns = 1.0,
            |values| values.lifecycle = Lifecycle::Draining,
            |values| values.capacity = 1,
            |values| values.active = 1,
            |values| values.load = 1,
        ];
        let mut previous = ReportedValues::default();
        for change in changes {
            let mut values = ReportedValues::default();
            change(&mut values);
            assert!(values.sort_key() > previous.sort_key(), "{values:?}");
            assert_ne!(values.hash(), ReportedValues::default().hash());
            previous = values;
        }
    }

    #[test]
    fn a_lie_scales_load_and_latency_and_stays_consistent() {
        let actual = ReportedValues {
            load: 3,
            active: 3,
            latency_ns: 10.0,
            ..ReportedValues::idle(4)
        };
        for (factors, expected) in [([0.5, 2.0], (2, 2, 20.0)), ([1e9, 0.0], (u16::MAX, 4, 0.0))] {
            let sent = actual.falsify(factors);
            assert_eq!((sent.load, sent.active, sent.latency_ns), expected);
        }
    }
}
