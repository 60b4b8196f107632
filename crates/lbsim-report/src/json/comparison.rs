//! The conclusions in the output of `lbsim sweep --json`.

use std::collections::BTreeMap;

use crate::analysis::comparison::{Capacity, Dimension, Grid, Limit, find_best_points};
use lbsim_runner::results::Point;
use serde::Serialize;
use sim_core::metrics::Metric;

/// What the table shows.
#[derive(Serialize)]
pub struct ConclusionsJson<'r> {
    metric: &'static str,
    best: Vec<BestJson<'r>>,
    limits: Vec<LimitJson<'r>>,
}

#[derive(Serialize)]
struct BestJson<'r> {
    /// The values of the keys that are not compared.
    setting: BTreeMap<&'r str, &'r str>,
    /// The alternatives that the table marks as the best.
    values: Vec<&'r str>,
}

#[derive(Serialize)]
struct LimitJson<'r> {
    /// The values of the keys other than the load or the size.
    setting: BTreeMap<&'r str, &'r str>,
    limit: Limit<'r>,
}

impl<'r> ConclusionsJson<'r> {
    /// Collects the conclusions about `metric`.
    pub fn new(grid: &Grid<'r>, metric: &Metric) -> Self {
        let setting = |point: &'r Point, varied: Option<&Dimension<'_>>| {
            let others = grid
                .dimensions()
                .filter(|it| Some(it.key) != varied.map(|it| it.key));
            others.map(|it| (it.key, it.value_of(point))).collect()
        };
        let mut best = Vec::new();
        for points in grid.comparisons() {
            let marked = find_best_points(&points, metric);
            if let (Some(compared), Some(first)) = (grid.compared(), marked.first()) {
                best.push(BestJson {
                    setting: setting(first, Some(compared)),
                    values: marked.iter().map(|it| compared.value_of(it)).collect(),
                });
            }
        }
        let limits = Capacity::find(grid, metric).map_or_else(Vec::new, |it| it.limits);
        let limits = grid
            .row_points()
            .zip(limits)
            .map(|(point, limit)| LimitJson {
                setting: setting(point, grid.columns.as_ref()),
                limit,
            });
        Self {
            metric: metric.name,
            best,
            limits: limits.collect(),
        }
    }
}
