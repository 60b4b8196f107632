//! Compares the results of several scenario files with those of the first file.

use std::collections::BTreeSet;

use lbsim_runner::results::{Point, Results, distinct};
use lbsim_runner::study::POLICY;
use sim_core::metrics::Metric;
use sim_core::settings::split_key;
use sim_core::util::format::unique;
use sim_core::util::statistics::Interval;

use super::report::{Cell, Row, Selection};

/// What differs between the files of `lbsim sweep main.toml pr.toml`, and how that changes the results.
#[derive(Clone, Debug)]
pub struct VersionComparison {
    /// Each key that differs and that has an effect in some file, with what each file says about it.
    pub keys: Vec<(String, Vec<StatedValue>)>,
    /// The metrics that are compared.
    pub metrics: Vec<&'static Metric>,
    /// One entry for each point of the later files.
    pub changes: Vec<PointChange>,
}

/// What one file says about a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StatedValue {
    /// The file sets this value, or an option gives it these values.
    Set(String),
    /// The file sets the key, but another setting turns it off.
    WithoutEffect,
    /// The file omits the key.
    Omitted,
}

/// How the results of one point differ from those of its baseline in the first file.
#[derive(Clone, Debug)]
pub struct PointChange {
    /// The index of the point.
    pub point: usize,
    /// The index of its baseline.
    pub baseline: usize,
    /// The change of each of [`VersionComparison::metrics`].
    pub values: Vec<MetricChange>,
}

/// The value of a metric minus its value at the baseline, in the same replications.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum MetricChange {
    /// Both values are final.
    Final(Interval),
    /// A value can change in a longer run, and so can the difference.
    SoFar(Interval),
    /// Neither point has the metric, like the downtime without a fault.
    Absent,
    /// A value is missing, is only a timeout, or depends on the length of runs that are not equally long.
    Unknown,
}

impl VersionComparison {
    /// Compares the main metrics of `selection` at the points of `results`, which have these `rows`. Returns `None` unless the results come from
    /// several files.
    pub(super) fn new(results: &Results, rows: &[Row], selection: &Selection) -> Option<Self> {
        if results.inputs.versions.is_empty() {
            return None;
        }

        let metrics = distinct(selection.shown.iter().copied().chain(selection.errors));
        let points = &results.points;
        let mut changes = Vec::new();
        for (point, own) in points.iter().enumerate() {
            let baseline = own.baseline?;
            if baseline != point {
                let pair = [point, baseline].map(|index| (&points[index], &rows[index]));
                changes.push(PointChange {
                    point,
                    baseline,
                    values: metrics
                        .iter()
                        .map(|metric| compare(pair, metric, selection))
                        .collect(),
                });
            }
        }
        Some(Self {
            keys: list_differing_keys(results),
            metrics,
            changes,
        })
    }
}

/// Returns how `metric` differs at the first of two points, each with its row, from the second.
fn compare(pair: [(&Point, &Row); 2], metric: &Metric, selection: &Selection) -> MetricChange {
    let [(point, row), (baseline, baseline_row)] = pair;
    let cells = match (row.cell(metric), baseline_row.cell(metric)) {
        (Some(cell), Some(baseline_cell)) => [cell, baseline_cell],
        (None, None) => return MetricChange::Absent,
        _ => return MetricChange::Unknown,
    };

    let is_censored = |cell: &Cell| cell.estimate.is_lower_bound || cell.is_upper_bound;
    let has_same_length = point.scenario.duration_ns == baseline.scenario.duration_ns;
    if cells.iter().any(|cell| cell.no_response.is_some())
        || (cells.iter().all(is_censored) && !has_same_length)
        || point.counts_unequal_times(baseline, metric)
    {
        return MetricChange::Unknown;
    }

    let lacks_incident = row.downtime.is_none() && baseline_row.downtime.is_none();
    let measured = selection.stand_in(metric).filter(|_| lacks_incident);
    let mut interval = match point.difference(baseline, measured.unwrap_or(metric)) {
        Some(difference) => difference.interval,
        None => subtract_unpaired(cells[0].estimate, cells[1].estimate),
    };
    interval.is_lower_bound = false;
    // Equal scenarios have the same runs, so even a histogram's resolution leaves no doubt.
    if point.scenario == baseline.scenario {
        interval.half_width = None;
    }

    if cells.iter().any(is_censored) {
        MetricChange::SoFar(interval)
    } else {
        MetricChange::Final(interval)
    }
}

/// Subtracts two estimates as if they were independent. If only one point has an incident, their cells can show
/// different metrics, whose runs cannot be paired.
fn subtract_unpaired(value: Interval, baseline: Interval) -> Interval {
    let half_widths = value.half_width.zip(baseline.half_width);
    Interval {
        mean: value.mean - baseline.mean,
        half_width: half_widths.map(|(a, b)| (a * a + b * b).sqrt()),
        ..value
    }
}

/// Returns the value of [`VersionComparison::keys`]. A key that an option varies has all its values.
fn list_differing_keys(results: &Results) -> Vec<(String, Vec<StatedValue>)> {
    let mut settings_by_version = Vec::new();
    for version in &results.inputs.versions {
        // The files are the first axis.
        let points = results.points.iter();
        let own = points.filter(|point| point.axis_values[0] == version.label);
        let mut settings = Vec::new();
        let mut turned_off = BTreeSet::new();
        for point in own {
            turned_off.extend(point.audit.turned_off.iter().map(String::as_str));
            settings.push((POLICY, &*point.policy));
            settings.extend(list_settings(point));
        }
        settings_by_version.push((settings, turned_off));
    }

    let mut differing = Vec::new();
    let all = settings_by_version
        .iter()
        .flat_map(|(settings, _)| settings);
    for key in unique(all.map(|(key, _)| *key)) {
        let mut values = Vec::new();
        for (settings, turned_off) in &settings_by_version {
            let own = settings.iter().filter(|(other, _)| *other == key);
            let texts = unique(own.map(|(_, value)| *value));
            values.push(match texts[..] {
                [] if turned_off.contains(key) => StatedValue::WithoutEffect,
                [] => StatedValue::Omitted,
                _ => StatedValue::Set(texts.join(", ")),
            });
        }
        if values.iter().any(|value| *value != values[0]) {
            differing.push((key.to_owned(), values));
        }
    }
    differing
}

/// Lists the keys that the user has set for `point`, without the names of the scenario and the policies. All files get the
/// largest `replications`, so that key is left out too.
fn list_settings(point: &Point) -> impl Iterator<Item = (&str, &str)> {
    let selects_policy =
        |key: &str| split_key(key).is_some_and(|path| path[0] == POLICY && path.len() <= 2);
    let settings = point.audit.explicit.iter();
    settings
        .filter(move |(key, _)| key != "name" && key != "replications" && !selects_policy(key))
        .map(|(key, value)| (key.as_str(), value.as_str()))
}
