//! The conclusions in the output of `lbsim sweep --json`.

use std::collections::BTreeMap;

use crate::analysis::comparison::{Capacity, Grid, Leader, Limit, Margin};
use serde::Serialize;
use sim_core::metrics::Metric;

/// What the tables of all slices show.
#[derive(Serialize)]
pub struct ConclusionsJson<'r> {
    metric: &'static str,
    leaders: Vec<LeaderJson<'r>>,
    limits: Vec<LimitJson<'r>>,
}

#[derive(Serialize)]
struct LeaderJson<'r> {
    /// The values of the keys that are not compared.
    setting: BTreeMap<&'r str, &'r str>,
    best: &'r str,
    next: &'r str,
    margin: Margin,
    has_more_errors: bool,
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
        let (mut leaders, mut limits) = (Vec::new(), Vec::new());
        for slice in &grid.slices {
            let rows = &slice.rows;
            let setting = |last: Option<_>| slice.fixed.iter().copied().chain(last).collect();
            if rows.is_categorical() {
                let all = slice
                    .points_by_column()
                    .filter_map(|points| Leader::find(&points, metric));
                leaders.extend(all.map(|leader| {
                    LeaderJson {
                        setting: setting(
                            slice
                                .columns
                                .as_ref()
                                .map(|it| (it.key, it.value_of(leader.point))),
                        ),
                        best: rows.value_of(leader.point),
                        next: rows.value_of(leader.next),
                        margin: leader.margin,
                        has_more_errors: leader.has_more_errors(leader.point),
                    }
                }));
            }
            if let Some(capacity) = Capacity::find(slice, metric) {
                let by_row = rows.values.iter().zip(capacity.limits);
                limits.extend(by_row.map(|(row, limit)| LimitJson {
                    setting: setting(Some((rows.key, *row))),
                    limit,
                }));
            }
        }
        Self {
            metric: metric.name,
            leaders,
            limits,
        }
    }
}
