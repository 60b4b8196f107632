//! Gives a log more or less traffic at the same times, by copying or dropping its requests at random.
//!
//! A faster replay would also shorten each peak, and so hide how long a queue grows.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use sim_core::UserError;
use sim_core::config::TraceConfig;
use sim_core::model::arrivals::{TraceRecord, TraceSource};
use sim_core::util::rng::{RngExt, SeedableRng, SimRng};
use sim_core::util::time::Nanos;

/// The next copy of a request, which stands for its later copies too.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Pending {
    record: TraceRecord,
    /// The number of the later copies.
    later: u64,
    /// The time by which they all arrive.
    end_ns: Nanos,
}

/// The requests of another source, each as often as `copies` says on average.
pub struct Copier<S> {
    source: S,
    copies: f64,
    spread_ns: Nanos,
    stream: SimRng,
    pending: BinaryHeap<Reverse<Pending>>,
    /// The arrival of the latest record of `source`, or `Nanos::MAX` after its end.
    read_ns: Option<Nanos>,
}

impl<S: TraceSource> Copier<S> {
    /// Copies the requests of `source`, which replays the trace of `config`.
    pub fn new(source: S, config: &TraceConfig) -> Self {
        Self {
            source,
            copies: config.copies.0,
            spread_ns: (config.find_spread_ns() as f64 / config.speed()) as Nanos,
            stream: SimRng::seed_from_u64(0),
            pending: BinaryHeap::new(),
            read_ns: None,
        }
    }

    /// Reads the next request of the source, and draws how often it arrives.
    fn read(&mut self) -> Result<(), UserError> {
        let record = self.source.next()?;
        self.read_ns = Some(record.map_or(Nanos::MAX, |record| record.at_ns));
        let count = (self.copies + self.stream.random::<f64>()) as u64;
        if let (Some(record), Some(later)) = (record, count.checked_sub(1)) {
            self.pending.push(Reverse(Pending {
                record,
                later,
                end_ns: record.at_ns.saturating_add(self.spread_ns),
            }));
        }
        Ok(())
    }
}

impl<S: TraceSource> TraceSource for Copier<S> {
    fn set_stream(&mut self, stream: SimRng) {
        self.stream = stream;
    }

    fn next(&mut self) -> Result<Option<TraceRecord>, UserError> {
        let find_due_ns = |pending: &BinaryHeap<Reverse<Pending>>| {
            pending
                .peek()
                .map_or(Nanos::MAX, |next| next.0.record.at_ns)
        };
        while self.read_ns < Some(find_due_ns(&self.pending)) {
            self.read()?;
        }
        let Some(Reverse(mut next)) = self.pending.pop() else {
            return Ok(None);
        };

        let record = next.record;
        if next.later > 0 {
            // This is the earliest of that many uniform times.
            let share = 1.0 - libm::pow(self.stream.random(), 1.0 / next.later as f64);
            let left_ns = next.end_ns - record.at_ns;
            next.record.at_ns += left_ns.min((share * left_ns as f64) as Nanos);
            next.later -= 1;
            self.pending.push(Reverse(next));
        }
        Ok(Some(record))
    }
}

#[cfg(test)]
mod tests {
    use std::iter::from_fn;

    use sim_core::model::trace::Copies;
    use sim_core::util::time::{MILLISECOND, SECOND, seconds};

    use super::*;

    /// One request per 10 ms for 100 s. The key of each is its arrival.
    struct Steady(Nanos);

    impl TraceSource for Steady {
        fn next(&mut self) -> Result<Option<TraceRecord>, UserError> {
            self.0 += 10 * MILLISECOND;
            Ok((self.0 <= 100 * SECOND).then(|| TraceRecord {
                at_ns: self.0,
                key: Some(self.0),
                ..TraceRecord::default()
            }))
        }
    }

    #[test]
    fn the_copies_of_a_request_follow_it_evenly_within_their_spread() {
        for (copies, spread_s) in [(0.3, 0.0), (1.5, 1.0), (4.0, 6.0), (20.0, 10.0)] {
            let config = TraceConfig {
                copies: Copies(copies),
                length_ns: Some(100 * SECOND),
                ..TraceConfig::default()
            };
            let mut copier = Copier::new(Steady(0), &config);
            let records: Vec<_> = from_fn(|| copier.next().expect("valid")).collect();
            assert!(records.is_sorted_by_key(|record| record.at_ns));
            assert!(
                (records.len() as f64 / 10_000.0 - copies).abs() < 0.02,
                "{copies}"
            );

            let delay_s = |record: &TraceRecord| seconds(record.at_ns - record.key.expect("a key"));
            let delays_s: Vec<f64> = records.iter().map(delay_s).filter(|s| *s > 0.0).collect();
            assert!(delays_s.iter().all(|s| *s <= spread_s), "{copies}");
            let mean_s = delays_s.iter().sum::<f64>() / delays_s.len().max(1) as f64;
            assert!(
                (mean_s - spread_s / 2.0).abs() <= 0.02 * spread_s,
                "{copies}"
            );
        }
    }
}
