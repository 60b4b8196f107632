//! Describes the experiments of `--why`. Each experiment reruns the worst point with one change to
//! its scenario, to measure whether that change helps.

use std::iter::once;

use lbsim_runner::study::Assignment;
use sim_core::metrics::MetricId;
use sim_core::util::format::shell_quote;

use super::commands::{argument, describe};
use super::labels;
use crate::analysis::experiments::{
    Effect, Explanation, Group, Intervention, MIN_GAIN, Score, Trial,
};
use crate::analysis::report::Report;
use crate::format::facts::Facts;
use crate::format::number::{self, EstimateParts, percentage};
use crate::format::table::{Bar, Estimate, Table};
use crate::format::{command_lines, metrics, style};

/// The width in characters of a group name such as `Settings` in the first column, including the
/// gap after the name.
const GROUP_WIDTH: usize = 12;

/// How much a table of experiments shows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// For the terminal. Omits the experiments without a clear gain, and prints only their number.
    /// An experiment that removes a fault is always listed.
    Brief,
    /// For `--verbose`. Lists every experiment, with the options that reproduce it.
    Verbose,
    /// For the HTML report. Lists every experiment, with a prefix that says whether its change
    /// helps.
    Page,
}

/// Returns the label of the point that `--why` examined, such as `round_robin, servers=10`.
pub fn name_point(explanation: &Explanation, report: &Report) -> String {
    let dimensions: Vec<_> = report.grid.dimensions().collect();
    labels::point(report, &dimensions, explanation.point)
}

/// Returns the message that `--why` found nothing to explain. Returns `None` if the worst point has
/// a problem, in which case `--why` ran experiments.
pub fn describe_lack_of_problem(explanation: &Explanation, report: &Report) -> Option<String> {
    (!explanation.is_problem).then(|| {
        format!(
            "Nothing needs explaining: with {}, {} of the requests fail or take over {}.",
            name_point(explanation, report),
            percentage(explanation.baseline.bad_share()),
            number::millis(explanation.slow_ms)
        )
    })
}

/// Returns the table of the experiments, and the rows below it.
pub fn tabulate(explanation: &Explanation, report: &Report, layout: Layout) -> (Table, Facts) {
    let is_verbose = layout == Layout::Verbose;
    let trials = &explanation.trials;
    let slow = number::millis(explanation.slow_ms);
    // Closed-loop clients send fewer requests while they wait, so percentages alone can mislead.
    // The table then also counts the good responses.
    let scenario = &report.rows[explanation.point].scenario;
    let is_closed_loop = scenario.closed_loops().flatten().next().is_some();
    let mut header = vec![
        "THE SAME REQUESTS, WITH ONE CHANGE",
        "FAILED OR SLOW",
        "ERRORS",
        "P99 (ms)",
    ];
    if is_closed_loop {
        header[0] = "THE SAME CLIENTS, WITH ONE CHANGE";
        header.push("GOOD RESPONSES");
    }
    let row = |label: String, score: &Score| {
        let p99 = metrics::format_cell(MetricId::LatencyMsP99.metric(), score.p99_ms);
        let mut cells = vec![
            label,
            percentage(score.bad_share()),
            metrics::format_error_rate(score.error_rate, score.has_growing_errors),
            p99.mean,
        ];
        cells.extend(is_closed_loop.then(|| number::count(score.good_responses())));
        cells
    };
    let mut table = Table::new(header).numbers(1..);
    table.push(row(
        format!("as it is ({})", explanation.policy),
        &explanation.baseline,
    ));
    let mut rows: Vec<_> = trials.iter().map(|trial| (section(trial), trial)).collect();
    // Even the brief table keeps each experiment that removes a fault. The result shows how much of
    // the problem that fault causes, which is worth knowing even if it causes none.
    rows.retain(|(_, trial)| {
        layout != Layout::Brief
            || trial.effect != Effect::NoClearGain
            || matches!(trial.experiment.change, Intervention::WithoutFault { .. })
    });
    if layout == Layout::Page {
        rows.sort_by(|(_, a), (_, b)| a.score.bad_share().total_cmp(&b.score.bad_share()));
    }
    rows.sort_by_key(|(_, trial)| trial.effect);
    let mut previous = "";
    for (name, trial) in &rows {
        let is_first = std::mem::replace(&mut previous, name) != *name;
        let change = describe(&trial.experiment);
        let label = match layout {
            Layout::Page => match trial.effect {
                Effect::Helps => format!("{}: {change}", style::pass("Helps")),
                Effect::NoClearGain => format!("No clear gain: {change}"),
                Effect::MoreErrors | Effect::FewerErrors => format!("Mixed: {change}"),
            },
            _ if is_first => format!("{name:GROUP_WIDTH$}{change}"),
            _ => format!("{:GROUP_WIDTH$}{change}", ""),
        };
        table.push(row(label, &trial.score));
        if is_verbose {
            let options = command_lines(&options(&trial.experiment.assignments), GROUP_WIDTH + 2);
            for line in options.lines() {
                table.push_line(format!("{:GROUP_WIDTH$}  {line}", ""));
            }
        }
    }
    let others = match trials.len() - rows.len() {
        others @ 1.. => format!(
            "{}; --verbose lists them.",
            number::pluralize(others as u64, "change")
        ),
        _ => String::new(),
    };
    let untried = explanation.untried.iter();
    let untried =
        untried.map(|(experiment, reason)| format!("{}, because {reason}", describe(experiment)));
    let mut facts = Facts::new();
    if rows.iter().all(|(_, trial)| trial.effect != Effect::Helps) {
        let gain = percentage(MIN_GAIN);
        facts.push(
            "Note",
            format!("No single change clearly removes {gain} of them without more errors."),
        );
    }
    facts = facts
        .row("Slow", format!("over {slow}"))
        .row("No clear gain", others)
        .rows("Not tried", untried);
    if is_verbose && !rows.is_empty() {
        let common = command_lines(&options(&explanation.common), "Reproduce  ".len());
        facts.push(
            "Reproduce",
            format!("Replace --why by these options, and add those of a row:\n{common}"),
        );
    }
    let scores = once(&explanation.baseline).chain(rows.iter().map(|(_, trial)| &trial.score));
    let shares = scores.map(Score::bad_share).map(|value| Estimate {
        bar: Some(Bar {
            point: explanation.point,
            value,
            ..Bar::default()
        }),
        ..EstimateParts::from(percentage(value)).into()
    });
    let estimates = vec![Vec::new(), shares.collect()];
    (table.with_estimates(estimates), facts)
}

/// Returns the name of the group of table rows in which `trial` is listed.
const fn section(trial: &Trial) -> &'static str {
    match (trial.effect, trial.experiment.group) {
        (Effect::MoreErrors | Effect::FewerErrors, _) => "Mixed",
        (Effect::NoClearGain, _) => "Others",
        (Effect::Helps, Group::Settings) => "Settings",
        (Effect::Helps, Group::View) => "View",
        (Effect::Helps, Group::Policies) => "Policies",
        (Effect::Helps, Group::Conditions) => "Conditions",
        (Effect::Helps, Group::Capacity) => "Capacity",
    }
}

/// Formats each assignment as `--set KEY=VALUE`, quoted for a shell.
fn options(assignments: &[Assignment]) -> Vec<String> {
    let option = |assignment| format!("--set {}", shell_quote(&argument(assignment)));
    assignments.iter().map(option).collect()
}
