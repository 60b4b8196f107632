//! Exact exponential and normal samples from 64 random bits: the ziggurat method.
//!
//! 256 layers of equal area cover the area under a decreasing density. The low 8 bits select a layer, the high 53 a point
//! in it. In 98 cases of 100 the density covers the layer at that point, so the point is the sample. Marsaglia and Tsang,
//! "The Ziggurat Method for Generating Random Variables" (2000), in the variant of Doornik, "An Improved Ziggurat Method
//! to Generate Normal Random Samples" (2005), whose layer and point share no bits.
//!
//! `rand_distr` does the same, but its last bits depend on the platform's `exp` and `ln`, and it needs a generator where a
//! request has 64 bits. Tables and rare path here use `libm`: the same sample on every platform.

use std::sync::LazyLock;

use super::rng::{Rng, Stream};

const LAYERS: usize = 256;

/// Where the tails begin, for 256 layers.
const EXPONENTIAL_TAIL: f64 = 7.697_117_470_131_05;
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
/// Layer `i > 0` is the rectangle `[0, x[i]] x [f(x[i]), f(x[i + 1])]`; layer 0 is the area below `f(x[1])`, with the tail
/// beyond `x[1]`, and `x[0]` is the width of a rectangle of that height and area.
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

    /// Whether a point at `x`, at a random height in `layer > 0`, lies under the density.
    fn covers(&self, layer: usize, height: f64, density: f64) -> bool {
        self.f[layer + 1] + (self.f[layer] - self.f[layer + 1]) * height < density
    }
}

const fn layer_of(bits: u64) -> usize {
    (bits % LAYERS as u64) as usize
}

/// The high 53 bits as a number in `(0, 1)`: an odd multiple of 2^-53, so that the mean is exactly 1/2.
#[inline]
pub fn unit(bits: u64) -> f64 {
    const STEP: f64 = 1.0 / (1u64 << 53) as f64;
    ((bits >> 11) | 1) as f64 * STEP
}

/// The exponential distribution with mean 1.
#[derive(Clone, Copy, Debug)]
pub struct Exponential(&'static Layers);

impl Default for Exponential {
    fn default() -> Self {
        Self(&EXPONENTIAL)
    }
}

impl Exponential {
    /// The sample of `bits`, above 0. In 2.2 % of the cases it needs `more` bits.
    #[inline]
    pub fn sample(self, bits: u64, more: &mut impl FnMut() -> u64) -> f64 {
        let layer = layer_of(bits);
        let x = unit(bits) * self.0.x[layer];
        if x < self.0.x[layer + 1] {
            x
        } else {
            self.decide(layer, x, more)
        }
    }

    #[inline]
    pub fn draw(self, stream: &mut Stream) -> f64 {
        self.sample(stream.next_u64(), &mut || stream.next_u64())
    }

    #[cold]
    fn decide(self, mut layer: usize, mut x: f64, more: &mut impl FnMut() -> u64) -> f64 {
        let mut beyond = 0.0;
        loop {
            if layer == 0 {
                // The distribution has no memory: the part beyond the start of the tail is a new sample.
                beyond += EXPONENTIAL_TAIL;
            } else if self.0.covers(layer, unit(more()), libm::exp(-x)) {
                return beyond + x;
            }
            let bits = more();
            layer = layer_of(bits);
            x = unit(bits) * self.0.x[layer];
            if x < self.0.x[layer + 1] {
                return beyond + x;
            }
        }
    }
}

/// The normal distribution with mean 0 and variance 1.
#[derive(Clone, Copy, Debug)]
pub struct Normal(&'static Layers);

impl Default for Normal {
    fn default() -> Self {
        Self(&NORMAL)
    }
}

impl Normal {
    /// The sample of `bits`. In 1.5 % of the cases it needs `more` bits.
    #[inline]
    pub fn sample(self, mut bits: u64, more: &mut impl FnMut() -> u64) -> f64 {
        loop {
            let layer = layer_of(bits);
            let x = (2.0 * unit(bits) - 1.0) * self.0.x[layer];
            if x.abs() < self.0.x[layer + 1] {
                return x;
            }
            if layer == 0 {
                return normal_tail(more).copysign(x);
            }
            if self.0.covers(layer, unit(more()), libm::exp(-0.5 * x * x)) {
                return x;
            }
            bits = more();
        }
    }

    #[cfg(test)]
    pub fn draw(self, stream: &mut Stream) -> f64 {
        self.sample(stream.next_u64(), &mut || stream.next_u64())
    }
}

/// A sample beyond the start of the tail (Marsaglia 1964).
#[cold]
fn normal_tail(more: &mut impl FnMut() -> u64) -> f64 {
    loop {
        let x = -libm::log(unit(more())) / NORMAL_TAIL;
        let y = -libm::log(unit(more()));
        if 2.0 * y >= x * x {
            return NORMAL_TAIL + x;
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::base::goodness::{assert_moments, assert_uniform};
    use crate::base::rng::{Purpose, stream};
    use crate::base::ziggurat::*;

    #[test]
    fn samples_follow_their_distributions() {
        let mut stream = stream(11, 0, Purpose::Demand, 0);
        let (exponential, normal) = (Exponential::default(), Normal::default());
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
