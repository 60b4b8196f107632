//! Maps numbers to positions on an axis, and chooses its ticks.

use crate::format::number::exact;

/// An axis can be logarithmic if its largest value is more than this many times its smallest.
const MIN_LOG_SPAN: f64 = 5.0;
/// The approximate number of intervals between the ticks of a linear axis.
const LINEAR_STEPS: f64 = 6.0;
/// A logarithmic axis with more ticks than this keeps only the powers of ten.
const MAX_LOG_TICKS: usize = 10;
/// If a sweep has at most this many values on an axis, each value gets its own tick.
const MAX_VALUE_TICKS: usize = 12;

/// A fitted axis extends beyond its data by this share of their range, which leaves room for the marks.
const FITTED_MARGIN: f64 = 0.06;

/// The range of values that the axis of a metric must cover.
#[derive(Clone, Copy)]
pub(super) struct Extent {
    /// The lowest end of a confidence interval, and at most `low`.
    pub bottom: f64,
    pub low: f64,
    pub high: f64,
    /// The highest end of a confidence interval, and at least `high`.
    pub top: f64,
}

/// Returns whether the values from `low` to `high` are positive, and span a wide range.
fn suits_logarithm(low: f64, high: f64) -> bool {
    low > 0.0 && high > MIN_LOG_SPAN * low
}

/// Lists round numbers, such as 0.5, 1, 2, 5 and 10, in a range that includes `low` and `high`.
fn round_numbers(low: f64, high: f64) -> impl Iterator<Item = f64> {
    let powers = low.log10().floor() as i32..=high.log10().floor() as i32 + 1;
    powers.flat_map(|power| [1.0, 2.0, 5.0].map(|digit| digit * 10_f64.powi(power)))
}

/// An axis of a chart.
#[derive(Clone, Debug)]
pub struct Scale {
    /// The quantity on the axis, including its unit.
    pub(super) name: String,
    /// The value and the label of each tick, in ascending order.
    pub(super) ticks: Vec<(f64, String)>,
    /// The value at which a confidence band is cut off, such as 100 for a percentage.
    pub(super) max_band_end: f64,
    kind: Kind,
    ends: [f64; 2],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Linear,
    Logarithmic,
}

impl Scale {
    /// Creates a linear axis with round ticks that covers `low` to `high`.
    pub fn linear(name: &str, low: f64, high: f64) -> Self {
        let rough = if high > low { high - low } else { 1.0 } / LINEAR_STEPS;
        let step = round_numbers(rough, rough)
            .find(|step| *step >= rough)
            .unwrap_or(rough);
        let first = (low / step).floor() as i64;
        let last = ((high / step).ceil() as i64).max(first + 1);
        Self::with_ticks(
            name,
            Kind::Linear,
            &(first..=last)
                .map(|count| count as f64 * step)
                .collect::<Vec<_>>(),
        )
    }

    /// Creates a linear axis that ends exactly at `low` and `high`.
    pub(super) fn between(name: &str, low: f64, high: f64) -> Self {
        Self::linear(name, low, high).cut(low, high)
    }

    /// Makes the axis end at `low` and `high`, and removes the ticks beyond these ends.
    fn cut(mut self, low: f64, high: f64) -> Self {
        self.ticks.retain(|(tick, _)| (low..=high).contains(tick));
        self.ends = [low, high];
        self
    }

    fn logarithmic(name: &str, low: f64, high: f64) -> Self {
        let numbers: Vec<f64> = round_numbers(low, high).collect();
        let first = numbers
            .iter()
            .rposition(|number| *number <= low)
            .unwrap_or(0);
        let last = numbers
            .iter()
            .position(|number| *number >= high)
            .unwrap_or(numbers.len() - 1);
        let mut scale = Self::with_ticks(name, Kind::Logarithmic, &numbers[first..=last]);
        if scale.ticks.len() > MAX_LOG_TICKS {
            scale
                .ticks
                .retain(|(tick, _)| (tick.log10() - tick.log10().round()).abs() < 1e-9);
        }
        scale
    }

    fn with_ticks(name: &str, kind: Kind, ticks: &[f64]) -> Self {
        Self {
            name: name.to_owned(),
            ticks: ticks.iter().map(|tick| (*tick, exact(*tick))).collect(),
            max_band_end: f64::INFINITY,
            kind,
            ends: [ticks[0], ticks[ticks.len() - 1]],
        }
    }

    /// Creates an axis for measured values from `low` to `high`, which ends at round numbers.
    ///
    /// The axis is logarithmic if the values are positive and span a wide range. A linear axis
    /// includes zero, so that small differences look small.
    pub(super) fn for_results(name: &str, low: f64, high: f64) -> Self {
        if suits_logarithm(low, high) {
            Self::logarithmic(name, low, high)
        } else {
            Self::linear(name, low.min(0.0), high)
        }
    }

    /// Like [`Self::for_results`], but the axis ends just beyond the confidence intervals, so that the
    /// data fill the plot.
    pub(super) fn fitted(name: &str, extent: Extent) -> Self {
        let Extent {
            bottom,
            low,
            high,
            top,
        } = extent;
        let mut scale = if suits_logarithm(low, high) {
            // An interval can reach down to 0, which a logarithmic axis cannot show.
            let bottom = bottom.max(low / MIN_LOG_SPAN);
            let margin = libm::pow(top / bottom, FITTED_MARGIN);
            let [start, end] = [bottom / margin, top * margin];
            Self::logarithmic(name, start, end).cut(start, end)
        } else {
            let start = if low < 0.0 { bottom } else { 0.0 };
            let range = top.max(0.0) - start;
            if range > 0.0 {
                Self::between(name, start, start + (1.0 + FITTED_MARGIN) * range)
            } else {
                Self::linear(name, start, start)
            }
        };
        scale.max_band_end = top;
        scale
    }

    /// Creates an axis for the `values` of a sweep, which must ascend. The axis is logarithmic if
    /// the values span a wide range and a logarithm spaces them more evenly.
    pub(super) fn for_values(name: &str, values: &[f64]) -> Self {
        let low = values[0];
        let high = values[values.len() - 1];
        let widest_gap = |transform: fn(f64) -> f64| {
            let gaps = values
                .array_windows()
                .map(|[a, b]| transform(*b) - transform(*a));
            gaps.fold(0.0, f64::max) / (transform(high) - transform(low))
        };
        let is_logarithmic =
            suits_logarithm(low, high) && widest_gap(f64::log10) < widest_gap(|value| value);
        match (is_logarithmic, values.len() <= MAX_VALUE_TICKS) {
            (true, true) => Self::with_ticks(name, Kind::Logarithmic, values),
            (false, true) => Self::with_ticks(name, Kind::Linear, values),
            (true, false) => Self::logarithmic(name, low, high),
            (false, false) => Self::linear(name, low, high),
        }
    }

    /// Returns `logarithmic` if the axis is, because a reader would otherwise assume a linear axis.
    pub(super) fn remark(&self) -> Option<&'static str> {
        (self.kind == Kind::Logarithmic).then_some("logarithmic")
    }

    /// Returns the name of the axis, followed by its [remark](Self::remark).
    pub(super) fn title(&self) -> String {
        match self.remark() {
            Some(remark) => format!("{}, {remark}", self.name),
            None => self.name.clone(),
        }
    }

    /// Returns the position of `value` along the axis, from 0 to 1. Values beyond the ends are
    /// clamped.
    pub(super) fn position(&self, value: f64) -> f64 {
        let [low, high] = self.ends;
        let value = value.clamp(low, high);
        match self.kind {
            _ if high <= low => 0.5,
            Kind::Logarithmic => (value / low).log10() / (high / low).log10(),
            Kind::Linear => (value - low) / (high - low),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_placed_by_their_size() {
        for (values, expected) in [
            (&[1.0, 2.0, 4.0, 16.0, 64.0][..], &[0, 17, 33, 67, 100][..]),
            (&[10.0, 50.0, 90.0], &[0, 50, 100]),
            (&[0.0, 1.0, 100.0], &[0, 1, 100]),
            (&[7.0], &[50]),
        ] {
            let scale = Scale::for_values("", values);
            let percents = values
                .iter()
                .map(|value| (100.0 * scale.position(*value)).round() as i32);
            assert_eq!(percents.collect::<Vec<_>>(), expected);
        }
    }

    /// A margin of 6% is 6 / 112 = 5% of a logarithmic axis at each end, and 6 / 106 = 6% of a linear axis.
    #[test]
    fn the_intervals_fill_a_fitted_axis() {
        for ([bottom, low, high, top], expected) in [
            ([90.0, 100.0, 501.0, 600.0], [5, 95]),
            ([90.0, 100.0, 500.0, 600.0], [14, 94]),
            ([-50.0, 100.0, 501.0, 600.0], [0, 95]),
            ([-3.0, -2.0, 1.0, 2.0], [0, 94]),
            ([0.0; 4], [0, 0]),
        ] {
            let scale = Scale::fitted(
                "",
                Extent {
                    bottom,
                    low,
                    high,
                    top,
                },
            );
            let percents = [bottom, top].map(|end| (100.0 * scale.position(end)).round() as i32);
            assert_eq!(percents, expected, "{bottom} to {top}");
            assert!(scale.ticks.len() >= 2, "{scale:?}");
        }
    }

    #[test]
    fn results_get_round_ticks() {
        for (low, high, expected) in [
            (100.0, 500.0, "0 100 200 300 400 500"),
            (100.0, 501.0, "100 200 500 1,000"),
            (0.0, 0.0, "0 0.2"),
            (0.03, 900.0, "0.1 1 10 100 1,000"),
        ] {
            let ticks = Scale::for_results("", low, high).ticks.into_iter();
            assert_eq!(
                ticks.map(|(_, label)| label).collect::<Vec<_>>().join(" "),
                expected
            );
        }
    }
}
