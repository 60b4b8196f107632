//! How much of the beginning of a run to leave out: MSER-5.
//!
//! A run starts with idle servers, which biases its first observations. The *marginal standard error
//! rule* (White 1997, "An effective truncation heuristic for bias reduction in simulation output",
//! Simulation 69) leaves out the first `d` observations for which
//!
//! ```text
//! z(d) = sum over i = d+1 ..= n of (x_i - mean of those)^2  /  (n - d)^2
//! ```
//!
//! is smallest: the squared standard error of the mean of the rest, if they were independent. In
//! *MSER-5* the `x_i` are means of 5 observations: the most robust of the rules compared by White, Cobb
//! and Spratt (2000, "A comparison of five steady-state truncation heuristics for simulation", Winter
//! Simulation Conference).
//!
//! Only the first half is searched: near the end `z` is small by chance, because few values are left. If
//! it is smallest at the middle, it was still falling there, and the run is too short.

const BATCH: usize = 5;
/// Fewest batches that the rule is applied to.
const BATCHES_LEAST: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Truncation {
    /// Observations to leave out: a multiple of 5, at most half of all.
    pub observations: usize,
    /// The series did not settle in its first half, or is shorter than 50 observations:
    /// `observations` is half of it, and even that may not be enough.
    pub too_short: bool,
}

/// MSER-5 of finite observations taken at even intervals. Of equal `z` the smallest `d` counts. O(n).
pub fn mser5(series: &[f64]) -> Truncation {
    let batches: Vec<f64> = series
        .chunks_exact(BATCH)
        .map(|batch| batch.iter().sum::<f64>() / BATCH as f64)
        .collect();
    let middle = batches.len() / 2;
    if batches.len() < BATCHES_LEAST {
        return Truncation {
            observations: middle * BATCH,
            too_short: true,
        };
    }
    let d = truncation(&batches);
    Truncation {
        observations: d * BATCH,
        too_short: d == middle,
    }
}

/// The `d` in the first half with the smallest `z(d)`.
///
/// Mean and sum of squares are updated from the last value backwards (Welford 1962): the difference of
/// two sums would lose its digits where values are large.
fn truncation(values: &[f64]) -> usize {
    let middle = values.len() / 2;
    let (mut count, mut mean, mut squares) = (0.0, 0.0, 0.0);
    let mut best = (middle, f64::INFINITY);
    for (d, value) in values.iter().enumerate().rev() {
        count += 1.0;
        let distance = value - mean;
        mean += distance / count;
        squares += distance * (value - mean);
        let z = squares / (count * count);
        if d <= middle && z <= best.1 {
            best = (d, z);
        }
    }
    best.0
}

#[cfg(test)]
mod tests {
    use rand::RngExt;

    use crate::base::rng::{Purpose, stream};
    use crate::base::ziggurat::Normal;
    use crate::report::warmup::*;

    /// `z(d)` as it is written.
    fn z(values: &[f64], d: usize) -> f64 {
        let rest = &values[d..];
        let n = rest.len() as f64;
        let mean = rest.iter().sum::<f64>() / n;
        rest.iter().map(|x| (x - mean) * (x - mean)).sum::<f64>() / (n * n)
    }

    /// Goal: the backward pass finds the smallest `z`. Method: noisy series that settle, on a large offset,
    /// against the definition; equal up to rounding of the offset's squares.
    #[test]
    fn the_truncation_minimises_the_definition() {
        let normal = Normal::default();
        for seed in 0..400 {
            let mut stream = stream(seed, 0, Purpose::Demand, 0);
            let n = stream.random_range(1..120_usize);
            let (offset, fall) = (
                stream.random_range(0.0..1e4),
                stream.random_range(0.0..30.0),
            );
            let settling = stream.random_range(1.0..80.0);
            let mut draw =
                |i| offset - fall * libm::exp(-f64::from(i) / settling) + normal.draw(&mut stream);
            let values: Vec<f64> = (0..n as u32).map(&mut draw).collect();
            let found = truncation(&values);
            let least = (0..=n / 2)
                .map(|d| z(&values, d))
                .fold(f64::INFINITY, f64::min);
            let excess = z(&values, found) - least;
            assert!(
                found <= n / 2 && excess <= 1e-9 * least + 1e-12,
                "seed {seed}: {found} of {n}"
            );
        }
    }

    #[test]
    fn what_has_not_settled_is_cut_off() {
        let step = [[10.0; 10].as_slice(), &[0.0; 40]].concat();
        let rising: Vec<f64> = (0..1_000).map(f64::from).collect();
        for (series, observations, too_short) in [
            (step, 10, false),
            (vec![3.5; 73], 0, false),
            (rising, 500, true),
            (vec![1.0; 49], 20, true),
            (Vec::new(), 0, true),
        ] {
            assert_eq!(
                mser5(&series),
                Truncation {
                    observations,
                    too_short
                },
                "{series:?}"
            );
        }
    }
}
