//! Runs a drill for the web page, and sends it an [`Update`] whenever more is known.

use lbsim_analysis::scenario::has_any_key;
use lbsim_drill::analysis::{self, Change, DrillError, DrillReport, DrillTarget};
use lbsim_drill::html::{ErrorCurve, animation_sides};
use lbsim_drill::text::diff::{DiffLine, RedactedDiff};
use lbsim_drill::text::recommendation::{self, RecommendationText};
use lbsim_drill::text::steps::{Step, manual_steps, steps_outside_diff};
use lbsim_drill::text::table::{CHANGED_HEADING, Cell, OutcomeTable};
use lbsim_drill::text::{Detail, page, summary};
use lbsim_render::format::facts::Facts;
use lbsim_render::format::style;
use lbsim_study::FailureTest;
use serde::Serialize;
use sim_core::util::time::seconds;

/// The scenario keys that conflict with the overrides of a test: random faults, and assertions that
/// may name policies which the animation does not show.
const CONFLICTING_KEYS: [&str; 2] = ["chaos", "expect"];
/// The number of simulated requests between two early updates. A browser needs about two seconds
/// for them.
const REQUESTS_PER_UPDATE: f64 = 1.5e6;
/// The same while no problem is known, so that the first one is shown early.
const REQUESTS_PER_FIRST_UPDATE: f64 = 6e4;
/// The fewest tests that an early update adds.
const MIN_TESTS_PER_UPDATE: usize = 2;

/// How far a drill has got. Each stage includes the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// Some of the tests have been run once.
    SomeTests,
    /// All tests have been run once.
    AllTests,
    /// The findings have been simulated.
    Recommendation,
    /// Nothing is left to do.
    Finished,
}

/// Pairs of a label and a text.
type Rows = Vec<(String, String)>;

fn to_rows(facts: &Facts) -> Rows {
    let to_row = |(label, text): (&str, &str)| (label.to_owned(), style::plain(text));
    facts.iter().map(to_row).collect()
}

/// Everything that the page shows about a drill. Each update replaces the previous one.
#[derive(Serialize)]
pub struct Update {
    /// The tests so far, worst first.
    tests: Vec<TestJson>,
    has_problem: bool,
    has_all_tests: bool,
    has_findings: bool,
    /// What the drill is working on. `None` in the last update.
    status: Option<String>,
    /// The sentences that explain the table of tests.
    legend: Vec<&'static str>,
    /// The simulated time at which the faults begin.
    begin_s: f64,
    /// `None` until the findings have been simulated.
    recommendation: Option<RecommendationJson>,
    /// The headroom and the minimum server count.
    capacity: Rows,
}

/// The recommendation, and the other findings.
#[derive(Serialize)]
struct RecommendationJson {
    /// What is wrong, by rule.
    findings: Rows,
    /// The change as a diff against the user's file. Links and images omit it, because it quotes
    /// that file.
    patch: Option<PatchJson>,
    /// The change without reference to a file. It is empty if no change is recommended.
    directives: Vec<DirectivesJson>,
    /// The tests that the change improves: the headers, and then a name and the cells of each test.
    table: Vec<Vec<CellJson>>,
    /// The price and the cautions of the change, and what it does not solve.
    facts: Rows,
    /// The other fixes and decisions.
    others: Rows,
    /// The request for `drill.health_check_path`, if a health check would help.
    health_path_question: Option<String>,
    /// The warnings for a shared image, which has no room for `facts`.
    caveats: Vec<String>,
}

impl RecommendationJson {
    fn new(report: &DrillReport) -> Self {
        let change = report.recommendation.as_ref().map(|it| &it.change);
        let steps = change.map(|change| manual_steps(&change.parts));
        let text = RecommendationText::new(report, Detail::Brief);
        let mut table = Vec::new();
        if let Some(OutcomeTable { headers, rows, .. }) = text.table {
            let plain = |label: &str| CellJson {
                label: label.to_owned(),
                status: "",
            };
            table.push(headers.into_iter().map(plain).collect());
            for (name, cells) in rows {
                table.push(
                    [plain(&name)]
                        .into_iter()
                        .chain(cells.into_iter().map(CellJson::from))
                        .collect(),
                );
            }
        }
        Self {
            findings: to_rows(&text.findings),
            patch: change.and_then(|it| PatchJson::new(it, recommendation::backend(report))),
            directives: DirectivesJson::list(steps.unwrap_or_default()),
            table,
            facts: to_rows(&text.facts),
            others: to_rows(&page::other_findings(report)),
            health_path_question: page::health_path_question(report),
            caveats: page::caveats(report),
        }
    }
}

#[derive(Serialize)]
struct CellJson {
    label: String,
    /// `pass`, `warn`, `fail`, or empty for text without a color.
    status: &'static str,
}

impl From<Cell> for CellJson {
    fn from(cell: Cell) -> Self {
        Self {
            label: cell.text,
            status: cell.tone.class(),
        }
    }
}

#[derive(Serialize)]
struct PatchJson {
    lines: Vec<DiffLineJson>,
    /// The unified diff. `patch` accepts it unless there is a `legend`.
    text: String,
    /// The explanation of the placeholders, if the diff hides text that could be secret.
    legend: Option<&'static str>,
    /// The parts of the change that belong in other files.
    other_directives: Vec<DirectivesJson>,
}

#[derive(Serialize)]
struct DiffLineJson {
    kind: &'static str,
    /// The line without its `+` or `-`.
    text: String,
}

impl PatchJson {
    /// Returns `None` if `change` edits none of the user's files.
    fn new(change: &Change, backend: Option<&str>) -> Option<Self> {
        let diff = RedactedDiff::new(change, backend)?;
        let lines = diff.compact_lines.iter().map(|line| {
            let (kind, text) = match line {
                DiffLine::Header(text) => ("header", text),
                DiffLine::Removed(text) => ("removed", text),
                DiffLine::Added(text) => ("added", text),
            };
            let text = text.trim_end().to_owned();
            DiffLineJson { kind, text }
        });
        Some(Self {
            lines: lines.collect(),
            text: diff.to_string(),
            legend: (!diff.is_complete).then_some(RedactedDiff::LEGEND),
            other_directives: DirectivesJson::list(steps_outside_diff(change)),
        })
    }
}

/// The lines to write or to remove in one place of a configuration.
#[derive(Serialize)]
struct DirectivesJson {
    instruction: String,
    lines: Vec<String>,
    is_removal: bool,
}

impl DirectivesJson {
    fn list(steps: Vec<Step>) -> Vec<Self> {
        let to_json = |step: Step| Self {
            instruction: step.instruction,
            is_removal: matches!(step.lines.first(), Some(DiffLine::Removed(_))),
            lines: step
                .lines
                .iter()
                .map(|line| line.text().strip_prefix(' ').unwrap_or_default().to_owned())
                .collect(),
        };
        steps.into_iter().map(to_json).collect()
    }
}

#[derive(Serialize)]
struct TestJson {
    id: String,
    description: String,
    /// Whether all tests have run, and this is the worst problem.
    is_worst: bool,
    /// The result with the current configuration, then the one with the recommendation.
    results: Vec<ResultJson>,
    /// The cause of the failure and the SLO.
    facts: Rows,
    animations: Vec<AnimationJson>,
}

#[derive(Serialize)]
struct ResultJson {
    /// The name of the configuration.
    name: &'static str,
    #[serde(flatten)]
    curve: ErrorCurve,
    #[serde(flatten)]
    cell: CellJson,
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

/// Returns the number of tests to simulate before the next early update.
fn tests_per_update(requests_per_test: f64, has_problem: bool) -> usize {
    let requests = if has_problem {
        REQUESTS_PER_UPDATE
    } else {
        REQUESTS_PER_FIRST_UPDATE
    };
    ((requests / requests_per_test) as usize).max(MIN_TESTS_PER_UPDATE)
}

/// A drill that the page has requested.
pub struct PageDrill<'a> {
    /// The fleet to drill.
    pub target: &'a DrillTarget<'a>,
    /// The TOML text of its scenario.
    pub toml: &'a str,
}

impl PageDrill<'_> {
    /// Runs the drill in stages and calls `send` after each.
    ///
    /// Each preview includes the tests of the earlier ones, whose runs are cached. The stages depend
    /// only on simulation results, so all workers of a drill go through the same ones.
    pub fn run(&self, send: &dyn Fn(&Update) -> Result<(), DrillError>) -> Result<(), DrillError> {
        let target = self.target;
        let total = target.tests().count();
        // The first tests are among the longest.
        let longest_ns = target.tests().map(|it| it.duration_ns).max().unwrap_or(0);
        let length = longest_ns as f64 / target.baseline().duration_ns as f64;
        let requests_per_test = length * target.builder.requests_per_test;
        let mut count = tests_per_update(requests_per_test, false);
        while count < total {
            let report = analysis::preview(target, count)?;
            send(&self.update(&report, Stage::SomeTests))?;
            count += tests_per_update(requests_per_test, report.has_problems());
        }
        send(&self.update(&analysis::preview(target, total)?, Stage::AllTests))?;

        let report = analysis::recommend(target)?;
        if report.is_load_assumed() {
            return send(&self.update(&report, Stage::Finished));
        }
        send(&self.update(&report, Stage::Recommendation))?;
        send(&self.update(&analysis::complete(target, report)?, Stage::Finished))
    }

    fn update(&self, report: &DrillReport, stage: Stage) -> Update {
        let has_all_tests = stage >= Stage::AllTests;
        let sides = animation_sides(report, &self.target.builder);
        let tests = report.worst_first().enumerate().map(|(rank, (_, result))| {
            let names = ["Now", CHANGED_HEADING].into_iter();
            let results = names
                .zip(result.measurements())
                .map(|(name, measurement)| ResultJson {
                    name,
                    curve: ErrorCurve::new(measurement),
                    cell: Cell::with_mark(result.test.verdict, measurement, &report.slo).into(),
                });
            let animated = self.target.animated_test(result);
            let animation = |sides: &Vec<Change>| self.animation_json(&animated, sides);
            TestJson {
                id: result.test.id.clone(),
                description: result.test.description.clone(),
                is_worst: has_all_tests && rank == 0 && result.is_problem(),
                results: results.collect(),
                facts: to_rows(&page::test_facts(report, result)),
                animations: sides.iter().map(animation).collect(),
            }
        });
        let status = match stage {
            Stage::SomeTests => {
                let total = self.target.tests().count();
                Some(page::tests_done(report.tests.count(), total))
            }
            Stage::AllTests => Some(page::SIMULATING_FINDINGS.to_owned()),
            Stage::Recommendation => Some(page::SEARCHING_FOR_HEADROOM.to_owned()),
            Stage::Finished => None,
        };
        let has_findings = stage >= Stage::Recommendation;
        let mut legend = OutcomeTable::all(report).legend;
        legend.push(page::ANIMATION_NOTE);
        Update {
            tests: tests.collect(),
            has_problem: report.has_problems(),
            has_all_tests,
            has_findings,
            status,
            legend,
            begin_s: seconds(self.target.builder.fault_start_ns()),
            recommendation: has_findings.then(|| RecommendationJson::new(report)),
            capacity: to_rows(&summary::capacity(report)),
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
            to: value.to_string(),
        });
        AnimationJson {
            edits: removals.chain(assignments).collect(),
            sides: sides.iter().map(|change| change.name.clone()).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{self, BufRead, BufReader};
    use std::sync::mpsc::{Receiver, Sender, channel};
    use std::thread;

    use serde_json::{Value, json};

    use super::*;
    use crate::api::{DRILL_PATH, handle_once};

    const SCENARIO: &str = "name = 'app'
        duration = '10s'
        policy = 'haproxy_roundrobin'
        nodes.count = 1
        network = { node_server.constant.mean = '5ms', server_node.constant.mean = '5ms' }
        servers = [{ count = 4, concurrency = 4, service_time.exponential.mean = '100ms' }]
        workload.arrivals.poisson.rate = '50/s'";
    const CONFIG: &str = "defaults\n mode http\n option redispatch\n timeout connect 5s
 timeout server 50s\nbackend app\n default-server check\n server a 10.0.0.1:80
 server b 10.0.0.2:80\n server c 10.0.0.3:80\n server d 10.0.0.4:80\n";

    /// Runs one of two workers until the findings are known, and returns its updates.
    fn run_worker(
        index: u32,
        to_other: &Sender<String>,
        from_other: Receiver<String>,
    ) -> Vec<Value> {
        let file = json!({ "name": "", "text": CONFIG });
        let body = json!({ "toml": SCENARIO, "file": file, "worker": [index, 2] }).to_string();
        let (reader, writer) = io::pipe().expect("a pipe");
        // The thread ends with an error once the reader or the other worker is gone.
        thread::spawn(move || {
            let receive = move || from_other.recv().map_err(io::Error::other);
            handle_once(DRILL_PATH, &body, &receive, writer)
        });
        let mut updates = Vec::new();
        for line in BufReader::new(reader).lines().skip(1) {
            let line = line.expect("a line");
            if line.starts_with('[') {
                to_other.send(line).expect("the other worker runs");
                continue;
            }
            let update: Value = serde_json::from_str(&line).expect("JSON");
            let is_last = update["has_findings"] != false;
            updates.push(update);
            if is_last {
                break;
            }
        }
        updates
    }

    #[test]
    fn workers_that_share_a_drill_find_the_same_change() {
        let ((to_first, from_second), (to_second, from_first)) = (channel(), channel());
        let second = thread::spawn(move || run_worker(1, &to_first, from_first));
        let updates = run_worker(0, &to_second, from_second);
        assert_eq!(updates, second.join().expect("no panic"));

        let recommendation = &updates.last().expect("an update")["recommendation"];
        let patch = recommendation["patch"]["text"].as_str();
        assert!(
            patch.is_some_and(|patch| patch.starts_with("--- haproxy.cfg\n")),
            "{recommendation}"
        );
        assert!(recommendation["facts"][0][1].is_string());
        assert!(
            recommendation["health_path_question"].is_string(),
            "{recommendation}"
        );
        // The page has no command line.
        let text = recommendation.to_string();
        assert!(
            !text.contains("--health-check") && !text.contains("--patch"),
            "{text}"
        );
    }

    #[test]
    fn updates_are_more_frequent_until_a_test_fails() {
        assert_eq!(tests_per_update(10_000.0, false), 6);
        assert_eq!(tests_per_update(10_000.0, true), 150);
        assert_eq!(tests_per_update(1e9, false), MIN_TESTS_PER_UPDATE);
    }
}
