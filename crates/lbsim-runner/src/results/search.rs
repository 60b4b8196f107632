//! Recognizes a **search**: a sweep of the load or the fleet size, whose points share an SLO.

use serde::Serialize;
use sim_core::settings::path_covers;

use super::Point;
use super::grid::Grid;
use crate::study::find_key;
use crate::sweep::changes::TRAFFIC;

/// The points among which a sweep looks for the smallest fleet or the highest load that meets the SLO.
#[derive(Clone, Debug)]
pub struct Search {
    /// What the search varies.
    pub axis: CapacityAxis,
    /// The points of each row of the grid, starting with the lowest load or the largest fleet.
    pub rows: Vec<Vec<usize>>,
}

impl Search {
    /// Returns `None` unless the columns of `grid` are loads or fleet sizes, and all `points` share one SLO, which the
    /// user has set.
    pub fn find(grid: &Grid, points: &[Point]) -> Option<Self> {
        let columns = grid.columns.as_ref()?;
        let axis = CapacityAxis::find(&columns.key, points)?;
        let study = &points.first()?.study;
        let shares_slo = study.has_slo() && points.iter().all(|it| it.study.slo == study.slo);
        if columns.numbers.is_none() || grid.has_unequal_load || !shares_slo {
            return None;
        }

        let mut rows = Vec::new();
        for cells in &grid.cells {
            let mut row: Vec<usize> = cells.iter().flatten().copied().collect();
            if axis.is_size() {
                row.reverse();
            }
            rows.push(row);
        }
        Some(Self { axis, rows })
    }
}

/// The quantity that a sweep varies in order to find a capacity limit: the load or the fleet size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum CapacityAxis {
    /// The request rate or the number of clients. A higher value makes the SLO harder to meet.
    Load,
    /// The number of servers or their concurrency. A lower value makes the SLO harder to meet.
    Servers,
    /// The number of load balancers, if their cores are limited. Too few miss the SLO for lack of
    /// cores, and too many can miss it because they herd.
    Balancers,
}

impl CapacityAxis {
    /// Returns which quantity a sweep of the dotted `key` over `points` searches, or `None` if the sweep
    /// is no search. Fewer load balancers make the SLO harder to meet only if their cores are limited.
    pub fn find(key: &str, points: &[Point]) -> Option<Self> {
        let has_cores = |point: &Point| point.study.cores_limit().is_some();
        if path_covers("balancers.count", key) && points.iter().all(has_cores) {
            return Some(Self::Balancers);
        }
        Self::from_key(key)
    }

    /// Returns whether the quantity is a size, so that the search is for its lowest value.
    pub const fn is_size(self) -> bool {
        matches!(self, Self::Servers | Self::Balancers)
    }

    /// Returns which quantity the dotted `key` changes, the load or the capacity of the servers.
    /// Returns `None` if the key changes neither.
    pub fn from_key(key: &str) -> Option<Self> {
        let is_traffic = find_key(key)
            .is_some_and(|declared| declared.unit == "clients" || declared.is_request_rate());
        match key.split('.').collect::<Vec<_>>()[..] {
            [.., "servers", _, "count" | "concurrency"] => Some(Self::Servers),
            [TRAFFIC] | ["requests", _, "closed_loop", "clients"] => Some(Self::Load),
            ["workload", "arrivals", .., last]
                if ["copies", "scale_rate"].contains(&last) || is_traffic =>
            {
                Some(Self::Load)
            }
            _ => None,
        }
    }
}
