//! Declares every metric with its name, unit, description and formula.
//!
//! The CSV files, the terminal output, the JSON, the names allowed in `[expect]` and
//! `docs/reference/metrics.md` are all generated from these declarations. An unknown value, such as
//! the mean of no samples, is `None` and becomes an empty cell rather than 0.

mod details;
#[cfg(test)]
pub(crate) mod fixture;
mod runs;
pub mod tables;
#[cfg(test)]
mod tests;
mod zones;

use std::fmt;
use std::iter::Sum;

use crate::config::{Model, PolicyConfig, ServerGroup};
use crate::model::result::{RunResult, SeriesBin, ServerResult};
use crate::util::format::disambiguate;
use crate::util::statistics::ranking::Direction;
use crate::util::time::{MILLISECOND, Nanos};

pub use details::{NODE_COLUMNS, SERIES_COLUMNS, SERVER_COLUMNS, SERVER_SERIES_COLUMNS};
pub use runs::{METRICS, MetricId};
pub use zones::{ZoneMetrics, zones};

/// Size of a heartbeat on the wire, in bytes: server ID 4, incarnation 4, sequence number 8, send
/// time 8, active requests 4, waiting requests 4, capacity 4, mean latency 8, and 28 for the IPv4
/// and UDP headers.
pub(crate) const HEARTBEAT_BYTES: u64 = 72;

/// A CSV column that identifies or describes a row, rather than holding a metric.
#[derive(Clone, Copy, Debug)]
pub struct KeyColumn {
    /// The column's header.
    pub name: &'static str,
    /// The description that users see.
    pub meaning: &'static str,
}

const fn key(name: &'static str, meaning: &'static str) -> KeyColumn {
    KeyColumn { name, meaning }
}

/// A metric of a whole run, which is a column of `runs.csv`.
#[derive(Clone, Copy, Debug)]
pub struct Metric {
    /// Identifies what is measured.
    pub id: MetricId,
    /// The dependency or request kind that is measured, or `None` for the front tier.
    pub scope: Option<&'static str>,
    /// The name that users type and see, including the scope: `database.utilization`.
    pub name: &'static str,
    /// The unit that users see, such as `ms` or `share`.
    pub unit: &'static str,
    /// The description that users see.
    pub meaning: &'static str,
    /// Whether higher or lower values are better, or `None` if the metric cannot rank policies.
    pub better: Option<Direction>,
    /// Computes the value for a run. Returns `None` if it is unknown.
    pub get: fn(&Model, &RunResult) -> Option<f64>,
}

impl MetricId {
    /// Returns the metric with this name, which must not have a scope.
    pub fn from_name(name: &str) -> Option<Self> {
        let metric = METRICS.iter().find(|metric| metric.name == name)?;
        Some(metric.id)
    }

    /// Returns the definition of the metric.
    pub fn metric(self) -> &'static Metric {
        &METRICS[self as usize]
    }

    /// Returns the name that users type and see.
    pub fn name(self) -> &'static str {
        self.metric().name
    }

    /// Returns whether this is the mean, a percentile or the maximum of the request latency.
    pub fn is_latency(self) -> bool {
        matches!(self, Self::LatencyMsMean | Self::LatencyMsMax) || self.is_latency_percentile()
    }

    /// Returns whether this is a percentile of the request latency.
    pub fn is_latency_percentile(self) -> bool {
        matches!(
            self,
            Self::LatencyMsP50
                | Self::LatencyMsP90
                | Self::LatencyMsP99
                | Self::LatencyMsP999
                | Self::LatencyMsP9999
        )
    }

    /// Returns whether the value depends on the length of a run that has no steady state.
    pub fn needs_steady_state(self) -> bool {
        self.is_latency()
            || matches!(
                self,
                Self::ZoneLatencyMsMax | Self::WaitMsMean | Self::BalancerWaitMsMean
            )
    }

    /// Refers to this metric in the dependency or request kind named `scope`.
    pub const fn in_scope(self, scope: &str) -> MetricRef<'_> {
        MetricRef {
            id: self,
            scope: Some(scope),
        }
    }
}

/// Refers to a metric of the front tier, of a dependency or of a request kind.
///
/// Lookups such as `Point::mean` in the job runner accept anything that converts to it: a
/// [`MetricId`] or a [`&Metric`](Metric). It displays as the name that users type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetricRef<'a> {
    /// Identifies what is measured.
    pub id: MetricId,
    /// The dependency or request kind that is measured, or `None` for the front tier.
    pub(crate) scope: Option<&'a str>,
}

impl<'a> MetricRef<'a> {
    /// Parses a name that a user typed, such as `utilization` or `database.utilization`. Returns
    /// `None` if there is no such metric. The scope is not checked.
    pub fn parse(name: &'a str) -> Option<Self> {
        match name.rsplit_once('.') {
            Some((scope, name)) => Some(MetricId::from_name(name)?.in_scope(scope)),
            None => MetricId::from_name(name).map(Self::from),
        }
    }

    /// Returns the definition of the metric, named with its scope.
    ///
    /// A scoped definition is leaked, so call this once for each table column, not for each value.
    pub fn metric(self) -> &'static Metric {
        let unscoped = self.id.metric();
        let Some(scope) = self.scope else {
            return unscoped;
        };
        Box::leak(Box::new(Metric {
            scope: Some(scope.to_owned().leak()),
            name: self.to_string().leak(),
            ..*unscoped
        }))
    }
}

impl From<MetricId> for MetricRef<'_> {
    fn from(id: MetricId) -> Self {
        Self { id, scope: None }
    }
}

impl From<&Metric> for MetricRef<'_> {
    fn from(metric: &Metric) -> Self {
        Self {
            id: metric.id,
            scope: metric.scope,
        }
    }
}

impl fmt::Display for MetricRef<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(scope) = self.scope {
            write!(f, "{scope}.")?;
        }
        f.write_str(self.id.name())
    }
}

/// A column of a table that has one row for each server, node or sample interval of a run.
#[derive(Clone, Copy, Debug)]
pub struct PartColumn {
    /// The column's header.
    pub name: &'static str,
    /// The unit that users see, such as `ms` or `share`.
    pub unit: &'static str,
    /// The description that users see.
    pub meaning: &'static str,
    /// Computes the value in the row with the given index. Returns `None` if the value is unknown
    /// or the row does not exist.
    pub get: fn(&Model, &RunResult, usize) -> Option<f64>,
}

/// Declares [`MetricId`] and [`METRICS`].
///
/// The input starts with the names by which the expressions refer to the scenario and the result.
/// Each entry is a doc comment followed by `"name" => Id: "unit", better = expression;`. The
/// optional `better` is `less` or `more`.
macro_rules! metrics {
    (
        ($scenario:ident, $result:ident)
        $($(#[doc = $meaning:literal])+ $name:literal => $id:ident: $unit:literal $(, $better:ident)? = $get:expr;)+
    ) => {
        /// Identifies a metric of a whole run. The discriminant is its index in [`METRICS`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum MetricId {
            $($(#[doc = $meaning])+ $id),+
        }

        /// All metrics of a whole run, in column order.
        #[allow(unused_variables, reason = "not every metric needs the scenario")]
        pub static METRICS: &[Metric] = &[$(Metric {
            id: MetricId::$id,
            scope: None,
            name: $name,
            unit: $unit,
            meaning: concat!($($meaning),+).trim_ascii_start(),
            better: metrics!(@better $($better)?),
            get: |$scenario, $result| MetricValue::value($get),
        }),+];
    };
    (@better) => { None };
    (@better less) => { Some(Direction::Less) };
    (@better more) => { Some(Direction::More) };
}
use metrics;

/// Declares a table of [`PartColumn`]s.
///
/// The input starts with `TABLE = (scenario, result, index) { statements }`. The statements run
/// before each column's expression. Each entry is a doc comment followed by
/// `name: "unit" = expression;`.
macro_rules! columns {
    (
        $(#[$attribute:meta])*
        $table:ident = $arguments:tt $before:tt
        $($(#[doc = $meaning:literal])+ $name:ident: $unit:literal = $get:expr;)+
    ) => {
        $(#[$attribute])*
        #[allow(unused_variables, reason = "each column uses what it needs")]
        pub static $table: &[PartColumn] = &[$(PartColumn {
            name: stringify!($name),
            unit: $unit,
            meaning: concat!($($meaning),+).trim_ascii_start(),
            get: columns!(@get $arguments $before $get),
        }),+];
    };
    (@get ($($argument:ident),+) { $($before:tt)* } $get:expr) => {
        |$($argument),+| {
            $($before)*
            MetricValue::value($get)
        }
    };
}
use columns;

/// Converts any number, or an optional number, to an optional `f64`. It saves casts in the
/// formulas.
trait MetricValue {
    fn value(self) -> Option<f64>;
}

impl<Number: MetricValue> MetricValue for Option<Number> {
    fn value(self) -> Option<f64> {
        self.and_then(MetricValue::value)
    }
}

macro_rules! numbers {
    ($($number:ty),+) => {
        $(impl MetricValue for $number {
            #[allow(clippy::cast_lossless, reason = "not all of them can be exact")]
            fn value(self) -> Option<f64> {
                Some(self as f64)
            }
        })+
    };
}
numbers!(u32, u64, u128, usize, f64);

/// Sums a value over all servers.
fn servers<Number: Sum>(result: &RunResult, get: impl Fn(&ServerResult) -> Number) -> Number {
    result.servers.iter().map(get).sum()
}

/// Divides two numbers. Returns `None` if either is unknown or the denominator is not positive.
fn ratio(numerator: impl MetricValue, denominator: impl MetricValue) -> Option<f64> {
    let denominator = denominator.value().filter(|&number| number > 0.0)?;
    Some(numerator.value()? / denominator)
}

fn milliseconds(ns: Nanos) -> f64 {
    ns as f64 / MILLISECOND as f64
}

fn mean_ms(sum_ns: u128, count: impl MetricValue) -> Option<f64> {
    ratio(sum_ns as f64 / MILLISECOND as f64, count)
}

/// Returns the length of the measurement window.
fn window_ns(scenario: &Model) -> Nanos {
    let window = scenario.window();
    window.end - window.start
}

/// Returns the intervals of the time series that lie inside the measurement window.
pub(super) fn window_bins<'a>(scenario: &Model, result: &'a RunResult) -> &'a [SeriesBin] {
    let first = scenario
        .window()
        .start
        .div_ceil(scenario.engine.sample_interval_ns.max(1));
    result.series.get(first as usize..).unwrap_or_default()
}

/// Returns the number and the definition of the group that server `index` belongs to.
fn group(scenario: &Model, index: usize) -> Option<(usize, &ServerGroup)> {
    let (_, group) = scenario
        .groups_by_id()
        .find(|(ids, _)| ids.contains(&(index as u32)))?;
    // Servers that an autoscaler adds get the number of the group that it scales.
    let number = scenario
        .all_groups()
        .position(|other| std::ptr::eq(other, group))?;
    Some((number, group))
}

/// The first columns of `servers.csv`, `nodes.csv`, `timeseries.csv` and `server_series.csv`.
pub const DETAIL_KEYS: [KeyColumn; 2] = [POLICY_KEY, REPLICATION_KEY];

const POLICY_KEY: KeyColumn = key(
    "policy",
    "Name of the policy; a repeated name gets the suffix `-2`.",
);
const REPLICATION_KEY: KeyColumn = key(
    "replication",
    "Number of the replication, from 0; equal numbers share their random draws.",
);

/// Returns the metric that a user named, such as `utilization` or `database.utilization`. Code
/// that knows its metric uses [`MetricId`] instead.
pub fn metric(name: &str) -> Option<&'static Metric> {
    MetricRef::parse(name).map(MetricRef::metric)
}

/// Returns a distinct label for each policy of a scenario. A repeated name becomes `<name>-2`.
pub fn policy_labels(scenario: &Model) -> Vec<String> {
    disambiguate(scenario.policies.iter().map(PolicyConfig::name))
}
