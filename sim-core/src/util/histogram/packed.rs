//! Stores a histogram in `HdrHistogram`'s V2 format, and reads the counts from that format.
//!
//! The library reads the format only into a table with an entry for every bucket. A sweep reads each
//! histogram many times, and with such tables, the reading takes longer than the rest of its report.

use std::ops::RangeInclusive;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use hdrhistogram::Histogram;
use hdrhistogram::serialization::{self, Serializer as _, V2Serializer};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{LatencyHistogram, MIN_RANGE_NS, SIGNIFICANT_DIGITS};
use crate::util::time::Nanos;

/// The first four bytes of the V2 format without compression.
const V2_COOKIE: u32 = 0x1c84_9313;
/// The length of the header of the V2 format.
const HEADER_BYTES: usize = 40;
/// With [`SIGNIFICANT_DIGITS`], a doubling of the duration spans this many buckets.
const BUCKETS_PER_DOUBLING: u64 = 1_024;

/// A number of durations, with the index of a bucket of a [`LatencyHistogram`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BucketCount {
    pub index: u64,
    pub count: u64,
}

/// Returns the durations that fall into the bucket with this index.
pub(crate) const fn bucket_range_ns(index: u64) -> RangeInclusive<Nanos> {
    let width_bits = (index / BUCKETS_PER_DOUBLING).saturating_sub(1);
    let start_ns = (index - width_bits * BUCKETS_PER_DOUBLING) << width_bits;
    start_ns..=start_ns + ((1 << width_bits) - 1)
}

/// A lossless, read-only copy of a [`LatencyHistogram`] in about one byte per used bucket.
///
/// That is about 8 kB for 100,000 exponentially distributed latencies, instead of 160 kB. Clones
/// share the bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "UncheckedHistogram")]
pub struct PackedHistogram {
    /// `HdrHistogram`'s V2 format, or nothing if no duration was recorded.
    #[serde(serialize_with = "to_base64")]
    bytes: Arc<[u8]>,
    max_ns: Nanos,
}

/// A [`PackedHistogram`] from a file or from another machine, which may be malformed.
#[derive(Deserialize)]
struct UncheckedHistogram {
    #[serde(deserialize_with = "from_base64")]
    bytes: Arc<[u8]>,
    max_ns: Nanos,
}

impl TryFrom<UncheckedHistogram> for PackedHistogram {
    type Error = &'static str;

    fn try_from(
        UncheckedHistogram { bytes, max_ns }: UncheckedHistogram,
    ) -> Result<Self, Self::Error> {
        if bytes.is_empty() {
            return Ok(Self { bytes, max_ns });
        }

        // `append_counts` would misread a compressed histogram, or one with other buckets.
        let counts_bytes = bytes.len().saturating_sub(HEADER_BYTES);
        if !bytes.starts_with(&build_header(counts_bytes, max_ns)) {
            return Err("the histogram has a header that lbsim does not write");
        }

        let counts: Histogram<u64> = serialization::Deserializer::new()
            .deserialize(&mut &*bytes)
            .map_err(|_| "the histogram is not in the V2 format")?;
        if counts.is_empty() || !counts.equivalent(counts.max(), max_ns) {
            return Err("the histogram does not end at its longest duration");
        }
        Ok(Self { bytes, max_ns })
    }
}

impl From<&LatencyHistogram> for PackedHistogram {
    fn from(histogram: &LatencyHistogram) -> Self {
        let mut bytes = Vec::new();
        if !histogram.is_empty() {
            let written = V2Serializer::new().serialize(&histogram.to_hdr(), &mut bytes);
            written.expect("counts below 2^63");
        }
        Self {
            bytes: bytes.into(),
            max_ns: histogram.max_ns,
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

    /// Appends each bucket that holds a duration to `counts`, in ascending order.
    pub(crate) fn append_counts(&self, counts: &mut Vec<BucketCount>) {
        counts.reserve(self.bytes.len());
        let mut bytes = self.bytes.iter().copied().skip(HEADER_BYTES);
        let mut index = 0;
        while let Some(number) = take_number(&mut bytes) {
            // An odd number stands for a series of empty buckets, and an even number for one count.
            if number % 2 == 1 {
                index += number.div_ceil(2);
                continue;
            }

            let count = number / 2;
            if count > 0 {
                counts.push(BucketCount { index, count });
            }
            index += 1;
        }
    }

    /// Returns the histogram that was packed.
    pub fn unpack(&self) -> LatencyHistogram {
        if self.is_empty() {
            return LatencyHistogram::default();
        }

        let mut counts = serialization::Deserializer::new()
            .deserialize(&mut &*self.bytes)
            .expect("the V2 format");
        // A later merge can add longer durations.
        counts.auto(true);
        LatencyHistogram {
            counts,
            max_ns: self.max_ns,
        }
    }
}

impl Serialize for LatencyHistogram {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        PackedHistogram::from(self).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for LatencyHistogram {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(PackedHistogram::deserialize(deserializer)?.unpack())
    }
}

fn to_base64<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&STANDARD_NO_PAD.encode(bytes))
}

fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<[u8]>, D::Error> {
    let bytes = STANDARD_NO_PAD.decode(String::deserialize(deserializer)?);
    bytes.map(Arc::from).map_err(serde::de::Error::custom)
}

/// Returns the header that lbsim writes for a histogram with the longest duration `max_ns`, whose
/// counts take `counts_bytes`.
fn build_header(counts_bytes: usize, max_ns: Nanos) -> Vec<u8> {
    const INDEX_OFFSET: u32 = 0;
    const LOWEST_NS: Nanos = 1;
    const UNIT: f64 = 1.0;

    let fields: [&[u8]; 7] = [
        &V2_COOKIE.to_be_bytes(),
        &(counts_bytes as u32).to_be_bytes(),
        &INDEX_OFFSET.to_be_bytes(),
        &u32::from(SIGNIFICANT_DIGITS).to_be_bytes(),
        &LOWEST_NS.to_be_bytes(),
        &max_ns.max(MIN_RANGE_NS).to_be_bytes(),
        &UNIT.to_be_bytes(),
    ];
    fields.concat()
}

/// Takes one number of the V2 format from `bytes`, or returns `None` if no whole number is left.
///
/// A number has seven bits in each byte, lowest first, and the top bit says that more bytes follow.
/// A ninth byte has eight bits.
fn take_number(bytes: &mut impl Iterator<Item = u8>) -> Option<u64> {
    let mut number = 0;
    for position in 0..8 {
        let byte = bytes.next()?;
        number |= u64::from(byte & 0x7F) << (7 * position);
        if byte < 0x80 {
            return Some(number);
        }
    }
    Some(number | u64::from(bytes.next()?) << 56)
}

#[cfg(test)]
mod tests {
    use hdrhistogram::serialization::V2DeflateSerializer;

    use super::*;
    use crate::util::rng::{RngExt, SeedableRng, SimRng};

    #[test]
    fn packing_loses_nothing_and_does_not_depend_on_merges() {
        let cases: [&[Nanos]; 4] = [&[], &[0], &[1, 2, 4, 69, 5_000, 1 << 62], &[7; 200]];
        for durations in cases {
            let histogram: LatencyHistogram = durations.iter().copied().collect();
            let mut merged = LatencyHistogram::default();
            for &ns in durations {
                merged.merge(&LatencyHistogram::from_iter([ns]));
            }
            let packed = PackedHistogram::from(&histogram);
            assert_eq!(packed, PackedHistogram::from(&merged));
            assert_eq!(packed.unpack(), histogram);
            assert_eq!(histogram.quantile_ns(1.0), durations.last().copied());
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

    /// Returns a histogram whose durations and counts are spread over many orders of magnitude.
    fn draw_histogram(rng: &mut SimRng) -> LatencyHistogram {
        let mut histogram = LatencyHistogram::default();
        let duration_bits = rng.random_range(1..=63);
        for _ in 0..rng.random_range(1..200) {
            let ns = rng.random::<u64>() >> rng.random_range(64 - duration_bits..64);
            let count = 1 + (rng.random::<u64>() >> rng.random_range(16..64));
            histogram.record(ns);
            histogram.counts.record_n(ns, count).expect("in range");
        }
        histogram
    }

    fn check(bytes: &[u8], max_ns: Nanos) -> Result<PackedHistogram, &'static str> {
        let bytes = bytes.into();
        PackedHistogram::try_from(UncheckedHistogram { bytes, max_ns })
    }

    fn assert_reads_like_the_library(histogram: &LatencyHistogram) {
        let mut expected = Vec::new();
        for bucket in histogram.counts.iter_recorded() {
            let range_ns = histogram.bucket(bucket.value_iterated_to());
            expected.push((range_ns, bucket.count_at_value()));
        }

        let packed = PackedHistogram::from(histogram);
        let mut counts = Vec::new();
        packed.append_counts(&mut counts);
        let actual: Vec<_> = counts
            .iter()
            .map(|bucket| (bucket_range_ns(bucket.index), bucket.count))
            .collect();
        assert_eq!(actual, expected);
        assert_eq!(check(&packed.bytes, packed.max_ns), Ok(packed));
    }

    #[test]
    fn the_counts_of_random_histograms_are_those_of_the_library() {
        for seed in 0..300 {
            assert_reads_like_the_library(&draw_histogram(&mut SimRng::seed_from_u64(seed)));
        }
    }

    #[test]
    fn a_count_can_take_up_to_nine_bytes() {
        for bits in 0..63 {
            let mut histogram = LatencyHistogram::from_iter([2_047, 2_048, 4_096]);
            histogram.counts.record_n(5, 1 << bits).expect("in range");
            assert_reads_like_the_library(&histogram);
        }
    }

    #[test]
    fn a_header_that_lbsim_does_not_write_is_refused() {
        let histogram = LatencyHistogram::from_iter([10, 70_000]);
        let PackedHistogram { bytes, max_ns } = PackedHistogram::from(&histogram);

        for bit in 0..8 * HEADER_BYTES {
            let mut changed = bytes.to_vec();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(check(&changed, max_ns).is_err(), "{bit}");
        }
        for length in 1..bytes.len() {
            assert!(check(&bytes[..length], max_ns).is_err(), "{length}");
        }
        // The library ignores bytes after the counts.
        assert!(check(&[&bytes[..], &[2]].concat(), max_ns).is_err());

        let mut compressed = Vec::new();
        let written = V2DeflateSerializer::new().serialize(&histogram.to_hdr(), &mut compressed);
        written.expect("small counts");
        assert!(check(&compressed, max_ns).is_err());
    }
}
