//! Goodness-of-fit assertions for testing samplers.
//!
//! A correct sampler exceeds each bound with a probability of about 1e-6.

/// Two-sided 1e-6 quantile of the normal distribution.
pub(crate) const Z: f64 = 4.892;

/// Asserts that `values` are uniform samples of `[0, 1]`.
///
/// The Kolmogorov-Smirnov test is insensitive to the tails, so the fraction of values below several
/// levels is checked as well.
pub(crate) fn assert_uniform(mut values: Vec<f64>) {
    values.sort_by(f64::total_cmp);
    let n = values.len() as f64;
    let distance = (0u32..)
        .zip(&values)
        .map(|(rank, &u)| (u - f64::from(rank) / n).max(f64::from(rank + 1) / n - u))
        .fold(0.0, f64::max);
    // P(D > d) <= 2 exp(-2 n d^2) for every n (Massart 1990), solved for 1e-6.
    let bound = 2.694 / n.sqrt();
    assert!(
        distance < bound,
        "Kolmogorov-Smirnov distance {distance}, bound {bound}"
    );

    for level in [1e-4, 1e-3, 0.01, 0.1, 0.5, 0.9, 0.99, 0.999, 0.9999] {
        let spread = (level * (1.0 - level) * n).sqrt();
        if spread < 5.0 {
            continue; // Too few samples for the normal approximation.
        }
        let below = values.partition_point(|&u| u <= level) as f64;
        let z = (below - level * n) / spread;
        assert!(
            z.abs() < Z + 1.0 / spread,
            "share below {level}: {} ({z} sigma)",
            below / n
        );
    }
}

/// Asserts that `values` have the given mean and variance, within [`Z`] standard errors.
pub(crate) fn assert_moments(values: &[f64], mean: f64, variance: f64) {
    let n = values.len() as f64;
    let moment =
        |about: f64, power: i32| values.iter().map(|x| (x - about).powi(power)).sum::<f64>() / n;
    let sample_mean = moment(0.0, 1);
    let sample_variance = moment(mean, 2);
    let mean_error = (sample_variance / n).sqrt();
    let variance_error = ((moment(mean, 4) - sample_variance.powi(2)).max(0.0) / n).sqrt();
    for (actual, expected, error) in [
        (sample_mean, mean, mean_error),
        (sample_variance, variance, variance_error),
    ] {
        let is_near = (actual - expected).abs() <= Z * error + 1e-9 * mean.abs();
        assert!(
            is_near,
            "mean or variance {actual}, expected {expected} +- {error}"
        );
    }
}
