//! The table and the figure with which `bench-harness scale` ends.

use lbsim_report::figure::curves::{CurvePoint, Curves};
use lbsim_report::format::number::count;
use lbsim_report::format::table::Table;
use sim_core::util::format::{pluralize, unique};

use super::table::Row;

/// The fleet and the threads of a cell, which all policies share.
#[derive(Clone, Copy, PartialEq)]
struct Setup {
    servers: u32,
    nodes: u32,
    threads: u32,
}

impl Setup {
    const fn of(row: &Row<'_>) -> Self {
        Self {
            servers: row.servers,
            nodes: row.nodes,
            threads: row.threads,
        }
    }
}

/// Formats the time per request, with one row per setup and one column per policy.
pub fn table(rows: &[Row<'_>]) -> String {
    let policies = unique(rows.iter().map(|row| row.policy));
    let header = ["SERVERS", "NODES", "THREADS"].iter().chain(&policies);
    let mut table = Table::new(header).numbers(..);
    for setup in unique(rows.iter().map(Setup::of)) {
        let time = |policy: &&str| {
            let is_cell = |row: &&Row<'_>| Setup::of(row) == setup && row.policy == *policy;
            rows.iter()
                .find(is_cell)
                .map_or_else(String::new, format_time)
        };
        let sizes = [setup.servers, setup.nodes, setup.threads].map(|it| count(it.into()));
        table.push(sizes.into_iter().chain(policies.iter().map(time)));
    }
    let has_speedup = rows
        .iter()
        .any(|row| row.threads > 1 && row.speedup.is_some());
    let speedup = if has_speedup {
        ", and the speedup over one thread"
    } else {
        ""
    };
    format!("Median time per request in ns{speedup}\n{table}")
}

fn format_time(row: &Row<'_>) -> String {
    match (row.ns_per_request, row.speedup) {
        (None, _) => "-".to_owned(),
        (Some(ns), Some(speedup)) if row.threads > 1 => {
            format!("({speedup:.1}x) {}", count(ns.round()))
        }
        (Some(ns), _) => count(ns.round()),
    }
}

/// Draws the time per request on the fewest threads as an SVG document, with one plot per number of
/// nodes. Returns `None` if none of those cells was measured.
pub fn figure(rows: &[Row<'_>]) -> Option<String> {
    let threads = rows.iter().map(|row| row.threads).min()?;
    let rows = rows.iter().filter(|row| row.threads == threads);
    let points = rows.filter_map(|row| {
        Some(CurvePoint {
            plot: pluralize(row.nodes.into(), "node"),
            line: row.policy,
            x: row.servers.into(),
            y: row.ns_per_request?,
        })
    });
    let threads = pluralize(threads.into(), "thread");
    let curves = Curves {
        title: "Time to simulate a request",
        x_title: "servers",
        y_title: "time per request (ns)",
        points: points.collect(),
        caption: vec![format!("Medians of the wall time on {threads}.")],
    };
    curves.draw()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scale::table::rows;
    use crate::scale::tests::trial;

    #[test]
    fn the_table_has_times_speedups_and_gaps() {
        let trials = [
            trial(5_000, 1, &[1_700.0]),
            trial(5_000, 2, &[1_000.0]),
            trial(9_000, 1, &[]),
        ];
        let text = table(&rows(&trials));
        let lines = text.lines().skip(2);
        let cells: Vec<Vec<&str>> = lines.map(|it| it.split_whitespace().collect()).collect();
        let expected = [
            &["5,000", "1", "1", "1,700"][..],
            &["5,000", "1", "2", "(1.7x)", "1,000"],
            &["9,000", "1", "1", "-"],
        ];
        assert_eq!(cells, expected);
        assert!(figure(&rows(&trials)).is_some() && figure(&rows(&trials[2..])).is_none());
    }
}
