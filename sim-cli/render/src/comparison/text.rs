//! Comparisons as text: a sentence for each setting, and a table if asked for.

use std::cmp::{Ordering, Reverse};
use std::fmt::Write;

use sim_core::base::statistics::Interval;
use sim_core::base::text::{LISTED_MOST, unique};
use sim_core::report::MetricId;
use sim_core::report::stability::Verdict;

use super::POLICY;
use super::curve::{Amount, Curve};
use super::ranking::{Alternative, Comparison, Setting};
use super::rule::UNCERTAIN;
use crate::format::{self, listed, number};

/// The longest bar of a curve [characters].
const BAR: f64 = 30.0;

/// Means that differ by more are not called alike, even if the difference may be chance [%].
const ALIKE_PERCENT: f64 = 20.0;

/// Explains the tables.
pub const LEGEND: &str = "± is the half-width of the 95 % confidence interval. Differences are between replications with the\n\
     same requests; all statements about a setting hold together with 95 % confidence (Bonferroni).\n";

impl Comparison<'_> {
    /// The answer first, then that in each of at most `most` settings, with its table if `with_tables`.
    pub fn text(&self, most: usize, with_tables: bool) -> String {
        let Self {
            metric, settings, ..
        } = self;
        let sentences: Vec<String> = settings.iter().map(|other| self.sentence(other)).collect();
        let is_same = settings.len() > 1 && sentences.iter().all(|other| *other == sentences[0]);
        let answer = match &settings[..] {
            [setting] => setting.place() + &sentences[0],
            settings if is_same => format!("in {}: {}", all(settings.len()), sentences[0]),
            settings => self
                .limits(settings)
                .unwrap_or_else(|| tally(&self.axis(), settings)),
        };
        let same_load = self.same_load.as_ref().map_or_else(String::new, |options| {
            format!(
                "; they got different loads, for the rate is a share of the capacity: for the same load add {options}"
            )
        });
        let mut text = format!("{}: {answer}{same_load}\n", metric.name);
        for (setting, sentence) in settings.iter().zip(&sentences).take(most) {
            if settings.len() > 1 && (with_tables || !is_same) {
                let _ = writeln!(text, "  {}{sentence}", setting.place());
            }
            if with_tables {
                let _ = writeln!(text, "{}\n", table(metric.unit, setting));
            }
        }
        if settings.len() > most && !is_same {
            let _ = writeln!(
                text,
                "  ... {} more: see `lbsim compare`",
                settings.len() - most
            );
        }
        text
    }

    /// How many servers are enough when some fail, for each setting in which that is known.
    pub fn reserves(&self) -> String {
        let known = self
            .settings
            .iter()
            .filter(|setting| !setting.reserve.is_empty());
        let line = |setting: &Setting<'_>| {
            format!(
                "{}{}\n",
                setting.place(),
                setting.reserve.trim_start_matches("; ")
            )
        };
        known.map(line).collect()
    }

    /// What stands before the name of an alternative: `servers.0.count = `, nothing before a policy.
    fn axis(&self) -> String {
        if self.by == POLICY {
            String::new()
        } else {
            format!("{} = ", self.by)
        }
    }

    /// The best alternative of a setting, and what is to be said of the others.
    fn sentence(&self, setting: &Setting<'_>) -> String {
        if let Some(curve) = setting.curve() {
            return self.level(&curve) + &setting.reserve;
        }
        let ranked = setting.ranked();
        let those = |finding: &str, text: &dyn Fn(&Alternative<'_>) -> String| {
            let found = ranked.iter().filter(|other| other.finding() == finding);
            let texts = found
                .map(|other| text(other))
                .filter(|text| !text.is_empty());
            let mut texts: Vec<String> = texts.collect();
            // The first policy is today's: a list that is cut off still names it.
            let today = ranked
                .iter()
                .find(|other| self.by == POLICY && other.point.index == 0);
            let place = today.and_then(|today| texts.iter().position(|own| *own == text(today)));
            if let Some(place) = place.filter(|place| *place >= LISTED_MOST) {
                texts.swap(LISTED_MOST - 1, place);
            }
            listed(&texts)
        };
        let name = |other: &Alternative<'_>| other.name.clone();
        let near = |other: &Alternative<'_>| {
            if other.is_far_behind() {
                String::new()
            } else {
                name(other)
            }
        };
        let best = those("best", &|other| self.axis() + &other.name);
        let equal = those("no_difference", &near);
        let not_ranked = |other: &Alternative<'_>| match other.estimate {
            Some(_) => format!("{} ({})", other.name, other.point.verdict_word()),
            None => format!("{} (unknown)", other.name),
        };
        let not_ranked = those("not_ranked", &not_ranked);
        let is_uncertain = ranked
            .iter()
            .any(|other| other.costs.contains(UNCERTAIN) || other.is_far_behind());
        let undecided = if is_uncertain {
            "; more replications decide what is uncertain"
        } else {
            ""
        };
        if best.is_empty() {
            return self.nobody_best(setting, &not_ranked) + undecided;
        }
        let too_few = those("too_few", &name);
        let mut text = if !too_few.is_empty() {
            format!(
                "{best} has the best mean; one replication gives no confidence interval: use at least 5 \
                 replications"
            )
        } else if equal.is_empty() {
            format!("{best} is best")
        } else if ranked[1..].iter().all(|other| other.is_identical()) {
            format!("exactly the same for {best}, {equal}")
        } else {
            format!("no significant difference between {best}, {equal}")
        };
        if !ranked[0].costs.is_empty() {
            let _ = write!(text, ", though {} {}", ranked[0].name, ranked[0].costs);
        }
        let far = |other: &Alternative<'_>| {
            let is_far = other.is_far_behind();
            if is_far {
                format!("{} is {}", other.name, self.better_by(other))
            } else {
                String::new()
            }
        };
        let costly = |other: &Alternative<'_>| {
            let (name, better, costs) = (&other.name, self.better_by(other), &other.costs);
            let is_behind = other
                .percent
                .is_some_and(|own| own * self.better.sign() > ALIKE_PERCENT);
            format!(
                "{name} is {better}, {} {costs}",
                if is_behind { "and" } else { "but" }
            )
        };
        let worse = |other: &Alternative<'_>| match (percent(other.percent), &other.costs[..]) {
            (percent, "") => other.name.clone() + &percent,
            (percent, costs) => format!("{}{percent} and {costs}", other.name),
        };
        let pays = |other: &Alternative<'_>| {
            if other.costs.is_empty() {
                String::new()
            } else {
                worse(other)
            }
        };
        for (title, others) in [
            ("", those("no_difference", &far)),
            ("", those("costly", &costly)),
            ("", those("too_few", &pays)),
            ("worse: ", those("worse", &worse)),
            ("not ranked: ", not_ranked),
            // Of policies a run says it first.
            (
                "",
                missing(&ranked)
                    .filter(|_| self.by != POLICY)
                    .unwrap_or_default(),
            ),
        ] {
            if !others.is_empty() {
                let _ = write!(text, "; {title}{others}");
            }
        }
        text + if too_few.is_empty() { undecided } else { "" }
    }

    /// The hardest value that keeps the level, for each setting; `None` if the alternatives are no amounts.
    fn limits(&self, settings: &[Setting<'_>]) -> Option<String> {
        let is_load = settings[0].amount? == Amount::Load;
        let limits = settings.iter().map(|setting| {
            let Curve { steps, kept, .. } = setting.curve()?;
            let last = steps[..kept].last().map(|last| &*last.name);
            Some(format!(
                "{} ({})",
                last.unwrap_or("none"),
                setting.place().trim_end_matches(": ")
            ))
        });
        let limits: Vec<String> = limits.collect::<Option<_>>()?;
        let what = if is_load && settings[0].alternatives[0].keeps_goal().is_some() {
            "keeps the goal up to"
        } else if is_load {
            "keeps its level up to"
        } else {
            &format!("enough {}:", holds(&settings[0].alternatives[0]))
        };
        Some(format!("{what} {}{}", self.axis(), listed(&limits)))
    }

    /// How far the level of the easiest value goes.
    fn level(
        &self,
        Curve {
            amount,
            steps,
            kept,
        }: &Curve<'_>,
    ) -> String {
        let is_load = *amount == Amount::Load;
        let (axis, unit) = (self.axis(), self.metric.unit);
        let value = |step: &Alternative<'_>| {
            let remarks: Vec<String> = busy(step).into_iter().chain(remarks(step)).collect();
            let remarks = if remarks.is_empty() {
                String::new()
            } else {
                format!(" ({})", remarks.join(", "))
            };
            number::if_known(step.estimate, unit) + &remarks
        };
        let (first, last) = (steps[0], steps[kept.saturating_sub(1)]);
        let has_goal = first.keeps_goal().is_some();
        let level = match *kept {
            0 if is_load => format!("even {axis}{} is too much", first.name),
            0 => format!("even {axis}{} is not enough", first.name),
            1 if !has_goal => format!("{axis}{} is the only one with {}", first.name, value(first)),
            _ if is_load && has_goal => {
                format!("keeps the goal up to {axis}{}: {}", last.name, value(last))
            }
            _ if is_load => {
                let busy = busy(last).map_or_else(String::new, |busy| format!(" ({busy})"));
                format!("stays at {} up to {axis}{}{busy}", value(first), last.name)
            }
            _ => format!(
                "{axis}{} is enough {}: {}",
                last.name,
                holds(first),
                value(last)
            ),
        };
        let other = "; another policy may keep the goal: `lbsim run` compares them";
        let other = if first.misses_goal() && first.point.is_steady() {
            other
        } else {
            ""
        };
        let missing = missing(&steps[*kept..]).filter(|_| *kept > 0);
        let missing = missing.map_or_else(String::new, |missing| missing + ": ");
        match steps.get(*kept) {
            Some(next) => {
                format!(
                    "{level}; {missing}with {} it is {}{other}",
                    next.name,
                    value(next)
                )
            }
            None if is_load => level + ", the most that was tried",
            None => level + ", and fewer were not tried",
        }
    }

    /// Who answers most requests, where nobody can be called best.
    fn nobody_best(&self, setting: &Setting<'_>, not_ranked: &str) -> String {
        let pays = setting
            .alternatives
            .iter()
            .filter(|other| !other.costs.is_empty());
        let pays = pays
            .map(|other| format!("{} {}", other.name, other.costs))
            .collect::<Vec<_>>();
        let pays = listed(&pays);
        let most = setting.answering_most();
        let names = listed(
            &most
                .iter()
                .map(|other| other.name.clone())
                .collect::<Vec<_>>(),
        );
        let (axis, metric) = (self.axis(), self.metric.name);
        match most.len() {
            0 if pays.is_empty() => format!("no alternative can be ranked: {not_ranked}"),
            0 => format!("no alternative can be ranked: {pays}"),
            count => {
                let s = if count == 1 { "s" } else { "" };
                format!(
                    "{axis}{names} answer{s} most requests; {pays}; {metric} cannot be compared: {not_ranked}"
                )
            }
        }
    }

    /// `faster (-3.2 %)`, of an alternative that is not significantly worse than the best one.
    fn better_by(&self, other: &Alternative<'_>) -> String {
        let is_time = self.metric.unit == "ms";
        let interval = other.difference.map(|difference| difference.interval);
        let is_better =
            |found: Interval| -found.mean * self.better.sign() > found.half_width.unwrap_or(0.0);
        let word = |found: Interval| match (is_time, found.mean < 0.0) {
            (true, true) => "faster",
            (true, false) => "slower",
            (false, true) => "lower",
            (false, false) => "higher",
        };
        // Beside a mean of 0 there is no percentage.
        let is_alike = |found: Interval| {
            other
                .percent
                .map_or(found.mean == 0.0, |percent| percent.abs() <= ALIKE_PERCENT)
        };
        match interval {
            Some(found) if is_better(found) => word(found).to_owned() + &percent(other.percent),
            Some(found) if !is_alike(found) => {
                format!("probably {}{}", word(found), percent(other.percent))
            }
            _ => (if is_time { "as fast" } else { "as good" }).to_owned(),
        }
    }
}

impl Setting<'_> {
    /// `heartbeat.interval = 20ms: `
    fn place(&self) -> String {
        let keys = self
            .keys
            .iter()
            .map(|(key, value)| format!("{key} = {value}"));
        let keys = keys.collect::<Vec<_>>().join(", ");
        if keys.is_empty() { keys } else { keys + ": " }
    }
}

/// ` (+3.3 %)`
fn percent(percent: Option<f64>) -> String {
    match percent {
        None | Some(0.0) => String::new(),
        Some(percent) if percent.abs() < 0.05 => " (by less than 0.1 %)".to_owned(),
        Some(percent) => format!(" ({percent:+.1} %)"),
    }
}

fn table(unit: &str, setting: &Setting<'_>) -> String {
    let row = |other: &Alternative<'_>, text: String| {
        let texts = std::iter::once(text)
            .chain(remarks(other))
            .filter(|text| !text.is_empty());
        [
            format!("   {}", other.name),
            number::if_known(other.estimate, unit),
            texts.collect::<Vec<_>>().join(", "),
        ]
    };
    if let Some(Curve { steps, .. }) = setting.curve() {
        let mean = |step: &Alternative<'_>| step.estimate.map_or(0.0, |estimate| estimate.mean);
        let highest = steps
            .iter()
            .map(|step| mean(step))
            .fold(f64::MIN_POSITIVE, f64::max);
        let bar = |step| "█".repeat((BAR * mean(step) / highest).round() as usize);
        let rows = steps.iter().map(|step| {
            let [name, estimate, remarks] = row(step, busy(step).unwrap_or_default());
            [name, estimate, format!("{} {remarks}", bar(step))]
        });
        return format::table(rows, 1..2).trim_fmt();
    }
    let rows = setting.ranked().into_iter().map(|alternative| {
        let finding = alternative.finding().replace('_', " ");
        let difference = alternative.difference.map(|difference| {
            let difference = number::estimate(&difference.interval, unit);
            format!(": {difference}{}", percent(alternative.percent))
        });
        row(alternative, finding + &difference.unwrap_or_default())
    });
    format::table(rows, 1..2).trim_fmt()
}

/// `100, 200 miss the goal of 500 ms`, if any of these do.
fn missing(alternatives: &[&Alternative<'_>]) -> Option<String> {
    let missing = alternatives.iter().filter(|other| other.misses_goal());
    let names: Vec<String> = missing.clone().map(|other| other.name.clone()).collect();
    let goals = unique(missing.map(|other| {
        let goals = other.point.scenario.workload.goals?;
        goals
            .first_token_ns
            .filter(|_| goals.token_gap_ns.is_none())
    }));
    let goal = match goals[..] {
        [] => return None,
        [Some(goal_ns)] => format!(" of {}", number::rounded(goal_ns as f64)),
        _ => String::new(),
    };
    Some(format!(
        "{} miss{} the goal{goal}",
        listed(&names),
        if names.len() == 1 { "es" } else { "" }
    ))
}

/// Under which condition a number is enough.
fn holds(alternative: &Alternative<'_>) -> &'static str {
    let is_calm = alternative.point.scenario.is_calm();
    if is_calm {
        "while nothing fails"
    } else {
        "with these faults"
    }
}

/// `98 % busy`, `database 98 % busy`: how little room is left in the fullest fleet.
fn busy(Alternative { point, .. }: &Alternative<'_>) -> Option<String> {
    let by_fleet = point
        .by_fleet(MetricId::Utilization)
        .into_iter()
        .enumerate();
    let busiest = by_fleet.max_by(|(_, a), (_, b)| a.partial_cmp(b).unwrap_or(Ordering::Equal));
    // Slots say nothing where memory is the limit.
    let (fleet, busy) = busiest.filter(|_| point.scenario.workload.tokens.is_none())?;
    let whose = fleet
        .checked_sub(1)
        .map(|place| point.scenario.behind[place].name.clone() + " ");
    Some(format!(
        "{}{:.0} % busy",
        whose.unwrap_or_default(),
        100.0 * busy?
    ))
}

/// What is to be known of an alternative beside the metric.
fn remarks(alternative: &Alternative<'_>) -> Vec<String> {
    let Alternative { point, costs, .. } = alternative;
    let unsteady = point
        .verdict()
        .filter(|verdict| *verdict != Verdict::Stable);
    let failed = Some(point.failed() as u64).filter(|failed| *failed > 0);
    let costs = Some(costs.clone()).filter(|costs| !costs.is_empty());
    let failed = failed.map(|failed| format!("{} failed", number::counted(failed, "run")));
    let late = point
        .late_share()
        .filter(|_| alternative.misses_goal() && point.is_steady());
    let late = late.map(|late| format!("{:.0} % miss the goal", 100.0 * late));
    let unsteady = unsteady.map(|verdict| verdict.to_string());
    [costs, unsteady, late, failed]
        .into_iter()
        .flatten()
        .collect()
}

fn all(settings: usize) -> String {
    if settings == 2 {
        "both settings".to_owned()
    } else {
        format!("all {settings} settings")
    }
}

/// `a and b are best in 3 of 4 settings, c in 1`; `axis` stands before the first name.
fn tally(axis: &str, settings: &[Setting<'_>]) -> String {
    let leaders: Vec<_> = settings.iter().flat_map(Setting::leaders).collect();
    let names = unique(leaders.iter().map(|leader| leader.name.as_str())).into_iter();
    let count = |name| {
        (
            name,
            leaders.iter().filter(|leader| leader.name == name).count(),
        )
    };
    let mut counts: Vec<(&str, usize)> = names.map(count).collect();
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let total = settings.len();
    let text = |(rank, equal): (usize, &[(&str, usize)])| {
        let names: Vec<String> = equal.iter().map(|(name, _)| (*name).to_owned()).collect();
        let (count, names) = match &names[..] {
            [first @ .., last] if (1..5).contains(&first.len()) => {
                (equal[0].1, format!("{} and {last}", listed(first)))
            }
            names => (equal[0].1, listed(names)),
        };
        let are = if equal.len() > 1 { "are" } else { "is" };
        match rank {
            0 if count == total => format!("{axis}{names} {are} best in {}", all(total)),
            0 => format!("{axis}{names} {are} best in {count} of {total} settings"),
            _ => format!("{names} in {count}"),
        }
    };
    let equal = counts.chunk_by(|(_, a), (_, b)| a == b);
    let texts: Vec<String> = equal.enumerate().map(text).collect();
    if texts.is_empty() {
        return format!("no alternative can be ranked in {}", all(total));
    }
    let is_shared = settings.iter().any(|setting| setting.leaders().len() > 1);
    let shared = "; where several are best, they do not differ significantly";
    listed(&texts) + if is_shared { shared } else { "" }
}

#[cfg(test)]
mod tests {
    use sim_core::report::Results;

    use super::*;
    use crate::comparison::tests::example;
    use crate::comparison::{compare, judge};

    #[test]
    fn small_differences_are_not_shown_as_zero() {
        for (difference, expected) in [
            (None, ""),
            (Some(0.0), ""),
            (Some(-0.04), " (by less than 0.1 %)"),
            (Some(3.26), " (+3.3 %)"),
        ] {
            assert_eq!(percent(difference), expected);
        }
    }

    /// Method: settings in which some alternatives have the same latencies, and the others higher ones.
    #[test]
    fn those_that_are_best_as_often_stand_together() {
        for (settings, expected) in [
            (
                &["ab", "ab"][..],
                "p = a and b are best in both settings; where several are best",
            ),
            (
                &["ab", "ab", "abc"],
                "p = a and b are best in all 3 settings, c in 1; where",
            ),
            (&["a", "a", "b"], "p = a is best in 2 of 3 settings, b in 1"),
        ] {
            let mut points = Vec::new();
            for (n, best) in settings.iter().enumerate() {
                for p in ["a", "b", "c"] {
                    let p99 = if best.contains(p) { 10 } else { 20 + 10 * n };
                    let runs = [0, 1, 2]
                        .map(|r| [("success_rate", 1.0), ("latency_ms_p99", (p99 + r) as f64)]);
                    let runs = runs.each_ref().map(|run| &run[..]);
                    points.push(example("random", &[&n.to_string(), p], &runs));
                }
            }
            let axes = ["n", "p"].map(str::to_owned).to_vec();
            let results = Results {
                axes,
                points,
                ..Results::default()
            };
            let compared = compare(&results, "p", judge(&[])).expect("a comparison");
            let text = compared.text(0, false);
            assert!(
                text.starts_with(&format!("latency_ms_p99: {expected}")),
                "{text}"
            );
        }
    }
}
