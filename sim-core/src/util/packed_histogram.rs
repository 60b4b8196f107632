//! The form in which the histogram of a finished run is kept.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::histogram::LatencyHistogram;
use super::time::Nanos;

/// A lossless, read-only copy of a [`LatencyHistogram`] in about one byte per used bucket.
///
/// That is about 8 kB for 100,000 exponentially distributed latencies, instead of 160 kB. Clones
/// share the bytes. The scheme is that of `HdrHistogram`'s V2 format, whose library can only decode
/// it to a full table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackedHistogram {
    /// LEB128 numbers. `2 n` is a bucket with the count `n`, and `2 n - 1` skips `n` buckets.
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    bytes: Arc<[u8]>,
    max_ns: Nanos,
}

impl From<&LatencyHistogram> for PackedHistogram {
    fn from(histogram: &LatencyHistogram) -> Self {
        let mut bytes = Vec::new();
        let mut push = |mut number: u64| {
            while number >= 0x80 {
                bytes.push(number as u8 | 0x80);
                number >>= 7;
            }
            bytes.push(number as u8);
        };
        let mut next = 0;
        for (bucket, count) in histogram.buckets() {
            if bucket > next {
                push(2 * (bucket - next) as u64 - 1);
            }
            push(2 * count);
            next = bucket + 1;
        }
        Self {
            bytes: bytes.into(),
            max_ns: histogram.max_ns(),
        }
    }
}

impl PackedHistogram {
    /// Returns whether no duration was recorded.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Returns the exact longest duration, or 0 if none was recorded.
    pub(crate) const fn max_ns(&self) -> Nanos {
        self.max_ns
    }

    /// Returns the index and the count of each bucket that is not empty, in ascending order.
    pub(crate) fn buckets(&self) -> impl Iterator<Item = (usize, u64)> {
        let (mut bytes, mut next) = (self.bytes.iter(), 0);
        std::iter::from_fn(move || {
            let (mut number, mut shift) = (0, 0);
            loop {
                let byte = *bytes.next()?;
                number |= u64::from(byte & 0x7f) << shift;
                if byte >= 0x80 {
                    shift += 7;
                } else if number % 2 == 1 {
                    next += number.div_ceil(2) as usize;
                    (number, shift) = (0, 0);
                } else {
                    next += 1;
                    return Some((next - 1, number / 2));
                }
            }
        })
    }

    /// Returns the histogram that was packed.
    pub fn unpack(&self) -> LatencyHistogram {
        if self.is_empty() {
            return LatencyHistogram::default();
        }
        LatencyHistogram::from_buckets(self.buckets(), self.max_ns)
    }
}

fn to_base64<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&STANDARD_NO_PAD.encode(bytes))
}

fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<[u8]>, D::Error> {
    let bytes = STANDARD_NO_PAD.decode(String::deserialize(deserializer)?);
    bytes.map(Arc::from).map_err(serde::de::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packing_loses_nothing() {
        let many = vec![7; 9_000];
        let cases: [&[Nanos]; 5] = [&[], &[0], &[1, 2, 4, 69, Nanos::MAX], &[7; 64], &many];
        for durations in cases {
            let histogram: LatencyHistogram = durations.iter().copied().collect();
            assert_eq!(PackedHistogram::from(&histogram).unpack(), histogram);
        }
    }

    /// At this size, the histograms of 100,000 runs take less than 1 GB.
    #[test]
    fn a_run_of_100_000_requests_takes_under_10_kb() {
        let latency_ns = |i| (1e6 - 50e6 * libm::log(f64::from(i) / 1e5)) as Nanos;
        let histogram: LatencyHistogram = (1..=100_000).map(latency_ns).collect();
        let size = PackedHistogram::from(&histogram).bytes.len();
        assert!(size < 10_000, "{size}");
    }
}
