//! Ranks the alternatives in each setting, that is, among points that differ in nothing else.

use bench_harness::sweep::plan;
use serde_json::{Map, Value, json};
use sim_core::base::statistics::ranking::{Direction, Finding, Ranking, Rival};
use sim_core::base::statistics::{Interval, PairedDifference};
use sim_core::document::{RawRate, parse_rate};
use sim_core::report::{Inputs, Metric, Point, Results};

use super::TRAFFIC;
use super::curve::{Amount, Curve};
use super::rule::{self, Judge};

/// What alternatives differ in unless the user chooses another key.
pub const POLICY: &str = "policy";

/// A comparison on one metric.
pub struct Comparison<'r> {
    pub metric: &'static Metric,
    pub better: Direction,
    /// The key that the alternatives differ in.
    pub by: String,
    /// How to compare the alternatives under the same load, if they had different ones.
    pub same_load: Option<String>,
    pub settings: Vec<Setting<'r>>,
}

type Keys = Vec<(String, String)>;

pub struct Setting<'r> {
    /// Those with the same value for all alternatives, but not in all settings.
    pub keys: Keys,
    pub alternatives: Vec<Alternative<'r>>,
    /// What the alternatives are amounts of, if they are no competitors.
    pub amount: Option<Amount>,
    /// How many servers are enough when some fail, in words.
    pub reserve: String,
}

pub struct Alternative<'r> {
    pub name: String,
    pub point: &'r Point,
    pub estimate: Option<Interval>,
    /// 0 for the best one.
    rank: usize,
    /// From the comparison with the best one; `None` for that and for those without a rank.
    finding: Option<Finding>,
    /// Its value minus that of the best one, from pairs of replications with the same requests.
    pub difference: Option<PairedDifference>,
    /// The same in percent of the best one.
    pub percent: Option<f64>,
    /// What it pays and others do not, in words.
    pub costs: String,
}

/// The keys that points may differ in.
fn keys(results: &Results) -> impl Iterator<Item = &str> + Clone {
    results.axes.iter().map(String::as_str).chain([POLICY])
}

fn values(point: &Point) -> impl Iterator<Item = &str> {
    point
        .values
        .iter()
        .chain([&point.policy])
        .map(String::as_str)
}

fn value(point: &Point, key: usize) -> &str {
    values(point).nth(key).expect("a value for each key")
}

fn varies(results: &Results, key: usize) -> bool {
    results
        .points
        .iter()
        .any(|point| value(point, key) != value(&results.points[0], key))
}

/// The key to compare: by default the policy, or the first axis if there is one policy.
pub fn key<'r>(results: &'r Results, by: Option<&str>) -> Result<&'r str, String> {
    let varied = || {
        let policy = results.axes.len();
        let varied = [policy]
            .into_iter()
            .chain(0..policy)
            .find(|key| varies(results, *key));
        keys(results).nth(varied.unwrap_or(policy))
    };
    let found = by.map_or_else(varied, |by| keys(results).find(|key| *key == by));
    found.ok_or_else(|| {
        let known = keys(results).collect::<Vec<_>>().join("`, `");
        format!(
            "`{}` does not vary; choose `{known}`",
            by.unwrap_or_default()
        )
    })
}

/// Compares the values of a key in each setting that has two of them.
pub fn compare<'r>(results: &'r Results, by: &str, judge: Judge) -> Result<Comparison<'r>, String> {
    let mut comparison = tabulate(results, by, judge);
    comparison
        .settings
        .retain(|setting| setting.alternatives.len() > 1);
    if comparison.settings.is_empty() {
        let others = keys(results).enumerate();
        let others = others.filter(|(key, name)| *name != by && varies(results, *key));
        let others: Vec<&str> = others.map(|(_, name)| name).collect();
        let help = if others.is_empty() {
            String::new()
        } else {
            format!("; choose another key with --by: `{}`", others.join("`, `"))
        };
        return Err(format!(
            "nothing to compare: no setting has two values of `{by}`{help}"
        ));
    }
    Ok(comparison)
}

/// The same for all settings.
pub fn tabulate<'r>(results: &'r Results, by: &str, judge: Judge) -> Comparison<'r> {
    let is_setting = |(key, name): &(usize, &str)| *name != by && varies(results, *key);
    let others: Vec<(usize, &str)> = keys(results).enumerate().filter(is_setting).collect();
    let own = keys(results)
        .position(|key| key == by)
        .expect("a key of the results");
    // Each with its points, in their order.
    let mut settings: Vec<(Keys, Vec<&Point>)> = Vec::new();
    for point in &results.points {
        let key = |(key, name): &(usize, &str)| ((*name).to_owned(), value(point, *key).to_owned());
        let keys: Keys = others.iter().map(key).collect();
        match settings.iter_mut().find(|(known, _)| *known == keys) {
            Some((_, points)) => points.push(point),
            None => settings.push((keys, vec![point])),
        }
    }
    let same_load = same_load(results, by, settings.iter().map(|(_, points)| &points[..]));
    let settings = settings.into_iter().map(|(keys, points)| Setting {
        keys,
        alternatives: rank(own, &points, judge),
        amount: Amount::of(by).filter(|_| same_load.is_none()),
        reserve: String::new(),
    });
    let (settings, (metric, better)) = (settings.collect(), judge);
    Comparison {
        metric,
        better,
        by: by.to_owned(),
        same_load,
        settings,
    }
}

/// Ranks the values of the key `by` by the rule of [`super::rule`].
fn rank<'r>(by: usize, points: &[&'r Point], judge: Judge) -> Vec<Alternative<'r>> {
    let (ranking, costs) = rule::rank(judge, points);
    let alternative = |(point, costs): (&&'r Point, String)| Alternative {
        name: value(point, by).to_owned(),
        point,
        estimate: point.estimate(judge.0),
        rank: usize::MAX,
        finding: None,
        difference: None,
        percent: None,
        costs,
    };
    let mut alternatives: Vec<_> = points.iter().zip(costs).map(alternative).collect();
    let Some(Ranking { best, rivals }) = ranking else {
        return alternatives;
    };
    alternatives[best].rank = 0;
    let best_mean = alternatives[best].estimate.map_or(0.0, |best| best.mean);
    for (
        rank,
        Rival {
            candidate,
            difference,
            finding,
        },
    ) in (1..).zip(rivals)
    {
        let percent = |found: PairedDifference| 100.0 * found.interval.mean / best_mean.abs();
        let other = &mut alternatives[candidate];
        (other.rank, other.finding, other.difference) = (rank, Some(finding), difference);
        other.percent = difference.filter(|_| best_mean != 0.0).map(percent);
    }
    alternatives
}

/// A rate in percent of the capacity grows with the fleet, so it cannot tell how large a fleet must be. If alternatives got
/// different loads for that reason: the options that give all of them the load of the base scenario.
fn same_load<'p, 'r: 'p>(
    results: &Results,
    by: &str,
    mut settings: impl Iterator<Item = &'p [&'r Point]>,
) -> Option<String> {
    let arrivals = |point: &Point| point.scenario.workload.arrivals.clone();
    let differ = |points: &[&Point]| {
        points
            .iter()
            .any(|other| arrivals(other) != arrivals(points[0]))
    };
    (!by.starts_with("workload") && by != TRAFFIC && settings.any(differ))
        .then(|| base_rates(&results.inputs))?
}

/// `--set workload.arrivals.poisson.rate=3840/s`
fn base_rates(inputs: &Inputs) -> Option<String> {
    let scenario = plan::scenario(inputs, lbsim_analysis::custom_policies()).ok()?;
    let written: toml::Table = scenario.to_toml().parse().ok()?;
    let processes = written.get("workload")?.get("arrivals")?.as_table()?.iter();
    let keys = processes.flat_map(|(process, keys)| {
        keys.as_table()
            .into_iter()
            .flatten()
            .map(move |(key, value)| (process, key, value))
    });
    let rates = keys.filter_map(|(process, key, value)| {
        let Ok(RawRate::PerSecond(rate)) = parse_rate(value.as_str()?) else {
            return None;
        };
        let rate = (1e3 * rate).round() / 1e3;
        Some(format!("--set workload.arrivals.{process}.{key}={rate}/s"))
    });
    Some(rates.collect::<Vec<_>>().join(" "))
}

impl Setting<'_> {
    /// The best one first, those without a rank last: first those that pay nothing.
    pub fn ranked(&self) -> Vec<&Alternative<'_>> {
        let mut ranked: Vec<_> = self.alternatives.iter().collect();
        ranked.sort_by_key(|alternative| (alternative.rank, !alternative.costs.is_empty()));
        ranked
    }

    /// Where nobody can be called best, for lack of a steady state say: those that answer more requests than others.
    pub fn answering_most(&self) -> Vec<&Alternative<'_>> {
        let has_best = self.alternatives.iter().any(|other| other.rank == 0);
        let pays = |other: &Alternative| !other.costs.is_empty();
        if has_best || !self.alternatives.iter().any(pays) {
            return Vec::new();
        }
        let most = self
            .alternatives
            .iter()
            .filter(|other| !pays(other) && other.estimate.is_some());
        most.collect()
    }

    /// The best one, and those that do not differ significantly from it; or else [`Self::answering_most`]. Of amounts those
    /// that keep the level.
    pub fn leaders(&self) -> Vec<&Alternative<'_>> {
        if let Some(Curve { steps, kept, .. }) = self.curve() {
            return steps[..kept].to_vec();
        }
        let leads = |finding| matches!(finding, "no_difference" | "too_few");
        let leads = move |other: &&Alternative<'_>| {
            other.rank == 0
                || leads(other.finding()) && other.costs.is_empty() && !other.is_far_behind()
        };
        self.ranked()
            .into_iter()
            .filter(leads)
            .chain(self.answering_most())
            .collect()
    }
}

impl Comparison<'_> {
    pub fn json(&self) -> Value {
        let setting = |setting: &Setting| {
            json!({
                "setting": setting.keys.iter().map(|(k, v)| (k.clone(), json!(v))).collect::<Map<_, _>>(),
                "leaders": setting.leaders().iter().map(|other| &other.name).collect::<Vec<_>>(),
                "alternatives": setting.alternatives.iter().map(Alternative::json).collect::<Vec<_>>(),
            })
        };
        json!({
            "metric": self.metric.name,
            "unit": self.metric.unit,
            "better": self.better.name(),
            "same_load": self.same_load,
            "settings": self.settings.iter().map(setting).collect::<Vec<_>>(),
        })
    }
}

impl Alternative<'_> {
    /// In each replication it has the value of the best one.
    pub fn is_identical(&self) -> bool {
        self.difference.is_some_and(|found| {
            found.interval.mean == 0.0 && found.interval.half_width == Some(0.0)
        })
    }

    /// Its mean is many times that of the best one, though the replications differ too much to be sure.
    pub fn is_far_behind(&self) -> bool {
        self.finding == Some(Finding::NoDifference)
            && self
                .percent
                .is_some_and(|percent| 1.0 + percent / 100.0 > rule::FAR)
    }

    pub const fn finding(&self) -> &'static str {
        match self.finding {
            None if self.rank == 0 => "best",
            None => "not_ranked",
            Some(Finding::NoDifference) => "no_difference",
            Some(Finding::Costly) => "costly",
            Some(Finding::Worse) => "worse",
            Some(Finding::TooFew) => "too_few",
        }
    }

    /// `null` stands for unknown values.
    fn json(&self) -> Value {
        let difference = self.difference.map(|difference| difference.interval);
        json!({
            "name": self.name,
            "replications": self.point.figures().count(),
            "failed": self.point.failed(),
            "verdict": self.point.verdict_word(),
            "mean": self.estimate.map(|estimate| estimate.mean),
            "ci_low": self.estimate.and_then(|estimate| estimate.low()),
            "ci_high": self.estimate.and_then(|estimate| estimate.high()),
            "finding": self.finding(),
            "costs": self.costs,
            "diff": difference.map(|difference| difference.mean),
            "diff_ci_low": difference.and_then(|difference| difference.low()),
            "diff_ci_high": difference.and_then(|difference| difference.high()),
            "diff_percent": self.percent,
            "variance_reduction": self.difference.and_then(|found| found.variance_reduction),
        })
    }
}
