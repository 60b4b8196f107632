//! The results of one scenario.

use std::collections::BTreeMap;

use crate::analysis::assertions::Assertion;
use crate::analysis::experiments::Explanation;
use lbsim_runner::results::Results;
use lbsim_trace::SkippedLines;
use serde::Serialize;
use serde_json::Value;
use sim_core::util::time::seconds;

use super::experiments::ExplanationJson;
use super::point::PointJson;

/// The document that `lbsim run --json` prints.
#[derive(Serialize)]
struct RunJson<'a> {
    /// Name of the scenario.
    name: &'a str,
    seed: u64,
    replications: usize,
    warmup_s: f64,
    expect: &'a [Assertion],
    /// The results of the first policy are repeated at the top level.
    #[serde(flatten)]
    first_policy: PointJson,
    policies: BTreeMap<&'a str, PointJson>,
    /// The lines of each trace that could not be read.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    traces: &'a [SkippedLines],
    /// The warnings of the screen. Their wording may change.
    warnings: &'a [String],
    /// The experiments of `--why`.
    #[serde(skip_serializing_if = "Option::is_none")]
    why: Option<ExplanationJson<'a>>,
}

impl<'a> RunJson<'a> {
    fn new(results: &'a Results, assertions: &'a [Assertion], skipped: &'a [SkippedLines]) -> Self {
        let metrics = results.reported_metrics();
        let first = &results.points[0];
        Self {
            name: &first.study.name,
            seed: first.study.seed,
            replications: results.replications(),
            warmup_s: seconds(first.study.warmup_ns),
            expect: assertions,
            first_policy: PointJson::new(first, &metrics),
            policies: results
                .points
                .iter()
                .map(|point| (point.policy.as_str(), PointJson::new(point, &metrics)))
                .collect(),
            traces: skipped,
            warnings: &[],
            why: None,
        }
    }
}

/// Returns the document that `lbsim run --json` prints.
pub fn document(
    results: &Results,
    assertions: &[Assertion],
    skipped: &[SkippedLines],
    warnings: &[String],
    explanation: Option<&Explanation>,
) -> Value {
    super::versioned(&RunJson {
        warnings,
        why: explanation.map(ExplanationJson::new),
        ..RunJson::new(results, assertions, skipped)
    })
}
