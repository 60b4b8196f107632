//! All metrics: name, unit, meaning and how to compute them.
//!
//! CSV files, the summary on the terminal, JSON, the names allowed under `[expect]` and
//! `data/README.md` all come from here. An unknown value (a mean of nothing, say) is `None` and becomes
//! an empty cell, not 0.

#[cfg(test)]
pub(crate) mod fixture;
mod parts; // servers, nodes, intervals
mod runs;
pub mod tables; // columns that describe rows
#[cfg(test)]
mod tests;
mod zones; // what each zone did

use std::iter::Sum;

use crate::base::statistics::ranking::Direction;
use crate::base::text::distinct;
use crate::base::time::{MILLISECOND, Nanos};
use crate::config::{PolicyConfig, Scenario, ServerGroup};
use crate::model::result::{Bin, RunResult, ServerResult};

pub use parts::{NODE_COLUMNS, SERIES_COLUMNS, SERVER_COLUMNS, SERVER_SERIES_COLUMNS};
pub use runs::METRICS;
pub use zones::{ZoneFigures, zones};

/// Size of a heartbeat [bytes]: server id 4, incarnation 4, sequence 8, time sent 8, active 4,
/// waiting 4, capacity 4, mean latency 8, and 28 of IPv4 and UDP headers.
pub const HEARTBEAT_BYTES: u64 = 72;

/// A column that identifies the row or describes it.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    pub name: &'static str,
    pub meaning: &'static str,
}

const fn key(name: &'static str, meaning: &'static str) -> Key {
    Key { name, meaning }
}

#[derive(Clone, Copy, Debug)]
pub struct Column<Get> {
    pub name: &'static str,
    pub unit: &'static str,
    pub meaning: &'static str,
    /// Which of two values is better; `None` if other metrics decide that.
    pub better: Option<Direction>,
    pub get: Get,
}

/// A metric of a whole run: a column of `runs.csv`.
pub type Metric = Column<fn(&Scenario, &RunResult) -> Option<f64>>;

/// A metric of a part of a run (a server, a node, an interval) with this index; `None` if there is none.
pub type PartColumn = Column<fn(&Scenario, &RunResult, usize) -> Option<f64>>;

/// Declares a table of columns. `(s, r, i) { let ... }` are the names that the expressions use. A column
/// has a meaning, a name, a unit, the better one of two values (`less` or `more`), and an expression.
macro_rules! columns {
    (
        $(#[$attribute:meta])*
        $table:ident: $column:ident = $arguments:tt $before:tt
        $($(#[doc = $meaning:literal])+ $name:ident: $unit:literal $(, $better:ident)? = $get:expr;)+
    ) => {
        $(#[$attribute])*
        #[allow(unused_variables, reason = "each column uses what it needs")]
        pub static $table: &[$column] = &[$($column {
            name: stringify!($name),
            unit: $unit,
            meaning: concat!($($meaning),+).trim_ascii_start(),
            better: columns!(@better $($better)?),
            get: columns!(@get $arguments $before $get),
        }),+];
    };
    (@better) => { None };
    (@better less) => { Some(Direction::Less) };
    (@better more) => { Some(Direction::More) };
    (@get ($($argument:ident),+) { $($before:tt)* } $get:expr) => {
        |$($argument),+| {
            $($before)*
            Figure::value($get)
        }
    };
}
use columns;

/// A number that may be unknown.
trait Figure {
    fn value(self) -> Option<f64>;
}

impl<Number: Figure> Figure for Option<Number> {
    fn value(self) -> Option<f64> {
        self.and_then(Figure::value)
    }
}

macro_rules! numbers {
    ($($number:ty),+) => {
        $(impl Figure for $number {
            #[allow(clippy::cast_lossless, reason = "not all of them can be exact")]
            fn value(self) -> Option<f64> {
                Some(self as f64)
            }
        })+
    };
}
numbers!(u32, u64, u128, usize, f64);

/// The sum over all servers.
fn servers<Number: Sum>(result: &RunResult, get: impl Fn(&ServerResult) -> Number) -> Number {
    result.servers.iter().map(get).sum()
}

/// Unknown when there is nothing to divide by.
fn ratio(numerator: impl Figure, denominator: impl Figure) -> Option<f64> {
    let denominator = denominator.value().filter(|&number| number > 0.0)?;
    Some(numerator.value()? / denominator)
}

fn milliseconds(ns: Nanos) -> f64 {
    ns as f64 / MILLISECOND as f64
}

fn mean_ms(sum_ns: u128, count: impl Figure) -> Option<f64> {
    ratio(sum_ns as f64 / MILLISECOND as f64, count)
}

/// Length of the measurement window [ns].
fn window_ns(scenario: &Scenario) -> Nanos {
    let window = scenario.window();
    window.end - window.start
}

/// The intervals of the time series inside the measurement window.
pub(super) fn window_bins<'a>(scenario: &Scenario, result: &'a RunResult) -> &'a [Bin] {
    let first = scenario
        .window()
        .start
        .div_ceil(scenario.engine.sample_interval_ns.max(1));
    result.series.get(first as usize..).unwrap_or_default()
}

/// Number and definition of the group that server `index` belongs to.
fn group(scenario: &Scenario, index: usize) -> Option<(usize, &ServerGroup)> {
    let (_, group) = scenario
        .groups_by_id()
        .find(|(ids, _)| ids.contains(&(index as u32)))?;
    // Servers that an autoscaler adds have the number of their group.
    let number = scenario
        .all_groups()
        .position(|other| std::ptr::eq(other, group))?;
    Some((number, group))
}

/// Unknown where the server offered no slot in the window.
fn utilisation(server: &ServerResult) -> Option<f64> {
    ratio(server.busy_ns, server.slot_ns)
}

/// Columns that come first in `servers.csv`, `nodes.csv`, `timeseries.csv` and `server_series.csv`.
pub const PART_KEYS: [Key; 2] = [POLICY_KEY, REPLICATION_KEY];

const POLICY_KEY: Key = key(
    "policy",
    "Name of the policy; a second one of the same kind has `-2` behind its name.",
);
const REPLICATION_KEY: Key = key(
    "replication",
    "Number of the replication, from 0; equal numbers share their random draws.",
);

/// The metric with this name; `database.utilisation` is that of a fleet behind.
pub fn metric(name: &str) -> Option<&'static Metric> {
    let Some((_, own)) = name.rsplit_once('.') else {
        return METRICS.iter().find(|metric| metric.name == name);
    };
    // Users name a few.
    metric(own).map(|own| {
        &*Box::leak(Box::new(Metric {
            name: name.to_owned().leak(),
            ..*own
        }))
    })
}

/// The names of a scenario's policies, made distinct: a second one of a kind is `<name>-2`.
pub fn policy_labels(scenario: &Scenario) -> Vec<String> {
    distinct(scenario.policies.iter().map(PolicyConfig::name))
}
