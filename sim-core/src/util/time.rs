//! Simulated time, in nanoseconds since the start of the run. The model never reads a wall clock.

/// A point in simulated time, or a duration, in nanoseconds. The range is 584 years.
pub type Nanos = u64;

/// One microsecond, in nanoseconds.
pub const MICROSECOND: Nanos = 1_000;
/// One millisecond, in nanoseconds.
pub const MILLISECOND: Nanos = 1_000_000;
/// One second, in nanoseconds.
pub const SECOND: Nanos = 1_000_000_000;

/// Rounds a non-negative number to the nearest integer, with ties to even.
///
/// Returns `None` for NaN and from 2^52 on. Adding 2^52 leaves no bits for a fraction, so the
/// mantissa of the sum is the result. This is faster than a cast, which must check its range.
#[inline]
pub(crate) fn round_to_u64(number: f64) -> Option<u64> {
    const TWO_TO_52: f64 = (1_u64 << 52) as f64;
    (number < TWO_TO_52).then(|| (number + TWO_TO_52).to_bits() - TWO_TO_52.to_bits())
}

/// Converts nanoseconds to seconds.
pub fn seconds(ns: Nanos) -> f64 {
    ns as f64 / SECOND as f64
}

/// Formats a duration for a reader, in the largest unit that keeps the number at least 1: `100 ms`, `1.5 s`.
pub fn describe_duration(ns: Nanos) -> String {
    let (unit_ns, unit) = match ns {
        0 | SECOND.. => (SECOND, "s"),
        MILLISECOND.. => (MILLISECOND, "ms"),
        MICROSECOND.. => (MICROSECOND, "µs"),
        _ => (1, "ns"),
    };
    format!("{} {unit}", ns as f64 / unit_ns as f64)
}

#[cfg(test)]
mod tests {
    use crate::util::time::*;

    #[test]
    fn rounds_to_the_nearest_whole_number_within_its_range() {
        let edge = (1_u64 << 52) as f64;
        for (number, whole) in [
            (0.5, Some(0)),
            (0.51, Some(1)),
            (1.5, Some(2)),
            (edge - 1.0, Some((1 << 52) - 1)),
            (edge, None),
            (f64::NAN, None),
        ] {
            assert_eq!(round_to_u64(number), whole, "{number}");
        }
    }
}
