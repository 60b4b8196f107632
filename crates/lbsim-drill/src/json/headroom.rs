//! The part of the JSON documents that describes the capacity of a fleet, and the checks against
//! its log.

use lbsim_study::{Evidence, LatencySummary, LoggedPeriod};
use schemars::JsonSchema;
use serde::Serialize;
use sim_core::util::time::{MILLISECOND, seconds};

use super::MeasurementJson;
use crate::analysis::{Curve, DrillReport, Headroom, Stress};
use crate::text::forecast;

/// How much traffic the fleet can take, and how many servers it can lose.
#[derive(JsonSchema, Serialize)]
pub(super) struct HeadroomJson {
    /// The current traffic, in requests per second. For a log, it is the mean. `null` if unknown.
    current_per_s: Option<f64>,
    /// The requests per second in the busiest period of the log. `null` unless that is more than
    /// 10% above the current traffic.
    peak_per_s: Option<f64>,
    /// A lower bound, from the log, on the traffic at which the fleet saturates, as a multiple of
    /// the current traffic. `null` without a log, or if the fleet was changed after the import.
    confirmed: Option<f64>,
    /// Why `confirmed` is `null`, or only covers traffic that the fleet has served. Else `null`.
    confirmed_note: Option<&'static str>,
    /// The traffic at which the simulated servers saturate, as a multiple of the current traffic.
    /// It is not a bound. `null` if the load is assumed, if the replay does not match the log, or
    /// if the request rate is not fixed.
    estimate: Option<f64>,
    /// The assumption that `estimate` rests on. `null` if there is no estimate.
    assumption: Option<String>,
    /// Why `estimate` is `null`, or why the log suggests that it is too high. Else `null`.
    estimate_note: Option<String>,
    /// The same multiples without the server that has the most capacity.
    one_server_down: OneServerDownJson,
    /// The simulated searches for the highest stress within the SLO. They rest on `assumption` too.
    /// Empty if they were not run.
    searches: Vec<SearchJson>,
}

/// The headroom while one server is down.
#[derive(JsonSchema, Serialize)]
struct OneServerDownJson {
    /// The lower bound. `null` if there is none, or if the fleet has only one server.
    confirmed: Option<f64>,
    /// The estimate. `null` if there is none, or if the fleet has only one server.
    estimate: Option<f64>,
}

impl HeadroomJson {
    pub(super) fn new(report: &DrillReport) -> Self {
        let forecast = &report.forecast;
        let confirmed = forecast.confirmed.ok().map(|it| it.traffic);
        let estimate = forecast.estimate.ok().map(|it| it.traffic);
        Self {
            current_per_s: forecast.current_per_s,
            peak_per_s: forecast.peak_per_s(),
            confirmed: confirmed.map(|it| it.all_up),
            confirmed_note: forecast::why_unconfirmed(forecast),
            estimate: estimate.map(|it| it.all_up),
            assumption: forecast.estimate.as_ref().ok().map(forecast::assumption),
            estimate_note: match forecast.estimate {
                Ok(estimate) => estimate.doubt.map(forecast::describe_doubt),
                Err(reason) => Some(forecast::why_no_estimate(reason)),
            },
            one_server_down: OneServerDownJson {
                confirmed: confirmed.and_then(|it| it.one_down),
                estimate: estimate.and_then(|it| it.one_down),
            },
            searches: report.headroom.iter().map(SearchJson::new).collect(),
        }
    }
}

/// The quantity that a headroom search increases, which sets the unit of its levels.
#[derive(JsonSchema, Serialize)]
#[serde(rename_all = "snake_case")]
enum StressJson {
    /// The number of servers that crash at the same time.
    ServerLoss,
    /// Additional lasting traffic, in percent.
    Traffic,
    /// Additional traffic until the autoscaler has added servers, in percent.
    TrafficBeforeScaling,
}

/// How much of one kind of stress the fleet tolerates.
#[derive(JsonSchema, Serialize)]
struct SearchJson {
    /// The quantity that is increased.
    kind: StressJson,
    /// The level at which the servers reach 90% utilization, if the search ends there.
    utilization_cap: Option<f64>,
    /// The search with the current configuration.
    current: CurveJson,
    /// The search with the recommendation. `null` if there is none.
    with_change: Option<CurveJson>,
}

impl SearchJson {
    fn new(headroom: &Headroom) -> Self {
        let axis = &headroom.axis;
        Self {
            kind: match axis.stress {
                Stress::ServerLoss => StressJson::ServerLoss,
                Stress::SustainedTraffic => StressJson::Traffic,
                Stress::TrafficBeforeScaling => StressJson::TrafficBeforeScaling,
            },
            utilization_cap: axis.is_capped_by_utilization.then_some(axis.max_level),
            current: CurveJson::new(&headroom.current),
            with_change: headroom.with_change.as_ref().map(CurveJson::new),
        }
    }
}

/// The headroom of one configuration.
#[derive(JsonSchema, Serialize)]
struct CurveJson {
    /// The highest level up to which the SLO is met.
    max_passing: f64,
    /// The lowest level that violates the SLO. `null` if all simulated levels pass.
    min_failing: Option<f64>,
    /// The simulated levels, in ascending order.
    points: Vec<ProbeJson>,
}

impl CurveJson {
    fn new(curve: &Curve) -> Self {
        let points = curve.probes.iter().map(|probe| ProbeJson {
            level: probe.level,
            result: MeasurementJson::new(&probe.measurement, lbsim_study::Verdict::PassFail),
        });
        Self {
            max_passing: curve.max_passing,
            min_failing: curve.min_failing,
            points: points.collect(),
        }
    }
}

/// One run of a headroom search.
#[derive(JsonSchema, Serialize)]
struct ProbeJson {
    /// The number of crashed servers, or the additional traffic in percent.
    level: f64,
    /// The result at that level.
    result: MeasurementJson,
}

/// The logged and the simulated latency in a part of a log.
#[derive(JsonSchema, Serialize)]
pub(super) struct PeriodJson {
    /// The start of the period, in seconds from the first logged request.
    start_s: f64,
    /// The length of the period, in seconds.
    duration_s: f64,
    /// The requests per second.
    rate_per_s: f64,
    /// The number of servers that responded.
    servers: u32,
    /// The latency of the successful requests in the log.
    logged: LatencyJson,
    /// The simulated latency.
    simulated: LatencyJson,
    /// Whether the mean and the p99 agree within 15%, or within the sampling error of the log.
    matches: bool,
}

/// A summary of latencies.
#[derive(JsonSchema, Serialize)]
struct LatencyJson {
    /// The mean, in milliseconds.
    mean_ms: f64,
    /// The 99th percentile, in milliseconds.
    p99_ms: f64,
}

impl PeriodJson {
    /// Converts the replay of `evidence`, if there is one.
    pub(super) fn replay(evidence: Option<&Evidence>) -> Option<Self> {
        evidence?.replay.as_ref().map(Self::new)
    }

    fn new(period: &LoggedPeriod) -> Self {
        let to_json = |LatencySummary { mean_ns, p99_ns }| LatencyJson {
            mean_ms: mean_ns as f64 / MILLISECOND as f64,
            p99_ms: p99_ns as f64 / MILLISECOND as f64,
        };
        Self {
            start_s: seconds(period.start_ns),
            duration_s: seconds(period.duration_ns),
            rate_per_s: period.per_s,
            servers: period.servers,
            logged: to_json(period.logged),
            simulated: to_json(period.simulated),
            matches: period.matches,
        }
    }
}

/// Predictions for periods of a log, from servers that were fitted to another period.
#[derive(JsonSchema, Serialize)]
pub(super) struct BacktestJson {
    /// The period to which the servers were fitted.
    fitted: PeriodJson,
    /// Whether the fitted servers have no limit, because the period shows none and none was stated.
    unlimited: bool,
    /// The predicted periods, in ascending order of their load per server.
    predicted: Vec<PeriodJson>,
}

impl BacktestJson {
    /// Converts the backtest of `evidence`, if there is one.
    pub(super) fn new(evidence: Option<&Evidence>) -> Option<Self> {
        let evidence = evidence?;
        let (fitted, predicted) = evidence.backtest.split_first()?;
        Some(Self {
            fitted: PeriodJson::new(fitted),
            unlimited: evidence.is_backtest_unlimited,
            predicted: predicted.iter().map(PeriodJson::new).collect(),
        })
    }
}
