//! The distribution of request keys.
//!
//! A key is a number below `count`, and key 0 is the most popular. Policies that route by key hash
//! it. Zipf keys are drawn exactly, in constant memory and expected constant time for any count, by
//! rejection-inversion (Hörmann and Derflinger, "Rejection-inversion to generate variates from
//! monotone discrete distributions", 1996).

use crate::settings::prelude::*;
use crate::util::rng::{Rng, SimRng};
use crate::util::ziggurat::unit_interval;

settings! {
    /// The probability distribution of request keys.
    #[derive(Copy)]
    pub enum Popularity {
        /// A Zipf distribution: key `k` has a probability proportional to `(k + 1)^-exponent`.
        "zipf" => Zipf {
            /// Number of distinct request keys. Key 0 is the most popular.
            "count" => count: u64 = 10_000, WithRangeText("1 to 2^53", whole(1..=MAX_KEYS).with_unit("keys")), "required";
            /// Skew of the distribution: key k has a probability proportional to (k + 1)^-exponent.
            /// With a high value, a few keys get most of the requests.
            "exponent" => exponent: f64 = 1.0, at_least(0.0).to(10.0), "required";
        };
        /// All keys are equally likely.
        "uniform" => Uniform {
            /// Number of distinct request keys, all equally likely.
            "count" => count: u64 = 10_000, WithRangeText("1 to 2^53", whole(1..=MAX_KEYS).with_unit("keys")), "required";
        };
    }
}

/// The maximum number of keys. An `f64` represents every integer up to this value.
pub(crate) const MAX_KEYS: u64 = 1 << 53;

/// Number of steps that narrow a range of 30 orders of magnitude to one part in a million.
const BISECTION_STEPS: u32 = 26;

/// Draws request keys.
#[derive(Clone, Copy, Debug)]
pub(crate) enum KeySampler {
    /// All keys are equally likely.
    Uniform {
        /// Number of keys.
        count: u64,
    },
    /// Keys follow a Zipf distribution with a positive exponent.
    Zipf(Zipf),
}

impl Popularity {
    /// Returns a sampler, with all constants precomputed.
    pub(crate) fn sampler(&self) -> KeySampler {
        match *self {
            Self::Zipf { count, exponent } if exponent > 0.0 => {
                KeySampler::Zipf(Zipf::new(count, exponent))
            }
            Self::Zipf { count, .. } | Self::Uniform { count } => KeySampler::Uniform { count },
        }
    }

    /// Returns the number of distinct keys.
    pub(crate) const fn count(&self) -> u64 {
        let (Self::Zipf { count, .. } | Self::Uniform { count }) = *self;
        count
    }

    /// Returns the fraction of requests that go to the `top` most popular keys, where `top` is at
    /// least 1. For Zipf keys it is accurate to a few percent.
    pub(crate) fn share_of_top(&self, top: f64) -> f64 {
        match self.sampler() {
            KeySampler::Uniform { count } => (top / count as f64).min(1.0),
            KeySampler::Zipf(zipf) => {
                let sum = zipf.integral(top.min(zipf.count) + 0.5) - zipf.low;
                sum / (zipf.high - zipf.low)
            }
        }
    }

    /// Returns the number of requests after which an LRU cache of `size` keys evicts a key that
    /// they do not use. That many requests have `size` distinct keys. Returns `None` if all keys
    /// fit. This is the approximation of Che, Tung and Wang ("Hierarchical web caching systems", 2002).
    pub(crate) fn lru_residence(&self, size: f64) -> Option<f64> {
        if size >= self.count() as f64 {
            return None;
        }
        let classes = self.classes();
        let mut low = 1.0;
        let mut high = 1e30;
        for _ in 0..BISECTION_STEPS {
            let middle = libm::sqrt(low * high);
            let distinct = |&(keys, share): &(f64, f64)| -keys * libm::expm1(-share * middle);
            if classes.iter().map(distinct).sum::<f64>() < size {
                low = middle;
            } else {
                high = middle;
            }
        }
        Some(high)
    }

    /// Returns the fraction of requests that have this key, with the accuracy of
    /// [`Self::share_of_top`].
    pub(crate) fn share_of_key(&self, key: u64) -> f64 {
        match self.sampler() {
            KeySampler::Uniform { count } => 1.0 / count as f64,
            KeySampler::Zipf(zipf) => zipf.height(key as f64 + 1.0) / (zipf.high - zipf.low),
        }
    }

    /// Divides the keys into classes of similar popularity. Returns the number of keys in each
    /// class, and the share of the requests that one of them gets.
    pub(super) fn classes(&self) -> Vec<(f64, f64)> {
        let mut classes = Vec::new();
        let mut end = 0;
        let mut covered = 0.0;
        while end < self.count().min(MAX_KEYS) {
            // The ranks in a class differ by at most an eighth.
            let keys = (end / 8).clamp(1, self.count() - end);
            end += keys;
            let share = self.share_of_top(end as f64);
            classes.push((keys as f64, (share - covered).max(0.0) / keys as f64));
            covered = share;
        }
        classes
    }
}

impl KeySampler {
    /// Draws a key.
    #[inline]
    pub(crate) fn draw(&self, stream: &mut SimRng) -> u64 {
        match self {
            // Multiply and shift. The relative bias is at most `count / 2^64`.
            Self::Uniform { count } => {
                ((u128::from(stream.next_u64()) * u128::from(*count)) >> 64) as u64
            }
            Self::Zipf(zipf) => zipf.draw(stream) - 1,
        }
    }
}

/// A Zipf distribution on `1..=count`.
///
/// Let `h(x) = x^-exponent`, and let `H` be its integral from 1. A uniform point in `[H(3/2) - 1,
/// H(count + 1/2)]` falls into the interval of some number `k`. That interval's width is the
/// integral of `h` over `[k - 1/2, k + 1/2]`, which is at least `h(k)` because `h` is convex.
/// Points in the excess are rejected, which affects fewer than one draw in five.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Zipf {
    count: f64,
    exponent: f64,
    /// `H(3/2) - 1`.
    low: f64,
    /// `H(count + 1/2)`.
    high: f64,
    /// A candidate `x` with `k - x` at most this is always accepted, without evaluating `H`.
    safe: f64,
}

impl Zipf {
    fn new(count: u64, exponent: f64) -> Self {
        let mut zipf = Self {
            count: count as f64,
            exponent,
            low: 0.0,
            high: 0.0,
            safe: 0.0,
        };
        zipf.low = zipf.integral(1.5) - 1.0;
        zipf.high = zipf.integral(zipf.count + 0.5);
        zipf.safe = 2.0 - zipf.inverse(zipf.integral(2.5) - zipf.height(2.0));
        zipf
    }

    fn draw(&self, stream: &mut SimRng) -> u64 {
        loop {
            let point = self.high + unit_interval(stream.next_u64()) * (self.low - self.high);
            let x = self.inverse(point);
            let k = (x + 0.5).floor().clamp(1.0, self.count);
            if k - x <= self.safe || point >= self.integral(k + 0.5) - self.height(k) {
                return k as u64;
            }
        }
    }

    /// Returns `h(x)`.
    fn height(&self, x: f64) -> f64 {
        libm::exp(-self.exponent * libm::log(x))
    }

    /// Returns `H(x) = (x^(1 - exponent) - 1) / (1 - exponent)`, or `ln x` if the exponent is 1.
    fn integral(&self, x: f64) -> f64 {
        let log = libm::log(x);
        let power = (1.0 - self.exponent) * log;
        // Compute `expm1(p) / p`, using its Taylor series near 0.
        let ratio = if power.abs() > 1e-8 {
            libm::expm1(power) / power
        } else {
            1.0 + power * 0.5 * (1.0 + power / 3.0)
        };
        ratio * log
    }

    /// Returns the `x` with `H(x) = y`.
    fn inverse(&self, y: f64) -> f64 {
        // Clamp, because rounding can take `y` outside the range of `H`.
        let t = (y * (1.0 - self.exponent)).max(-1.0);
        let ratio = if t.abs() > 1e-8 {
            libm::log1p(t) / t
        } else {
            1.0 - t * (0.5 - t / 3.0)
        };
        libm::exp(ratio * y)
    }
}

#[cfg(test)]
mod tests {
    use crate::model::key_popularity::*;
    use crate::util::goodness_of_fit::Z;
    use crate::util::rng::{Purpose, stream};

    /// Runs a chi-square test over all keys, for exponents on both sides of 1. Keys that are
    /// expected fewer than 10 times are pooled.
    #[test]
    fn keys_have_their_exact_probabilities() {
        const DRAWS: u32 = 400_000;
        for (number, (count, exponent)) in (0..).zip([
            (1, 1.0),
            (2, 0.7),
            (10, 0.0),
            (50, 0.5),
            (1_000, 0.99),
            (1_000, 1.0),
            (1_000, 1.01),
            (100, 2.0),
            (100, 3.0),
        ]) {
            let mut draws = stream(7, 0, Purpose::Keys, number);
            let sampler = Popularity::Zipf { count, exponent }.sampler();
            let mut seen = vec![0_u32; count as usize];
            for _ in 0..DRAWS {
                seen[sampler.draw(&mut draws) as usize] += 1;
            }

            let weight = |key: u64| libm::pow((key + 1) as f64, -exponent);
            let total: f64 = (0..count).map(weight).sum();

            // Keys are in order of popularity, so the rare ones are adjacent.
            let mut chi = 0.0;
            let mut cells = 0_u32;
            let mut rest = 0.0;
            let mut expected_rest = 0.0;
            for (key, &observed) in (0..count).zip(&seen) {
                rest += f64::from(observed);
                expected_rest += f64::from(DRAWS) * weight(key) / total;
                if expected_rest >= 10.0 {
                    chi += (rest - expected_rest).powi(2) / expected_rest;
                    cells += 1;
                    (rest, expected_rest) = (0.0, 0.0);
                }
            }

            // By Fisher's approximation, `z` is nearly standard normal.
            let z = (2.0 * chi).sqrt() - (2.0 * f64::from(cells.max(2)) - 3.0).sqrt();
            assert!(
                z < Z,
                "{count} keys, exponent {exponent}: chi-square {chi} in {cells} cells"
            );
        }
    }

    #[test]
    fn the_first_keys_have_their_share() {
        for (popularity, first, expected) in [
            (Popularity::Uniform { count: 4 }, 1.0, 0.25),
            (Popularity::Uniform { count: 4 }, 8.0, 1.0),
            (
                Popularity::Zipf {
                    count: 1,
                    exponent: 1.0,
                },
                1.0,
                1.0,
            ),
            // 1 / (1 + 1/2 + 1/3 + 1/4), and 1.5 times that.
            (
                Popularity::Zipf {
                    count: 4,
                    exponent: 1.0,
                },
                1.0,
                0.48,
            ),
            (
                Popularity::Zipf {
                    count: 4,
                    exponent: 1.0,
                },
                2.0,
                0.72,
            ),
        ] {
            let share = popularity.share_of_top(first);
            assert!(
                (share / expected - 1.0).abs() < 0.05,
                "{popularity:?}: {share}"
            );
        }
    }

    /// Uses 2^53 keys, more than any table could hold. Compares the shares of key 0 and of the
    /// first million keys with Euler-Maclaurin sums.
    #[test]
    fn huge_counts_keep_their_shares() {
        const DRAWS: u32 = 200_000;
        for exponent in [0.8, 1.0, 1.2] {
            let sampler = Popularity::Zipf {
                count: MAX_KEYS,
                exponent,
            }
            .sampler();
            let mut draws = stream(8, 0, Purpose::Keys, 0);
            let mut hottest = 0_u32;
            let mut first = 0_u32;
            for _ in 0..DRAWS {
                let key = sampler.draw(&mut draws);
                assert!(key < MAX_KEYS);
                hottest += u32::from(key == 0);
                first += u32::from(key < 1_000_000);
            }

            // Sums k^-s over 1..=n: the first thousand terms exactly, and the rest as an integral.
            let sum = |n: f64| {
                let head: f64 = (1..=1_000)
                    .map(|k| libm::pow(f64::from(k), -exponent))
                    .sum();
                let tail = Zipf::new(2, exponent);
                head + tail.integral(n + 0.5) - tail.integral(1_000.5)
            };
            let all = sum(MAX_KEYS as f64);

            for (observed, share) in [(hottest, 1.0 / all), (first, sum(1e6) / all)] {
                let expected = f64::from(DRAWS) * share;
                let spread = (expected * (1.0 - share)).sqrt();
                let deviation = (f64::from(observed) - expected).abs();
                assert!(
                    deviation < 5.0 * spread + 1.0,
                    "{exponent}: {observed} for {expected}"
                );
            }
        }
    }
}
