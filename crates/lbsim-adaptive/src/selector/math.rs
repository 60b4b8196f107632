//! Small arithmetic helpers for the hot path.

/// Values that decay stop here, because arithmetic on subnormal numbers is slow.
pub(super) const NEGLIGIBLE: f32 = 1e-12;

/// Like `f32::min` for numbers that are not NaN, in one instruction instead of six.
#[inline]
pub(super) fn min(a: f32, b: f32) -> f32 {
    if a < b { a } else { b }
}

/// Like `f32::max` for numbers that are not NaN.
#[inline]
pub(super) fn max(a: f32, b: f32) -> f32 {
    if a > b { a } else { b }
}

/// Returns `later - earlier`, or 0 if that is negative.
#[inline]
pub(super) fn since(later: u64, earlier: u64) -> f32 {
    // Processors convert a signed integer in one instruction, and an unsigned one in several. The
    // difference would have to exceed 292 years to lose its top bit.
    (later.saturating_sub(earlier) & i64::MAX.cast_unsigned()).cast_signed() as f32
}

/// Maps random bits to a number below `count`.
#[inline]
pub(crate) fn uniform_below(bits: u32, count: u32) -> u32 {
    ((u64::from(bits) * u64::from(count)) >> 32) as u32
}

/// Maps random bits to a number from 0 to below 1.
#[inline]
pub(super) fn fraction(bits: u32) -> f32 {
    (bits >> 8) as f32 / (1 << 24) as f32
}
