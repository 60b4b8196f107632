//! The value of the option `--slo`, whose limits are read like those of the table `[slo]`.

use std::str::FromStr;

use sim_core::UserError;
use sim_core::config::short_forms::limits::{SYNTAX, split_limits};
use sim_core::metrics::MetricRef;

use super::assertions::spell_metric;
use super::metric_hints::suggest_metrics;
use super::{Expectation, InvalidBound, StatedSlo, Study};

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

    /// Fails if a limit names a request class that `study` does not have.
    pub fn check_classes(&self, study: &Study) -> Result<(), UserError> {
        for (metric, _) in &self.0 {
            if let Some(class) = MetricRef::parse(metric).and_then(MetricRef::scope)
                && study.first().kind_names().all(|name| name != class)
            {
                return Err(UserError::new(format!(
                    "--slo names `{class}`, which is not a request class of these results"
                )));
            }
        }
        Ok(())
    }
}

impl FromStr for Slo {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut limits: Vec<(String, String)> = Vec::new();
        for (name, limit) in split_limits(text)? {
            let parsed = parse_limit(&name, &limit)?;
            let metric = parsed.metric.name.to_owned();
            if limits.iter().any(|(other, _)| *other == metric) {
                return Err(format!("{name} has two limits"));
            }

            let bound = if parsed.is_off() || limit.starts_with(['<', '>']) {
                limit
            } else {
                format!("{} {limit}", parsed.comparison)
            };
            limits.push((metric, bound));
        }
        Ok(Self(limits))
    }
}

/// Like [`Expectation::parse`], with a message for the command line.
fn parse_limit(name: &str, limit: &str) -> Result<Expectation, String> {
    let spelled = spell_metric(name);
    if MetricRef::parse_short(&spelled).is_none() {
        let metric = spelled.rsplit('.').next().unwrap_or_default();
        return Err(match suggest_metrics(metric) {
            Some(hint) => format!("unknown metric `{metric}`; {hint}"),
            None => SYNTAX.to_owned(),
        });
    }

    let describe = |InvalidBound { problem, fix }| format!("{name} {limit} {problem}; {fix}");
    Expectation::parse(name, limit).map_err(describe)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_availability_limits_the_error_rate() {
        for (text, same) in [
            ("availability=99.9%", "0.1%"),
            ("p99=1s, availability >= 99.95 %", "p99=1s,0.05%"),
            ("availability>99%", "errors<1%"),
            ("availability=100%", "0%"),
            ("search.availability=99%", "search.error_rate=1%"),
        ] {
            let [slo, expected] = [text, same].map(|it| it.parse::<Slo>().expect(it).0);
            assert_eq!(slo, expected, "{text}");
        }
        for limit in ["=99.9", "=50%", "=101%", "<99%", "=99%,errors=1%"] {
            assert!(
                format!("availability{limit}").parse::<Slo>().is_err(),
                "{limit}"
            );
        }
    }

    #[test]
    fn an_unknown_metric_gets_a_suggestion_or_else_the_syntax() {
        let error = |text: &str| text.parse::<Slo>().expect_err(text);
        assert_eq!(
            error("throughput>=5"),
            "unknown metric `throughput`; did you mean `goodput_per_s`?"
        );
        assert_eq!(error("weather=5"), SYNTAX);
    }

    #[test]
    fn a_file_cannot_lose_its_availability_to_its_error_rate() {
        let text = "workload.arrivals.poisson.rate = '50%'
            servers = [{ count = 2, concurrency = 2, service_time = '1ms' }]
            slo = { availability = '99.9%', error_rate = '5%' }";
        let errors = Study::parse(text, &[], &|_| unreachable!()).expect_err("two limits");
        assert_eq!(errors[0].key, "slo.error_rate");
    }

    #[test]
    fn an_availability_is_no_error_rate() {
        for (text, is_valid) in [("49.9%", true), ("50%", false), ("errors<=99.9%", false)] {
            assert_eq!(text.parse::<Slo>().is_ok(), is_valid, "{text}");
        }
    }

    #[test]
    fn the_option_and_both_tables_read_a_limit_alike() {
        const FILE: &str = "workload.arrivals.poisson.rate = '50%'
            servers = [{ count = 2, concurrency = 2, service_time = '1ms' }]
            requests = [{ name = 'search', share = '10%', service_time = '5ms' }]";
        let parse =
            |line: String| Study::parse(&format!("{FILE}\n{line}"), &[], &|_| unreachable!());

        for (name, limit, expected) in [
            ("p99", "600ms", Some(("latency_ms_p99", "<=", 600.0))),
            (
                "search.p99",
                "0.7s",
                Some(("search.latency_ms_p99", "<=", 700.0)),
            ),
            (
                "default.latency_ms_p99",
                "<250",
                Some(("default.latency_ms_p99", "<", 250.0)),
            ),
            (
                "p99 latency of search",
                "1s",
                Some(("search.latency_ms_p99", "<=", 1_000.0)),
            ),
            ("search.errors", "50", Some(("search.errors", "<=", 50.0))),
            (
                "search.errors",
                "25%",
                Some(("search.error_rate", "<=", 0.25)),
            ),
            ("success_rate", "50%", Some(("success_rate", ">=", 0.5))),
            ("search.p99", "700", None),
            ("search.errors", "50%", None),
            ("errors", "0.1", None),
            ("errors", "-1", None),
        ] {
            let from_option = format!("{name}={limit}").parse::<Slo>().ok().map(|option| {
                let mut slo = StatedSlo::default();
                option.extend(&mut slo);
                slo.bounds()[0].clone()
            });
            let in_slo = |line| parse(line).ok().map(|study| study.slo.bounds()[0].clone());
            let in_expect = parse(format!("expect.'{name}' = '{limit}'")).ok();

            for bound in [
                from_option,
                in_slo(format!("slo.'{name}' = '{limit}'")),
                in_slo(format!("slo = '{name}={limit}'")),
                in_expect.map(|study| study.expect[0].clone()),
            ] {
                let actual = bound.map(|it| (it.metric.name, it.comparison.to_string(), it.bound));
                let expected =
                    expected.map(|(metric, sign, bound)| (metric, sign.to_owned(), bound));
                assert_eq!(actual, expected, "{name}={limit}");
            }
        }
    }
}
