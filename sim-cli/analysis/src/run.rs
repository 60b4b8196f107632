//! Findings about a run, apart from its diagnosis.

/// Smallest change in session moves per session, or in the cache hit ratio, that is reported.
pub const MIN_NOTABLE_CHANGE: f64 = 0.01;
