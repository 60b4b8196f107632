//! Draws the *close-ups* of a short incident. They show what the downtime counts: the share of the requests that
//! fail, and the share that is too slow, with the outages of each point above the plot.

use std::cmp::Reverse;
use std::ops::Range;

use sim_core::model::slo_limit::SloLimit;
use sim_core::util::format::unique;
use sim_core::util::time::{MILLISECOND, Nanos, SECOND, seconds};

use super::bad_shares::{BadShare, coarsen};
use super::chart::{Chart, Figure};
use super::lines::{Line, LineChart, LineKind, Sample, Span};
use super::palette::Stroke;
use super::scale::Scale;
use super::timeline::{Quantity, Series, TIME_AXIS, Timelines, extent, list_faults};
use crate::analysis::report::Cell;
use crate::describe::common;
use crate::format::{metrics, number};

/// An incident gets a close-up if it fills less than this share of the time axis. The axis has about
/// five ticks, so the reader could not tell when a shorter incident starts and ends.
const MAX_SHARE_OF_AXIS: f64 = 0.2;
/// Without an outage, the incident is the time in which the error rate is at least its peak, divided by this factor.
/// Lower rates are barely visible in the chart, and a healthy fleet can cause them too.
const MAX_FACTOR_BELOW_PEAK: f64 = 10.0;
/// A close-up shows at least this much time on each side of the incident, so that the reader sees the normal level.
const MIN_MARGIN_NS: Nanos = 50 * MILLISECOND;
/// A line of a close-up has at most about this many values. With more, each would have too few requests.
const MAX_VALUES: f64 = 20.0;

/// The requests whose share a close-up shows.
#[derive(Clone, Copy, PartialEq)]
enum BadRequests {
    Failed,
    /// The failed requests of the class with this index, of which the fraction `budget` may fail.
    FailedInClass {
        budget: f64,
        class: usize,
    },
    /// The requests that exceed the limit on the percentile which allows this fraction of slow requests. `class` is
    /// the index of their class, if the limit has one.
    Slow {
        budget: f64,
        class: Option<usize>,
    },
}

impl BadRequests {
    /// Returns the requests that are bad for `limit`, or `None` if it cannot cause an outage.
    fn of(limit: SloLimit) -> Option<Self> {
        let budget = limit.budget()?;
        Some(match limit {
            SloLimit::Percentile { class, .. } => Self::Slow { budget, class },
            SloLimit::Errors {
                class: Some(class), ..
            } => Self::FailedInClass { budget, class },
            _ => Self::Failed,
        })
    }

    /// Returns the index of the strictest limit for which such requests are bad in `series`, and its latency.
    fn find_limit(self, series: Series<'_>) -> Option<(usize, Option<Nanos>)> {
        let mut limits = Vec::new();
        for (index, &limit) in series.median_run().limits.iter().enumerate() {
            match limit {
                _ if Self::of(limit) != Some(self) => {}
                SloLimit::Percentile { limit_ns, .. } => limits.push((index, Some(limit_ns))),
                _ => limits.push((index, None)),
            }
        }
        limits.into_iter().min_by_key(|(_, limit_ns)| *limit_ns)
    }

    fn list_shares(self, series: Series<'_>) -> Vec<BadShare> {
        let drawn = series.select_median(&series.0.incidents);
        match self.find_limit(series) {
            _ if self == Self::Failed => drawn.list_error_shares(),
            Some((limit, _)) => drawn.list_shares(limit),
            None => Vec::new(),
        }
    }

    /// Returns for how long such requests exceed their budget during the outages of `series`.
    fn measure_downtime_ns(self, series: Series<'_>) -> Nanos {
        let limit_percent = match self {
            Self::Failed => series.downtime_limit(Quantity::ErrorPercent),
            Self::Slow { budget, .. } | Self::FailedInClass { budget, .. } => Some(100.0 * budget),
        };
        let mut shares = coarsen(&self.list_shares(series), 0);
        shares.retain(|share| {
            share.is_outage && limit_percent.is_some() && share.percent() > limit_percent
        });
        shares.iter().map(BadShare::length_ns).sum()
    }

    /// Returns whether a plot of such requests shows something about `series` that the plot of its errors does not. A
    /// request that never gets a response is both failed and slow.
    fn adds_to_errors(self, series: Series<'_>) -> bool {
        let differs =
            || differ_in_outages(&self.list_shares(series), &Self::Failed.list_shares(series));
        self.measure_downtime_ns(series) > 0
            && (matches!(self, Self::FailedInClass { .. }) || differs())
    }
}

/// Returns whether two lists of the same steps differ by at least one bad request during the outages. Equal totals
/// are not enough, because the requests could be bad at different times.
fn differ_in_outages(first: &[BadShare], second: &[BadShare]) -> bool {
    let [first, second] =
        [first, second].map(|shares| shares.iter().filter(|share| share.is_outage));
    let differences = first
        .clone()
        .zip(second.clone())
        .map(|(a, b)| (a.bad - b.bad).abs());
    first.count() != second.count() || differences.sum::<f64>() >= 1.0
}

/// Returns the close-ups, starting with the one that explains the most downtime. There are none if the incident
/// is long enough to read in the charts of the whole run.
pub(super) fn chart_close_ups(timelines: &Timelines<'_>) -> Vec<Figure> {
    let mut outages_ns = Vec::new();
    let mut errors = Vec::new();
    let mut kinds = vec![BadRequests::Failed];
    for series in timelines.series() {
        let run = series.median_run();
        outages_ns.extend(run.outages_ns.iter().filter(|it| !it.is_empty()).cloned());
        errors.extend(BadRequests::Failed.list_shares(series));
        kinds.extend(run.limits.iter().copied().filter_map(BadRequests::of));
    }
    if outages_ns.is_empty() {
        outages_ns = list_failing_times_ns(&errors);
    }
    let Some(window_s) = find_window_s(&outages_ns, timelines.time_axis().1) else {
        return Vec::new();
    };

    let measure_downtime_ns = |kind: &BadRequests| -> Nanos {
        let all = timelines.series();
        all.map(|series| kind.measure_downtime_ns(series)).sum()
    };
    let mut kinds = unique(kinds.into_iter());
    kinds.sort_by_cached_key(|kind| Reverse(measure_downtime_ns(kind)));

    let close_up = CloseUp {
        timelines,
        window_s,
    };
    kinds
        .into_iter()
        .filter_map(|kind| close_up.chart(kind))
        .collect()
}

/// Lists the times in which the error rate is close to the highest of all `errors`.
fn list_failing_times_ns(errors: &[BadShare]) -> Vec<Range<Nanos>> {
    let percents = errors.iter().filter_map(BadShare::percent);
    let peak = percents.fold(0.0, f64::max);
    let failing = errors
        .iter()
        .filter(|share| peak > 0.0 && share.percent() >= Some(peak / MAX_FACTOR_BELOW_PEAK));
    failing.map(|share| share.time_ns.clone()).collect()
}

/// Returns the start and the end of the close-up of `times_ns`, in seconds, for a time axis that spans
/// `axis_s`. Returns `None` if there are no times, or if they are not close together.
///
/// The times fill up to half of the close-up, unless the axis ends near them.
fn find_window_s(times_ns: &[Range<Nanos>], axis_s: [f64; 2]) -> Option<[f64; 2]> {
    let first_ns = times_ns.iter().map(|time| time.start).min()?;
    let last_ns = times_ns.iter().map(|time| time.end).max()?;
    let length_ns = last_ns - first_ns;
    let [start_s, end_s] = axis_s;
    if seconds(length_ns) >= MAX_SHARE_OF_AXIS * (end_s - start_s) {
        return None;
    }

    let margin_ns = (length_ns / 2).max(MIN_MARGIN_NS);
    Some([
        start_s.max(seconds(first_ns.saturating_sub(margin_ns))),
        end_s.min(seconds(last_ns + margin_ns)),
    ])
}

/// The part of the `timelines` between the times `window_s`.
struct CloseUp<'t> {
    timelines: &'t Timelines<'t>,
    window_s: [f64; 2],
}

impl CloseUp<'_> {
    /// Returns `None` if no plot of slow requests would add anything.
    fn chart(&self, kind: BadRequests) -> Option<Figure> {
        let overlay = &self.timelines.overlay;
        let mut plots = self.timelines.plots.clone();
        if kind != BadRequests::Failed {
            plots.retain(|points| {
                points
                    .iter()
                    .any(|point| kind.adds_to_errors(self.series(*point)))
            });
        }
        if plots.is_empty() {
            return None;
        }

        let [from_s, to_s] = self.window_s;
        let min_length_ns = ((to_s - from_s) / MAX_VALUES * SECOND as f64) as Nanos;

        let mut has_bad_requests = false;
        let facets = overlay.facets(&plots, |points| {
            let mut lines = Vec::new();
            let longest = self.timelines.find_longest(points);
            let mut spans = list_faults(&longest.0.scenario, self.window_s);
            for &point in points {
                let shares = coarsen(&kind.list_shares(self.series(point)), min_length_ns);
                let samples: Vec<_> = shares.iter().flat_map(BadShare::to_samples).collect();
                let visible = crop_steps(&samples, self.window_s);
                has_bad_requests |= visible.iter().any(|sample| sample.y > Some(0.0));
                if !visible.is_empty() {
                    lines.push(overlay.line(point, LineKind::Plain, visible));
                }
                spans.extend(self.mark_outages(point));
            }
            lines.extend(self.limit_lines(kind, points));
            (lines, spans)
        });

        let (name, class) = match kind {
            BadRequests::Failed => ("error rate", None),
            BadRequests::FailedInClass { class, .. } => ("error rate", Some(class)),
            BadRequests::Slow { class, .. } => ("slow requests", class),
        };
        let mut all = self.timelines.series();
        let class = all.find_map(|series| series.0.scenario.kind_names().nth(class?));
        let of_class = class.map_or_default(|class| format!(" of {class}"));
        let chart = LineChart {
            title: format!("close-up: {name}{of_class} by time of arrival"),
            x: Scale::between(TIME_AXIS, from_s, to_s),
            y: Scale::linear(&format!("{name} (%)"), 0.0, extent(&facets)[1]),
            facets,
        };
        Some(Figure {
            is_trivial: !has_bad_requests,
            ..Figure::new(Chart::Lines(chart), self.list_notes(kind))
        })
    }

    fn series(&self, point: usize) -> Series<'_> {
        Series(&self.timelines.overlay.report.rows[point])
    }

    /// Returns the bars of the outages of `point`, labeled with their total. Returns `None` without an incident.
    fn mark_outages(&self, point: usize) -> Option<Span> {
        let series = self.series(point);
        let (row, run) = (series.0, series.median_run());
        let downtime = metrics::format_downtime(
            seconds(run.downtime_ns()),
            row.downtime?.is_censored(),
            row.missed_downtime_limit_s(),
        );

        let worst = row
            .find_deciding_downtime()
            .map_or_default(|Cell { estimate, .. }| {
                let worst = metrics::format_downtime(
                    estimate.mean,
                    estimate.is_lower_bound,
                    row.missed_downtime_limit_s(),
                );
                format!(", but {worst} s in the worst run")
            });

        let mut ranges = Vec::new();
        for outage in run.outages_ns.iter().filter(|outage| !outage.is_empty()) {
            ranges.push([outage.start, outage.end].map(seconds));
        }
        if ranges.is_empty() {
            ranges.push([seconds(run.start_ns); 2]);
        }
        Some(Span {
            label: format!("downtime {downtime} s{worst}"),
            ranges,
            color: Some(self.timelines.overlay.stroke(point).color),
        })
    }

    fn limit_lines(&self, kind: BadRequests, points: &[usize]) -> Vec<Line> {
        let ends_x = self.window_s;
        match kind {
            BadRequests::Failed => {
                let quantity = Quantity::ErrorPercent;
                self.timelines.limit_lines(points, quantity, ends_x)
            }
            BadRequests::Slow { budget, .. } | BadRequests::FailedInClass { budget, .. } => {
                vec![Line::level("limit", Stroke::LIMIT, ends_x, 100.0 * budget)]
            }
        }
    }

    fn list_notes(&self, kind: BadRequests) -> Vec<String> {
        let all = || self.timelines.series();
        let mut notes = Vec::from_iter(self.timelines.describe_selection());

        if let BadRequests::Slow { budget, .. } = kind {
            let limits = all().filter_map(|series| kind.find_limit(series)?.1);
            let limits = limits.map(|ns| number::millis(ns as f64 / MILLISECOND as f64));
            let value = common(limits).map_or_default(|limit| format!(", {limit}"));
            let percentile = number::exact(100.0 * (1.0 - budget));
            notes.push(format!(
                "A request is slow if it exceeds the limit on the p{percentile}{value}."
            ));
        }

        let note = "Only the colored bars count as downtime, because a few requests can exceed the limit by chance.";
        if all().any(|series| series.0.downtime.is_some()) {
            notes.push(note.to_owned());
        }

        if all().any(|series| series.0.incidents.len().is_multiple_of(2)) {
            let note = "Each line is the worse of the two middle runs, whose mean downtime is in the table.";
            notes.push(note.to_owned());
        } else if all().any(|series| series.0.incidents.len() > 1) {
            notes.push("Each line is the run with the median downtime.".to_owned());
        }
        notes.extend(self.timelines.describe_pooling());
        notes
    }
}

/// Cuts a line of horizontal steps, which have two samples each, to the times from `from_s` to `to_s`.
fn crop_steps(samples: &[Sample], [from_s, to_s]: [f64; 2]) -> Vec<Sample> {
    let mut visible = Vec::new();
    for step in samples.chunks(2) {
        if step[0].x < to_s && from_s < step[step.len() - 1].x {
            visible.extend_from_slice(step);
        }
    }
    for sample in &mut visible {
        sample.x = sample.x.clamp(from_s, to_s);
    }
    visible
}

#[cfg(test)]
mod generated_tests;

#[cfg(test)]
mod tests {
    use sim_core::config::Scenario;
    use sim_core::metrics::incident::IncidentResult;

    use super::*;
    use crate::figure::bad_shares::DrawnRun;

    fn list_error_shares(run: &IncidentResult, scenario: &Scenario) -> Vec<BadShare> {
        let drawn = DrawnRun {
            run,
            all: &[],
            scenario,
            is_unrecovered: false,
        };
        drawn.list_error_shares()
    }

    #[test]
    fn an_incident_below_a_fifth_of_the_axis_gets_a_close_up_with_margins() {
        for (outages_ms, expected) in [
            (&[][..], None),
            (&[[40_000, 60_000]], None),
            (&[[40_000, 59_000]], Some([30.5, 68.5])),
            (&[[40_000, 40_010]], Some([39.95, 40.06])),
            (&[[1_000, 11_000]], Some([0.0, 16.0])),
            (&[[90_000, 100_000]], Some([85.0, 100.0])),
            (&[[10_000, 11_000], [80_000, 81_000]], None),
        ] {
            let to_ns = |[start, end]: &[Nanos; 2]| start * MILLISECOND..end * MILLISECOND;
            let outages_ns: Vec<_> = outages_ms.iter().map(to_ns).collect();
            let window_s = find_window_s(&outages_ns, [0.0, 100.0]);
            assert_eq!(window_s, expected, "{outages_ms:?}");
        }
    }

    #[test]
    fn without_an_outage_the_close_up_contains_a_tenth_of_the_worst_error_rate() {
        let study = crate::analysis::test_points::scenario("");
        for (later_errors, expected) in [(50, 2), (49, 1)] {
            let mut run = sim_core::metrics::incident::IncidentResult::default();
            run.timeline.interval_ns = SECOND;
            run.timeline.requests = vec![1_000; 3];
            run.timeline.errors = vec![500, 0, later_errors];
            let errors = list_error_shares(&run, study.first());
            assert_eq!(list_failing_times_ns(&errors).len(), expected);
        }
    }

    #[test]
    fn equally_many_bad_requests_at_other_times_are_a_difference() {
        let study = crate::analysis::test_points::scenario("");
        let list_shares = |errors: [u64; 3]| {
            let mut run = sim_core::metrics::incident::IncidentResult::default();
            run.timeline.interval_ns = SECOND;
            run.timeline.requests = vec![1_000; 3];
            run.timeline.errors = errors.to_vec();
            run.outages_ns.push(0..2 * SECOND);
            list_error_shares(&run, study.first())
        };
        let errors = list_shares([50, 0, 0]);
        for (other, expected) in [([50, 0, 9], false), ([51, 0, 0], true), ([0, 50, 0], true)] {
            assert_eq!(differ_in_outages(&errors, &list_shares(other)), expected);
        }
    }

    #[test]
    fn steps_are_cut_at_the_ends_of_the_close_up() {
        for (times_s, expected) in [
            (&[0., 2., 2., 4., 4., 6., 6., 8.][..], &[3., 4., 4., 5.][..]),
            (&[0.0, 8.0], &[3.0, 5.0]),
            (&[1.0, 3.0, 3.0, 5.0, 5.0, 7.0], &[3.0, 5.0]),
        ] {
            let samples: Vec<_> = times_s.iter().map(|x| Sample::new(*x, None)).collect();
            let visible = crop_steps(&samples, [3.0, 5.0]);
            let visible_s: Vec<_> = visible.iter().map(|sample| sample.x).collect();
            assert_eq!(visible_s, expected);
        }
    }
}
