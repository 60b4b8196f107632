//! Writes `events.csv`, with one row per run and event. An event is the start or the end of a
//! fault.

use std::io::{self, Write};

use sim_core::config::Scenario;
use sim_core::metrics::columns::{DETAIL_KEYS, EVENT_COLUMNS, KeyColumn};

use super::{Table, column_names, number_cell};
use crate::results::Results;

/// The columns of `events.csv` that say what happened.
pub const EVENT_KEYS: [KeyColumn; 3] = [
    KeyColumn {
        name: "kind",
        meaning: "The kind of fault.",
    },
    KeyColumn {
        name: "phase",
        meaning: "`start` or `end`.",
    },
    KeyColumn {
        name: "event",
        meaning: "The event in words, as on the screen.",
    },
];

/// Returns whether there is data for `events.csv`, which needs a run that has faults and kept its
/// full result.
pub(super) fn are_recorded(results: &Results) -> bool {
    let mut runs = results.runs().filter_map(|run| run.details.as_deref());
    runs.any(|run| !run.events.is_empty())
}

pub(super) fn write_csv(results: &Results, out: &mut dyn Write) -> io::Result<()> {
    let mut names = column_names(&[&DETAIL_KEYS[..], &EVENT_KEYS].concat(), &[], &[]);
    names.extend(EVENT_COLUMNS.iter().map(|column| column.name.to_owned()));
    let mut table = Table::new(results, &names, out)?;
    for (number, point) in results.points.iter().enumerate() {
        let scenario: &Scenario = &point.scenario;
        for run in point.details() {
            for (index, event) in scenario.events().iter().enumerate() {
                let mut cells = vec![
                    point.policy.clone(),
                    run.replication.to_string(),
                    scenario.faults[event.fault].kind.name().to_owned(),
                    if event.is_end { "end" } else { "start" }.to_owned(),
                    event.describe(scenario),
                ];
                for column in EVENT_COLUMNS {
                    cells.push(match (column.get)(scenario, run, index) {
                        Some(f64::INFINITY) => "inf".to_owned(),
                        value => number_cell(value, column.is_integer),
                    });
                }
                table.write_row(number, &cells)?;
            }
        }
    }
    table.finish()
}
