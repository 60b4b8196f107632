//! Declares every metric with its name, unit, description and formula.
//!
//! The CSV files, the terminal output, the JSON, the names allowed in `[expect]` and
//! `docs/reference/metrics.md` are all generated from these declarations. An unknown value, such as
//! the mean of no samples, is `None` and becomes an empty cell rather than 0.

mod details;
mod events;
mod feature;
#[cfg(test)]
pub(crate) mod fixture;
mod load;
mod percentile;
mod runs;
pub mod tables;
#[cfg(test)]
mod tests;
mod zones;

use std::collections::BTreeMap;
use std::fmt;
use std::iter::Sum;
use std::sync::{Mutex, PoisonError};

use crate::config::{Scenario, ServerGroup};
use crate::messages::Heartbeat;
use crate::messages::load_signal::{RESPONSE_REPORT_BYTES, SIGNAL_BYTES};
use crate::metrics::control_traffic::{CHECK_BYTES, ControlTraffic};
use crate::metrics::custom::CUSTOM_METRICS;
use crate::metrics::run_result::{RunResult, SeriesBin, ServerResult};
use crate::util::statistics::Direction;
use crate::util::time::{MILLISECOND, Nanos};

pub use details::{NODE_COLUMNS, SERIES_COLUMNS, SERVER_COLUMNS, SERVER_SERIES_COLUMNS};
pub use events::{EVENT_COLUMNS, PERIOD_COLUMNS};
pub use feature::Feature;
pub(crate) use percentile::Distribution;
pub use percentile::Percentile;
pub use runs::{METRICS, MetricId};
pub use zones::{ZoneMetrics, zones};

/// Size of a heartbeat on the wire, in bytes, with 28 for the IPv4 and UDP headers.
pub(crate) const HEARTBEAT_BYTES: u64 = Heartbeat::PAYLOAD_BYTES + 28;

/// Returns the size of all control messages and of the load reports in responses.
fn control_bytes(scenario: &Scenario, traffic: &ControlTraffic) -> u64 {
    // The request of a poll has the size of a probe.
    let request_bytes = if scenario.heartbeat.is_polled() {
        SIGNAL_BYTES
    } else {
        0
    };
    traffic.heartbeats * (HEARTBEAT_BYTES + request_bytes)
        + traffic.load_signals * SIGNAL_BYTES
        + traffic.response_reports * RESPONSE_REPORT_BYTES
        + traffic.checks * CHECK_BYTES
        + traffic.peer_bytes
}

/// A CSV column that identifies or describes a row, rather than holding a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyColumn {
    /// The column's header.
    pub name: &'static str,
    /// The description that users see.
    pub meaning: &'static str,
}

const fn key(name: &'static str, meaning: &'static str) -> KeyColumn {
    KeyColumn { name, meaning }
}

/// How the runs of a point combine into one value of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Combination {
    /// The mean of the runs' values.
    Mean,
    /// This percentile of the durations of all runs together. The mean of the runs' percentiles would
    /// be too low.
    Pooled(Distribution, Percentile),
    /// The highest of the runs' values.
    Maximum,
    /// The median of the runs' values.
    Median,
}

/// A metric of a whole run, which is a column of `runs.csv`.
#[derive(Clone, Copy, Debug)]
pub struct Metric {
    /// Identifies what is measured.
    pub id: MetricId,
    /// The request kind that is measured, or `None` for all requests.
    pub scope: Option<&'static str>,
    /// The name that users type and see, including the scope: `export.success_rate`.
    pub name: &'static str,
    /// The unit that users see, such as `ms` or `share`.
    pub unit: &'static str,
    /// The description that users see.
    pub meaning: &'static str,
    /// Whether higher or lower values are better, or `None` if the metric cannot rank policies.
    pub better: Option<Direction>,
    /// The feature that is measured, or `None` if the metric applies to every scenario.
    pub feature: Option<Feature>,
    /// Whether the value of a single run is always a whole number.
    pub is_integer: bool,
    /// The formula of a metric in [`METRICS`].
    get: fn(&Scenario, &RunResult) -> Option<f64>,
}

/// Metrics are equal if they measure the same quantity of the same requests.
impl PartialEq for Metric {
    fn eq(&self, other: &Self) -> bool {
        (self.id, self.scope) == (other.id, other.scope)
    }
}

/// A metric is serialized as its name.
impl serde::Serialize for Metric {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name)
    }
}

impl Metric {
    /// Returns whether the values are times.
    pub fn is_time(&self) -> bool {
        ["ms", "s"].contains(&self.unit)
    }

    /// Returns whether it counts events over a whole run.
    pub fn is_count(&self) -> bool {
        self.is_integer && !self.is_time() && self.unit != "servers"
    }

    /// Returns whether the values are fractions, which are shown as percentages.
    pub fn is_fraction(&self) -> bool {
        self.unit == MetricId::ErrorRate.metric().unit
    }

    /// Returns whether the values are quotients without a unit that can exceed 1.
    pub fn is_ratio(&self) -> bool {
        self.unit == MetricId::OfferedLoad.metric().unit
    }

    /// Returns the name of the extension that reports the metric, or `None` if it is built in.
    pub const fn extension(&self) -> Option<&'static str> {
        match self.feature {
            Some(Feature::Extension(name)) => Some(name),
            _ => None,
        }
    }

    /// Computes the value for a run. Returns `None` if it is unknown.
    pub fn compute(&self, scenario: &Scenario, result: &RunResult) -> Option<f64> {
        match self.id {
            MetricId::LatencyMsAt(rank) => runs::quantile_ms(&result.latency, rank.quantile()),
            MetricId::Custom(name) => find_custom_value(&result.custom_metrics, name),
            _ => (self.get)(scenario, result),
        }
    }
}

/// Returns the metrics of this program: [`METRICS`], followed by those of its extensions.
pub fn declared_metrics() -> impl Iterator<Item = &'static Metric> {
    METRICS
        .iter()
        .chain(define_custom_metrics().map(|metric| metric.id.metric()))
}

/// Returns the definition of each metric of the registered extensions.
fn define_custom_metrics() -> impl Iterator<Item = Metric> {
    let extensions = CUSTOM_METRICS.get().into_iter().flatten();
    extensions.flat_map(|(extension, metrics)| {
        metrics.iter().map(|metric| Metric {
            id: MetricId::Custom(metric.name),
            scope: None,
            name: metric.name,
            unit: metric.unit,
            meaning: metric.description,
            better: metric.better,
            feature: Some(Feature::Extension(extension)),
            is_integer: false,
            get: |_, _| None,
        })
    })
}

/// Returns the value of the metric `name` in a list like [`RunResult::custom_metrics`].
pub(super) fn find_custom_value(values: &[(String, u64)], name: &str) -> Option<f64> {
    let (_, bits) = values.iter().find(|(other, _)| other == name)?;
    Some(f64::from_bits(*bits))
}

/// The start of the name of a percentile of the latency.
const PERCENTILE_PREFIX: &str = "latency_ms_p";

/// The start of the name of a metric of the request latency. A user may leave it out.
const LATENCY_PREFIX: &str = "latency_ms_";
/// The endings of metric names that a user may leave out, in the order of preference. `control_bytes`
/// is `control_bytes_per_s`.
const OPTIONAL_ENDINGS: [&str; 7] = [
    "_total", "_per_s", "_s", "_ms_mean", "_ms_p50", "_ms", "_mean",
];

impl MetricId {
    /// Returns the metric with this name in `lbsim list metrics`, or `None` if there is no such metric.
    /// Any percentile of the latency is a metric, such as `latency_ms_p95`.
    pub fn from_name(name: &str) -> Option<Self> {
        let mut declared = declared_metrics().map(|metric| metric.id);
        let Some(rank) = name
            .strip_prefix(PERCENTILE_PREFIX)
            .and_then(Percentile::parse)
        else {
            return declared.find(|id| id.name() == name);
        };
        let id = declared.find(|id| id.latency_percentile() == Some(rank));
        Some(id.unwrap_or(Self::LatencyMsAt(rank)))
    }

    /// Returns the name that users type and see.
    pub fn name(self) -> &'static str {
        match self {
            Self::Custom(name) => name,
            _ => self.metric().name,
        }
    }
}

// For the other crates of lbsim.
#[doc(hidden)]
impl MetricId {
    /// Like [`Self::from_name`], but also accepts a short name such as `p99`, `downtime` or `control_bytes`.
    pub fn from_short_name(name: &str) -> Option<Self> {
        let endings = OPTIONAL_ENDINGS.map(|ending| format!("{name}{ending}"));
        let mut longer = endings
            .into_iter()
            .chain([format!("{LATENCY_PREFIX}{name}")]);
        Self::from_name(name).or_else(|| longer.find_map(|name| Self::from_name(&name)))
    }

    /// Lists the short names for which [`Self::from_short_name`] returns this metric.
    pub fn short_names(self) -> impl Iterator<Item = &'static str> {
        let name = self.name();
        let stems = OPTIONAL_ENDINGS.map(|ending| name.strip_suffix(ending));
        let names = stems.into_iter().chain([name.strip_prefix(LATENCY_PREFIX)]);
        names
            .flatten()
            .filter(move |short| Self::from_short_name(short) == Some(self))
    }

    /// Returns the definition of the metric.
    pub fn metric(self) -> &'static Metric {
        MetricRef::from(self).metric()
    }

    /// Returns whether this is the mean, a percentile or the maximum of the request latency.
    pub fn is_latency(self) -> bool {
        matches!(self, Self::LatencyMsMean | Self::LatencyMsMax)
            || self.latency_percentile().is_some()
    }

    /// Returns the error rate of the requests whose latency this is, or `None` if it is no latency.
    pub fn error_rate_of_latency(self) -> Option<Self> {
        match self {
            Self::DuringLatencyMsP99 => Some(Self::DuringErrorRate),
            Self::AfterwardLatencyMsP99 => Some(Self::AfterwardErrorRate),
            Self::BaselineLatencyMsP99 => Some(Self::BaselineErrorRate),
            _ => self.is_latency().then_some(Self::ErrorRate),
        }
    }

    /// Returns the quantile of a metric that is a percentile, such as 0.99 for any p99.
    pub fn quantile(self) -> Option<f64> {
        self.percentile().map(|(_, rank)| rank.quantile())
    }

    /// Returns which percentile of the request latency this is, or `None` for any other metric.
    pub const fn latency_percentile(self) -> Option<Percentile> {
        match self.percentile() {
            Some((Distribution::Latency, rank)) => Some(rank),
            _ => None,
        }
    }

    /// Returns the distribution and the rank of a percentile, or `None` for any other metric.
    pub(crate) const fn percentile(self) -> Option<(Distribution, Percentile)> {
        match self.combination() {
            Combination::Pooled(distribution, rank) => Some((distribution, rank)),
            Combination::Mean | Combination::Maximum | Combination::Median => None,
        }
    }

    /// Refers to this metric in the request kind named `scope`.
    pub const fn in_scope(self, scope: &str) -> MetricRef<'_> {
        MetricRef {
            id: self,
            scope: Some(scope),
        }
    }
}

/// Refers to a metric of all requests or of one request kind.
///
/// Lookups such as `Point::mean` in the job runner accept anything that converts to it: a
/// [`MetricId`] or a [`&Metric`](Metric). It displays as the name that users type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetricRef<'a> {
    /// Identifies what is measured.
    pub id: MetricId,
    /// The request kind that is measured, or `None` for all requests.
    pub(crate) scope: Option<&'a str>,
}

impl<'a> MetricRef<'a> {
    /// Parses a name that a user typed, such as `utilization` or `export.success_rate`. Returns
    /// `None` if there is no such metric. The scope is not checked.
    pub fn parse(name: &'a str) -> Option<Self> {
        Self::parse_with(name, MetricId::from_name)
    }

    /// Like [`Self::parse`], but also accepts a [short name](MetricId::from_short_name): `export.p99`.
    pub fn parse_short(name: &'a str) -> Option<Self> {
        Self::parse_with(name, MetricId::from_short_name)
    }

    /// Returns the name of the request kind that is measured, or `None` for all requests.
    pub const fn scope(self) -> Option<&'a str> {
        self.scope
    }

    fn parse_with(name: &'a str, find: fn(&str) -> Option<MetricId>) -> Option<Self> {
        if let Some(id) = find(name) {
            return Some(id.into());
        }
        // Both a scope and a percentile can contain a dot.
        name.match_indices('.')
            .find_map(|(dot, _)| Some(find(&name[dot + 1..])?.in_scope(&name[..dot])))
    }

    /// Returns the definition of the metric, named with its scope.
    pub fn metric(self) -> &'static Metric {
        /// The definitions that are not in [`METRICS`], by name. Each is allocated once.
        static DERIVED: Mutex<BTreeMap<String, &Metric>> = Mutex::new(BTreeMap::new());
        let template = match (self.id.index(), self.scope) {
            (Some(index), None) => return &METRICS[index],
            (Some(index), Some(_)) => METRICS[index],
            (None, _) if matches!(self.id, MetricId::Custom(_)) => define_custom_metrics()
                .find(|metric| metric.id == self.id)
                .expect("a registered extension has the metric"),
            (None, _) => Metric {
                meaning: "A percentile of the latency, as defined for `latency_ms_mean`.",
                ..*MetricId::LatencyMsP99.metric()
            },
        };
        let mut derived = DERIVED.lock().unwrap_or_else(PoisonError::into_inner);
        derived.entry(self.to_string()).or_insert_with_key(|name| {
            Box::leak(Box::new(Metric {
                id: self.id,
                scope: self.scope.map(|scope| &*scope.to_owned().leak()),
                name: name.clone().leak(),
                ..template
            }))
        })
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
        match self.id {
            MetricId::LatencyMsAt(rank) => write!(f, "{PERCENTILE_PREFIX}{}", rank.digits()),
            MetricId::Custom(name) => f.write_str(name),
            declared => f.write_str(declared.name()),
        }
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
    /// The feature that is measured, or `None` if the column applies to every scenario.
    pub feature: Option<Feature>,
    /// Whether the value is always a whole number.
    pub is_integer: bool,
    /// Computes the value in the row with the given index. Returns `None` if the value is unknown
    /// or the row does not exist.
    pub get: fn(&Scenario, &RunResult, usize) -> Option<f64>,
}

/// Declares [`MetricId`] and [`METRICS`].
///
/// The input starts with the names by which the expressions refer to the scenario and the result.
/// Each entry is a doc comment followed by `"name" => Id: "unit", Combination, better [Feature] = expression;`.
/// The [`Combination`] `Pooled` takes a [`Distribution`] and a quantile in parts per million.
/// The optional `better` is `less` or `more`. The [`Feature`] is optional too.
macro_rules! metrics {
    (
        ($scenario:ident, $result:ident)
        $($(#[doc = $meaning:literal])+ $name:literal => $id:ident: $unit:literal,
            $combination:ident $(($distribution:ident, $ppm:literal))? $(, $better:ident)? $([$feature:ident])? = $get:expr;)+
    ) => {
        /// Identifies a metric of a whole run. [`Metrics`](crate::Metrics) holds the values.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum MetricId {
            $($(#[doc = $meaning])+ $id,)+
            /// A percentile of the latency that has no variant of its own.
            LatencyMsAt(Percentile),
            /// The metric of an extension with this name.
            Custom(&'static str),
        }

        impl MetricId {
            /// Returns how the values of several runs combine.
            #[allow(clippy::match_same_arms, reason = "each metric declares its own")]
            pub(crate) const fn combination(self) -> Combination {
                match self {
                    $(Self::$id => Combination::$combination
                        $((Distribution::$distribution, Percentile { ppm: $ppm }))?,)+
                    Self::LatencyMsAt(rank) => Combination::Pooled(Distribution::Latency, rank),
                    Self::Custom(_) => Combination::Mean,
                }
            }

            /// Returns the index in [`METRICS`], or `None` if the metric is not there.
            pub(crate) const fn index(self) -> Option<usize> {
                enum Position { $($id),+ }
                match self {
                    $(Self::$id => Some(Position::$id as usize),)+
                    Self::LatencyMsAt(_) | Self::Custom(_) => None,
                }
            }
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
            feature: [$(Feature::$feature)?].first().copied(),
            is_integer: is_integer(|$scenario, $result, _| Some($get)),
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
/// `name: "unit" [Feature] = expression;`. The [`Feature`] is optional.
macro_rules! columns {
    (
        $(#[$attribute:meta])*
        $table:ident = $arguments:tt $before:tt
        $($(#[doc = $meaning:literal])+ $name:ident: $unit:literal $([$feature:ident])? = $get:expr;)+
    ) => {
        $(#[$attribute])*
        #[allow(unused_variables, reason = "each column uses what it needs")]
        pub static $table: &[PartColumn] = &[$(PartColumn {
            name: stringify!($name),
            unit: $unit,
            meaning: concat!($($meaning),+).trim_ascii_start(),
            feature: [$(Feature::$feature)?].first().copied(),
            is_integer: is_integer(columns!(@get $arguments $before Some($get))),
            get: columns!(@get $arguments $before MetricValue::value($get)),
        }),+];
    };
    (@get ($($argument:ident),+) { $($before:tt)* } $get:expr) => {
        |$($argument),+| {
            $($before)*
            $get
        }
    };
}
use columns;

/// Converts any number, or an optional number, to an optional `f64`. It saves casts in the
/// formulas.
trait MetricValue {
    const IS_INTEGER: bool;

    fn value(self) -> Option<f64>;
}

impl<Number: MetricValue> MetricValue for Option<Number> {
    const IS_INTEGER: bool = Number::IS_INTEGER;

    fn value(self) -> Option<f64> {
        self.and_then(MetricValue::value)
    }
}

macro_rules! numbers {
    ($($number:ty: $is_integer:literal),+) => {
        $(impl MetricValue for $number {
            const IS_INTEGER: bool = $is_integer;

            #[allow(clippy::cast_lossless, reason = "not all of them can be exact")]
            fn value(self) -> Option<f64> {
                Some(self as f64)
            }
        })+
    };
}
numbers!(u32: true, u64: true, u128: true, usize: true, f64: false);

/// Returns whether a formula has an integer type.
const fn is_integer<Number: MetricValue>(
    _: fn(&Scenario, &RunResult, usize) -> Option<Number>,
) -> bool {
    Number::IS_INTEGER
}

/// Sums a value over all servers.
fn servers<Number: Sum>(result: &RunResult, get: impl Fn(&ServerResult) -> Number) -> Number {
    result.servers.iter().map(get).sum()
}

/// Returns the servers over which a metric averages: all but the spare servers that were never available.
pub(super) fn used_servers<'r>(
    scenario: &Scenario,
    result: &'r RunResult,
) -> impl Iterator<Item = &'r ServerResult> {
    let first_spare = result.servers.len() - scenario.spare_servers.len();
    let (scheduled, spares) = result.servers.split_at(first_spare);
    scheduled
        .iter()
        .chain(spares.iter().filter(|spare| spare.slot_ns > 0))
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
fn window_ns(scenario: &Scenario) -> Nanos {
    let window = scenario.window();
    window.end - window.start
}

/// Returns the intervals of the time series that lie inside the measurement window.
pub(crate) fn window_bins<'a>(scenario: &Scenario, result: &'a RunResult) -> &'a [SeriesBin] {
    bins_from(scenario, result, scenario.window().start)
}

/// Returns the intervals of the time series that start at `start_ns` or later.
pub(super) fn bins_from<'a>(
    scenario: &Scenario,
    result: &'a RunResult,
    start_ns: Nanos,
) -> &'a [SeriesBin] {
    let first = start_ns.div_ceil(scenario.engine.sample_interval_ns.max(1));
    result.series.get(first as usize..).unwrap_or_default()
}

/// Returns the index of the first interval of the time series that lies in the measurement window.
fn first_window_bin(scenario: &Scenario) -> u64 {
    let interval_ns = scenario.engine.sample_interval_ns.max(1);
    scenario.window().start.div_ceil(interval_ns)
}

/// Returns the number and the definition of the group that server `index` belongs to.
fn group(scenario: &Scenario, index: usize) -> Option<(usize, &ServerGroup)> {
    let mut groups = scenario.groups_by_id().enumerate();
    let (number, (_, group)) = groups.find(|(_, (ids, _))| ids.contains(&(index as u32)))?;
    Some((number, group))
}

/// The columns that follow the axes in `servers.csv`, `balancers.csv` and the time series.
pub const DETAIL_KEYS: [KeyColumn; 2] = [POLICY_KEY, REPLICATION_KEY];

const POLICY_KEY: KeyColumn = key(
    "policy",
    "Name of the policy; a repeated name gets the suffix `-2`.",
);
const REPLICATION_KEY: KeyColumn = key(
    "replication",
    "Number of the replication, from 0; equal numbers share their random draws.",
);

/// Returns the metric that a user named, such as `utilization` or `export.success_rate`. Code
/// that knows its metric uses [`MetricId`] instead.
pub fn metric(name: &str) -> Option<&'static Metric> {
    MetricRef::parse(name).map(MetricRef::metric)
}
