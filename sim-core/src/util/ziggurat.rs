//! Exact exponential and normal samples from 64 random bits: the ziggurat method.
//!
//! The area under a decreasing density is covered with 256 layers of equal area. The low 8 bits
//! select a layer, and the high 53 bits a point in it. About 98% of the time the layer is entirely
//! under the density at that point, so the point is the sample.
//!
//! Sources: Marsaglia and Tsang, "The Ziggurat Method for Generating Random Variables" (2000), and
//! Doornik, "An Improved Ziggurat Method to Generate Normal Random Samples" (2005), in which the
//! layer and the point share no bits.
//!
//! `rand_distr` implements the same method, but switching to that library would change the samples.
//! The 202 recorded runs of real proxies in `validation/experiments/proxies` received requests from this
//! module, and the comparisons rely on simulating the same requests.

use std::sync::LazyLock;

use super::rng::{Rng, SimRng};

const LAYERS: usize = 256;

/// Start of the exponential distribution's tail for 256 layers (Marsaglia and Tsang 2000).
const EXPONENTIAL_TAIL: f64 = 7.697_117_470_131_05;
/// Start of the normal distribution's tail for 256 layers (Marsaglia and Tsang 2000).
const NORMAL_TAIL: f64 = 3.654_152_885_361_009;

static EXPONENTIAL: LazyLock<Layers> = LazyLock::new(|| {
    let density = |x: f64| libm::exp(-x);
    let tail_area = density(EXPONENTIAL_TAIL);
    Layers::new(EXPONENTIAL_TAIL, tail_area, density, |y| -libm::log(y))
});

static NORMAL: LazyLock<Layers> = LazyLock::new(|| {
    let density = |x: f64| libm::exp(-0.5 * x * x);
    let tail_area = (std::f64::consts::PI / 2.0).sqrt()
        * libm::erfc(NORMAL_TAIL * std::f64::consts::FRAC_1_SQRT_2);
    Layers::new(NORMAL_TAIL, tail_area, density, |y| {
        (-2.0 * libm::log(y)).sqrt()
    })
});

/// The layers of one density `f`, widest first.
///
/// Layer `i > 0` is the rectangle `[0, x[i]] x [f(x[i]), f(x[i + 1])]`. Layer 0 is the area below
/// `f(x[1])`, including the tail beyond `x[1]`. `x[0]` is the width of a rectangle with the height
/// and area of layer 0.
#[derive(Debug)]
struct Layers {
    x: [f64; LAYERS + 1],
    f: [f64; LAYERS + 1],
}

impl Layers {
    fn new(
        tail: f64,
        tail_area: f64,
        density: impl Fn(f64) -> f64,
        inverse: impl Fn(f64) -> f64,
    ) -> Self {
        let area = tail * density(tail) + tail_area;
        let mut x = [0.0; LAYERS + 1];
        x[0] = area / density(tail);
        x[1] = tail;
        for i in 1..LAYERS - 1 {
            x[i + 1] = inverse(area / x[i] + density(x[i]));
        }
        Self {
            x,
            f: x.map(density),
        }
    }

    /// Returns whether a point at the relative `height` within `layer > 0` lies below `density`.
    fn covers(&self, layer: usize, height: f64, density: f64) -> bool {
        self.f[layer + 1] + (self.f[layer] - self.f[layer + 1]) * height < density
    }
}

const fn layer_of(bits: u64) -> usize {
    (bits % LAYERS as u64) as usize
}

/// Converts the high 53 bits to a number in `(0, 1)`.
///
/// The result is an odd multiple of 2^-53, so that its mean is exactly 1/2.
#[inline]
pub(crate) fn unit_interval(bits: u64) -> f64 {
    const STEP: f64 = 1.0 / (1u64 << 53) as f64;
    ((bits >> 11) | 1) as f64 * STEP
}

/// The exponential distribution with mean 1.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Exponential(&'static Layers);

impl Default for Exponential {
    fn default() -> Self {
        Self(&EXPONENTIAL)
    }
}

impl Exponential {
    /// Returns the positive sample for the random `bits`. Calls `more_bits` in 2.2% of cases.
    #[inline]
    pub(crate) fn sample(self, bits: u64, more_bits: &mut impl FnMut() -> u64) -> f64 {
        let layer = layer_of(bits);
        let x = unit_interval(bits) * self.0.x[layer];
        if x < self.0.x[layer + 1] {
            x
        } else {
            self.sample_slow(layer, x, more_bits)
        }
    }

    /// Draws a sample from `stream`.
    #[inline]
    pub(crate) fn draw(self, stream: &mut SimRng) -> f64 {
        self.sample(stream.next_u64(), &mut || stream.next_u64())
    }

    /// Handles a point in the tail, or in the part of a layer that the density crosses.
    #[cold]
    fn sample_slow(self, mut layer: usize, mut x: f64, more_bits: &mut impl FnMut() -> u64) -> f64 {
        let mut beyond = 0.0;
        loop {
            if layer == 0 {
                // The distribution is memoryless, so the excess over the tail's start is a new
                // sample.
                beyond += EXPONENTIAL_TAIL;
            } else if self
                .0
                .covers(layer, unit_interval(more_bits()), libm::exp(-x))
            {
                return beyond + x;
            }
            let bits = more_bits();
            layer = layer_of(bits);
            x = unit_interval(bits) * self.0.x[layer];
            if x < self.0.x[layer + 1] {
                return beyond + x;
            }
        }
    }
}

/// The normal distribution with mean 0 and variance 1.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Normal(&'static Layers);

impl Default for Normal {
    fn default() -> Self {
        Self(&NORMAL)
    }
}

impl Normal {
    /// Returns the sample for the random `bits`. Calls `more_bits` in 1.5% of cases.
    #[inline]
    pub(crate) fn sample(self, mut bits: u64, more_bits: &mut impl FnMut() -> u64) -> f64 {
        loop {
            let layer = layer_of(bits);
            let x = (2.0 * unit_interval(bits) - 1.0) * self.0.x[layer];
            if x.abs() < self.0.x[layer + 1] {
                return x;
            }
            if layer == 0 {
                return normal_tail(more_bits).copysign(x);
            }
            if self
                .0
                .covers(layer, unit_interval(more_bits()), libm::exp(-0.5 * x * x))
            {
                return x;
            }
            bits = more_bits();
        }
    }

    /// Draws a sample from `stream`.
    #[cfg(test)]
    pub(crate) fn draw(self, stream: &mut SimRng) -> f64 {
        self.sample(stream.next_u64(), &mut || stream.next_u64())
    }
}

/// Returns a sample from the positive tail of the normal distribution (Marsaglia 1964).
#[cold]
fn normal_tail(more_bits: &mut impl FnMut() -> u64) -> f64 {
    loop {
        let x = -libm::log(unit_interval(more_bits())) / NORMAL_TAIL;
        let y = -libm::log(unit_interval(more_bits()));
        if 2.0 * y >= x * x {
            return NORMAL_TAIL + x;
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::util::goodness_of_fit::{assert_moments, assert_uniform};
    use crate::util::rng::{Purpose, stream};
    use crate::util::ziggurat::*;

    #[test]
    fn samples_follow_their_distributions() {
        let mut stream = stream(11, 0, Purpose::Work, 0);
        let exponential = Exponential::default();
        let normal = Normal::default();
        let samples: Vec<f64> = (0..1_000_000)
            .map(|_| exponential.draw(&mut stream))
            .collect();
        assert_moments(&samples, 1.0, 1.0);
        let tail = samples.iter().filter(|x| **x > EXPONENTIAL_TAIL);
        assert_uniform(tail.map(|x| -libm::expm1(EXPONENTIAL_TAIL - x)).collect());
        assert_uniform(samples.iter().map(|&x| -libm::expm1(-x)).collect());

        let samples: Vec<f64> = (0..1_000_000).map(|_| normal.draw(&mut stream)).collect();
        assert_moments(&samples, 0.0, 1.0);
        let cdf = |x: &f64| 0.5 * libm::erfc(-x * std::f64::consts::FRAC_1_SQRT_2);
        assert_uniform(samples.iter().map(cdf).collect());
        let tail = samples.iter().filter(|x| x.abs() > NORMAL_TAIL).count() as f64;
        let expected = 2e6 * cdf(&-NORMAL_TAIL);
        assert!(
            (tail - expected).abs() < 5.0 * expected.sqrt(),
            "{tail} of {expected}"
        );
    }
}
