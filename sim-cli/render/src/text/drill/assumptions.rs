//! The wording for each assumption that a drill can make.

use lbsim_analysis::drill::{Assumption, FAST_FAILOVER_NS, SHORT_DELAY_NS};

use crate::format::number::{count, format_rounded_duration, pluralize};

/// An assumption in words.
pub struct AssumptionText {
    /// What is assumed.
    pub statement: String,
    /// The scenario key that overrides the assumption, unless the statement names it.
    pub key: Option<&'static str>,
    /// The alternative that the drill tries, as a phrase such as `with 200 µs`.
    pub alternative: Option<String>,
}

/// Returns the wording for `assumption`.
pub fn describe(assumption: &Assumption) -> AssumptionText {
    let statement_only = |statement: &str| AssumptionText {
        statement: statement.to_owned(),
        key: None,
        alternative: None,
    };
    match assumption {
        Assumption::Load {
            key,
            value,
            is_service_time,
            ..
        } => AssumptionText {
            statement: format!("`{key}` = {value}"),
            key: None,
            alternative: is_service_time
                .then(|| "with twice the time and twice the slots".to_owned()),
        },
        Assumption::FaultsIgnored => {
            statement_only("the faults of the file are left out here: `[[drill.tests]]` takes them")
        }
        Assumption::CurrentPolicy { name } => AssumptionText {
            statement: format!("today's policy is `{name}`"),
            key: Some("policy"),
            alternative: None,
        },
        Assumption::BurstIgnored => {
            statement_only("the burst of requests in the file is left out here")
        }
        Assumption::TraceAveraged { rate_per_s } => {
            let rate = rate_per_s.map(|rate| format!(", {} a second", count(rate)));
            statement_only(&format!(
                "requests come at random, at the mean rate of the recorded ones{}: at their peak \
                 there are more",
                rate.unwrap_or_default()
            ))
        }
        Assumption::NetworkDelay { round_trip_ns } => AssumptionText {
            statement: format!(
                "a request needs {} to a server and back",
                format_rounded_duration(*round_trip_ns)
            ),
            key: Some("network"),
            alternative: Some(format!(
                "with {}",
                format_rounded_duration(2.0 * SHORT_DELAY_NS as f64)
            )),
        },
        Assumption::BalancerCount { count, alternative } => AssumptionText {
            statement: pluralize((*count).into(), "load balancer"),
            key: Some("nodes.count"),
            alternative: Some(format!("with {alternative}")),
        },
        Assumption::EvenZoneTraffic => AssumptionText {
            statement: "as many requests enter in each zone".to_owned(),
            key: Some("nodes.traffic"),
            alternative: Some("with shares like those of the servers".to_owned()),
        },
        Assumption::FailoverDelay { delay_ns } => AssumptionText {
            statement: format!(
                "who uses a load balancer that dies gets another one after {}",
                format_rounded_duration(*delay_ns as f64)
            ),
            key: Some("nodes.failover_delay"),
            alternative: Some(format!(
                "after {}",
                format_rounded_duration(FAST_FAILOVER_NS as f64)
            )),
        },
    }
}
