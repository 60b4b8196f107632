//! The part of the JSON documents that describes the capacity of a fleet.

use schemars::JsonSchema;
use serde::Serialize;

use super::MeasurementJson;
use crate::analysis::{Curve, DrillReport, Headroom, Stress};
use crate::text::capacity;

/// How much traffic the fleet can take, and how many servers it can lose.
#[derive(JsonSchema, Serialize)]
pub(super) struct HeadroomJson {
    /// The current traffic, in requests per second. For a log, it is the mean. `null` if there is
    /// no estimate.
    current_per_s: Option<f64>,
    /// The estimated traffic at which the servers saturate, as a multiple of the current traffic:
    /// `min(1 / CPU utilization, workers / requests in progress)`. It is not a bound. `null` if the
    /// load is assumed, or if the request rate is not fixed.
    estimate: Option<f64>,
    /// The same without the server that has the most capacity. `null` if there is no estimate, or
    /// if the fleet has only one server.
    estimate_one_server_down: Option<f64>,
    /// The assumption that `estimate` rests on. `null` if there is no estimate.
    assumption: Option<String>,
    /// Why `estimate` is `null`. Else `null`.
    estimate_note: Option<&'static str>,
    /// The simulated searches for the highest stress within the SLO. They rest on `assumption` too.
    /// Empty if they were not run.
    searches: Vec<SearchJson>,
}

impl HeadroomJson {
    pub(super) fn new(report: &DrillReport) -> Self {
        let estimate = report.capacity.as_ref().ok();
        Self {
            current_per_s: estimate.map(|it| it.current_per_s),
            estimate: estimate.map(|it| it.all_up),
            estimate_one_server_down: estimate.and_then(|it| it.one_down),
            assumption: estimate.map(capacity::assumption),
            estimate_note: report.capacity.err().map(capacity::why_no_estimate),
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
            result: MeasurementJson::new(
                &probe.measurement,
                crate::analysis::scenario::Verdict::PassFail,
            ),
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
