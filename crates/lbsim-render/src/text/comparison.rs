//! Describes a [`Comparison`]: its conclusion in sentences, and a table for each setting.

use std::fmt::{self, Display, Write};

use lbsim_analysis::comparison::{
    Alternative, ArrivalRate, CapacityAxis, CapacityCurve, CompareError, Comparison, Guardrail,
    GuardrailViolation, PLATEAU_TOLERANCE, POLICY_KEY, RankingMetric, Setting, Standing,
    TIE_MARGIN, Wins,
};
use lbsim_analysis::dependencies::has_faults;
use sim_core::UserError;
use sim_core::config::Model;
use sim_core::util::format::unique;

use super::ranking::{self, Extras};
use crate::error::CliError;
use crate::format::facts::Facts;
use crate::format::number::{self, signed_percent};
use crate::format::{self, join_truncated, join_with_and, metrics};

/// What follows the statement that a result is uncertain.
const MORE_REPLICATIONS: &str = "More replications would decide it.";

/// The outcome of a comparison, in complete sentences.
#[derive(Clone, Debug)]
pub struct Conclusion {
    /// The main result, as one sentence.
    pub result: String,
    /// What the reader must know before acting on the result.
    pub caveats: Vec<String>,
}

impl Conclusion {
    /// Creates a conclusion without caveats.
    pub const fn new(result: String) -> Self {
        Self {
            result,
            caveats: Vec::new(),
        }
    }

    /// Returns the rows `Result` and `Note`.
    pub fn facts(&self) -> Facts {
        let facts = Facts::new().row("Result", &self.result);
        facts.rows("Note", &self.caveats)
    }
}

/// Writes one sentence per line, without a final line break.
impl Display for Conclusion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.result)?;
        let mut caveats = self.caveats.iter();
        caveats.try_for_each(|caveat| write!(f, "\n{caveat}"))
    }
}

/// Looks up a metric that the user wants to rank on.
pub fn parse_ranking_metric(name: &str, scenario: &Model) -> Result<RankingMetric, UserError> {
    RankingMetric::new(metrics::resolve(name, scenario)?).ok_or_else(|| {
        format!("cannot rank on `{name}`: neither a higher nor a lower value is better").into()
    })
}

impl From<CompareError> for CliError {
    fn from(error: CompareError) -> Self {
        let (problem, keys) = match error {
            CompareError::UnknownKey { key, known_keys } => (
                format!("`{key}` does not vary in these results"),
                known_keys,
            ),
            CompareError::SingleValue { key, varying_keys } => (
                format!("nothing to compare: `{key}` has only one value"),
                varying_keys,
            ),
        };
        let mut error = UserError::new(problem);
        if !keys.is_empty() {
            let keys = keys.join("`, `");
            error = error.with_help(format!("pass one of these keys to --by: `{keys}`"));
        }
        error.into()
    }
}

/// Concludes a comparison over all of its settings.
pub fn conclude(comparison: &Comparison<'_>) -> Conclusion {
    let mut conclusion = match &comparison.settings[..] {
        [setting] => conclude_setting(comparison, setting),
        _ => conclude_curves(comparison).unwrap_or_else(|| conclude_wins(comparison)),
    };
    if let Some(rates) = &comparison.rates_for_equal_load {
        conclusion.caveats.push(format!(
            "The alternatives got different request rates, because the rate is a percentage of \
             the capacity. For equal rates, add `{}`.",
            equal_load_flags(rates)
        ));
    }
    conclusion
}

/// Formats the output of `lbsim compare`: the conclusion, a table for every setting, and a legend.
///
/// `setting_notes` is empty, or has further rows for each setting.
pub fn screen(comparison: &Comparison<'_>, setting_notes: &[Facts]) -> String {
    let notes = |index: usize| setting_notes.get(index).cloned().unwrap_or_default();
    let table = |setting| ranking::table(comparison, setting, Extras::Difference, None);
    let overall = conclude(comparison);
    let mut text = String::new();
    if let [setting] = &comparison.settings[..] {
        let facts = Facts::new().row("Setting", setting_label(setting));
        let facts = facts.append(overall.facts()).append(notes(0));
        let _ = write!(text, "{facts}\n{}", table(setting));
    } else {
        let _ = write!(text, "{}", overall.facts());
        for (index, setting) in comparison.settings.iter().enumerate() {
            let mut conclusion = conclude_setting(comparison, setting);
            // What holds for every setting is said once.
            conclusion
                .caveats
                .retain(|it| !overall.caveats.contains(it));
            let facts = Facts::new()
                .row("Setting", setting_label(setting))
                .append(conclusion.facts())
                .append(notes(index));
            let _ = write!(text, "\n{facts}{}", table(setting));
        }
    }
    text + &format::footnotes(&legend(comparison))
}

fn legend(comparison: &Comparison<'_>) -> Vec<String> {
    let settings = || comparison.settings.iter();
    let alternatives = settings().flat_map(|setting| &setting.alternatives);
    let points = alternatives.map(|alternative| alternative.point);
    let mut lines = ranking::legend(points, &[comparison.ranked_on.metric]);
    let has_paired_intervals = settings()
        .filter(|setting| setting.capacity_curve().is_none())
        .flat_map(|setting| &setting.alternatives)
        .filter_map(|alternative| alternative.difference)
        .any(|difference| difference.interval.half_width.is_some());
    if has_paired_intervals {
        lines.push(
            "DIFFERENCE from the best is measured on the same requests (paired, \
             Bonferroni-corrected)."
                .to_owned(),
        );
    }
    lines
}

/// Formats the guardrails that an alternative violates: `5% errors instead of 0.1%`. Returns an
/// empty string if it violates none.
pub fn violations(alternative: &Alternative<'_>) -> String {
    let texts: Vec<String> = alternative.violations.iter().map(violation).collect();
    texts.join(" and ")
}

fn violation(violation: &GuardrailViolation) -> String {
    let values = [violation.value, violation.best_value];
    let text = match violation.guardrail {
        Guardrail::SuccessRate => {
            let [rate, best] = number::distinct_percentages(values.map(|success| 1.0 - success));
            format!("{rate} errors instead of {best}")
        }
        Guardrail::FalseAlarms => {
            let [alarms, best] = values.map(number::count);
            format!("{alarms} false alarms instead of {best}")
        }
    };
    if violation.is_significant {
        text
    } else {
        text + " (uncertain)"
    }
}

/// Formats the flags that set the arrival rates: `--set workload.arrivals.poisson.rate=3840/s`.
pub fn equal_load_flags(rates: &[ArrivalRate]) -> String {
    let flag = |ArrivalRate { key, per_s }: &ArrivalRate| {
        format!("--set {key}={}/s", (1e3 * per_s).round() / 1e3)
    };
    rates.iter().map(flag).collect::<Vec<_>>().join(" ")
}

/// Names a setting: `heartbeat.interval = 20ms, nodes.count = 4`. Returns an empty string if no
/// other key varies.
pub fn setting_label(setting: &Setting<'_>) -> String {
    let keys = setting.keys.iter();
    let keys: Vec<_> = keys
        .map(|(key, value)| format!("{key} = {value}"))
        .collect();
    keys.join(", ")
}

/// Names values of the compared key: `a and b` for policies, or else `nodes.count = 1 and 4`.
fn subject(comparison: &Comparison<'_>, names: impl Iterator<Item: Display>) -> String {
    let names: Vec<String> = names.map(|name| name.to_string()).collect();
    if comparison.by == POLICY_KEY {
        join_with_and(&names)
    } else {
        format!("{} = {}", comparison.by, join_with_and(&names))
    }
}

fn conclude_setting(comparison: &Comparison<'_>, setting: &Setting<'_>) -> Conclusion {
    if let Some(curve) = setting.capacity_curve() {
        return conclude_curve(comparison, &curve);
    }
    let ranked = setting.ranked();
    let mut conclusion = if ranked[0].standing == Standing::Best {
        conclude_with_winner(comparison, &ranked)
    } else {
        conclude_without_winner(comparison, setting)
    };
    let uncertain = setting.uncertain();
    let mut violations = ranked.iter().flat_map(|other| &other.violations);
    let mut standings = ranked.iter().map(|alternative| alternative.standing);
    if standings.any(|standing| standing == Standing::TooFewReplications) {
        let caveat = "One replication gives no confidence interval. Use at least 5 replications.";
        conclusion.caveats.push(caveat.to_owned());
    } else if !uncertain.is_empty() {
        let names = subject(comparison, uncertain.iter().map(|other| &other.name));
        let caveat = format!("The result is uncertain for {names}. {MORE_REPLICATIONS}");
        conclusion.caveats.push(caveat);
    } else if violations.any(|violation| !violation.is_significant) {
        let caveat = "Run more replications to resolve the uncertain differences.";
        conclusion.caveats.push(caveat.to_owned());
    }
    conclusion
}

/// Names the winner and its ties, and explains why any alternative that looks as good did not win.
fn conclude_with_winner(comparison: &Comparison<'_>, ranked: &[&Alternative<'_>]) -> Conclusion {
    let (winner, others) = (ranked[0], &ranked[1..]);
    let metric = metrics::label(comparison.ranked_on.metric);
    let leaders = ranked.iter().filter(|other| other.is_best_or_tied());
    let is_shared = leaders.clone().count() > 1;
    let names = subject(comparison, leaders.map(|leader| &leader.name));
    let is_identical =
        |other: &&Alternative<'_>| other.is_best_or_tied() && other.is_identical_to_winner();
    let mut conclusion = Conclusion::new(if is_shared && others.iter().all(is_identical) {
        format!("{names} have exactly the same {metric}.")
    } else if is_shared {
        let margin = number::percentage(TIE_MARGIN);
        format!("{names} are tied for the best {metric} (within {margin}).")
    } else if others.iter().any(|other| other.is_uncertain()) {
        format!("{names} has the best {metric} in these runs.")
    } else {
        format!("{names} has the best {metric}.")
    });
    let name = |alternative: &Alternative<'_>| subject(comparison, [&alternative.name].into_iter());
    if winner.violates_guardrail() {
        let caveat = format!("{} has {}.", name(winner), violations(winner));
        conclusion.caveats.push(caveat);
    }
    for other in others {
        let is_excluded = matches!(
            other.standing,
            Standing::Costly | Standing::TooFewReplications
        );
        if !is_excluded || !other.violates_guardrail() {
            continue;
        }
        let sign = comparison.ranked_on.better.sign();
        let is_behind = !other.is_close
            && (other.difference).is_some_and(|difference| difference.interval.mean * sign > 0.0);
        conclusion.caveats.push(format!(
            "{} {}, {} has {}.",
            name(other),
            relation(other, comparison.ranked_on),
            if is_behind { "and" } else { "but" },
            violations(other)
        ));
    }
    conclusion
}

/// Says why there is no winner, and which alternatives serve the most requests, if any do.
fn conclude_without_winner(comparison: &Comparison<'_>, setting: &Setting<'_>) -> Conclusion {
    let metric = metrics::label(comparison.ranked_on.metric);
    let mut alternatives = setting.alternatives.iter();
    let most_reliable = setting.most_reliable_without_winner();
    let reason = if alternatives.clone().all(|other| other.estimate.is_none()) {
        "no run has a value for it"
    } else if alternatives.all(|other| !other.point.is_steady()) {
        "no alternative reaches a steady state"
    } else {
        "the alternatives with the fewest errors have no steady value for it"
    };
    let unranked = format!("The {metric} cannot be ranked, because {reason}.");
    if most_reliable.is_empty() {
        return Conclusion::new(unranked);
    }
    let names = subject(comparison, most_reliable.iter().map(|other| &other.name));
    let verb = if most_reliable.len() == 1 {
        "has"
    } else {
        "have"
    };
    Conclusion {
        result: format!("{names} {verb} the fewest errors."),
        caveats: vec![unranked],
    }
}

/// Relates an alternative that is not significantly worse to the winner: `is faster (-3.2%)`,
/// `may be slower (+400%)` or `is about as fast`.
fn relation(alternative: &Alternative<'_>, ranked_on: RankingMetric) -> String {
    let is_time = ranked_on.metric.unit == "ms";
    let similar = if is_time {
        "is about as fast"
    } else {
        "is about as good"
    };
    let Some(difference) = alternative.difference.map(|difference| difference.interval) else {
        return similar.to_owned();
    };
    let advantage = -difference.mean * ranked_on.better.sign();
    let direction = match (is_time, advantage > 0.0) {
        (true, true) => "faster",
        (true, false) => "slower",
        (false, true) => "better",
        (false, false) => "worse",
    };
    // There is no percentage if the winner's mean is 0.
    let percent = alternative.difference_percent.map(signed_percent);
    let percent = percent.map_or_else(String::new, |percent| format!(" ({percent})"));
    if advantage > difference.half_width.unwrap_or(0.0) {
        format!("is {direction}{percent}")
    } else if alternative.is_close || difference.mean == 0.0 {
        similar.to_owned()
    } else {
        format!("may be {direction}{percent}")
    }
}

/// States what a step of a capacity curve must achieve to pass, as a clause.
fn criterion(comparison: &Comparison<'_>, curve: &CapacityCurve<'_>) -> String {
    let metric = metrics::label(comparison.ranked_on.metric);
    let tolerance = number::percentage(PLATEAU_TOLERANCE);
    let reference = match curve.axis {
        CapacityAxis::Load => "at the lowest load",
        CapacityAxis::Servers => "with the largest fleet",
    };
    format!("errors do not rise and the {metric} stays within {tolerance} of its value {reference}")
}

/// Names the hardest step of a capacity curve that passes.
fn conclude_curve(comparison: &Comparison<'_>, curve: &CapacityCurve<'_>) -> Conclusion {
    let (steps, passing) = (&curve.steps, curve.passing);
    let value = subject(
        comparison,
        [&steps[passing.saturating_sub(1)].name].into_iter(),
    );
    let is_load = curve.axis == CapacityAxis::Load;
    let mut conclusion = Conclusion::new(match passing {
        0 if is_load => format!("Even the lowest tested load is too high: {value}."),
        0 => format!("Even the largest tested fleet is too small: {value}."),
        _ if is_load => format!("The highest tested load that passes is {value}."),
        _ => format!("The smallest tested fleet that passes is {value}."),
    });
    let caveats = &mut conclusion.caveats;
    if passing > 0 {
        caveats.push(format!(
            "A value passes if {}.",
            criterion(comparison, curve)
        ));
    } else if !has_faults(&steps[0].point.scenario) {
        caveats.push("A value passes only if its status is stable.".to_owned());
    }
    if passing == steps.len() {
        let direction = if is_load { "higher" } else { "lower" };
        caveats.push(format!(
            "All tested values pass, so the limit may be {direction}."
        ));
    }
    conclusion
}

/// Lists the hardest value that passes in each setting. Returns `None` unless every setting is a
/// capacity curve.
fn conclude_curves(comparison: &Comparison<'_>) -> Option<Conclusion> {
    let curves = comparison.settings.iter().map(Setting::capacity_curve);
    let curves: Vec<_> = curves.collect::<Option<_>>()?;
    let limits: Vec<Option<&str>> = curves
        .iter()
        .map(|curve| curve.steps[..curve.passing].last().map(|step| &*step.name))
        .collect();
    let hardest = match curves[0].axis {
        CapacityAxis::Load => "highest tested load",
        CapacityAxis::Servers => "smallest tested fleet",
    };
    let scope = match &comparison.settings[0].keys[..] {
        [(key, _)] if key == POLICY_KEY => "policy",
        _ => "setting",
    };
    let key = &comparison.by;
    let describe = |limit: Option<&str>| {
        let settings = comparison.settings.iter().zip(&limits);
        let labels: Vec<String> = settings
            .filter(|(_, other)| **other == limit)
            .map(|(setting, _)| setting_label(setting))
            .collect();
        let labels = join_truncated(&labels);
        match limit {
            Some(value) => format!("With {labels}, it is {key} = {value}."),
            None => format!("With {labels}, no tested value passes."),
        }
    };
    let distinct = unique(limits.iter().copied());
    let mut conclusion = match distinct[..] {
        [None] => Conclusion::new(format!("No tested value of {key} passes with any {scope}.")),
        [Some(value)] => Conclusion::new(format!(
            "With every {scope}, the {hardest} that passes is {key} = {value}."
        )),
        _ => Conclusion {
            result: format!("The {hardest} that passes depends on the {scope}."),
            caveats: distinct.iter().map(|limit| describe(*limit)).collect(),
        },
    };
    let criterion = criterion(comparison, &curves[0]);
    conclusion
        .caveats
        .push(format!("A value passes if {criterion}."));
    Some(conclusion)
}

/// Says in how many settings each alternative is the best or is tied with the best.
fn conclude_wins(comparison: &Comparison<'_>) -> Conclusion {
    let (settings, metric) = (&comparison.settings, comparison.ranked_on.metric);
    let metric = metrics::label(metric);
    let scope = match &settings[0].keys[..] {
        [(key, _)] if key == POLICY_KEY => "policies".to_owned(),
        [(key, _)] => format!("values of {key}"),
        _ => "settings".to_owned(),
    };
    let total = settings.len();
    let wins = comparison.wins();
    let mut groups = wins.chunk_by(|a, b| a.settings == b.settings);
    let Some(top) = groups.next() else {
        return Conclusion::new(format!(
            "The {metric} cannot be ranked for any of the {total} {scope}."
        ));
    };
    let names = |group: &[Wins<'_>]| subject(comparison, group.iter().map(|wins| wins.name));
    let share = match top[0].settings {
        2 if total == 2 => "both".to_owned(),
        count if count == total => format!("all {total}"),
        count => format!("{count} of {total}"),
    };
    let verb = match top {
        [_] => "has",
        _ if top[0].settings == total => "have",
        _ => "each have",
    };
    let is_open = |setting: &&Setting<'_>| !setting.uncertain().is_empty();
    let open = settings.iter().filter(is_open).count();
    let qualifier = if open > 0 { " in these runs" } else { "" };
    let mut conclusion = Conclusion::new(format!(
        "{} {verb} the best {metric} for {share} {scope}{qualifier}.",
        names(top)
    ));
    let rest =
        |group: &[Wins<'_>]| format!("{} for {} of {total}", names(group), group[0].settings);
    let rest: Vec<String> = groups.map(rest).collect();
    if !rest.is_empty() {
        let caveat = format!("Also best or tied for best: {}.", join_truncated(&rest));
        conclusion.caveats.push(caveat);
    }
    if open > 0 {
        conclusion.caveats.push(format!(
            "The result is uncertain for {open} of {total} {scope}. {MORE_REPLICATIONS}"
        ));
    }
    conclusion.caveats.extend(explain_costly(comparison));
    conclusion
}

/// Names the alternatives that lose because of their errors, although they beat the winner on the
/// ranking metric in some setting. Returns `None` if there are none.
fn explain_costly(comparison: &Comparison<'_>) -> Option<String> {
    let is_costly = |other: &&Alternative<'_>| {
        let sign = comparison.ranked_on.better.sign();
        let mut violations = other.violations.iter();
        other.standing == Standing::Costly
            && (other.difference).is_some_and(|difference| difference.interval.mean * sign < 0.0)
            && violations.any(|violation| matches!(violation.guardrail, Guardrail::SuccessRate))
    };
    let alternatives = (comparison.settings.iter()).flat_map(|setting| &setting.alternatives);
    let names = unique(alternatives.filter(is_costly).map(|other| &other.name));
    let metric = metrics::label(comparison.ranked_on.metric);
    (!names.is_empty()).then(|| {
        let names = subject(comparison, names.iter());
        format!("Errors count too: with {names}, a better {metric} comes with more errors.")
    })
}

#[cfg(test)]
mod tests;
