//! The syntax of `--slo`, which `slo` in a file accepts too: limits on the error rate, the latency and the
//! downtime.

use std::str::FromStr;

use sim_core::metrics::MetricId;
use sim_core::settings::prelude::OFF;
use sim_core::settings::{Value, join};
use sim_core::util::statistics::Direction;

use super::leaves::canonical_text;
use super::metric_hints::suggest_metrics;
use super::{Comparison, Expectation, InvalidBound, StatedSlo};

/// `--slo` rejects a limit on the error rate that is this high or higher. A user who types 99.9%
/// probably means the success rate.
const MAX_SLO_ERROR_RATE: f64 = 0.5;
const EXPECTED: &str = "expected limits such as 0.1%, errors=0.1%,p99=500ms or errors=500,downtime=5s; \
    `lbsim list metrics` has the other names";

/// The parsed value of `--slo`: pairs of a metric name and a limit, such as `<= 500ms`. The limits
/// use the syntax of a scenario's `[slo]` table.
#[derive(Clone, Debug, PartialEq)]
pub struct Slo(Vec<(String, String)>);

impl Slo {
    /// Returns the name of each metric with its limit, such as `<= 500ms`.
    pub fn bounds(&self) -> &[(String, String)] {
        &self.0
    }

    /// Adds these limits to `slo`, the SLO of saved results. A new limit replaces an existing limit
    /// on the same metric.
    pub fn extend(&self, slo: &mut StatedSlo) {
        for (metric, bound) in &self.0 {
            slo.set(Expectation::parse(metric, bound).expect("the limit was checked"));
        }
    }
}

impl FromStr for Slo {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut limits: Vec<(String, String)> = Vec::new();
        for part in text.split(',') {
            let (name, limit) = match part.find(['<', '>', '=']) {
                Some(index) => part.split_at(index),
                None if part.trim().ends_with('%') => ("errors", part),
                None if part.trim().parse::<u64>().is_ok() => {
                    let number = part.trim();
                    return Err(format!(
                        "write {number}% for an error rate, or errors={number} for a number of errors"
                    ));
                }
                None => return Err(EXPECTED.to_owned()),
            };
            let limit = limit.strip_prefix('=').unwrap_or(limit);
            let limit = parse_limit(name.trim(), limit.trim())?;
            if limits.iter().any(|(metric, _)| *metric == limit.0) {
                return Err(format!("{} has two limits", name.trim()));
            }
            limits.push(limit);
        }
        Ok(Self(limits))
    }
}

/// Expands `slo = "errors=1%,p99=1s"` in the file `root` to a table, and adds the comparison to a limit such as
/// `slo.p99 = "1s"`. An invalid value stays as it is, and reading it reports the error.
pub(super) fn expand_slo(root: &mut Value) {
    let Some(slo) = root.at_mut("slo") else {
        return;
    };

    if let Some(Ok(Slo(limits))) = slo.as_str().map(str::parse) {
        slo.value = Value::table(limits);
        slo.locate_built_in_parts();
    } else {
        add_comparisons("", slo);
    }
}

/// Adds the missing comparison to each limit in `value`, which has the dotted `name` in the table `slo`. TOML reads
/// a name such as `p99.9` as nested tables.
fn add_comparisons(name: &str, value: &mut Value) {
    if let Value::Table(entries) = value {
        for entry in entries {
            add_comparisons(&join(name, &entry.key), &mut entry.node);
        }
    } else if let Ok((_, bound)) = parse_limit(name, &canonical_text(value)) {
        *value = bound.into();
    }
}

/// Converts one part of `--slo`, such as `p99=0.5s`, to the metric's full name and a comparison,
/// such as `<= 0.5s`.
///
/// The part can also have the form that lbsim prints, such as `mean latency <= 40 ms`. Without such a
/// comparison, the limit is a minimum if higher values of the metric are better, and otherwise a maximum.
fn parse_limit(name: &str, limit: &str) -> Result<(String, String), String> {
    let name = &name.trim_end_matches(" latency").replace(' ', "_");
    let value = limit.trim_start_matches(['<', '>', '=', ' ']);
    let Some(id) = MetricId::from_short_name(name) else {
        return Err(match suggest_metrics(name) {
            Some(hint) => format!("unknown metric `{name}`; {hint}"),
            None => EXPECTED.to_owned(),
        });
    };
    let comparison = match id.metric().better {
        Some(Direction::More) => Comparison::AtLeast,
        _ => Comparison::AtMost,
    };
    let text = match limit {
        OFF => OFF.to_owned(),
        _ if limit.starts_with(['<', '>']) => limit.to_owned(),
        _ => format!("{comparison} {limit}"),
    };
    let parsed = Expectation::parse(name, &text)
        .map_err(|InvalidBound { problem, fix }| format!("{name} {text} {problem}; {fix}"))?;
    match parsed.metric_of_all_requests() {
        _ if limit == OFF => {}
        Some(MetricId::ErrorRate) if parsed.bound >= MAX_SLO_ERROR_RATE => {
            return Err(
                "give the allowed error rate: for 99.9% availability, that is 0.1%".to_owned(),
            );
        }
        // Without `%`, the limit is a number of errors. Reject `errors=0.1`, which was probably
        // meant as an error rate.
        Some(MetricId::Errors) if value.parse::<u64>().is_err() => return Err(EXPECTED.to_owned()),
        _ => {}
    }
    Ok((parsed.metric.name.to_owned(), text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_metric_gets_a_suggestion_or_else_the_syntax() {
        let error = |text: &str| text.parse::<Slo>().expect_err(text);
        assert_eq!(
            error("throughput>=5"),
            "unknown metric `throughput`; did you mean `goodput_per_s`?"
        );
        assert_eq!(error("weather=5"), EXPECTED);
    }
}
