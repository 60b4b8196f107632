//! Latency distributions in block characters: a line per policy, all on one logarithmic axis and one scale of heights.

use std::fmt::Write;

use hdrhistogram::Histogram;

use super::number;

/// Width of the picture [characters].
const WIDTH: usize = 60;
/// Heights from the smallest share above 0 to the largest one.
const BLOCKS: [char; 9] = [' ', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
const MARK: char = '│';
/// The axis begins where this share of a policy's requests has ended: a few fast ones would take half of it.
const FASTEST: f64 = 0.01;
/// Most marks with a label; with more, only powers of ten have one.
const LABELS_MAX: usize = 7;

pub struct Axis {
    /// Round numbers from one end to the other, at least two: 1, 2 or 5 times a power of ten.
    marks: Vec<f64>,
}

impl Axis {
    /// From positive numbers to larger ones.
    fn new(low: f64, high: f64) -> Self {
        let [first, last] = [low.log10().floor(), high.log10().floor() + 1.0].map(|p| p as i32);
        let powers = (first..=last).map(|power| 10_f64.powi(power));
        let numbers: Vec<f64> = powers
            .flat_map(|power| [power, 2.0 * power, 5.0 * power])
            .collect();
        let start = numbers
            .iter()
            .rposition(|number| *number <= low)
            .unwrap_or(0);
        let beyond = numbers[start + 1..]
            .iter()
            .position(|number| *number >= high)
            .unwrap_or(0);
        Self {
            marks: numbers[start..=start + 1 + beyond].to_vec(),
        }
    }

    /// Where a number lies: 0 at the first mark, 1 at the last. What lies beyond an end is put there.
    pub fn place(&self, number: f64) -> f64 {
        let [low, high] = [self.marks[0], self.marks[self.marks.len() - 1]].map(f64::log10);
        ((number.max(f64::MIN_POSITIVE).log10() - low) / (high - low)).clamp(0.0, 1.0)
    }

    /// The marks that have room for a label.
    pub fn labelled(&self) -> impl Iterator<Item = f64> {
        let is_crowded = self.marks.len() > LABELS_MAX;
        let is_power = |mark: &f64| (mark.log10() - mark.log10().round()).abs() < 1e-9;
        self.marks
            .iter()
            .copied()
            .filter(move |mark| !is_crowded || is_power(mark))
    }
}

/// An axis for latencies [ns]; `None` if nothing was recorded.
pub fn axis<'h>(histograms: impl Iterator<Item = &'h Histogram<u64>>) -> Option<Axis> {
    let ends = histograms
        .filter(|histogram| !histogram.is_empty())
        .map(|histogram| {
            // A histogram gives the largest value of a bucket, which may lie above a round end of the axis.
            let longest = histogram.lowest_equivalent(histogram.max());
            [histogram.value_at_quantile(FASTEST), longest].map(|end| end.max(1))
        });
    let [low, high] = ends.reduce(|[low, high], [l, h]| [low.min(l), high.max(h)])?;
    Some(Axis::new(low as f64, high as f64))
}

/// The share of the latencies in each of `parts` equal parts of the axis.
pub fn shares(histogram: &Histogram<u64>, axis: &Axis, parts: usize) -> Vec<f64> {
    let mut shares = vec![0.0; parts];
    for step in histogram.iter_recorded() {
        let part = (axis.place(step.value_iterated_to() as f64) * parts as f64) as usize;
        let count = step.count_since_last_iteration();
        shares[part.min(parts - 1)] += count as f64 / histogram.len() as f64;
    }
    shares
}

/// The share that is drawn as high as there is room. It is the largest one, but not if a single policy is far above the
/// others, as when it leaves most requests to the timeout: the others would have no shape.
pub fn highest<'s>(all: impl IntoIterator<Item = &'s Vec<f64>>) -> f64 {
    let highest = all
        .into_iter()
        .map(|shares| shares.iter().copied().fold(0.0, f64::max));
    let mut highest: Vec<f64> = highest.filter(|share| *share > 0.0).collect();
    highest.sort_by(f64::total_cmp);
    highest[highest.len() - 1].min(2.0 * highest[(highest.len() - 1) / 2])
}

/// The picture, empty if nothing was recorded.
pub fn latencies(distributions: &[(&str, Histogram<u64>)]) -> String {
    let Some(axis) = axis(distributions.iter().map(|(_, histogram)| histogram)) else {
        return String::new();
    };
    let shares = |(_, histogram): &(&str, Histogram<u64>)| shares(histogram, &axis, WIDTH);
    let all: Vec<Vec<f64>> = distributions.iter().map(shares).collect();
    let highest = highest(&all);
    let label_width = distributions
        .iter()
        .map(|(label, _)| label.len())
        .max()
        .unwrap_or(0);
    let mut text = format!("latency of requests on one scale; {MARK} marks p50 and p99\n");
    for ((label, histogram), shares) in distributions.iter().zip(all) {
        let block = |share: f64| BLOCKS[(8.0 * (share / highest).min(1.0)).ceil() as usize];
        let mut blocks: Vec<char> = shares.into_iter().map(block).collect();
        for quantile in [0.5, 0.99].into_iter().filter(|_| !histogram.is_empty()) {
            let place = axis.place(histogram.value_at_quantile(quantile) as f64);
            blocks[((place * WIDTH as f64) as usize).min(WIDTH - 1)] = MARK;
        }
        let blocks: String = blocks.into_iter().collect();
        let _ = writeln!(text, "{label:label_width$}  {}", blocks.trim_end());
    }
    let mut marks = String::new();
    for mark in axis.labelled() {
        let column = (axis.place(mark) * WIDTH as f64) as usize;
        let missing = column.checked_sub(marks.chars().count());
        if let Some(missing) = missing.filter(|missing| *missing > 0 || marks.is_empty()) {
            let _ = write!(marks, "{:missing$}|{}", "", number::duration(mark as u64));
        }
    }
    text + &format!("{:label_width$}  {marks}\n", "")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn histogram(values: &[u64]) -> Histogram<u64> {
        let mut histogram = Histogram::new_with_bounds(1, u64::MAX, 3).expect("valid bounds");
        for value in values {
            histogram.saturating_record(*value);
        }
        histogram
    }

    #[test]
    fn an_axis_holds_all_numbers_between_round_ones() {
        for (low, high, marks) in [
            (3.0, 40.0, &[2.0, 5.0, 10.0, 20.0, 50.0][..]),
            (10.0, 10.0, &[10.0, 20.0]),
            (0.5, 1.0, &[0.5, 1.0]),
            (1.0, 1e4, &[1.0, 10.0, 100.0, 1_000.0, 10_000.0]),
        ] {
            let axis = Axis::new(low, high);
            assert!(
                axis.labelled().eq(marks.iter().copied()),
                "{:?}",
                axis.marks
            );
            assert!(axis.place(-1.0) < 1e-9 && axis.place(1e9) > 1.0 - 1e-9);
        }
        assert!((Axis::new(1.0, 1e4).place(100.0) - 0.5).abs() < 1e-9);
    }

    #[test]
    fn any_latency_can_be_drawn() {
        assert_eq!(latencies(&[]), "");
        for values in [&[0][..], &[1], &[u64::MAX], &[0, u64::MAX], &[5, 5, 5]] {
            assert!(
                latencies(&[("x", histogram(values))]).contains(MARK),
                "{values:?}"
            );
        }
    }
}
