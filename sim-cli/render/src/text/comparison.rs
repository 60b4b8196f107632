//! Formats a [`Comparison`] as text: a headline, a sentence for each setting, and optional tables.
//!
//! A sentence is built as a list of clauses, which are joined with semicolons. The first clause is
//! the main result, and HTML reports use it as their title.

use std::cmp::Ordering;
use std::fmt::Write;

use lbsim_analysis::comparison::{
    Alternative, ArrivalRate, CapacityAxis, CapacityCurve, CompareError, Comparison, Guardrail,
    GuardrailViolation, POLICY_KEY, RankingMetric, Setting, Standing, Wins,
};
use sim_core::config::Scenario;
use sim_core::metrics::MetricId;
use sim_core::metrics::stability::Verdict;
use sim_core::util::format::{MAX_LISTED, unique};

use crate::error::CliError;
use crate::format::{self, join_truncated, metrics, number};

/// Length of the longest bar of a capacity curve, in characters.
const MAX_BAR_WIDTH: f64 = 30.0;

/// Means that differ by more than this percentage are not called "as fast" or "as good", even if
/// the difference is not significant.
const MAX_SIMILAR_PERCENT: f64 = 20.0;

/// Explains the confidence intervals in the output of [`details`].
pub const LEGEND: &str = "± is the half-width of the 95 % confidence interval. Differences are between replications with the\n\
     same requests; all statements about a setting hold together with 95 % confidence (Bonferroni).\n";

/// Looks up a metric that the user wants to rank on. The error is a message for the user.
pub fn parse_ranking_metric(name: &str, scenario: &Scenario) -> Result<RankingMetric, String> {
    RankingMetric::new(metrics::resolve(name, scenario)?).ok_or_else(|| {
        format!(
            "`{name}` cannot be used to rank policies: neither a higher nor a lower value is better"
        )
    })
}

/// Explains why results cannot be compared, and which keys would work.
pub fn describe_error(error: &CompareError) -> String {
    match error {
        CompareError::UnknownKey { key, known_keys } => {
            format!(
                "`{key}` does not vary; choose `{}`",
                known_keys.join("`, `")
            )
        }
        CompareError::SingleValue { key, varying_keys } => {
            let mut text = format!("nothing to compare: no setting has two values of `{key}`");
            if !varying_keys.is_empty() {
                let keys = varying_keys.join("`, `");
                let _ = write!(text, "; choose another key with --by: `{keys}`");
            }
            text
        }
    }
}

impl From<CompareError> for CliError {
    fn from(error: CompareError) -> Self {
        describe_error(&error).into()
    }
}

/// Formats the headline. If the settings have different outcomes, up to `max_settings` of them
/// follow with one line each.
pub fn summary(comparison: &Comparison<'_>, max_settings: usize) -> String {
    let writer = Writer::new(comparison, &[]);
    let mut text = writer.headline_line();
    if writer.settings_agree() {
        return text;
    }
    let settings = comparison.settings.len();
    for index in 0..settings.min(max_settings) {
        text += &writer.setting_line(index);
    }
    if settings > max_settings {
        let more = settings - max_settings;
        let _ = writeln!(text, "  ... {more} more: see `lbsim compare`");
    }
    text
}

/// Formats the headline, and a sentence and a table for every setting.
///
/// `sizing_notes` is empty or has one entry per setting. A non-empty entry says how many servers
/// survive the failure tests, and is appended to the sentence about the setting's capacity curve.
pub fn details(comparison: &Comparison<'_>, sizing_notes: &[String]) -> String {
    let writer = Writer::new(comparison, sizing_notes);
    let mut text = writer.headline_line();
    for (index, setting) in comparison.settings.iter().enumerate() {
        let table = table(setting, comparison.ranked_on.metric.unit);
        let _ = writeln!(text, "{}{table}\n", writer.setting_line(index));
    }
    text
}

/// Returns the clauses of the headline, the main result first. The list is never empty.
pub fn headline_clauses(comparison: &Comparison<'_>) -> Vec<String> {
    Writer::new(comparison, &[]).headline()
}

/// Formats each non-empty sizing note on a line that names its setting. See [`details`].
pub fn sizing_lines(comparison: &Comparison<'_>, sizing_notes: &[String]) -> String {
    let notes = comparison.settings.iter().zip(sizing_notes);
    let lines = notes
        .filter(|(_, note)| !note.is_empty())
        .map(|(setting, note)| setting_prefix(setting) + note + "\n");
    lines.collect()
}

/// Formats the guardrails that an alternative violates: `answers 95 % instead of 99.9 %`. Returns
/// an empty string if it violates none.
pub fn violations(alternative: &Alternative<'_>) -> String {
    let texts: Vec<String> = alternative.violations.iter().map(violation).collect();
    texts.join(" and ")
}

fn violation(violation: &GuardrailViolation) -> String {
    let values = [violation.value, violation.best_value];
    let text = match violation.guardrail {
        Guardrail::SuccessRate => {
            let difference = violation.value - violation.best_value;
            let [rate, best] = values.map(|rate| number::percent(rate, difference));
            format!("answers {rate} instead of {best}")
        }
        Guardrail::FalseAlarms => {
            let [alarms, best] = values.map(number::count);
            format!("gives {alarms} false alarms instead of {best}")
        }
    };
    if violation.is_significant {
        text
    } else {
        text + " (uncertain)"
    }
}

/// A comparison together with the sentence about each of its settings.
struct Writer<'c> {
    comparison: &'c Comparison<'c>,
    /// The clauses of each setting's sentence, in the order of the settings.
    sentences: Vec<Vec<String>>,
}

impl<'c> Writer<'c> {
    fn new(comparison: &'c Comparison<'c>, sizing_notes: &[String]) -> Self {
        let sentence = |(index, setting): (usize, &Setting<'_>)| {
            let Some(curve) = setting.capacity_curve() else {
                return ranking_clauses(comparison, setting);
            };
            let mut clauses = curve_clauses(comparison, &curve);
            let note = sizing_notes.get(index).filter(|note| !note.is_empty());
            clauses.extend(note.cloned());
            clauses
        };
        let settings = comparison.settings.iter().enumerate();
        Self {
            comparison,
            sentences: settings.map(sentence).collect(),
        }
    }

    /// Returns whether there are several settings with the same sentence, which is then printed
    /// only once.
    fn settings_agree(&self) -> bool {
        let sentences = &self.sentences;
        sentences.len() > 1 && sentences.iter().all(|sentence| *sentence == sentences[0])
    }

    fn headline(&self) -> Vec<String> {
        let comparison = self.comparison;
        let first_sentence = |prefix: &str| {
            let mut clauses = self.sentences[0].clone();
            clauses[0].insert_str(0, prefix);
            clauses
        };
        let mut clauses = match &comparison.settings[..] {
            [setting] => first_sentence(&setting_prefix(setting)),
            settings if self.settings_agree() => {
                first_sentence(&format!("in {}: ", all_settings(settings.len())))
            }
            _ => match capacity_limits(comparison) {
                Some(limits) => vec![limits],
                None => win_clauses(comparison),
            },
        };
        clauses.extend(comparison.rates_for_equal_load.as_deref().map(unequal_load));
        clauses
    }

    fn headline_line(&self) -> String {
        let metric = self.comparison.ranked_on.metric.name;
        format!("{metric}: {}\n", self.headline().join("; "))
    }

    /// Returns the line about one setting, or nothing if the headline is about that setting alone.
    fn setting_line(&self, index: usize) -> String {
        let settings = &self.comparison.settings;
        if settings.len() == 1 {
            return String::new();
        }
        let prefix = setting_prefix(&settings[index]);
        format!("  {prefix}{}\n", self.sentences[index].join("; "))
    }
}

/// Formats the flags that set the arrival rates: `--set workload.arrivals.poisson.rate=3840/s`.
pub fn equal_load_flags(rates: &[ArrivalRate]) -> String {
    let flag = |ArrivalRate { key, per_s }: &ArrivalRate| {
        format!("--set {key}={}/s", (1e3 * per_s).round() / 1e3)
    };
    rates.iter().map(flag).collect::<Vec<_>>().join(" ")
}

/// Warns that the alternatives got different loads, and says how to make them equal.
fn unequal_load(rates: &[ArrivalRate]) -> String {
    let flags = equal_load_flags(rates);
    format!(
        "they got different loads, for the rate is a share of the capacity: for the same load add {flags}"
    )
}

/// Returns what precedes the name of an alternative: `servers.0.count = `, or nothing for a policy.
fn key_prefix(comparison: &Comparison<'_>) -> String {
    if comparison.by == POLICY_KEY {
        String::new()
    } else {
        format!("{} = ", comparison.by)
    }
}

/// Names a setting: `heartbeat.interval = 20ms, nodes.count = 4`.
fn setting_label(setting: &Setting<'_>) -> String {
    let keys = setting.keys.iter();
    let keys: Vec<_> = keys
        .map(|(key, value)| format!("{key} = {value}"))
        .collect();
    keys.join(", ")
}

/// Returns the setting's label followed by a colon, or nothing if no other key varies.
fn setting_prefix(setting: &Setting<'_>) -> String {
    if setting.keys.is_empty() {
        String::new()
    } else {
        setting_label(setting) + ": "
    }
}

/// Describes the winner of a setting, and then the other alternatives by their standing.
fn ranking_clauses(comparison: &Comparison<'_>, setting: &Setting<'_>) -> Vec<String> {
    type Filter<'f> = &'f dyn Fn(&Alternative<'_>) -> bool;
    type Describe<'f> = &'f dyn Fn(&Alternative<'_>) -> String;

    let ranked = setting.ranked();
    let list = |include: Filter<'_>, describe: Describe<'_>| {
        let mut included = ranked.clone();
        included.retain(|alternative| include(alternative));
        // The first policy of a scenario is the current one. A truncated list must still name it.
        let current = ranked
            .iter()
            .find(|alternative| comparison.by == POLICY_KEY && alternative.point.policy_index == 0);
        let position = current
            .and_then(|current| included.iter().position(|other| other.name == current.name));
        if let Some(position) = position.filter(|position| *position >= MAX_LISTED) {
            included.swap(MAX_LISTED - 1, position);
        }
        join_truncated(&included.into_iter().map(describe).collect::<Vec<_>>())
    };
    let not_ranked = list(
        &|other| other.standing == Standing::NotRanked,
        &|other| match other.estimate {
            Some(_) => format!("{} ({})", other.name, other.point.verdict_name()),
            None => format!("{} (unknown)", other.name),
        },
    );
    let inconclusive = ranked
        .iter()
        .any(|alternative| alternative.is_inconclusive())
        .then(|| "more replications decide what is uncertain".to_owned());

    let winner = ranked[0];
    if winner.standing != Standing::Best {
        let mut clauses = no_winner_clauses(comparison, setting, &not_ranked);
        clauses.extend(inconclusive);
        return clauses;
    }

    let best = key_prefix(comparison) + &winner.name;
    let tied = list(
        &|other| other.standing == Standing::NoDifference && !other.is_far_behind(),
        &|other| other.name.clone(),
    );
    let lacks_replications = ranked
        .iter()
        .any(|alternative| alternative.standing == Standing::TooFewReplications);
    let mut clauses = if lacks_replications {
        vec![
            format!("{best} has the best mean"),
            "one replication gives no confidence interval: use at least 5 replications".to_owned(),
        ]
    } else if tied.is_empty() {
        vec![format!("{best} is best")]
    } else if ranked[1..]
        .iter()
        .all(|other| other.is_identical_to_winner())
    {
        vec![format!("exactly the same for {best}, {tied}")]
    } else {
        vec![format!("no significant difference between {best}, {tied}")]
    };
    if let Some(last) = clauses.last_mut().filter(|_| winner.violates_guardrail()) {
        let _ = write!(last, ", though {} {}", winner.name, violations(winner));
    }

    let ranked_on = comparison.ranked_on;
    let far_behind = list(&|other| other.is_far_behind(), &|other| {
        format!("{} is {}", other.name, relative_to_winner(other, ranked_on))
    });
    let costly = list(&|other| other.standing == Standing::Costly, &|other| {
        let is_behind = other
            .difference_percent
            .is_some_and(|percent| percent * ranked_on.better.sign() > MAX_SIMILAR_PERCENT);
        let conjunction = if is_behind { "and" } else { "but" };
        let relation = relative_to_winner(other, ranked_on);
        format!(
            "{} is {relation}, {conjunction} {}",
            other.name,
            violations(other)
        )
    });
    let unconfirmed = list(
        &|other| other.standing == Standing::TooFewReplications && other.violates_guardrail(),
        &loser,
    );
    let worse = list(&|other| other.standing == Standing::Worse, &loser);
    for (title, names) in [
        ("", far_behind),
        ("", costly),
        ("", unconfirmed),
        ("worse: ", worse),
        ("not ranked: ", not_ranked),
    ] {
        if !names.is_empty() {
            clauses.push(format!("{title}{names}"));
        }
    }
    // The summary of a run already says which policies miss the goal.
    if comparison.by != POLICY_KEY {
        clauses.extend(missed_goals(&ranked));
    }
    if !lacks_replications {
        clauses.extend(inconclusive);
    }
    clauses
}

/// Describes an alternative that lost: `random (+3.3 %) and answers 95 % instead of 99.9 %`.
fn loser(alternative: &Alternative<'_>) -> String {
    let text = alternative.name.clone() + &percent_suffix(alternative.difference_percent);
    if alternative.violates_guardrail() {
        format!("{text} and {}", violations(alternative))
    } else {
        text
    }
}

/// Describes a setting without a winner: which alternatives serve the most requests, if any do.
fn no_winner_clauses(
    comparison: &Comparison<'_>,
    setting: &Setting<'_>,
    not_ranked: &str,
) -> Vec<String> {
    let violators: Vec<String> = setting
        .alternatives
        .iter()
        .filter(|alternative| alternative.violates_guardrail())
        .map(|alternative| format!("{} {}", alternative.name, violations(alternative)))
        .collect();
    let most_reliable = setting.most_reliable_without_winner();
    if violators.is_empty() {
        return vec![format!("no alternative can be ranked: {not_ranked}")];
    }
    if most_reliable.is_empty() {
        return vec![format!(
            "no alternative can be ranked: {}",
            join_truncated(&violators)
        )];
    }
    let names: Vec<String> = most_reliable
        .iter()
        .map(|other| other.name.clone())
        .collect();
    let verb = if names.len() == 1 {
        "answers"
    } else {
        "answer"
    };
    let metric = comparison.ranked_on.metric.name;
    vec![
        format!(
            "{}{} {verb} most requests",
            key_prefix(comparison),
            join_truncated(&names)
        ),
        join_truncated(&violators),
        format!("{metric} cannot be compared: {not_ranked}"),
    ]
}

/// Describes an alternative that is not significantly worse than the winner: `faster (-3.2 %)`,
/// `probably slower (+400.0 %)` or `as fast`.
fn relative_to_winner(alternative: &Alternative<'_>, ranked_on: RankingMetric) -> String {
    let is_time = ranked_on.metric.unit == "ms";
    let similar = if is_time { "as fast" } else { "as good" };
    let Some(difference) = alternative.difference.map(|difference| difference.interval) else {
        return similar.to_owned();
    };
    let direction = match (is_time, difference.mean < 0.0) {
        (true, true) => "faster",
        (true, false) => "slower",
        (false, true) => "lower",
        (false, false) => "higher",
    };
    let is_significantly_better =
        -difference.mean * ranked_on.better.sign() > difference.half_width.unwrap_or(0.0);
    let is_similar = match alternative.difference_percent {
        Some(percent) => percent.abs() <= MAX_SIMILAR_PERCENT,
        // The winner's mean is 0.
        None => difference.mean == 0.0,
    };
    let percent = percent_suffix(alternative.difference_percent);
    if is_significantly_better {
        format!("{direction}{percent}")
    } else if is_similar {
        similar.to_owned()
    } else {
        format!("probably {direction}{percent}")
    }
}

/// Lists the hardest value that passes in each setting. Returns `None` unless every setting is a
/// capacity curve.
fn capacity_limits(comparison: &Comparison<'_>) -> Option<String> {
    let limit = |setting: &Setting<'_>| {
        let curve = setting.capacity_curve()?;
        let hardest = curve.steps[..curve.passing].last();
        let hardest = hardest.map_or("none", |step| &step.name);
        Some(format!("{hardest} ({})", setting_label(setting)))
    };
    let limits: Vec<String> = comparison
        .settings
        .iter()
        .map(limit)
        .collect::<Option<_>>()?;
    let setting = &comparison.settings[0];
    let first = &setting.alternatives[0];
    let claim = match setting.capacity_axis? {
        CapacityAxis::Load if first.meets_goal().is_some() => "keeps the goal up to".to_owned(),
        CapacityAxis::Load => "keeps its level up to".to_owned(),
        CapacityAxis::Servers => format!("enough {}:", fault_condition(first)),
    };
    Some(format!(
        "{claim} {}{}",
        key_prefix(comparison),
        join_truncated(&limits)
    ))
}

/// Describes the hardest step of a capacity curve that passes, and the first one that fails.
fn curve_clauses(comparison: &Comparison<'_>, curve: &CapacityCurve<'_>) -> Vec<String> {
    let (steps, passing) = (&curve.steps, curve.passing);
    let is_load = curve.axis == CapacityAxis::Load;
    let key = key_prefix(comparison);
    let value = |step: &Alternative<'_>| {
        let estimate = number::estimate_or_dash(step.estimate, comparison.ranked_on.metric.unit);
        let remarks: Vec<String> = utilization(step).into_iter().chain(remarks(step)).collect();
        if remarks.is_empty() {
            estimate
        } else {
            format!("{estimate} ({})", remarks.join(", "))
        }
    };
    let (easiest, hardest) = (steps[0], steps[passing.saturating_sub(1)]);
    let has_goal = easiest.meets_goal().is_some();
    let limit = match passing {
        0 if is_load => format!("even {key}{} is too much", easiest.name),
        0 => format!("even {key}{} is not enough", easiest.name),
        1 if !has_goal => format!(
            "{key}{} is the only one with {}",
            easiest.name,
            value(easiest)
        ),
        _ if is_load && has_goal => {
            format!(
                "keeps the goal up to {key}{}: {}",
                hardest.name,
                value(hardest)
            )
        }
        _ if is_load => {
            let busy = utilization(hardest).map_or_else(String::new, |busy| format!(" ({busy})"));
            format!(
                "stays at {} up to {key}{}{busy}",
                value(easiest),
                hardest.name
            )
        }
        _ => format!(
            "{key}{} is enough {}: {}",
            hardest.name,
            fault_condition(easiest),
            value(hardest)
        ),
    };
    let Some(first_failing) = steps.get(passing) else {
        let end = if is_load {
            ", the most that was tried"
        } else {
            ", and fewer were not tried"
        };
        return vec![limit + end];
    };
    let missed = missed_goals(&steps[passing..]).filter(|_| passing > 0);
    let missed = missed.map_or_else(String::new, |missed| missed + ": ");
    let failing = format!(
        "{missed}with {} it is {}",
        first_failing.name,
        value(first_failing)
    );
    let mut clauses = vec![limit, failing];
    if easiest.misses_goal() && easiest.point.is_steady() {
        clauses.push("another policy may keep the goal: `lbsim run` compares them".to_owned());
    }
    clauses
}

/// Formats a difference in percent as ` (+3.3 %)`. Returns an empty string if there is none.
fn percent_suffix(percent: Option<f64>) -> String {
    match percent {
        None | Some(0.0) => String::new(),
        Some(percent) if percent.abs() < 0.05 => " (by less than 0.1 %)".to_owned(),
        Some(percent) => format!(" ({percent:+.1} %)"),
    }
}

/// Formats a table with one row per alternative. The rows of a capacity curve have bars.
fn table(setting: &Setting<'_>, unit: &str) -> String {
    let row = |alternative: &Alternative<'_>, first_remark: Option<String>| {
        let remarks: Vec<_> = first_remark
            .into_iter()
            .chain(remarks(alternative))
            .collect();
        [
            format!("   {}", alternative.name),
            number::estimate_or_dash(alternative.estimate, unit),
            remarks.join(", "),
        ]
    };
    if let Some(CapacityCurve { steps, .. }) = setting.capacity_curve() {
        let mean = |step: &Alternative<'_>| step.estimate.map_or(0.0, |estimate| estimate.mean);
        let highest = steps
            .iter()
            .map(|step| mean(step))
            .fold(f64::MIN_POSITIVE, f64::max);
        let bar = |step| "█".repeat((MAX_BAR_WIDTH * mean(step) / highest).round() as usize);
        let rows = steps.iter().map(|step| {
            let [name, estimate, remarks] = row(step, utilization(step));
            [name, estimate, format!("{} {remarks}", bar(step))]
        });
        return format::table(rows, 1..2).trim_fmt();
    }
    let rows = setting.ranked().into_iter().map(|alternative| {
        let mut standing = standing_label(alternative.standing).to_owned();
        if let Some(difference) = alternative.difference {
            let difference = number::estimate(&difference.interval, unit);
            let percent = percent_suffix(alternative.difference_percent);
            let _ = write!(standing, ": {difference}{percent}");
        }
        row(alternative, Some(standing))
    });
    format::table(rows, 1..2).trim_fmt()
}

const fn standing_label(standing: Standing) -> &'static str {
    match standing {
        Standing::Best => "best",
        Standing::NoDifference => "no difference",
        Standing::Costly => "costly",
        Standing::Worse => "worse",
        Standing::TooFewReplications => "too few",
        Standing::NotRanked => "not ranked",
    }
}

/// Lists the alternatives that miss the latency goal: `100, 200 miss the goal of 500 ms`. Returns
/// `None` if none does.
fn missed_goals(alternatives: &[&Alternative<'_>]) -> Option<String> {
    let missing = alternatives.iter().filter(|other| other.misses_goal());
    let names: Vec<String> = missing.clone().map(|other| other.name.clone()).collect();
    // The goal is quoted only if it is a single time that all of them share.
    let goals_ns = unique(missing.map(|other| {
        let goals = other.point.scenario.workload.goals?;
        goals.ttft_ns.filter(|_| goals.tpot_ns.is_none())
    }));
    let goal = match goals_ns[..] {
        [] => return None,
        [Some(goal_ns)] => format!(" of {}", number::format_rounded_duration(goal_ns as f64)),
        _ => String::new(),
    };
    let verb = if names.len() == 1 { "misses" } else { "miss" };
    Some(format!("{} {verb} the goal{goal}", join_truncated(&names)))
}

/// Returns the condition under which a number of servers was found to be enough.
fn fault_condition(alternative: &Alternative<'_>) -> &'static str {
    if alternative.point.scenario.is_fault_free() {
        "while nothing fails"
    } else {
        "with these faults"
    }
}

/// Formats the utilization of the busiest tier: `98 % busy`, or `database 98 % busy`.
fn utilization(Alternative { point, .. }: &Alternative<'_>) -> Option<String> {
    // LLM servers are limited by memory, so the utilization of their concurrency says nothing.
    if point.scenario.workload.tokens.is_some() {
        return None;
    }
    let tiers = point
        .mean_by_tier(MetricId::Utilization)
        .into_iter()
        .enumerate();
    let (tier, utilization) =
        tiers.max_by(|(_, a), (_, b)| a.partial_cmp(b).unwrap_or(Ordering::Equal))?;
    // Tier 0 is the front tier, and the dependencies follow.
    let name = match tier.checked_sub(1) {
        Some(dependency) => point.scenario.dependencies[dependency].name.clone() + " ",
        None => String::new(),
    };
    Some(format!("{name}{:.0} % busy", 100.0 * utilization?))
}

/// Lists the problems of an alternative that the ranking metric does not show.
fn remarks(alternative: &Alternative<'_>) -> Vec<String> {
    let point = alternative.point;
    let mut remarks = Vec::new();
    if alternative.violates_guardrail() {
        remarks.push(violations(alternative));
    }
    if let Some(verdict) = point
        .verdict()
        .filter(|verdict| *verdict != Verdict::Stable)
    {
        remarks.push(verdict.to_string());
    }
    if let Some(late) = point.late_share()
        && alternative.misses_goal()
        && point.is_steady()
    {
        remarks.push(format!("{:.0} % miss the goal", 100.0 * late));
    }
    if point.failed_runs() > 0 {
        remarks.push(format!(
            "{} failed",
            number::pluralize(point.failed_runs() as u64, "run")
        ));
    }
    remarks
}

fn all_settings(count: usize) -> String {
    if count == 2 {
        "both settings".to_owned()
    } else {
        format!("all {count} settings")
    }
}

/// Says how many settings each alternative leads: `a and b are best in 3 of 4 settings, c in 1`.
fn win_clauses(comparison: &Comparison<'_>) -> Vec<String> {
    let (key, total) = (key_prefix(comparison), comparison.settings.len());
    let wins = comparison.wins();
    if wins.is_empty() {
        return vec![format!(
            "no alternative can be ranked in {}",
            all_settings(total)
        )];
    }
    let describe = |(rank, tied): (usize, &[Wins<'_>])| {
        let count = tied[0].settings;
        let names: Vec<String> = tied.iter().map(|wins| wins.name.to_owned()).collect();
        let names = match &names[..] {
            [first @ .., last] if (1..5).contains(&first.len()) => {
                format!("{} and {last}", join_truncated(first))
            }
            names => join_truncated(names),
        };
        let verb = if tied.len() > 1 { "are" } else { "is" };
        match rank {
            0 if count == total => format!("{key}{names} {verb} best in {}", all_settings(total)),
            0 => format!("{key}{names} {verb} best in {count} of {total} settings"),
            _ => format!("{names} in {count}"),
        }
    };
    let groups = wins.chunk_by(|a, b| a.settings == b.settings);
    let mut clauses = vec![join_truncated(
        &groups.enumerate().map(describe).collect::<Vec<_>>(),
    )];
    let mut settings = comparison.settings.iter();
    if settings.any(|setting| setting.leaders().len() > 1) {
        clauses.push("where several are best, they do not differ significantly".to_owned());
    }
    clauses
}

#[cfg(test)]
mod tests;
