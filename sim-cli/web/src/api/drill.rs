//! Runs a drill for the web page, and sends it an [`Update`] whenever more is known.

use lbsim_analysis::drill::{
    self, Change, DrillReport, DrillTarget, Measurement, Slo, SloStatus, TestId,
};
use lbsim_analysis::scenario::has_any_key;
use lbsim_import::proxy::patch::ConfigFile;
use lbsim_render::error::CliError;
use lbsim_render::html::animation_sides;
use lbsim_render::text::drill::format::slo_bounds;
use lbsim_render::text::drill::table::Cell;
use lbsim_render::text::drill::{page, steps, summary};
use serde::Serialize;
use sim_core::config::FailureTest;
use sim_core::util::time::seconds;

/// The scenario keys that conflict with the overrides of a test: random faults, and assertions that
/// may name policies which the animation does not show.
const CONFLICTING_KEYS: [&str; 2] = ["chaos", "expect"];
/// The number of simulated requests between two early updates. A browser needs about two seconds
/// for them.
const REQUESTS_PER_UPDATE: f64 = 1.5e6;
/// The fewest tests that an early update adds.
const MIN_TESTS_PER_UPDATE: usize = 2;

/// How far a drill has got. Each stage includes the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// Some of the tests have been run once.
    SomeTests,
    /// All tests have been run once.
    AllTests,
    /// The search for a change has ended.
    Recommendation,
    /// Nothing is left to do.
    Finished,
}

/// Everything that the page shows about a drill. Each update replaces the previous one.
///
/// The renamed fields are also stored in shared links, so their serialized names must not change.
#[derive(Serialize)]
pub struct Update {
    /// The tests so far, worst first.
    tests: Vec<TestJson>,
    has_failing_test: bool,
    has_all_tests: bool,
    has_searched_for_change: bool,
    /// What the drill is working on. `None` in the last update.
    status: Option<String>,
    slo: String,
    /// The simulated time at which the faults begin.
    #[serde(rename = "begin_s")]
    fault_start_s: f64,
    /// The steps that apply the best recommendation.
    steps: Vec<StepJson>,
    /// The warnings about the best recommendation.
    #[serde(rename = "careful")]
    caveats: Option<String>,
    /// How to validate and load the changed configuration.
    reload: Option<String>,
    /// The sentences about the headroom and the minimum server count.
    capacity: Vec<String>,
}

#[derive(Serialize)]
struct StepJson {
    #[serde(rename = "what")]
    instruction: String,
    lines: Vec<String>,
}

#[derive(Serialize)]
struct TestJson {
    name: String,
    title: String,
    /// What the best recommendation does. `None` until that is known.
    outcome: Option<String>,
    /// The result with the current configuration, then the one with the best recommendation.
    results: Vec<ResultJson>,
    animations: Vec<AnimationJson>,
}

#[derive(Serialize)]
struct ResultJson {
    status: SloStatus,
    symbol: &'static str,
    /// Whether the error rate is high enough to show. Otherwise the page shows the p99.
    has_errors: bool,
    error_rate: String,
    p99: String,
}

impl ResultJson {
    fn new(slo: &Slo, measurement: &Measurement) -> Self {
        let cell = Cell::new(slo, measurement);
        Self {
            status: measurement.status,
            symbol: cell.status,
            has_errors: measurement.has_errors(),
            error_rate: cell.error_rate,
            p99: cell.p99,
        }
    }
}

/// The parameters with which the page requests the animation of a test.
#[derive(Serialize)]
struct AnimationJson {
    /// The edits that turn the user's scenario into the test.
    edits: Vec<EditJson>,
    /// The names of the policies to show side by side.
    sides: Vec<String>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum EditJson {
    Remove { remove: &'static str },
    Set { set: String, to: String },
}

/// A drill that the page has requested.
pub struct PageDrill<'a> {
    /// The fleet to drill.
    pub target: &'a DrillTarget<'a>,
    /// The TOML text of its scenario.
    pub toml: &'a str,
    /// The user's proxy configuration. Its name is empty if it was pasted into the page.
    pub file: Option<ConfigFile>,
}

impl PageDrill<'_> {
    /// Runs the drill in stages and calls `send` after each.
    ///
    /// Each stage starts from scratch. That is cheap, because the runs of earlier stages are
    /// cached.
    pub fn run(&self, send: &dyn Fn(&Update) -> Result<(), CliError>) -> Result<(), CliError> {
        let target = self.target;
        let total = target.tests().count();
        let tests_per_update = (REQUESTS_PER_UPDATE / target.builder.requests_per_test) as usize;
        let tests_per_update = tests_per_update.max(MIN_TESTS_PER_UPDATE);
        for count in (tests_per_update..total).step_by(tests_per_update) {
            send(&self.update(drill::preview(target, count)?, Stage::SomeTests))?;
        }
        send(&self.update(drill::preview(target, total)?, Stage::AllTests))?;

        let report = drill::recommend(target, &|_| ())?;
        if report.is_load_assumed() {
            return send(&self.update(report, Stage::Finished));
        }
        send(&self.update(report, Stage::Recommendation))?;
        send(&self.update(drill::run(target, &|_| ())?, Stage::Finished))
    }

    fn update(&self, mut report: DrillReport, stage: Stage) -> Update {
        // The page has room for one recommendation.
        report.keep_only_best();
        let report = &report;
        let mut file = self.file.clone();
        if let Some(file) = file.as_mut().filter(|file| file.name.is_empty()) {
            steps::default_file_name(report).clone_into(&mut file.name);
        }
        let file = file.as_ref();

        let tests = report.worst_first().enumerate().map(|(rank, (id, _))| {
            let mut test = self.test_json(report, id, stage);
            if rank == 0 && stage >= Stage::AllTests {
                test.title = summary::headline(report);
                if report.failing_count() == 0 {
                    test.outcome = Some(page::all_tests_pass(report, &report.tests[id]));
                }
            }
            test
        });
        let steps = report.best().map(|best| steps::steps(&best.change, file));
        let steps = steps.into_iter().flatten().map(|step| StepJson {
            instruction: step.instruction,
            lines: step.lines.iter().map(ToString::to_string).collect(),
        });
        let status = match stage {
            Stage::SomeTests => {
                let total = self.target.tests().count();
                Some(page::tests_done(report.tests.count(), total))
            }
            Stage::AllTests => Some(page::SEARCHING_FOR_CHANGE.to_owned()),
            Stage::Recommendation => Some(page::SEARCHING_FOR_HEADROOM.to_owned()),
            Stage::Finished => None,
        };
        let capacity = [
            summary::traffic_headroom(report),
            summary::min_servers(report),
            report.is_load_assumed().then(|| page::LOAD_ASSUMED.into()),
        ];
        Update {
            tests: tests.collect(),
            has_failing_test: report.failing_count() > 0,
            has_all_tests: stage >= Stage::AllTests,
            has_searched_for_change: stage >= Stage::Recommendation,
            status,
            slo: slo_bounds(&report.slo),
            fault_start_s: seconds(self.target.builder.fault_start_ns()),
            steps: steps.collect(),
            caveats: report.best().map(page::caveats),
            reload: steps::reload_instructions(report, file),
            capacity: capacity.into_iter().flatten().collect(),
        }
    }

    fn test_json(&self, report: &DrillReport, id: TestId, stage: Stage) -> TestJson {
        let result = &report.tests[id];
        let has_outcome = stage >= Stage::Recommendation && report.failing_count() > 0;
        TestJson {
            name: result.test.id.clone(),
            title: page::test_title(report, result),
            outcome: has_outcome.then(|| page::test_outcome(report, id)),
            results: result
                .measurements()
                .map(|measurement| ResultJson::new(&report.slo, measurement))
                .collect(),
            animations: animation_sides(report, &self.target.builder)
                .iter()
                .map(|sides| self.animation_json(&result.test, sides))
                .collect(),
        }
    }

    fn animation_json(&self, test: &FailureTest, sides: &[Change]) -> AnimationJson {
        let removals = CONFLICTING_KEYS
            .into_iter()
            .filter(|key| has_any_key(self.toml, &[key]))
            .map(|key| EditJson::Remove { remove: key });
        let overrides = self.target.builder.overrides(test, sides).into_iter();
        let assignments = overrides.map(|(key, value)| EditJson::Set {
            set: key,
            to: value,
        });
        AnimationJson {
            edits: removals.chain(assignments).collect(),
            sides: sides.iter().map(|change| change.name.clone()).collect(),
        }
    }
}
