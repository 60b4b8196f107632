//! `[target]` and `[expect]`: confidence intervals and bounds of metrics. Their keys are metrics. And `[workload.goals]`: what
//! single answers must keep.

use super::PolicyConfig;
use crate::base::statistics::target::{HalfWidth, Target};
use crate::base::time::Nanos;
use crate::document::prelude::*;
use crate::document::reader::enter;

settings! {
    /// When an answer of a language model is in time; it must keep both. Only such answers count for `goodput_per_s`.
    #[derive(Copy, Eq)]
    pub struct TokenGoals {
        /// Longest time to the first token. Shorter: fewer answers are in time.
        "first_token" => first_token_ns: Option<Nanos> = None, Or("any", POSITIVE_TIME);
        /// Longest mean time between two tokens. Shorter: fewer answers are in time.
        "token_gap" => token_gap_ns: Option<Nanos> = None, Or("any", POSITIVE_TIME);
    }
}

/// A bound on the mean of a metric over the replications.
#[derive(Clone, Debug, PartialEq)]
pub struct Expectation {
    /// `None`: all policies.
    pub policy: Option<String>,
    pub metric: String,
    /// `<`, `<=`, `>` or `>=`.
    pub comparison: &'static str,
    pub bound: f64,
}

/// The longer ones first: `<=` also starts with `<`.
const COMPARISONS: [&str; 4] = ["<=", ">=", "<", ">"];

/// Parses `">= 0.99"`.
fn parse_bound(text: &str) -> Option<(&'static str, f64)> {
    let text = text.trim();
    let comparison = COMPARISONS
        .into_iter()
        .find(|sign| text.starts_with(sign))?;
    let number = &text[comparison.len()..];
    let bound: f64 = number.trim().parse().ok()?;
    bound.is_finite().then_some((comparison, bound))
}

/// Reports that `name`, part of the key of `item`, is none of `known`.
fn refuse_name(
    reader: &mut SettingsReader<'_>,
    item: &Item<'_>,
    name: &str,
    known: &[&str],
    problem: String,
    allowed: String,
) {
    let place = reader.key_place(&item.path);
    let error = reader.refuse_at(&item.path, place.as_ref(), problem);
    error.allowed = Some(allowed);
    error.fix = nearest(name, known).map(|meant| format!("did you mean `{meant}`?"));
}

/// The policy and the metric that a name is made of. That of a fleet behind is a part of the metric: `database.utilisation`.
fn parts<'n>(
    reader: &mut SettingsReader<'_>,
    item: &Item<'_>,
    name: &'n str,
    policies: &[PolicyConfig],
) -> Option<(Option<&'n str>, &'n str)> {
    let (whose, metric) = name.rsplit_once('.').unwrap_or(("", name));
    if let Some(metrics) = reader.metrics.filter(|metrics| !metrics.contains(&metric)) {
        let problem = format!("there is no metric `{metric}`");
        let allowed = "a metric of `lbsim list metrics`".into();
        refuse_name(reader, item, metric, metrics, problem, allowed);
        return None;
    }
    // The fleets behind are read later.
    if whose.is_empty()
        || reader.calls.contains_key(whose)
        || reader.kinds.iter().any(|kind| kind == whose)
    {
        return Some((None, name));
    }
    let fleets: Vec<String> = reader.calls.keys().chain(&reader.kinds).cloned().collect();
    let names = policies.iter().map(|policy| -> &str { policy.name() });
    let names: Vec<&str> = names.chain(fleets.iter().map(String::as_str)).collect();
    if names.contains(&whose) {
        return Some((Some(whose), metric));
    }
    // An override of the policies does not make the expectations of the others an error.
    if !reader.is_overridden("policy") {
        let problem = format!("the scenario has no policy `{whose}`, and no such fleet");
        refuse_name(reader, item, whose, &names, problem, names.join(", "));
    }
    None
}

/// The entries of a table whose keys are metrics, `"two_choices.latency_p99"` also as nested tables.
fn entries<'t>(reader: &mut SettingsReader<'_>, item: &Item<'t>) -> Vec<(String, Item<'t>)> {
    Section::open(reader, item);
    let mut found = Vec::new();
    for entry in item.node.entries() {
        let inner = enter(reader, join(&item.path, &entry.key), entry);
        if let Value::Table(_) = entry.node.value {
            let below = entries(reader, &inner).into_iter();
            found.extend(below.map(|(name, item)| (join(&entry.key, &name), item)));
        } else {
            found.push((entry.key.clone(), inner));
        }
    }
    found
}

/// One row for all metrics.
fn list(unit: &'static str, range: &'static str, key: Key, keys: &mut Vec<Key>) {
    keys.push(Key {
        path: join(key.path, "METRIC").leak(),
        unit,
        range,
        ..key
    });
}

fn write<T>(values: &[T], pair: impl Fn(&T) -> (String, String)) -> Written {
    if values.is_empty() {
        return Written::Nothing;
    }
    let pairs = values.iter().map(pair);
    Written::Table(
        pairs
            .map(|(key, value)| (format!("{key:?}"), Written::text(&value)))
            .collect(),
    )
}

/// `[target]`.
pub(super) struct HalfWidths;

impl Kind<Vec<Target>> for HalfWidths {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Vec<Target>> {
        let mut targets = Vec::new();
        for (metric, item) in entries(reader, item) {
            if parts(reader, &item, &metric, &[]).is_none() {
                continue;
            }
            let read = match &item.node.value {
                Value::Text(text) => HalfWidth::parse(text),
                number @ (Value::Float(_) | Value::Whole(Some(_))) => {
                    HalfWidth::parse(&number.to_string())
                }
                _ => Err("must be a half-width".to_owned()),
            };
            match read {
                Ok(half_width) => targets.push(Target { metric, half_width }),
                Err(reason) => reader.refuse(&item, reason).allowed = Some(HalfWidth::FORM.into()),
            }
        }
        Some(targets)
    }

    fn write(&self, targets: &mut Vec<Target>) -> Written {
        write(targets, |target| {
            (target.metric.clone(), target.half_width.to_string())
        })
    }

    fn list(&self, key: Key, keys: &mut Vec<Key>) {
        list("metric's unit or %", "above 0", key, keys);
    }
}

/// `[expect]` of a scenario with these policies.
pub(super) struct Bounds<'a>(pub &'a [PolicyConfig]);

impl Kind<Vec<Expectation>> for Bounds<'_> {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Vec<Expectation>> {
        let mut expectations = Vec::new();
        for (name, item) in entries(reader, item) {
            let Some((policy, metric)) = parts(reader, &item, &name, self.0) else {
                continue;
            };
            let Some(written) = text(reader, &item) else {
                continue;
            };
            if let Some((comparison, bound)) = parse_bound(&written) {
                let (policy, metric) = (policy.map(str::to_owned), metric.to_owned());
                expectations.push(Expectation {
                    policy,
                    metric,
                    comparison,
                    bound,
                });
            } else {
                reader.refuse(&item, "is no bound").allowed =
                    Some("<, <=, > or >= and a number: \">= 0.99\"".into());
            }
        }
        Some(expectations)
    }

    fn write(&self, expectations: &mut Vec<Expectation>) -> Written {
        write(
            expectations,
            |Expectation {
                 policy,
                 metric,
                 comparison,
                 bound,
             }| {
                (
                    join(policy.as_deref().unwrap_or_default(), metric),
                    format!("{comparison} {bound:?}"),
                )
            },
        )
    }

    fn check(&self, expectations: &mut Vec<Expectation>, checker: &mut Checker) {
        for Expectation {
            policy,
            metric,
            bound,
            ..
        } in expectations
        {
            let key = join(policy.as_deref().unwrap_or_default(), metric);
            checker.check(
                bound.is_finite(),
                &key,
                &[],
                "is out of range; allowed: a finite bound",
            );
        }
    }

    fn list(&self, key: Key, keys: &mut Vec<Key>) {
        list("", "<, <=, > or >= and a number", key, keys);
    }
}
