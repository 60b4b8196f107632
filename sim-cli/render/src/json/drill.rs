//! The JSON documents of `lbsim drill`. The field names are part of the public format.

use std::collections::BTreeMap;

use lbsim_analysis::comparison::default_latency_metric;
use lbsim_analysis::drill::{
    Assumption, Curve, Directive, DrillReport, Headroom, Measurement, MinServers, Placeholder,
    Recommendation, Sensitivity, Slo, TestId, TestResult,
};
use lbsim_import::proxy::patch::{ConfigFile, Edit};
use serde::Serialize;
use sim_core::util::time::seconds;

use crate::text::drill::cli::{DeploymentReport, SkippedDeployment};
use crate::text::drill::format::status_word;
use crate::text::drill::regression::RegressionText;
use crate::text::drill::{assumptions, changes, sections, steps, summary};

/// The output of `lbsim drill --json`.
#[derive(Serialize)]
pub struct DrillJson<'a> {
    /// The opening paragraphs of the text output.
    text: String,
    objective: Vec<BoundJson<'a>>,
    /// All tests, worst first.
    accidents: Vec<TestJson<'a>>,
    /// The recommendations, best first.
    changes: Vec<RecommendationJson<'a>>,
    /// Why some changes were not tried.
    not_recommended: Vec<&'static str>,
    /// The minimum server count, with the best recommendation if there is one.
    fewest_servers: Option<MinServersJson<'a>>,
    reserves: Vec<HeadroomJson>,
    assumed: Vec<AssumptionJson<'a>>,
    /// What the import has read, if the drill started from logs or configuration files.
    #[serde(skip_serializing_if = "Option::is_none")]
    notes: Option<&'a str>,
}

impl<'a> DrillJson<'a> {
    /// Converts a report. `file` is the user's configuration, to which the `edits` of each change
    /// refer.
    pub fn new(
        report: &'a DrillReport,
        file: Option<&ConfigFile>,
        import_notes: Option<&'a str>,
    ) -> Self {
        let sizing = report.min_servers.as_ref();
        let min_servers = sizing.and_then(|sizing| sizing.as_ref().ok());
        Self {
            text: summary::summary(report, file),
            objective: BoundJson::list(&report.slo),
            accidents: report
                .worst_first()
                .map(|(_, result)| TestJson::new(result))
                .collect(),
            changes: report
                .recommendations
                .iter()
                .map(|recommendation| RecommendationJson::new(report, recommendation, file))
                .collect(),
            not_recommended: report
                .hazards
                .iter()
                .copied()
                .map(changes::hazard)
                .collect(),
            fewest_servers: min_servers.map(MinServersJson::new),
            reserves: report.headroom.iter().map(HeadroomJson::new).collect(),
            assumed: report
                .assumptions
                .iter()
                .map(|sensitivity| AssumptionJson::new(report, sensitivity))
                .collect(),
            notes: import_notes,
        }
    }
}

/// The output of `lbsim drill --against --json`.
#[derive(Serialize)]
pub struct RegressionJson<'a> {
    /// The text output without its table.
    text: String,
    objective: Vec<BoundJson<'a>>,
    /// The tests that differ between the fleets or that block the new one.
    differences: Vec<ComparisonJson<'a>>,
    /// What the import has read, if the new fleet came from logs or configuration files.
    #[serde(skip_serializing_if = "Option::is_none")]
    notes: Option<&'a str>,
}

impl<'a> RegressionJson<'a> {
    /// Converts a comparison of two fleets.
    pub fn new(text: &RegressionText<'a>, import_notes: Option<&'a str>) -> Self {
        let noteworthy = text.report.tests.iter().filter(|test| test.is_noteworthy());
        let differences = noteworthy.map(|test| ComparisonJson {
            name: &test.id,
            old: test.old.as_ref().map(MeasurementJson::new),
            new: test.new.as_ref().map(MeasurementJson::new),
            fails: test.blocks(),
        });
        Self {
            text: text.summary(),
            objective: BoundJson::list(&text.report.slo),
            differences: differences.collect(),
            notes: import_notes,
        }
    }
}

/// The output of `lbsim drill --cluster --json` for a whole namespace.
#[derive(Serialize)]
pub struct NamespaceJson<'a> {
    deployments: Vec<DeploymentJson<'a>>,
    left_out: Vec<SkippedJson<'a>>,
}

impl<'a> NamespaceJson<'a> {
    /// Converts the drills of a namespace, keeping their order.
    pub fn new(drilled: &'a [DeploymentReport<'_>], skipped: &'a [SkippedDeployment<'_>]) -> Self {
        let deployments = drilled.iter().map(|deployment| DeploymentJson {
            name: deployment.name,
            drill: DrillJson::new(&deployment.report, None, None),
        });
        let left_out = skipped.iter().map(|deployment| SkippedJson {
            name: deployment.name,
            why: &deployment.reason,
        });
        Self {
            deployments: deployments.collect(),
            left_out: left_out.collect(),
        }
    }
}

#[derive(Serialize)]
struct DeploymentJson<'a> {
    name: &'a str,
    drill: DrillJson<'a>,
}

#[derive(Serialize)]
struct SkippedJson<'a> {
    name: &'a str,
    why: &'a str,
}

#[derive(Serialize)]
struct ComparisonJson<'a> {
    name: &'a str,
    old: Option<MeasurementJson>,
    new: Option<MeasurementJson>,
    /// Whether this test makes the command fail.
    fails: bool,
}

#[derive(Serialize)]
struct BoundJson<'a> {
    metric: &'a str,
    comparison: &'static str,
    bound: f64,
}

impl<'a> BoundJson<'a> {
    fn list(slo: &'a Slo) -> Vec<Self> {
        let bounds = slo.bounds.iter().map(|expectation| Self {
            metric: &expectation.metric,
            comparison: expectation.comparison,
            bound: expectation.bound,
        });
        bounds.collect()
    }
}

#[derive(Serialize)]
struct MeasurementJson {
    /// The SLO status.
    objective: &'static str,
    /// The error rate.
    failed_share: f64,
    /// One entry: the p99 latency under the name of its metric, which differs for an LLM.
    #[serde(flatten)]
    p99: BTreeMap<String, Option<f64>>,
    /// The time in violation of the SLO.
    trouble_s: f64,
}

impl MeasurementJson {
    fn new(measurement: &Measurement) -> Self {
        let latency_metric = default_latency_metric(&measurement.point.scenario);
        Self {
            objective: status_word(measurement.status),
            failed_share: measurement.error_rate,
            p99: BTreeMap::from([(latency_metric.to_string(), measurement.p99_ms)]),
            trouble_s: seconds(measurement.violation_ns),
        }
    }
}

#[derive(Serialize)]
struct TestJson<'a> {
    name: &'a str,
    #[serde(rename = "today")]
    current: MeasurementJson,
    /// One result for each item of [`DrillJson::changes`].
    #[serde(rename = "with")]
    with_changes: Vec<MeasurementJson>,
}

impl<'a> TestJson<'a> {
    fn new(result: &'a TestResult) -> Self {
        Self {
            name: &result.test.id,
            current: MeasurementJson::new(&result.current),
            with_changes: result
                .with_changes
                .iter()
                .map(MeasurementJson::new)
                .collect(),
        }
    }
}

#[derive(Serialize)]
struct RecommendationJson<'a> {
    #[serde(rename = "line")]
    name: &'a str,
    #[serde(rename = "lines")]
    directives: Vec<DirectiveJson<'a>>,
    /// The edits to the user's file. Empty if there is no file or the change needs manual work.
    edits: Vec<EditJson>,
    settings: &'a toml::Table,
    #[serde(rename = "cures")]
    fixed: Vec<&'a str>,
    #[serde(rename = "eases")]
    improved: Vec<&'a str>,
    #[serde(rename = "costs")]
    regressed: Vec<&'a str>,
    risks: Vec<String>,
}

impl<'a> RecommendationJson<'a> {
    fn new(
        report: &'a DrillReport,
        recommendation: &'a Recommendation,
        file: Option<&ConfigFile>,
    ) -> Self {
        let change = &recommendation.change;
        let edits = file.and_then(|file| change.edits(file)).unwrap_or_default();
        Self {
            name: &change.name,
            directives: change.directives.iter().map(DirectiveJson::new).collect(),
            edits: edits.into_iter().map(EditJson::new).collect(),
            settings: &change.settings,
            fixed: test_names(report, &recommendation.fixed),
            improved: test_names(report, &recommendation.improved),
            regressed: test_names(report, &recommendation.regressed),
            risks: change.risks.iter().map(changes::risk).collect(),
        }
    }
}

#[derive(Serialize)]
struct DirectiveJson<'a> {
    text: &'a str,
    #[serde(rename = "where")]
    location: String,
    /// The parts of `text` that the user has to replace.
    placeholders: Vec<&'static str>,
}

impl<'a> DirectiveJson<'a> {
    fn new(directive: &'a Directive) -> Self {
        Self {
            text: &directive.text,
            location: steps::location(directive),
            placeholders: directive.placeholders().map(Placeholder::token).collect(),
        }
    }
}

#[derive(Serialize)]
struct EditJson {
    /// The number of the first line that is replaced, starting at 1.
    line: usize,
    /// The number of lines that are replaced. It is 0 for an insertion before `line`.
    replaces: usize,
    text: String,
}

impl EditJson {
    fn new(edit: Edit) -> Self {
        Self {
            line: edit.lines.start,
            replaces: edit.lines.len(),
            text: edit.text,
        }
    }
}

#[derive(Serialize)]
struct MinServersJson<'a> {
    #[serde(rename = "own")]
    current: u32,
    #[serde(rename = "enough")]
    required: Option<u32>,
    /// The mean latency of the required fleet at baseline.
    latency_ms_mean: Option<f64>,
    #[serde(rename = "too_few")]
    insufficient: Option<InsufficientJson<'a>>,
}

impl<'a> MinServersJson<'a> {
    fn new(min_servers: &'a MinServers) -> Self {
        let required = min_servers.required.as_ref();
        let insufficient = min_servers.insufficient.as_ref();
        Self {
            current: min_servers.current_count,
            required: required.map(|fleet| fleet.count),
            latency_ms_mean: required.and_then(|fleet| fleet.measurement.mean_ms),
            insufficient: insufficient.map(|insufficient| InsufficientJson {
                servers: insufficient.fleet.count,
                test: &insufficient.test,
                measurement: MeasurementJson::new(&insufficient.fleet.measurement),
            }),
        }
    }
}

#[derive(Serialize)]
struct InsufficientJson<'a> {
    servers: u32,
    #[serde(rename = "accident")]
    test: &'a str,
    #[serde(rename = "figures")]
    measurement: MeasurementJson,
}

#[derive(Serialize)]
struct HeadroomJson {
    #[serde(rename = "what")]
    stress: &'static str,
    unit: &'static str,
    /// The level at which the servers reach 90% utilization, if that ended the search.
    #[serde(rename = "most")]
    utilization_cap: Option<f64>,
    /// The curve for the current configuration, then the one with the best recommendation.
    curves: Vec<CurveJson>,
}

impl HeadroomJson {
    fn new(headroom: &Headroom) -> Self {
        let axis = &headroom.axis;
        Self {
            stress: sections::stress_name(axis.stress),
            unit: sections::stress_unit(axis.stress),
            utilization_cap: axis.is_capped_by_utilization.then_some(axis.max_level),
            curves: headroom.curves().map(CurveJson::new).collect(),
        }
    }
}

#[derive(Serialize)]
struct CurveJson {
    #[serde(rename = "holds")]
    max_passing: f64,
    #[serde(rename = "breaks")]
    min_failing: Option<f64>,
    /// Each simulated level with its result.
    points: Vec<(f64, MeasurementJson)>,
}

impl CurveJson {
    fn new(curve: &Curve) -> Self {
        let probes = curve.probes.iter();
        let points = probes.map(|probe| (probe.level, MeasurementJson::new(&probe.measurement)));
        Self {
            max_passing: curve.max_passing,
            min_failing: curve.min_failing,
            points: points.collect(),
        }
    }
}

#[derive(Serialize)]
struct AssumptionJson<'a> {
    text: String,
    /// The scenario key that overrides the assumption. Empty if `text` names it or there is none.
    key: &'static str,
    #[serde(rename = "ask")]
    hint: Option<&'a str>,
    #[serde(rename = "otherwise")]
    alternative: Option<String>,
    /// The tests that go from passing to failing, or the reverse, with the alternative.
    #[serde(rename = "changes")]
    flipped: Vec<&'a str>,
}

impl<'a> AssumptionJson<'a> {
    fn new(report: &'a DrillReport, sensitivity: &'a Sensitivity) -> Self {
        let text = assumptions::describe(&sensitivity.assumption);
        Self {
            text: text.statement,
            key: text.key.unwrap_or_default(),
            hint: match &sensitivity.assumption {
                Assumption::Load { hint, .. } => Some(hint),
                _ => None,
            },
            alternative: text.alternative,
            flipped: test_names(report, &sensitivity.flipped),
        }
    }
}

fn test_names<'a>(report: &'a DrillReport, tests: &[TestId]) -> Vec<&'a str> {
    let names = tests.iter().map(|id| report.tests[*id].test.id.as_str());
    names.collect()
}
