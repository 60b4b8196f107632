//! Draws the requests of one run from a series of rates.
//!
//! The arrivals are a Poisson process whose rate changes. Such a process is one with the rate 1 whose time is the
//! expected number of requests so far, so each request takes one exponential draw, whatever the rates are.

use sim_core::UserError;
use sim_core::config::TraceConfig;
use sim_core::model::arrivals::{TraceRecord, TraceSource};
use sim_core::util::rng::{RngExt, SeedableRng, SimRng};
use sim_core::util::time::Nanos;

use super::Series;
use super::curve::RateCurve;

/// The requests of one run.
pub struct SeriesArrivals {
    curve: RateCurve,
    /// The expected number of requests in a pass through the curve, before scaling.
    total: f64,
    scale_rate: f64,
    repeats: bool,
    stream: SimRng,
    /// The start of the current pass.
    start_ns: Nanos,
    /// The expected number of requests from then until the latest arrival, before scaling.
    count: f64,
    /// The index of the step with the latest arrival.
    step: usize,
}

impl SeriesArrivals {
    /// Starts at the window of `series`. Fails like [`Series::cut_replay`].
    pub fn new(series: &Series, config: &TraceConfig) -> Result<Self, UserError> {
        let curve = series.cut_replay(config)?;
        Ok(Self {
            total: curve.total(),
            curve,
            scale_rate: config.traffic_factor(),
            repeats: config.repeat,
            stream: SimRng::seed_from_u64(0),
            start_ns: 0,
            count: 0.0,
            step: 0,
        })
    }
}

impl TraceSource for SeriesArrivals {
    fn set_stream(&mut self, stream: SimRng) {
        self.stream = stream;
    }

    fn next(&mut self) -> Result<Option<TraceRecord>, UserError> {
        let uniform: f64 = self.stream.random();
        self.count -= libm::log(1.0 - uniform) / self.scale_rate;

        if self.count >= self.total {
            if !self.repeats {
                return Ok(None);
            }
            // At a very low rate, one gap can span many passes.
            let passes = (self.count / self.total) as u64;
            let skipped_ns = passes.saturating_mul(self.curve.length_ns);
            self.start_ns = self.start_ns.saturating_add(skipped_ns);
            self.count %= self.total;
            self.step = 0;
        }

        let offset_ns = self.curve.find_time_ns(self.count, &mut self.step);
        Ok(Some(TraceRecord {
            at_ns: self.start_ns.saturating_add(offset_ns),
            ..TraceRecord::default()
        }))
    }
}
