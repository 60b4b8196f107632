//! Measures a series from its rates, so that the defaults of a scenario do not depend on random arrivals.

use serde::{Deserialize, Serialize};
use sim_core::UserError;
use sim_core::config::TraceConfig;
use sim_core::util::time::Nanos;

use super::Series;
use super::curve::RateCurve;
use crate::fleet::{LoggedFleet, Speeds};
use crate::log::LogFormat;
use crate::peaks::Peaks;
use crate::skipped::SkippedLines;
use crate::summary::{LoggedClass, Summary};
use crate::{MAX_RATE_SAMPLE, busy_times};

/// How a series of request rates is read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeriesSummary {
    /// The name of the field with the rates or the counts.
    pub field: String,
    /// The time to which a value refers. It is `None` if a value counts the requests of its row.
    pub per_ns: Option<Nanos>,
    /// The usual time between two values.
    pub step_ns: Nanos,
    /// How much of the whole file has no value, and therefore no requests.
    pub missing_ns: Nanos,
}

impl Series {
    /// Summarizes the window of `config`, before scaling. `log` is the format of the series.
    pub fn summarize(&self, log: &LogFormat, config: &TraceConfig) -> Result<Summary, UserError> {
        let format = log.series.as_ref().expect("the file is a series");
        let curve = self.cut_window(config)?;
        let requests = (curve.total().round() as u64).max(1);
        let end_ns = curve.traffic_end_ns();

        let lengths_ns = self
            .intervals
            .iter()
            .map(|(start_ns, end_ns, _)| end_ns - start_ns);
        let series = SeriesSummary {
            field: format.rate.name.clone(),
            per_ns: format.per_ns,
            step_ns: self.step_ns,
            missing_ns: self.length_ns - lengths_ns.sum::<Nanos>(),
        };

        let mut layout = log.layout();
        layout.spread_ns = None;
        Ok(Summary {
            file: config.file.clone(),
            layout,
            series: Some(series),
            requests,
            length_ns: end_ns - 1,
            busy_times_ns: busy_times::find(&list_even_arrivals_ns(&curve, requests)),
            peaks: Peaks::of_series(curve.list_steps(), end_ns, |ns| curve.find_busiest_ns(ns)),
            mean_service_ns: None,
            failures: 0,
            other_failures: 0,
            fleet: LoggedFleet::default(),
            speeds: Speeds::default(),
            classes: vec![LoggedClass::default(); config.layout.class_paths.len()],
            error_events: None,
            skipped: SkippedLines::default(),
            long_responses: None,
            several_backends: None,
        })
    }
}

/// Returns the first of that many `requests`, as if they arrived exactly at the rates of `curve`.
fn list_even_arrivals_ns(curve: &RateCurve, requests: u64) -> Vec<Nanos> {
    let mut step = 0;
    let counts = 0..requests.min(MAX_RATE_SAMPLE);
    counts
        .map(|count| curve.find_time_ns(count as f64, &mut step))
        .collect()
}
