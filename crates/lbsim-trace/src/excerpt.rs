//! Collects lines from all parts of a file, so that its format can be detected again.
//!
//! The first lines alone can mislead. A log can start with an outage, or with the lines of only one server.

use sim_core::util::rng;

/// The number of records from the start of the file, and the most records from the rest. Together, they are as many
/// as the detection uses. The first records stay, because only neighbors show whether timestamps repeat.
const RECORDS_PER_PART: usize = 500;

/// A longer record counts toward [`MAX_LONG_BYTES`].
const MAX_SHORT_BYTES: usize = 1 << 13;
/// The long records that are ever kept have at most this many bytes together, which bounds the memory.
const MAX_LONG_BYTES: usize = 1 << 24;

/// The first records of a file, and a pseudorandom selection of the others.
#[derive(Default)]
pub struct Excerpt {
    /// Each record comes with the number of its line.
    first: Vec<(u64, String)>,
    later: Vec<(u64, String)>,
    /// A later record is kept if the hash of its line number starts with this many zero bits.
    zeros: u32,
    /// The bytes of all long records that have been kept.
    long_bytes: usize,
}

impl Excerpt {
    /// Offers the `record` that starts in this `line`.
    pub fn add(&mut self, line: u64, record: &str) {
        if rng::mix(line).leading_zeros() < self.zeros {
            return;
        }
        if record.len() > MAX_SHORT_BYTES {
            if self.long_bytes + record.len() > MAX_LONG_BYTES {
                return;
            }
            self.long_bytes += record.len();
        }

        if self.first.len() < RECORDS_PER_PART {
            return self.first.push((line, record.to_owned()));
        }

        self.later.push((line, record.to_owned()));
        if self.later.len() > RECORDS_PER_PART {
            self.zeros += 1;
            self.later
                .retain(|(line, _)| rng::mix(*line).leading_zeros() >= self.zeros);
        }
    }

    /// Returns the records in order, each with the number of its line.
    fn records(&self) -> impl Iterator<Item = (u64, &str)> {
        let records = self.first.iter().chain(&self.later);
        records.map(|(line, record)| (*line, record.as_str()))
    }

    /// Returns the records as the lines of a file, or `None` if the file has no more than its start.
    pub fn to_text(&self) -> Option<String> {
        let lines: Vec<&str> = self.records().map(|(_, record)| record).collect();
        (self.zeros > 0).then(|| lines.join("\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_records_are_kept_up_to_their_limit_and_short_records_beyond_it() {
        let mut excerpt = Excerpt::default();
        let long = "x".repeat(1 << 20);
        for line in 1..=17 {
            excerpt.add(line, &long);
        }
        excerpt.add(18, &long[..=MAX_SHORT_BYTES]);
        excerpt.add(19, &long[..MAX_SHORT_BYTES]);

        let lines: Vec<u64> = excerpt.records().map(|(line, _)| line).collect();
        assert_eq!(lines, (1..=16).chain([19]).collect::<Vec<_>>());
    }
}
