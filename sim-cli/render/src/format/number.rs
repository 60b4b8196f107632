//! Formats numbers and durations.

use lbsim_analysis::assertions::is_rounding_error;
pub use sim_core::util::format::{format_rounded_duration, group_digits, pluralize};
use sim_core::util::statistics::Interval;
use sim_core::util::time::MILLISECOND;
pub use sim_core::util::time::format_duration as duration;

/// Formats a mean. If the half-width of its confidence interval is known, it follows with two
/// significant digits: `12.346 ± 0.023`.
///
/// A lower bound must be a time in milliseconds, and is formatted with its unit: `> 5.0 s`.
pub fn estimate(interval: &Interval, unit: &str) -> String {
    let EstimateParts { mean, half_width } = estimate_parts(interval, unit);
    match half_width {
        Some(half_width) => format!("{mean} ± {half_width}"),
        None => mean,
    }
}

/// The formatted parts of an estimate.
pub struct EstimateParts {
    /// The mean, or a lower bound of it.
    pub mean: String,
    /// The half-width of the confidence interval, if there is one.
    pub half_width: Option<String>,
}

/// Formats an estimate as [`estimate`] does, but keeps the mean and the half-width apart.
pub fn estimate_parts(interval: &Interval, unit: &str) -> EstimateParts {
    let Interval {
        mean,
        half_width,
        is_lower_bound,
    } = *interval;
    let (mean, half_width) = match half_width {
        _ if is_lower_bound && mean < 1e3 => (format!("> {:.0} ms", mean.floor()), None),
        _ if is_lower_bound => (format!("> {:.1} s", (mean / 100.0).floor() / 10.0), None),
        Some(half_width) if !is_rounding_error(half_width, mean) => {
            let decimals = decimals(half_width, 2);
            (
                format!("{mean:.decimals$}"),
                Some(format!("{half_width:.decimals$}")),
            )
        }
        Some(_) => (plain(mean, unit), Some("0".to_owned())),
        None => (plain(mean, unit), None),
    };
    EstimateParts { mean, half_width }
}

/// Formats an interval with [`estimate`], or returns `-` if it is unknown.
pub fn estimate_or_dash(interval: Option<Interval>, unit: &str) -> String {
    interval.map_or("-".to_owned(), |interval| estimate(&interval, unit))
}

/// Formats a value with four significant digits. The integer part is never shortened, and a share
/// below 1 is never rounded up to 1.
pub fn plain(value: f64, unit: &str) -> String {
    let decimals = match unit {
        _ if value.fract() == 0.0 => 0,
        "share" => decimals(value, 4).min(4).max(decimals(1.0 - value, 2)),
        _ => decimals(value, 4),
    };
    format!("{value:.decimals$}")
}

/// Formats a share as a percentage, with enough decimals to show two significant digits of
/// `difference`, which is also a share.
pub fn percent(share: f64, difference: f64) -> String {
    let percent = 100.0 * share;
    let is_whole = percent.fract() == 0.0 || is_rounding_error(difference, 1.0);
    let decimals = if is_whole {
        0
    } else {
        decimals(100.0 * difference, 2)
    };
    format!("{percent:.decimals$}%")
}

/// Formats a count or a mean of counts: `16,964`, `0.3`.
pub fn count(mean: f64) -> String {
    if mean < 10.0 && mean.fract() != 0.0 {
        return format!("{mean:.1}");
    }
    group_digits(mean.round_ties_even() as u64)
}

/// Formats a share as a short percentage: `30%`, `6.6%`, `0.09%`, `99.6%`. A share that is neither
/// 0 nor 1 is never shown as `0%` or `100%`.
pub fn percentage(share: f64) -> String {
    let percent = 100.0 * share;
    let decimals = match percent.abs() {
        size if size < 1e-9 => return "0%".to_owned(),
        size if size < 0.001 => return "<0.001%".to_owned(),
        size if (size - size.round()).abs() < 1e-9 => 0,
        size if (99.0..100.0).contains(&size) => decimals(100.0 - size, 1),
        size if size < 1.0 => decimals(size, 1),
        size => usize::from(size < 9.95),
    };
    format!("{percent:.decimals$}%")
}

/// Formats a request rate: `4,200 req/s`.
pub fn rate(per_second: f64) -> String {
    format!("{} req/s", count(per_second))
}

/// Formats a time in milliseconds with three significant digits and a suitable unit: `54 ms`.
pub fn millis(ms: f64) -> String {
    format_rounded_duration(ms * MILLISECOND as f64)
}

/// Returns the number of decimals that show `significant` digits of `value`, but at most 9.
fn decimals(value: f64, significant: i32) -> usize {
    if value == 0.0 || !value.is_finite() {
        return 0;
    }
    (significant - 1 - value.abs().log10().floor() as i32).clamp(0, 9) as usize
}

/// Formats a rough wall-clock time such as `3 min`, or `?` for NaN.
pub fn rough_duration(seconds: f64) -> String {
    match seconds {
        s if s.is_nan() => "?".to_owned(),
        s if s < 100.0 => format!("{:.0} s", s.max(1.0)),
        s if s < 6_000.0 => format!("{:.0} min", s / 60.0),
        s if s < 360_000.0 => format!("{:.1} h", s / 3_600.0),
        s => format!("{:.0} days", s / 86_400.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_as_many_digits_as_they_need() {
        let with = |mean, half_width, is_lower_bound| {
            estimate(
                &Interval {
                    mean,
                    half_width,
                    is_lower_bound,
                },
                "ms",
            )
        };
        let interval = |mean, half_width| with(mean, half_width, false);
        for (actual, expected) in [
            (rough_duration(f64::NAN), "?"),
            (rough_duration(0.2), "1 s"),
            (rough_duration(864_000.0), "10 days"),
            (duration(0), "0 s"),
            (duration(1_500), "1.5 µs"),
            (format_rounded_duration(4_123_456_789.0), "4.12 s"),
            (plain(123_456.7, "ms"), "123457"),
            (plain(0.001_234_56, "ms"), "0.001235"),
            (plain(1e-300, "ms"), "0.000000000"),
            (plain(f64::INFINITY, "ms"), "inf"),
            (plain(0.999_994, "share"), "0.9999940"),
            (plain(0.000_012, "share"), "0.0000"),
            (interval(12.3456, Some(0.0234)), "12.346 ± 0.023"),
            (interval(1234.5, Some(120.0)), "1234 ± 120"),
            (interval(0.99, Some(1e-16)), "0.9900 ± 0"),
            (interval(12.3456, None), "12.35"),
            (with(5_049.9, Some(1.0), true), "> 5.0 s"),
            (with(999.9, None, true), "> 999 ms"),
            (percent(0.974, 0.974 - 0.989), "97.4%"),
            (percent(0.999_087, 1.0 - 0.999_087), "99.909%"),
            (percent(1.0, 0.0), "100%"),
            (count(0.333), "0.3"),
            (count(7.0), "7"),
            (count(813.7), "814"),
            (count(1_016_964.0), "1,016,964"),
            (percentage(0.0), "0%"),
            (percentage(1e-7), "<0.001%"),
            (percentage(0.000_9), "0.09%"),
            (percentage(0.01), "1%"),
            (percentage(0.066), "6.6%"),
            (percentage(0.304), "30%"),
            (percentage(0.999_6), "99.96%"),
            (rate(4_200.0), "4,200 req/s"),
            (millis(54.0), "54 ms"),
        ] {
            assert_eq!(actual, expected);
        }
    }
}
