//! A distribution through three or more percentiles. Between two neighbors, it is the log-normal distribution through both,
//! and the first and the last of these pieces continue outward.

use std::f64::consts::SQRT_2;

/// The pieces, in ascending order.
#[derive(Clone, Debug)]
pub(super) struct PiecewiseLognormal(Vec<Piece>);

/// Maps each z-score from `low_z` to `high_z` to the time `exp(mu + sigma z)`.
#[derive(Clone, Copy, Debug)]
struct Piece {
    low_z: f64,
    high_z: f64,
    mu: f64,
    sigma: f64,
}

impl Piece {
    fn time_ns(self, z: f64) -> f64 {
        libm::exp(self.mu + self.sigma * z)
    }
}

impl PiecewiseLognormal {
    /// Connects the `points`, which are at least two pairs of a z-score and a time in nanoseconds, in ascending order.
    pub(super) fn new(points: &[(f64, f64)]) -> Self {
        let mut pieces = Vec::new();
        for &[(low_z, low_ns), (high_z, high_ns)] in points.array_windows() {
            let sigma = libm::log(high_ns / low_ns) / (high_z - low_z);
            let mu = libm::log(low_ns) - sigma * low_z;
            pieces.push(Piece {
                low_z,
                high_z,
                mu,
                sigma,
            });
        }

        let last = pieces.len() - 1;
        pieces[0].low_z = f64::NEG_INFINITY;
        pieces[last].high_z = f64::INFINITY;
        Self(pieces)
    }

    /// Returns the time at the z-score `z`, in nanoseconds.
    pub(super) fn time_ns(&self, z: f64) -> f64 {
        let index = self.0.partition_point(|piece| piece.high_z < z);
        self.0[index].time_ns(z)
    }

    /// Returns the probability that a time exceeds `time_ns`, which must be positive.
    pub(super) fn survival(&self, time_ns: f64) -> f64 {
        let inner = &self.0[..self.0.len() - 1];
        let index = inner.partition_point(|piece| piece.time_ns(piece.high_z) <= time_ns);
        let Piece { mu, sigma, .. } = self.0[index];
        normal_cdf((mu - libm::log(time_ns)) / sigma.max(f64::MIN_POSITIVE))
    }

    /// Returns the mean of the times in nanoseconds, each raised to `power`.
    pub(super) fn moment(&self, power: f64) -> f64 {
        let mut sum = 0.0;
        for piece in &self.0 {
            let shift = power * piece.sigma;
            let share = normal_cdf(piece.high_z - shift) - normal_cdf(piece.low_z - shift);
            sum += libm::exp(power * piece.mu + 0.5 * shift * shift + libm::log(share));
        }
        sum
    }
}

fn normal_cdf(z: f64) -> f64 {
    0.5 * libm::erfc(-z / SQRT_2)
}

#[cfg(test)]
mod tests {
    use crate::config::Percentiles;
    use crate::model::distribution::ServiceDistribution;
    use crate::util::rng::mix;

    #[test]
    fn the_samples_have_the_stated_percentiles_and_the_computed_mean() {
        const COUNT: usize = 400_000;
        for times_ms in [[40.0, 200.0, 600.0], [2.0, 900.0, 1000.0], [5.0, 5.0, 30.0]] {
            let [p50_ns, p95_ns, p99_ns] = times_ms.map(|ms| Some(ms * 1e6));
            let distribution = ServiceDistribution::Quantiles(Percentiles {
                p50_ns,
                p95_ns,
                p99_ns,
                ..Percentiles::default()
            });
            let sampler = distribution.sampler();
            let mut samples_ns =
                Vec::from_iter((0..COUNT as u64).map(|index| sampler.sample_ns(mix(index))));
            samples_ns.sort_by(f64::total_cmp);

            for (share, ms) in [0.5, 0.95, 0.99].into_iter().zip(times_ms) {
                let sampled_ns = samples_ns[(share * COUNT as f64) as usize];
                assert!(
                    (sampled_ns / 1e6 / ms - 1.0).abs() < 0.04,
                    "{times_ms:?}: {sampled_ns}"
                );
                let computed_ns = distribution.quantile_ns(share);
                assert!(
                    (computed_ns / 1e6 / ms - 1.0).abs() < 1e-6,
                    "{times_ms:?}: {computed_ns}"
                );
            }
            let mean_ns = samples_ns.iter().sum::<f64>() / COUNT as f64;
            assert!(
                (mean_ns / distribution.mean_ns() - 1.0).abs() < 0.02,
                "{times_ms:?}: {mean_ns}"
            );
        }
    }
}
