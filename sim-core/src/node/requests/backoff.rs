//! Growing waits between attempts ([`Backoff`]).

use crate::base::rng::{Rng, Stream};
use crate::base::time::Nanos;
use crate::base::ziggurat::unit;
use crate::config::Backoff;

/// Waits do not grow after so many.
const STEPS_MAX: u32 = 1_000;

impl Backoff {
    /// Wait before attempt `k`, from 0 [ns].
    pub fn wait_ns(&self, k: u32, stream: &mut Stream) -> Nanos {
        let longest_ns = self.longest_ns(k);
        if self.jitter == 0.0 {
            return longest_ns;
        }
        let shortened = longest_ns as f64 * (1.0 - self.jitter * unit(stream.next_u64()));
        (shortened.round() as Nanos).clamp(1, longest_ns)
    }

    fn longest_ns(&self, k: u32) -> Nanos {
        let Self {
            base_ns,
            max_ns,
            growth,
            ..
        } = *self;
        let grow = |wait: f64, _| (wait * growth).min(max_ns as f64);
        ((0..k.min(STEPS_MAX)).fold(base_ns as f64, grow) as Nanos).min(max_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Envoy: 25, 50, 100, 200, 250 ms. gRPC's reconnects: 1 s times 1.6^k to 120 s.
    #[test]
    fn waits_grow_as_in_real_systems() {
        for (growth, max_ns, expected) in [
            (2.0, 100, [10, 20, 40, 80, 100, 100]),
            (1.0, 100, [10; 6]),
            (1.6, 70, [10, 16, 25, 40, 65, 70]),
        ] {
            let backoff = Backoff {
                base_ns: 10,
                max_ns,
                growth,
                jitter: 0.0,
            };
            let found: Vec<Nanos> = (0..6).map(|k| backoff.longest_ns(k)).collect();
            assert_eq!(found, expected, "{backoff:?}");
        }
    }
}
