//! Writes `cost.csv`, with the time and threads that each run took. This is the only table that
//! depends on the machine.

use std::io::{self, Write};

use sim_core::metrics::columns::{DETAIL_KEYS, KeyColumn};

use super::{SIZE_KEYS, Table, column_names, float_cell, size_cells};
use crate::results::Results;

/// The last columns of `cost.csv`.
pub const COST_KEYS: [KeyColumn; 4] = [
    KeyColumn {
        name: "threads",
        meaning: "Threads that the run could use. It is 1 unless there are more threads than runs in progress.",
    },
    KeyColumn {
        name: "requests",
        meaning: "Simulated requests, including those of the lead-in, the warm-up, the cooldown and any baseline that no other run has simulated; 0 if the run failed.",
    },
    KeyColumn {
        name: "wall_s",
        meaning: "Wall-clock time [s] to set up the run, simulate it and any baseline, and compute its metrics. It is not CPU time: \
                  other runs and other programs make it longer.",
    },
    KeyColumn {
        name: "ns_per_request",
        meaning: "`wall_s` per request [ns]; empty without requests.",
    },
];

pub(super) fn write_csv(results: &Results, out: &mut dyn Write) -> io::Result<()> {
    let keys = [&SIZE_KEYS[..], &DETAIL_KEYS, &COST_KEYS].concat();
    let mut table = Table::new(results, &column_names(&keys, &[], &[]), out)?;
    for (number, point) in results.points.iter().enumerate() {
        for run in &point.runs {
            let mut cells = size_cells(&point.scenario);
            cells.extend([
                point.policy.clone(),
                run.replication.to_string(),
                run.cost.threads.to_string(),
                run.cost.requests.to_string(),
                float_cell(Some(run.cost.wall_s)),
                float_cell(run.cost.ns_per_request()),
            ]);
            table.write_row(number, &cells)?;
        }
    }
    table.finish()
}
