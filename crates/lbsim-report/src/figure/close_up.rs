//! Enlarges the part of a chart over time in which a short incident occurs.

use std::ops::Range;

use sim_core::metrics::incident::{IncidentResult, Timeline};
use sim_core::util::time::{Nanos, seconds};

use super::lines::{LineChart, Sample};
use super::scale::Scale;

/// An incident gets a close-up if it fills less than this share of the time axis. The axis has about
/// five ticks, so the reader could not tell when a shorter incident starts and ends.
const MAX_SHARE_OF_AXIS: f64 = 0.2;
/// An interval belongs to the incident if its error rate is at least that of the worst interval, divided
/// by this factor. Lower rates are barely visible in the chart, and a healthy fleet can cause them too.
const MAX_FACTOR_BELOW_PEAK: f64 = 10.0;
/// A close-up shows at least this many intervals on each side of the incident, so that the reader
/// sees the normal level.
const MIN_MARGIN_INTERVALS: Nanos = 2;

/// Returns the start and the end of the close-up of `runs`, in seconds, for a time axis that spans
/// `axis_s`. Returns `None` if the runs have neither outages nor errors, or if these are not short.
///
/// The incident fills up to half of the close-up, unless the axis ends near it.
pub(super) fn find_window_s(runs: &[&IncidentResult], axis_s: [f64; 2]) -> Option<[f64; 2]> {
    let incident_ns = find_incident_ns(runs)?;
    let length_ns = incident_ns.end - incident_ns.start;
    let [start_s, end_s] = axis_s;
    if seconds(length_ns) >= MAX_SHARE_OF_AXIS * (end_s - start_s) {
        return None;
    }

    let interval_ns = runs.iter().map(|run| run.timeline.interval_ns).max()?;
    let margin_ns = (length_ns / 2).max(MIN_MARGIN_INTERVALS * interval_ns);
    Some([
        start_s.max(seconds(incident_ns.start.saturating_sub(margin_ns))),
        end_s.min(seconds(incident_ns.end + margin_ns)),
    ])
}

/// Returns the shortest period that contains the outages of all `runs`, and their intervals with
/// many errors.
fn find_incident_ns(runs: &[&IncidentResult]) -> Option<Range<Nanos>> {
    let failing_intervals: Vec<_> = runs
        .iter()
        .flat_map(|run| list_failing_intervals(&run.timeline))
        .collect();
    let error_rates = failing_intervals.iter().map(|interval| interval.error_rate);
    let peak_error_rate = error_rates.fold(0.0, f64::max);

    let mut periods_ns = Vec::new();
    for run in runs {
        periods_ns.extend(&run.outages_ns);
    }
    for interval in &failing_intervals {
        if interval.error_rate >= peak_error_rate / MAX_FACTOR_BELOW_PEAK {
            periods_ns.push(&interval.period_ns);
        }
    }

    let start_ns = periods_ns.iter().map(|period| period.start).min()?;
    let end_ns = periods_ns.iter().map(|period| period.end).max()?;
    Some(start_ns..end_ns)
}

/// An interval in which requests failed.
struct FailingInterval {
    period_ns: Range<Nanos>,
    error_rate: f64,
}

fn list_failing_intervals(timeline: &Timeline) -> Vec<FailingInterval> {
    let mut intervals = Vec::new();
    let mut start_ns = timeline.start_ns;
    for (&requests, &errors) in timeline.requests.iter().zip(&timeline.errors) {
        let end_ns = start_ns + timeline.interval_ns;
        if errors > 0 {
            intervals.push(FailingInterval {
                period_ns: start_ns..end_ns,
                error_rate: errors as f64 / requests as f64,
            });
        }
        start_ns = end_ns;
    }
    intervals
}

/// Cuts `chart` to the times from `from_s` to `to_s`, and keeps its vertical axis.
///
/// Each line must be a single marker, or consist of horizontal steps with two samples each.
pub(super) fn crop(chart: &mut LineChart, [from_s, to_s]: [f64; 2]) {
    chart.title = format!("close-up: {}", chart.title);
    chart.x = Scale::between(&chart.x.name, from_s, to_s);

    for facet in chart.facets.0.iter_mut().flatten() {
        for (_, range_s) in &mut facet.spans {
            *range_s = range_s.map(|time_s| time_s.clamp(from_s, to_s));
        }
        facet.spans.retain(|(_, [start_s, end_s])| start_s < end_s);

        for line in &mut facet.lines {
            line.samples = crop_steps(&line.samples, [from_s, to_s]);
        }
    }
}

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
mod tests {
    use sim_core::util::time::SECOND;

    use super::*;

    const AXIS_S: [f64; 2] = [0.0, 100.0];

    /// Invents a run of 100 s with 1,000 req/s. `errors` has the failed requests of some seconds.
    fn run(outages_s: &[[Nanos; 2]], errors: &[(usize, u64)]) -> IncidentResult {
        let mut run = IncidentResult::default();
        for [start_s, end_s] in outages_s {
            run.outages_ns.push(start_s * SECOND..end_s * SECOND);
        }
        run.timeline.interval_ns = SECOND;
        run.timeline.requests = vec![1000; 100];
        run.timeline.errors = vec![0; 100];
        for (second, count) in errors {
            run.timeline.errors[*second] = *count;
        }
        run
    }

    #[test]
    fn an_incident_below_a_fifth_of_the_axis_gets_a_close_up_with_margins() {
        for (outages_s, expected) in [
            (&[][..], None),
            (&[[40, 60]], None),
            (&[[40, 59]], Some([30.5, 68.5])),
            (&[[40, 41]], Some([38.0, 43.0])),
            (&[[1, 11]], Some([0.0, 16.0])),
            (&[[90, 100]], Some([85.0, 100.0])),
            (&[[10, 11], [80, 81]], None),
        ] {
            let window_s = find_window_s(&[&run(outages_s, &[])], AXIS_S);
            assert_eq!(window_s, expected, "{outages_s:?}");
        }
    }

    #[test]
    fn the_close_up_contains_a_tenth_of_the_worst_error_rate_of_any_policy() {
        for (later_errors, expected) in [(50, [5.0, 25.0]), (49, [8.0, 13.0])] {
            let worse = run(&[], &[(10, 500)]);
            let better = run(&[], &[(19, later_errors)]);
            assert_eq!(find_window_s(&[&worse, &better], AXIS_S), Some(expected));
        }
    }

    #[test]
    fn steps_and_markers_are_cut_at_the_ends_of_the_close_up() {
        for (times_s, expected) in [
            (&[0., 2., 2., 4., 4., 6., 6., 8.][..], &[3., 4., 4., 5.][..]),
            (&[0.0, 8.0], &[3.0, 5.0]),
            (&[1.0, 3.0, 3.0, 5.0, 5.0, 7.0], &[3.0, 5.0]),
            (&[4.0], &[4.0]),
            (&[7.0], &[]),
        ] {
            let samples: Vec<_> = times_s.iter().map(|x| Sample::new(*x, None)).collect();
            let visible = crop_steps(&samples, [3.0, 5.0]);
            let visible_s: Vec<_> = visible.iter().map(|sample| sample.x).collect();
            assert_eq!(visible_s, expected);
        }
    }
}
