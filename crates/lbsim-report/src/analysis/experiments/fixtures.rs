//! Runs the experiments of `--why` with invented results, for tests.

use std::cell::RefCell;
use std::sync::Arc;

use lbsim_runner::execute::{Cost, Run};
use lbsim_runner::results::Point;
use lbsim_runner::study::{Document, KEYS, Study};
use sim_core::config::{ConfigError, Scenario};
use sim_core::metrics::MetricId;

use super::{ExperimentRunner, Trial, explain};
use crate::analysis::test_points::{metrics, planned};

/// A fake runner that records the scenarios, and returns the same invented results for each.
#[derive(Default)]
pub(super) struct Recorder(pub RefCell<Vec<Study>>);

/// Returns a point in which half of the requests fail, and every counter is above zero.
pub(super) fn failing_point(study: Study) -> Point {
    let mut values: Vec<_> = (sim_core::metrics::METRICS.iter())
        .map(|metric| (metric.id, 0.5))
        .collect();
    values.extend([(MetricId::Arrived, 1.0), (MetricId::Rejected, 2.0)]);
    let mut run = metrics(&values);
    for (counter, _) in KEYS.iter().flat_map(|key| key.acts_on) {
        Arc::make_mut(&mut run.event_counts)[*counter] = 1;
    }
    Point {
        runs: vec![Run {
            replication: 0,
            outcome: Ok(run),
            details: None,
            timeline: None,
            cost: Cost::default(),
        }],
        ..Point::new(Arc::new(study), "test".to_owned())
    }
}

pub(super) fn resolve(document: &Document) -> Result<Study, Vec<ConfigError>> {
    Study::resolve(document, &|_| Err(String::new()), &[])
}

impl ExperimentRunner for Recorder {
    type Error = String;

    fn resolve(&self, document: &Document) -> Result<Study, Vec<ConfigError>> {
        resolve(document)
    }

    fn simulate(&self, studies: Vec<Study>) -> Result<Vec<Point>, String> {
        self.0.borrow_mut().extend(studies.iter().cloned());
        Ok(studies.into_iter().map(failing_point).collect())
    }

    fn reject(&self, errors: &[ConfigError]) -> String {
        errors[0].to_string()
    }
}

/// Returns the document in `text`, and a [`failing_point`] for it that includes the audit of its
/// settings.
pub(super) fn plan_failing_point(text: &str) -> (Document, Point) {
    let document = Document::parse(text, &[]).expect("TOML");
    let study = resolve(&document).expect(text);
    let point = Point {
        audit: planned(&document, study.clone()).audit,
        ..failing_point(study)
    };
    (document, point)
}

/// Returns the scenario in `text`, and the key and the scenario of each experiment.
pub(super) fn experiments(text: &str) -> (Scenario, Vec<(String, Scenario)>) {
    let (document, point) = plan_failing_point(text);
    let original = point.study.first().clone();
    let explanation = explain(&[point], 0, &document, &Recorder::default()).expect(text);
    let resolve = |Trial { experiment, .. }| {
        let mut changed = document.clone();
        changed.set([explanation.common.clone(), experiment.assignments].concat());
        (
            experiment.key,
            resolve(&changed).expect("valid").first().clone(),
        )
    };
    (
        original,
        explanation
            .trials
            .clone()
            .into_iter()
            .map(resolve)
            .collect(),
    )
}

pub(super) const FLEET: &str = "duration = '9s'\nworkload.arrivals.poisson.rate = '70%'\n\
    servers = [{ count = 4, concurrency = 2, service_time.constant.mean = '9ms' }, \
               { count = 4, concurrency = 2, service_time.constant.mean = '3ms' }]\n";
