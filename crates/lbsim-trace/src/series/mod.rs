//! A series of request rates, such as an export of Grafana: the rate at each time, and the requests that it gives.
//!
//! Only the rates stay in memory. Each run draws its own requests from them.

mod arrivals;
mod curve;
mod summary;
#[cfg(test)]
mod tests;

use sim_core::UserError;
use sim_core::config::TraceConfig;
use sim_core::util::time::{Nanos, seconds};

pub use self::arrivals::SeriesArrivals;
use self::curve::RateCurve;
pub use self::summary::SeriesSummary;
use crate::log::{LogFormat, SeriesFormat, SeriesRow, read_series_rows};
use crate::reader::{TraceFile, failed};
use crate::replay::describe_window;

/// The rates of a whole file. Time 0 is that of its earliest row.
pub struct Series {
    /// The start, the end and the requests per second of each row with a value, in order of time.
    intervals: Vec<(Nanos, Nanos, f64)>,
    /// The usual time between two values.
    step_ns: Nanos,
    /// The end of the last row.
    length_ns: Nanos,
}

impl Series {
    /// Reads `file`, whose format `log` is that of a series. Fails if a row is invalid, or if fewer than two have values.
    pub fn read(
        file: &TraceFile,
        log: &LogFormat,
        format: &SeriesFormat,
    ) -> Result<Self, UserError> {
        let name = &file.config.file;
        let mut source = file.open_text()?;
        let mut text = String::new();
        while !source.is_at_end().map_err(|error| failed(name, &error))? {
            text += &source
                .read_block(1 << 20)
                .map_err(|error| failed(name, &error))?;
        }

        let rows = read_series_rows(&text, log, format, name)?;
        Self::from_rows(&rows, format).ok_or_else(|| {
            UserError::new("the series has fewer than two values")
                .in_file(name)
                .with_help("state a constant rate with --rate")
        })
    }

    /// Gives each value in `rows` its interval. Returns `None` for fewer than two values.
    fn from_rows(rows: &[SeriesRow], format: &SeriesFormat) -> Option<Self> {
        let first_ns = rows.first()?.at_ns;
        let with_value = |row: &SeriesRow| Some((row.at_ns.abs_diff(first_ns), row.value?));
        let values: Vec<(Nanos, f64)> = rows.iter().filter_map(with_value).collect();
        if values.len() < 2 {
            return None;
        }

        // Rows without a rate can be those of another series, whereas a row without a count had no requests.
        let is_spaced = |row: &&SeriesRow| row.value.is_some() || format.per_ns.is_none();
        let times_ns: Vec<i64> = rows.iter().filter(is_spaced).map(|row| row.at_ns).collect();
        let gaps = times_ns
            .array_windows()
            .map(|[this, next]| next.abs_diff(*this));
        let mut gaps_ns: Vec<Nanos> = gaps.collect();
        // The lower median, because missing rows only make gaps longer.
        let middle = (gaps_ns.len() - 1) / 2;
        let step_ns = *gaps_ns.select_nth_unstable(middle).1;

        let max_held_ns = match format.per_ns {
            // A count belongs to its own row, but a collector is not exactly on time.
            None => step_ns.saturating_add(step_ns / 2),
            // A missed scrape says nothing about the traffic, and a user may list only the changes of a rate.
            Some(_) => Nanos::MAX,
        };
        let mut intervals = Vec::new();
        for (index, &(start_ns, value)) in values.iter().enumerate() {
            let end_ns = match values.get(index + 1) {
                Some(&(next_ns, _)) if next_ns - start_ns <= max_held_ns => next_ns,
                _ => start_ns + step_ns,
            };
            let per_ns = format.per_ns.unwrap_or(end_ns - start_ns);
            intervals.push((start_ns, end_ns, value / seconds(per_ns)));
        }

        let (_, length_ns, _) = *intervals.last()?;
        Some(Self {
            intervals,
            step_ns,
            length_ns,
        })
    }

    /// Returns the rates in the window of `config`, before scaling. Fails if none is above 0.
    fn cut_window(&self, config: &TraceConfig) -> Result<RateCurve, UserError> {
        let (from_ns, to_ns) = config.window_ns.unwrap_or((0, Nanos::MAX));
        let shift = |ns: Nanos| ns.min(to_ns).saturating_sub(from_ns);
        let intervals = self.intervals.iter();
        let shifted =
            intervals.map(|&(start_ns, end_ns, per_s)| (shift(start_ns), shift(end_ns), per_s));

        RateCurve::new(shifted, shift(self.length_ns)).ok_or_else(|| {
            let problem = format!("no requests{}", describe_window(config));
            UserError::new(problem).in_file(&config.file)
        })
    }

    /// Returns the window that a run replays. Fails if that has no requests, or more than one per nanosecond.
    fn cut_replay(&self, config: &TraceConfig) -> Result<RateCurve, UserError> {
        /// The simulation clock separates at most one request per nanosecond.
        const MAX_PER_S: f64 = 1e9;

        let curve = self.cut_window(config)?;
        if curve
            .list_steps()
            .any(|step| step.per_s * config.traffic_factor() > MAX_PER_S)
        {
            return Err(UserError::new(
                "the rate of the series exceeds one request per nanosecond",
            )
            .in_file(&config.file)
            .with_help("check its unit, or lower scale_rate"));
        }

        Ok(curve)
    }

    /// Returns the expected arrivals per second, before scaling, of a run that ends at `end_ns`. Fails if the run ends
    /// before the traffic starts.
    pub fn measure_rate(&self, config: &TraceConfig, end_ns: Nanos) -> Result<f64, UserError> {
        let curve = self.cut_replay(config)?;
        config.check_start(curve.first_ns(), end_ns)?;

        if !config.repeat {
            // The silence after the end of a trace is not part of its rate.
            let end_ns = end_ns.min(curve.traffic_end_ns());
            return Ok(curve.count_until(end_ns) / seconds(end_ns));
        }
        let (passes, rest_ns) = (end_ns / curve.length_ns, end_ns % curve.length_ns);
        Ok((passes as f64 * curve.total() + curve.count_until(rest_ns)) / seconds(end_ns))
    }
}
