//! Describes the experiments of `--why`. Each experiment reruns the worst point with one change to
//! its scenario, to measure whether that change helps.

use std::iter::once;

use lbsim_runner::plan::StageSize;
use lbsim_runner::study::Assignment;
use sim_core::metrics::MetricId;
use sim_core::util::format::shell_quote;

use super::commands::{argument, describe};
use super::labels;
use crate::analysis::experiments::{Effect, Explanation, Group, MIN_GAIN, Score, Trial};
use crate::analysis::report::Report;
use crate::format::facts::Facts;
use crate::format::number::{self, EstimateParts, percentage};
use crate::format::table::{Bar, Estimate, Table};
use crate::format::{command_lines, metrics};
use crate::styled::style;
use crate::styled::text::{Text, text};

/// The width in characters of a group name such as `Settings` in the first column, including the
/// gap after the name.
const GROUP_WIDTH: usize = 14;

const REFERENCE: &str = "Reference";
const TRADE_OFF: &str = "Trade-off";
const FEWER_ERRORS: &str = "Fewer errors";
const NO_CLEAR_GAIN: &str = "No clear gain";
const WORSE: &str = "Worse";

/// How much a table of experiments shows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// For the terminal. Omits the experiments without a clear gain, and prints only their number.
    /// An experiment that removes a fault is always listed.
    Brief,
    /// For `--verbose`. Lists every experiment, with the options that reproduce it.
    Verbose,
    /// For the HTML report. Lists the same experiments as `Brief`, each with a prefix that says
    /// whether its change helps.
    Page,
    /// For the folded table of the HTML report, which lists the experiments that `Page` omits.
    Folded,
}

impl Layout {
    const fn is_html(self) -> bool {
        matches!(self, Self::Page | Self::Folded)
    }

    /// Returns whether a table with this layout has a row for `trial`.
    pub const fn lists(self, trial: &Trial) -> bool {
        let is_notable = !matches!(trial.effect, Effect::NoClearGain | Effect::Worse);
        match self {
            Self::Brief | Self::Page => is_notable,
            Self::Verbose => true,
            Self::Folded => !is_notable,
        }
    }
}

/// Returns the label of the point that `--why` examined, such as `round_robin, servers=10`.
pub fn name_point(explanation: &Explanation, report: &Report) -> Text {
    let dimensions: Vec<_> = report.grid.dimensions().collect();
    labels::point(report, &dimensions, explanation.point)
}

/// Returns the message that `--why` found nothing to explain. Returns `None` if the worst point has
/// a problem, in which case `--why` ran experiments.
pub fn describe_lack_of_problem(explanation: &Explanation, report: &Report) -> Option<Text> {
    (!explanation.is_problem).then(|| {
        text!("Nothing needs explaining: with {point}, {share} of the requests fail or take over {slow}.", point = name_point(explanation, report), share = percentage(explanation.original_score.bad_share()), slow = number::millis(explanation.slow_ms))
    })
}

/// Returns the table of the experiments. Its first row is the unchanged scenario.
pub fn tabulate(explanation: &Explanation, report: &Report, layout: Layout) -> Table {
    // Closed-loop clients send fewer requests while they wait, so percentages alone can mislead.
    // The table then also counts the good responses.
    let scenario = &report.rows[explanation.point].scenario;
    let is_closed_loop = scenario.closed_loops().flatten().next().is_some();
    // With an incident, a share would depend on the length of the run, so count the requests.
    let has_counts = report.rows[explanation.point].downtime.is_some();
    let mut header = vec![
        "THE SAME REQUESTS, WITH ONE CHANGE",
        "FAILED OR SLOW",
        if has_counts { "ERRORS" } else { "ERROR RATE" },
        "P99 (ms)",
    ];
    if is_closed_loop {
        header[0] = "THE SAME CLIENTS, WITH ONE CHANGE";
        header.push("GOOD RESPONSES");
    }

    let format_row = |label: Text, score: &Score| {
        let mut p99 = metrics::format_cell(MetricId::LatencyMsP99.metric(), score.p99_ms);
        if score.p99_ms.is_some_and(|cell| cell.no_response.is_some()) {
            p99.mean += &p99.suffix();
        }
        let mut cells = vec![
            estimate_bad_requests(score, has_counts).parts.mean,
            format_errors(score, has_counts),
            p99.mean,
        ];
        if is_closed_loop {
            cells.push(number::count(score.good_responses()));
        }
        once(label).chain(cells.into_iter().map(Text::from))
    };

    let mut table = Table::new(header).numbers(1..);
    table.push(format_row(
        text!(
            "as it is ({policy})",
            policy = style::name(&explanation.policy)
        ),
        &explanation.original_score,
    ));

    let trials = list_trials(explanation, layout);
    let mut previous_section = "";
    for trial in &trials {
        let section_name = section(trial);
        let change = describe(&trial.experiment);
        let label = if layout.is_html() {
            name_effect(trial.effect) + ": " + change
        } else if section_name == previous_section {
            Text::from(" ".repeat(GROUP_WIDTH)) + change
        } else {
            Text::from(format!("{section_name:GROUP_WIDTH$}")) + change
        };
        previous_section = section_name;

        table.push(format_row(label, &trial.score));
        if layout == Layout::Verbose {
            let options = command_lines(&options(&trial.experiment.assignments), GROUP_WIDTH + 2);
            for line in options.lines() {
                table.push_line(format!("{:GROUP_WIDTH$}  {line}", ""));
            }
        }
    }

    let scores = once(&explanation.original_score).chain(trials.iter().map(|trial| &trial.score));
    let bad_requests = scores.map(|score| estimate_bad_requests(score, has_counts));
    // Only the second column, `FAILED OR SLOW`, has bars.
    table.with_estimates(vec![Vec::new(), bad_requests.collect()])
}

/// Returns the trials that `layout` lists, sorted by their effect. Trials with the same effect stay
/// in their groups in the terminal, and are sorted by their gain in HTML.
fn list_trials(explanation: &Explanation, layout: Layout) -> Vec<&Trial> {
    let mut trials = Vec::from_iter(&explanation.trials);
    trials.retain(|trial| layout.lists(trial));
    if layout.is_html() {
        trials.sort_by(|a, b| a.score.bad_share().total_cmp(&b.score.bad_share()));
    }
    trials.sort_by_key(|trial| trial.effect);
    trials
}

/// Says how long clients wait with the change of `trial`, which no column shows.
fn describe_wait(trial: &Trial) -> Text {
    let change = describe(&trial.experiment);
    let wait = number::millis(trial.score.longest_wait_ms);
    text!(
        "With {change}, clients wait for up to {wait}.",
        change,
        wait
    )
}

/// Returns the cell of the column `FAILED OR SLOW`: the requests per run if `is_count`, and otherwise their share.
fn estimate_bad_requests(score: &Score, is_count: bool) -> Estimate {
    let (value, text) = if is_count {
        // These requests include the errors, and so grow with them.
        let may_grow = score
            .errors
            .is_some_and(|errors| errors.is_lower_bound && errors.mean > 0.0);
        let mut text = number::count(score.bad_requests);
        if may_grow {
            text = number::lower_bound(score.bad_requests, &text);
        }
        (score.bad_requests, text)
    } else {
        (score.bad_share(), percentage(score.bad_share()))
    };
    Estimate {
        bar: Some(Bar {
            value,
            ..Bar::default()
        }),
        ..EstimateParts::from(text).into()
    }
}

/// Formats the errors per run if `is_count`, and otherwise the error rate.
fn format_errors(score: &Score, is_count: bool) -> String {
    if !is_count {
        return metrics::format_error_rate(score.error_rate, score.has_growing_errors);
    }
    match score.errors {
        Some(errors) if errors.is_lower_bound => {
            metrics::format_estimate(MetricId::Errors.metric(), errors).mean
        }
        Some(errors) => number::count(errors.mean),
        None => "-".to_owned(),
    }
}

/// Returns the rows below the table of the experiments, which define "slow" and account for the
/// experiments that the table omits.
pub fn list_facts(explanation: &Explanation, report: &Report, layout: Layout) -> Facts {
    let trials = &explanation.trials;
    let mut facts = Facts::new();
    let row = &report.rows[explanation.point];
    if row.omits_overload {
        facts.push("Note", "The table omits the overload in the warning above.");
    } else if trials.iter().all(|trial| trial.effect != Effect::Helps) {
        let gain = percentage(MIN_GAIN);
        facts.push(
            "Note",
            format!("No single change clearly removes {gain} of the failed or slow requests without more errors or longer waits."),
        );
    }

    let threshold = number::millis(explanation.slow_ms);
    let definition =
        format!("a latency over {threshold}. The table covers the whole run after the warm-up.");
    facts.push("Slow means", definition);

    if explanation.size != StageSize::new(&row.scenario, row.runs as u32) {
        let runs = explanation.size.replications;
        let length = number::duration(explanation.size.duration_ns);
        let text =
            format!("{runs}, lasting {length} each, so the values can differ from those above.");
        facts.push("Runs", text);
    }

    let long_waits = trials
        .iter()
        .filter(|trial| trial.effect == Effect::LongerWaits);
    facts = facts.rows("Long waits", long_waits.map(describe_wait));

    for (label, effect) in [(NO_CLEAR_GAIN, Effect::NoClearGain), (WORSE, Effect::Worse)] {
        let omitted = trials
            .iter()
            .filter(|trial| trial.effect == effect && !layout.lists(trial))
            .count();
        if layout == Layout::Brief && omitted > 0 {
            let changes = number::pluralize(omitted as u64, "change");
            let pronoun = if omitted == 1 { "it" } else { "them" };
            facts.push(label, format!("{changes}; --verbose lists {pronoun}."));
        }
    }

    let untried = explanation
        .untried
        .iter()
        .map(|(experiment, reason)| describe(experiment) + ", because " + reason);
    facts = facts.rows("Not tried", untried);
    if layout == Layout::Verbose && !trials.is_empty() {
        let common = command_lines(&options(&explanation.common), "Reproduce  ".len());
        facts.push(
            "Reproduce",
            format!("Replace --why by these options, and add those of a row:\n{common}"),
        );
    }
    facts
}

/// Returns the prefix of a row in the HTML report.
fn name_effect(effect: Effect) -> Text {
    match effect {
        Effect::Reference => REFERENCE.into(),
        Effect::Helps => style::pass("Helps"),
        Effect::MoreErrors | Effect::LongerWaits => TRADE_OFF.into(),
        Effect::FewerErrors => FEWER_ERRORS.into(),
        Effect::NoClearGain => NO_CLEAR_GAIN.into(),
        Effect::Worse => style::fail(WORSE),
    }
}

/// Returns the name of the group of table rows in which `trial` is listed.
const fn section(trial: &Trial) -> &'static str {
    match (trial.effect, trial.experiment.group) {
        (Effect::Reference, _) => REFERENCE,
        (Effect::MoreErrors | Effect::LongerWaits, _) => TRADE_OFF,
        (Effect::FewerErrors, _) => FEWER_ERRORS,
        (Effect::NoClearGain, _) => "Others",
        (Effect::Worse, _) => WORSE,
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
