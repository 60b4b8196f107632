//! Probability distributions of service times and network delays.

use super::distribution_settings::{Moments, Percentiles, Quantiles, mean_and_cv};
use crate::base::rng::{Rng, Stream, mix};
use crate::base::time::{MICROSECOND, Nanos};
use crate::base::ziggurat::{Exponential, Normal, unit};
use crate::document::kinds::{Brief, POSITIVE_TIME, TIME, Table, Within, above, at_least, count};
use crate::document::settings::settings;

settings! {
    /// A distribution of service times at speed 1. All times in ns, as `f64` because distributions have real parameters.
    pub enum ServiceDistribution {
        /// Always the same.
        "constant" => Constant {
            /// Mean service time at speed 1. Higher: less capacity, more latency.
            "mean" => mean_ns: f64 = 10e6, POSITIVE_TIME, "required";
        };
        /// Memoryless.
        "exponential" => Exponential {
            /// Mean service time at speed 1. Higher: less capacity, more latency.
            "mean" => mean_ns: f64 = 10e6, POSITIVE_TIME, "required";
        };
        /// Uniform on `[low, high]`.
        "uniform" => Uniform {
            /// Shortest service time. Higher: less capacity.
            "min" => low_ns: f64 = 5e6, Within("0 to max", TIME), "required";
            /// Longest service time. Higher: less capacity, more spread.
            "max" => high_ns: f64 = 15e6, Within("above 0, at least min", POSITIVE_TIME), "required";
        };
        /// Sum of `shape` exponentials.
        "erlang" => Erlang {
            /// Mean service time at speed 1. Higher: less capacity, more latency.
            "mean" => mean_ns: f64 = 10e6, POSITIVE_TIME, "required";
            /// Number of exponential phases. Higher: less spread; cv = 1 / sqrt(shape).
            "shape" => shape: u32 = 4, count(1..=1000).of("phases"), "required";
        };
        /// Two-phase hyperexponential with balanced means.
        "hyperexponential" => Hyperexponential {
            /// Mean service time at speed 1. Higher: less capacity, more latency.
            "mean" => mean_ns: f64 = 10e6, POSITIVE_TIME, "required";
            /// Coefficient of variation. Higher: longer tail.
            "cv" => cv: f64 = 2.0, at_least(1.0).to(1000.0), "required";
        };
        /// Log-normal.
        "lognormal" => Lognormal {
            moments: Moments = Moments::default(), mean_and_cv;
        };
        /// Two percentiles: a log-normal distribution through both, whose mean sets the capacity. Higher: less
        /// capacity.
        "quantiles" => Quantiles(
            percentiles: Percentiles = Percentiles { p50_ns: Some(42e6), p99_ns: Some(300e6), ..Percentiles::default() },
            Brief("time", "two of mean, p50, p90, p95, p99, p999", Table), "none"
        );
        /// Pareto cut at `high`.
        "bounded_pareto" => BoundedPareto {
            /// Shortest service time. Higher: less capacity.
            "min" => low_ns: f64 = 1e6, Within("above 0, to max", POSITIVE_TIME), "required";
            /// Longest service time. Higher: longer tail.
            "max" => high_ns: f64 = 1e9, Within("above min", POSITIVE_TIME), "required";
            /// Tail exponent. Lower: heavier tail.
            "alpha" => alpha: f64 = 1.5, above(0.0).to(100.0), "required";
        };
        /// Piecewise linear between measured quantiles: `(probability, ns)`.
        "empirical" => Empirical {
            /// Columns probability (0 to 1) and value_ms (_ns, _us, _s): measured quantiles, piecewise linear. Its mean
            /// sets the capacity.
            "file" => quantiles: Vec<(f64, f64)> = vec![(0.0, 1e6), (1.0, 1e6)], Quantiles, "required";
        };
        => Self::check;
    }

    /// A distribution of one-way delays. Its minimum is above 0: it bounds the engine's window.
    pub enum DelayDistribution {
        /// Always the same.
        "constant" => Constant {
            /// The delay, node to server. Higher: longer ticks, and views are older.
            "mean" => mean_ns: Nanos = 500 * MICROSECOND, Within("above 0", TIME), "required: constant 500us";
        };
        /// `min` plus a uniform part, up to `max`.
        "uniform" => Uniform {
            /// Smallest delay, node to server. Higher: longer ticks, faster runs.
            "min" => min_ns: Nanos = 400 * MICROSECOND, Within("above 0", TIME), "required";
            /// Largest delay, node to server. Higher: latency grows and views are older.
            "max" => max_ns: Nanos = 600 * MICROSECOND, Within("at least min", TIME), "required";
        };
        /// `min` plus an exponential part.
        "exponential" => Exponential {
            /// Mean of the whole delay, node to server. Higher: latency grows and views are older.
            "mean" => mean_ns: Nanos = 500 * MICROSECOND, Within("above min", TIME), "required";
            /// Smallest delay; the rest is exponential, node to server. Higher: longer ticks, faster runs.
            "min" => min_ns: Nanos = 100 * MICROSECOND, Within("above 0", TIME), "required";
        };
        /// `min` plus a log-normal part.
        "lognormal" => Lognormal {
            /// Mean of the whole delay, node to server. Higher: latency grows and views are older.
            "mean" => mean_ns: Nanos = 500 * MICROSECOND, Within("above min", TIME), "required";
            /// Coefficient of variation of the part above min, node to server. Higher: more reordering.
            "cv" => cv: f64 = 0.5, above(0.0).to(1000.0), "required";
            /// Smallest delay; the rest is log-normal, node to server. Higher: longer ticks, faster runs.
            "min" => min_ns: Nanos = 100 * MICROSECOND, Within("above 0", TIME), "required";
        };
        => Self::check;
    }
}

impl ServiceDistribution {
    /// Mean service time at speed 1 [ns].
    pub fn mean_ns(&self) -> f64 {
        match self {
            Self::Constant { mean_ns }
            | Self::Exponential { mean_ns }
            | Self::Erlang { mean_ns, .. }
            | Self::Hyperexponential { mean_ns, .. } => *mean_ns,
            Self::Lognormal { moments } => moments.mean_ns,
            Self::Quantiles(percentiles) => percentiles.moments().mean_ns,
            Self::Uniform { low_ns, high_ns } => f64::midpoint(*low_ns, *high_ns),
            Self::BoundedPareto {
                low_ns,
                high_ns,
                alpha,
            } => pareto_moment(*low_ns, *high_ns, *alpha, 1.0),
            Self::Empirical { quantiles } => pieces(quantiles)
                .map(|(share, a, b)| share * f64::midpoint(a, b))
                .sum(),
        }
    }

    /// The sampler, with everything computed that does not depend on the request.
    pub fn sampler(&self) -> ServiceSampler {
        let service = match *self {
            Self::Constant { mean_ns } => Service::Constant { mean_ns },
            Self::Exponential { mean_ns } => Service::Exponential { mean_ns },
            Self::Uniform { low_ns, high_ns } => Service::Uniform {
                low_ns,
                width_ns: high_ns - low_ns,
            },
            Self::Erlang { mean_ns, shape } => Service::Erlang {
                phase_mean_ns: mean_ns / f64::from(shape),
                shape,
            },
            Self::Hyperexponential { mean_ns, cv } => {
                // Balanced means: both phases contribute half of the mean (Morse 1958).
                let square = cv * cv;
                let short_share = 0.5 * (1.0 + ((square - 1.0).max(0.0) / (square + 1.0)).sqrt());
                let means_ns = [short_share, 1.0 - short_share].map(|share| 0.5 * mean_ns / share);
                Service::Hyperexponential {
                    short_share,
                    means_ns,
                }
            }
            Self::Lognormal { moments } => Service::Lognormal(LognormalPart::new(moments)),
            Self::Quantiles(stated) => Service::Lognormal(LognormalPart::new(stated.moments())),
            Self::BoundedPareto {
                low_ns,
                high_ns,
                alpha,
            } => {
                let (cut, exponent) = (libm::pow(low_ns / high_ns, alpha), -1.0 / alpha);
                Service::BoundedPareto {
                    low_ns,
                    high_ns,
                    cut,
                    exponent,
                }
            }
            Self::Empirical { ref quantiles } => Service::Empirical(quantiles.clone()),
        };
        ServiceSampler {
            service,
            exponential: Exponential::default(),
        }
    }
}

/// Turns a request's demand bits into a service time.
#[derive(Clone, Debug)]
pub struct ServiceSampler {
    service: Service,
    exponential: Exponential,
}

#[derive(Clone, Debug)]
enum Service {
    Constant {
        mean_ns: f64,
    },
    Exponential {
        mean_ns: f64,
    },
    Uniform {
        low_ns: f64,
        width_ns: f64,
    },
    Erlang {
        phase_mean_ns: f64,
        shape: u32,
    },
    Hyperexponential {
        short_share: f64,
        means_ns: [f64; 2],
    },
    Lognormal(LognormalPart),
    BoundedPareto {
        low_ns: f64,
        high_ns: f64,
        cut: f64,
        exponent: f64,
    },
    Empirical(Vec<(f64, f64)>),
}

impl ServiceSampler {
    /// The service time at speed 1 that `demand` selects [ns]. Above 0.
    ///
    /// A function of the bits alone: a request takes the same work wherever and whenever it is
    /// served, so policies are compared on the same work. Time is O(1), for Erlang O(shape), for
    /// empirical distributions O(log quantiles).
    #[inline]
    pub fn sample_ns(&self, demand: u64) -> f64 {
        // The usual distribution comes first and inline; the others share one call.
        if let Service::Exponential { mean_ns } = self.service {
            return mean_ns * self.exponential.sample(demand, &mut further_bits(demand));
        }
        self.sample_other_ns(demand)
    }

    fn sample_other_ns(&self, demand: u64) -> f64 {
        let mut more = further_bits(demand);
        match &self.service {
            Service::Exponential { .. } => unreachable!("sampled inline"),
            Service::Constant { mean_ns } => *mean_ns,
            Service::Uniform { low_ns, width_ns } => low_ns + width_ns * unit(demand),
            Service::Erlang {
                phase_mean_ns,
                shape,
            } => {
                let first = self.exponential.sample(demand, &mut more);
                let sum = (1..*shape).fold(first, |sum, _| {
                    let bits = more();
                    sum + self.exponential.sample(bits, &mut more)
                });
                phase_mean_ns * sum
            }
            Service::Hyperexponential {
                short_share,
                means_ns,
            } => {
                let mean_ns = means_ns[usize::from(unit(more()) >= *short_share)];
                mean_ns * self.exponential.sample(demand, &mut more)
            }
            Service::Lognormal(part) => part.sample(demand, &mut more),
            Service::BoundedPareto {
                low_ns,
                high_ns,
                cut,
                exponent,
            } => {
                let survival = cut + (1.0 - cut) * unit(demand);
                (low_ns * libm::pow(survival, *exponent)).min(*high_ns)
            }
            Service::Empirical(quantiles) => {
                let at = unit(demand);
                let upper = quantiles
                    .partition_point(|&(p, _)| p < at)
                    .clamp(1, quantiles.len() - 1);
                let ((p0, low), (p1, high)) = (quantiles[upper - 1], quantiles[upper]);
                // A flat start at 0 would be work of no length, which no server can do.
                (low + (high - low) * (at - p0) / (p1 - p0)).max(f64::MIN_POSITIVE)
            }
        }
    }
}

/// Bits for the distributions that need more than the 64 of the demand: `SplitMix64` seeded with them.
#[inline]
fn further_bits(demand: u64) -> impl FnMut() -> u64 {
    let mut state = demand;
    move || {
        let bits = mix(state);
        state = state.wrapping_add(0x9E37_79B9_7F4A_7C15);
        bits
    }
}

/// A log-normal distribution.
#[derive(Clone, Copy, Debug)]
struct LognormalPart {
    /// Mean and standard deviation of the logarithm.
    mu: f64,
    sigma: f64,
    normal: Normal,
}

impl LognormalPart {
    fn new(Moments { mean_ns, cv }: Moments) -> Self {
        let variance = libm::log1p(cv * cv);
        let mu = libm::log(mean_ns) - 0.5 * variance;
        Self {
            mu,
            sigma: variance.sqrt(),
            normal: Normal::default(),
        }
    }

    #[inline]
    fn sample(&self, bits: u64, more: &mut impl FnMut() -> u64) -> f64 {
        libm::exp(self.mu + self.sigma * self.normal.sample(bits, more))
    }
}

/// `E[X^m]` of the Pareto distribution cut at `high`.
///
/// With `r = low / high` the density integrates to `low^m phi(alpha - m) / phi(alpha)`, where
/// `phi(k)` is the integral of `t^(k - 1)` from `r` to 1. So written nothing cancels near
/// `alpha = m`, where the textbook formula divides 0 by 0.
fn pareto_moment(low: f64, high: f64, alpha: f64, m: f64) -> f64 {
    if low >= high {
        return libm::pow(low, m);
    }
    let log_ratio = libm::log(low / high);
    let phi = |k: f64| {
        if k == 0.0 {
            -log_ratio
        } else {
            -libm::expm1(k * log_ratio) / k
        }
    };
    libm::pow(low, m) * phi(alpha - m) / phi(alpha)
}

/// The pieces of an empirical distribution: probability, smallest and largest value of each.
fn pieces(quantiles: &[(f64, f64)]) -> impl Iterator<Item = (f64, f64, f64)> {
    quantiles
        .windows(2)
        .map(|pair| (pair[1].0 - pair[0].0, pair[0].1, pair[1].1))
}

impl DelayDistribution {
    /// No delay is shorter [ns].
    pub const fn min_ns(&self) -> Nanos {
        match *self {
            Self::Constant { mean_ns } => mean_ns,
            Self::Uniform { min_ns, .. }
            | Self::Exponential { min_ns, .. }
            | Self::Lognormal { min_ns, .. } => min_ns,
        }
    }

    /// Mean delay [ns].
    pub fn mean_ns(&self) -> f64 {
        match *self {
            Self::Uniform { min_ns, max_ns } => f64::midpoint(min_ns as f64, max_ns as f64),
            Self::Constant { mean_ns }
            | Self::Exponential { mean_ns, .. }
            | Self::Lognormal { mean_ns, .. } => mean_ns as f64,
        }
    }

    /// The sampler, with everything computed that does not depend on the message.
    pub fn sampler(&self) -> DelaySampler {
        DelaySampler(match *self {
            Self::Constant { mean_ns } => Delay::Constant(mean_ns),
            Self::Uniform { min_ns, max_ns } if min_ns == max_ns => Delay::Constant(min_ns),
            Self::Uniform { min_ns, max_ns } => Delay::Uniform {
                min_ns,
                choices: u128::from(max_ns - min_ns) + 1,
            },
            Self::Exponential { mean_ns, min_ns } => {
                let above_mean_ns = (mean_ns - min_ns) as f64;
                Delay::Exponential {
                    min_ns,
                    above_mean_ns,
                    exponential: Exponential::default(),
                }
            }
            Self::Lognormal {
                mean_ns,
                cv,
                min_ns,
            } => {
                let above = Moments {
                    mean_ns: (mean_ns - min_ns) as f64,
                    cv,
                };
                Delay::Lognormal {
                    min_ns,
                    above: LognormalPart::new(above),
                }
            }
        })
    }
}

/// Draws one-way delays.
#[derive(Clone, Debug)]
pub struct DelaySampler(Delay);

#[derive(Clone, Debug)]
enum Delay {
    Constant(Nanos),
    Uniform {
        min_ns: Nanos,
        choices: u128,
    },
    Exponential {
        min_ns: Nanos,
        above_mean_ns: f64,
        exponential: Exponential,
    },
    Lognormal {
        min_ns: Nanos,
        above: LognormalPart,
    },
    /// Inside a zone, and between zones.
    ByZone(Box<[DelaySampler; 2]>),
}

impl DelaySampler {
    /// With another distribution for links between zones.
    #[must_use]
    pub fn by_zone(self, between: Self) -> Self {
        Self(Delay::ByZone(Box::new([self, between])))
    }

    /// [`Self::sample_ns`] of a link that may cross zones.
    pub fn sample_link_ns(&self, crosses: bool, stream: &mut Stream) -> Nanos {
        match &self.0 {
            Delay::ByZone(links) => links[usize::from(crosses)].draw_ns(stream),
            _ => self.sample_ns(stream),
        }
    }

    /// The delay of the next message [ns]: at least the distribution's minimum, at most 2^62. A
    /// constant delay draws nothing.
    #[inline]
    pub fn sample_ns(&self, stream: &mut Stream) -> Nanos {
        self.constant_ns().unwrap_or_else(|| self.draw_ns(stream))
    }

    /// The delay, where it is always the same [ns].
    #[inline]
    pub const fn constant_ns(&self) -> Option<Nanos> {
        match self.0 {
            Delay::Constant(ns) => Some(ns),
            _ => None,
        }
    }

    fn draw_ns(&self, stream: &mut Stream) -> Nanos {
        match &self.0 {
            Delay::Constant(ns) => *ns,
            // Multiply and shift: whole ns, each equally likely to within choices / 2^64.
            Delay::Uniform { min_ns, choices } => {
                min_ns + ((u128::from(stream.next_u64()) * choices) >> 64) as Nanos
            }
            Delay::Exponential {
                min_ns,
                above_mean_ns,
                exponential,
            } => nanos_after(*min_ns, above_mean_ns * exponential.draw(stream)),
            Delay::Lognormal { min_ns, above } => {
                let bits = stream.next_u64();
                nanos_after(*min_ns, above.sample(bits, &mut || stream.next_u64()))
            }
            Delay::ByZone(links) => links[0].draw_ns(stream),
        }
    }
}

/// `min` plus a real time rounded to the nearest ns. Cut at 2^62 ns (146 years), so that adding a
/// delay to a moment cannot overflow whatever a wild log-normal tail yields.
#[inline]
fn nanos_after(min_ns: Nanos, above_ns: f64) -> Nanos {
    min_ns
        .saturating_add((above_ns + 0.5) as Nanos)
        .min(1 << 62)
}

#[cfg(test)]
mod tests {
    use crate::base::goodness::{assert_moments, assert_uniform};
    use crate::base::rng::{Purpose, stream};
    use crate::model::distribution::*;

    impl ServiceDistribution {
        /// Coefficient of variation: standard deviation over mean.
        fn cv(&self) -> f64 {
            let from_square = |square: f64| {
                let mean = self.mean_ns();
                // Rounding may leave a constant distribution slightly below 0.
                (square / (mean * mean) - 1.0).max(0.0).sqrt()
            };
            match self {
                Self::Constant { .. } => 0.0,
                Self::Exponential { .. } => 1.0,
                Self::Erlang { shape, .. } => 1.0 / f64::from(*shape).sqrt(),
                Self::Hyperexponential { cv, .. } => *cv,
                Self::Lognormal { moments } => moments.cv,
                Self::Quantiles(percentiles) => percentiles.moments().cv,
                Self::Uniform { low_ns, high_ns } => {
                    (high_ns - low_ns) / (high_ns + low_ns) / 3.0_f64.sqrt()
                }
                Self::BoundedPareto {
                    low_ns,
                    high_ns,
                    alpha,
                } => from_square(pareto_moment(*low_ns, *high_ns, *alpha, 2.0)),
                Self::Empirical { quantiles } => from_square(
                    pieces(quantiles)
                        .map(|(share, a, b)| share * (a * a + a * b + b * b) / 3.0)
                        .sum(),
                ),
            }
        }
    }

    const SAMPLES: usize = 400_000;

    /// Mean, variance and distribution function are those of the definition, which each test writes
    /// down in another way than the sampler does.
    fn check(distribution: &ServiceDistribution, mean_ns: f64, cv: f64, cdf: impl Fn(f64) -> f64) {
        let (found_ns, found_cv) = (distribution.mean_ns(), distribution.cv());
        assert!(
            (found_ns / mean_ns - 1.0).abs() < 1e-12,
            "{distribution:?}: mean {found_ns}"
        );
        assert!(
            (found_cv - cv).abs() < 1e-9,
            "{distribution:?}: cv {found_cv}"
        );
        let service = distribution.sampler();
        let mut stream = stream(21, 0, Purpose::Demand, 0);
        let times: Vec<f64> = (0..SAMPLES)
            .map(|_| service.sample_ns(stream.next_u64()))
            .collect();
        assert!(times.iter().all(|&x| x > 0.0), "{distribution:?}");
        assert_moments(&times, mean_ns, (mean_ns * cv).powi(2));
        assert_uniform(times.into_iter().map(cdf).collect());
    }

    fn lognormal_cdf(x: f64, mean: f64, cv: f64) -> f64 {
        let variance = libm::log(cv * cv + 1.0);
        let mu = libm::log(mean) - variance / 2.0;
        0.5 * libm::erfc((mu - libm::log(x)) / (2.0 * variance).sqrt())
    }

    #[test]
    fn services_follow_their_laws() {
        let mean_ns = 1e7;
        check(
            &ServiceDistribution::Exponential { mean_ns },
            mean_ns,
            1.0,
            |x| -libm::expm1(-x / mean_ns),
        );
        let uniform = ServiceDistribution::Uniform {
            low_ns: 5e6,
            high_ns: 15e6,
        };
        check(&uniform, mean_ns, 0.5 / 3.0_f64.sqrt(), |x| (x - 5e6) / 1e7);
        for shape in [1, 2, 4, 16] {
            let cv = 1.0 / f64::from(shape).sqrt();
            check(
                &ServiceDistribution::Erlang { mean_ns, shape },
                mean_ns,
                cv,
                |x| {
                    // Fewer than `shape` Poisson events by then.
                    let events = x / mean_ns * f64::from(shape);
                    let mut term = libm::exp(-events);
                    let mut fewer = 0.0;
                    for k in 1..=shape {
                        fewer += term;
                        term *= events / f64::from(k);
                    }
                    1.0 - fewer
                },
            );
        }
        for cv in [1.0_f64, 2.0, 5.0] {
            // The share p of short phases solves cv^2 + 1 = 1 / (2 p (1 - p)).
            let p = 0.5 + (0.25 - 0.5 / (cv * cv + 1.0)).sqrt();
            let longer = |p: f64, x: f64| p * libm::exp(-2.0 * p * x / mean_ns);
            check(
                &ServiceDistribution::Hyperexponential { mean_ns, cv },
                mean_ns,
                cv,
                |x| 1.0 - longer(p, x) - longer(1.0 - p, x),
            );
        }
        for cv in [0.1, 0.5, 2.0] {
            let distribution = ServiceDistribution::Lognormal {
                moments: Moments { mean_ns, cv },
            };
            check(&distribution, mean_ns, cv, |x| {
                lognormal_cdf(x, mean_ns, cv)
            });
        }
    }

    /// The moments of the definition come from a numeric integral over `log x` here.
    #[test]
    fn bounded_pareto_service_follows_its_law() {
        let (low_ns, high_ns) = (1e6, 1e9);
        for alpha in [0.7, 1.0, 1.0 + 1e-9, 1.5, 2.0, 3.0] {
            let distribution = ServiceDistribution::BoundedPareto {
                low_ns,
                high_ns,
                alpha,
            };
            let tail = |x: f64| libm::pow(low_ns / x, alpha);
            let cut = tail(high_ns);
            let moment = |m: f64| {
                // Simpson over y = log(x / low), density alpha exp(-alpha y) / (1 - cut).
                let step = libm::log(high_ns / low_ns) / 10_000.0;
                let value = |i: f64| alpha * libm::exp((m - alpha) * step * i) / (1.0 - cut);
                let panel = |i: f64| value(i) + 4.0 * value(i + 0.5) + value(i + 1.0);
                let sum: f64 = (0..10_000).map(|i| panel(f64::from(i))).sum();
                libm::pow(low_ns, m) * sum * step / 6.0
            };
            let mean = moment(1.0);
            let cv = (moment(2.0) / mean / mean - 1.0).sqrt();
            check(&distribution, mean, cv, |x| (1.0 - tail(x)) / (1.0 - cut));
        }
    }

    #[test]
    fn empirical_service_follows_its_law() {
        let quantiles = vec![(0.0, 1e6), (0.5, 2e6), (0.99, 1e7), (1.0, 1e8)];
        let distribution = ServiceDistribution::Empirical {
            quantiles: quantiles.clone(),
        };
        let mean: f64 = 0.5 * 1.5e6 + 0.49 * 6e6 + 0.01 * 5.5e7;
        // Variance of a mixture of uniforms: that inside the pieces plus that between them.
        let inside = 0.5 * 1e12 / 12.0 + 0.49 * 64e12 / 12.0 + 0.01 * 9e7 * 9e7 / 12.0;
        let between = 0.5 * (1.5e6 - mean).powi(2)
            + 0.49 * (6e6 - mean).powi(2)
            + 0.01 * (5.5e7 - mean).powi(2);
        let cv = (inside + between).sqrt() / mean;
        check(&distribution, mean, cv, |x| {
            let piece = quantiles.windows(2).find(|w| x <= w[1].1).unwrap();
            let ((p0, a), (p1, b)) = (piece[0], piece[1]);
            p0 + (p1 - p0) * (x - a) / (b - a)
        });
    }

    fn delays(distribution: &DelayDistribution) -> Vec<Nanos> {
        let mut stream = stream(31, 0, Purpose::NetworkOut, 0);
        let sampler = distribution.sampler();
        assert_eq!(sampler.constant_ns(), None);
        let delays: Vec<_> = (0..SAMPLES)
            .map(|_| sampler.sample_ns(&mut stream))
            .collect();
        assert!(
            delays.iter().all(|&ns| ns >= distribution.min_ns()),
            "{distribution:?}"
        );
        delays
    }

    #[test]
    fn uniform_delays_reach_both_ends_equally_often() {
        let delays = delays(&DelayDistribution::Uniform {
            min_ns: 10,
            max_ns: 19,
        });
        let expected = SAMPLES as f64 / 10.0;
        for value in 10..=19 {
            let count = delays.iter().filter(|&&ns| ns == value).count() as f64;
            // 1e-7 for each of 10 cells.
            assert!(
                (count - expected).abs() < 5.33 * (0.9 * expected).sqrt(),
                "{value}: {count}"
            );
        }
    }

    #[test]
    fn exponential_and_lognormal_delays_follow_their_laws() {
        let (mean_ns, min_ns) = (800_000, 500_000);
        let above = |distribution: &DelayDistribution| -> Vec<f64> {
            delays(distribution)
                .into_iter()
                .map(|ns| (ns - min_ns) as f64)
                .collect()
        };
        let samples = above(&DelayDistribution::Exponential { mean_ns, min_ns });
        assert_moments(&samples, 3e5, 9e10);
        assert_uniform(samples.iter().map(|x| 1.0 - libm::exp(-x / 3e5)).collect());

        let samples = above(&DelayDistribution::Lognormal {
            mean_ns,
            cv: 0.5,
            min_ns,
        });
        assert_moments(&samples, 3e5, 0.25 * 9e10);
        assert_uniform(
            samples
                .iter()
                .map(|&x| lognormal_cdf(x, 3e5, 0.5))
                .collect(),
        );
    }

    #[test]
    fn wild_delays_stay_within_the_clock() {
        assert_eq!(nanos_after(5, f64::INFINITY), 1 << 62);
        assert_eq!(nanos_after(5, 0.4), 5);
        assert_eq!(nanos_after(5, 0.6), 6);
    }
}
