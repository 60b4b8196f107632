//! The wording for the estimated capacity.

use lbsim_report::format::facts::Facts;
use lbsim_report::format::number::{multiple, rate};
use lbsim_report::text::services;

use crate::analysis::{AssumedLimit, DrillReport, Estimate, NoEstimate};

/// From this multiple on, the servers are so idle that their known limits say little.
const MIN_REMOTE_MULTIPLE: f64 = 10.0;

/// Returns the row `Estimate`.
pub(super) fn facts(report: &DrillReport) -> Facts {
    let front = &report.baseline().point.scenario;
    let text = match &report.capacity {
        Ok(estimate) => describe(
            estimate,
            front.is_autoscaled(),
            services::describe_limit(front),
        ),
        Err(NoEstimate::NoFixedRate) => String::new(),
        Err(reason) => format!("None. {}", why_no_estimate(*reason)),
    };
    Facts::new().row("Estimate", text)
}

/// Rounds an estimate to two significant digits.
fn two_digits(value: f64) -> f64 {
    let step = 10_f64.powi(value.max(10.0).log10().floor() as i32 - 1);
    (value / step).round() * step
}

fn rounded(factor: f64) -> String {
    // Near 1, the second decimal decides whether the fleet is overloaded.
    let scale = if (0.95..1.05).contains(&factor) {
        100.0
    } else {
        10.0
    };
    multiple((scale * factor).round() / scale)
}

fn describe(estimate: &Estimate, is_autoscaled: bool, limiting_tier: Option<String>) -> String {
    let subject = if is_autoscaled {
        "Without autoscaling, the servers"
    } else {
        "The servers"
    };
    let about = |factor: f64| {
        let per_s = two_digits(factor * estimate.current_per_s);
        format!("about {} ({})", rate(per_s), rounded(factor))
    };
    let mut lines = vec![format!("{subject} saturate at {}.", about(estimate.all_up))];
    lines.extend(limiting_tier.map(|limit| format!("The capacity is limited by {limit}.")));
    let differs = |factor: &f64| rounded(*factor) != rounded(estimate.all_up);
    let one_down = estimate.one_down.filter(differs);
    lines.extend(one_down.map(|factor| format!("With one server down: {}.", about(factor))));
    lines.push(assumption(estimate));
    if estimate.all_up >= MIN_REMOTE_MULTIPLE {
        lines.push("At so much more traffic, another limit is likely.".to_owned());
    }
    lines.join("\n")
}

/// States how `estimate` was computed, and what it assumes.
pub fn assumption(estimate: &Estimate) -> String {
    let limit = match estimate.limit {
        AssumedLimit::Cpu => "CPU is the only limit".to_owned(),
        AssumedLimit::Workers(Some(count)) => {
            format!("a concurrency of {count} per server is the only limit")
        }
        AssumedLimit::Workers(None) => "concurrency is the only limit".to_owned(),
        AssumedLimit::Scenario => "the real system has no limit that the scenario lacks".to_owned(),
    };
    let evenly = if estimate.can_be_uneven {
        ", and that all servers are equally busy"
    } else {
        ""
    };
    if estimate.limit == AssumedLimit::Scenario {
        return format!("This is an estimate. It assumes that {limit}{evenly}.");
    }
    format!(
        "This is an estimate: the mean rate times min(1 / CPU utilization, workers / requests in \
         progress). It assumes that {limit}{evenly}. A shared database, pool or lock can fill much \
         earlier."
    )
}

/// Says why there is no estimate.
pub const fn why_no_estimate(reason: NoEstimate) -> &'static str {
    match reason {
        NoEstimate::LoadAssumed => {
            "The load on the servers rests on an assumed value. An estimate needs the request rate, \
             the service time, and the CPU utilization (--utilization) or the workers (--concurrency)."
        }
        NoEstimate::NoFixedRate => "The request rate is unknown or depends on latency.",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_estimate_of_ten_times_the_traffic_comes_with_a_warning() {
        for (all_up, is_remote) in [(9.9, false), (10.0, true)] {
            let estimate = Estimate {
                current_per_s: 100.0,
                all_up,
                one_down: None,
                limit: AssumedLimit::Cpu,
                can_be_uneven: false,
            };
            let text = describe(&estimate, false, None);
            assert_eq!(text.ends_with("another limit is likely."), is_remote);
        }
    }

    #[test]
    fn an_overload_is_not_rounded_to_full_capacity() {
        assert_eq!([0.97, 2.26].map(rounded), ["0.97x", "2.3x"]);
    }
}
