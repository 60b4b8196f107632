//! The wording for what a log confirms about the capacity, and for what lbsim only estimates.

use lbsim_render::format::facts::Facts;
use lbsim_render::format::number::{multiple, pluralize, rate};
use lbsim_render::text::services;
use lbsim_study::EvidenceObstacle;
use sim_core::config::Model;

use super::evidence;
use super::format::capitalize;
use crate::analysis::{AssumedLimit, Doubt, Estimate, Forecast, NoEstimate, Unconfirmed};

/// A smaller multiple is shown as 1x, so it counts as no headroom.
const MIN_MULTIPLE: f64 = 1.1;
/// From this multiple on, the servers are so idle that their known limits say little.
const MIN_REMOTE_MULTIPLE: f64 = 10.0;

/// Returns the rows `Current`, `Confirmed`, `Estimate` and `Caution`.
pub(super) fn facts(forecast: &Forecast, front: &Model) -> Facts {
    let estimate = match &forecast.estimate {
        Ok(estimate) => {
            let limit = services::describe_limit(front);
            describe_estimate(forecast, estimate, front.is_autoscaled(), limit)
        }
        Err(NoEstimate::NoFixedRate) => String::new(),
        Err(reason) => format!("None. {}", why_no_estimate(*reason)),
    };
    let has_log = !matches!(forecast.confirmed, Err(Unconfirmed::NoLog));
    Facts::new()
        .rows("Current", describe_current(forecast))
        .rows("Confirmed", has_log.then(|| describe_confirmed(forecast)))
        .row("Estimate", estimate)
        .rows("Caution", forecast.doubt().map(describe_doubt))
}

/// Says what the multiples refer to. It is only needed if the log has a peak.
fn describe_current(forecast: &Forecast) -> Option<String> {
    let (current_per_s, peak_per_s) = forecast.current_per_s.zip(forecast.peak_per_s())?;
    Some(format!(
        "{} on average. The multiples below refer to this rate.\n\
         The busiest period of the log already has {} ({}).",
        rate(current_per_s),
        rate(peak_per_s),
        rounded(peak_per_s / current_per_s),
    ))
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

fn describe_confirmed(forecast: &Forecast) -> String {
    let traffic = forecast.confirmed.ok().map(|confirmed| confirmed.traffic);
    let traffic = traffic.filter(|traffic| traffic.all_up >= MIN_MULTIPLE);
    let Some((traffic, current_per_s)) = traffic.zip(forecast.current_per_s) else {
        let reason =
            why_unconfirmed(forecast).unwrap_or("The log does not rule out a nearby limit.");
        return format!("Nothing beyond the current traffic. {reason}");
    };
    // A lower bound must not be rounded up.
    let at_least = |factor: f64| {
        let per_s = rate((factor * current_per_s).floor());
        format!("{per_s} ({})", multiple((10.0 * factor).floor() / 10.0))
    };
    let one_down = match traffic.one_down {
        None => String::new(),
        Some(factor) if factor >= 1.0 => format!("\nWith one server down: {}.", at_least(factor)),
        Some(factor) => format!(
            "\nWith one server down: {}. The real capacity may be higher, but only a log of a peak \
             or of a load test can confirm that.",
            at_least(factor)
        ),
    };
    format!(
        "A capacity of at least {}, if the log has all requests of these servers.{one_down}",
        at_least(traffic.all_up)
    )
}

/// Says why no traffic is confirmed, or no more than the fleet has served.
pub fn why_unconfirmed(forecast: &Forecast) -> Option<&'static str> {
    Some(match forecast.confirmed {
        Err(Unconfirmed::NoLog) => "Only an access log with response times can confirm more.",
        Err(Unconfirmed::FleetChanged) => "The scenario was changed after the log was imported.",
        Err(Unconfirmed::RateUnknown) => "The request rate is unknown.",
        Ok(confirmed) => match confirmed.obstacle? {
            EvidenceObstacle::TooShort => "The log is too short to confirm more.",
            EvidenceObstacle::HighConcurrency => {
                "With so many requests in flight, a log cannot show a nearby limit."
            }
            EvidenceObstacle::CoarseTimestamps => "The log's timestamps are too coarse.",
            EvidenceObstacle::NoServers => "The log does not name the servers.",
            EvidenceObstacle::Unexplained => {
                "The queueing in this log is no reliable sign of the capacity."
            }
        },
    })
}

fn describe_estimate(
    forecast: &Forecast,
    estimate: &Estimate,
    is_autoscaled: bool,
    limiting_tier: Option<String>,
) -> String {
    let subject = if is_autoscaled {
        "Without autoscaling, the servers"
    } else {
        "The servers"
    };
    let about = |factor: f64| match forecast.current_per_s {
        Some(per_s) => format!(
            "about {} ({})",
            rate(two_digits(factor * per_s)),
            rounded(factor)
        ),
        None => format!("about {}", rounded(factor)),
    };
    let mut lines = vec![format!(
        "{subject} saturate at {}.",
        about(estimate.traffic.all_up)
    )];
    lines.extend(limiting_tier.map(|limit| format!("The capacity is limited by {limit}.")));
    let differs = |factor: &f64| rounded(*factor) != rounded(estimate.traffic.all_up);
    let one_down = estimate.traffic.one_down.filter(differs);
    lines.extend(one_down.map(|factor| format!("With one server down: {}.", about(factor))));
    let blind_spot = if estimate.traffic.all_up >= MIN_REMOTE_MULTIPLE {
        " At so much more traffic, another limit is likely."
    } else if forecast.evidence.is_some() {
        " A log cannot show a pool or lock that fills later."
    } else {
        ""
    };
    lines.push(assumption(estimate) + blind_spot);
    lines.join("\n")
}

/// States the assumption that `estimate` rests on.
pub fn assumption(estimate: &Estimate) -> String {
    let limit = match estimate.limit {
        AssumedLimit::Cpu => "CPU is the only limit".to_owned(),
        AssumedLimit::Workers(Some(count)) => {
            format!("a concurrency of {count} per server is the only limit")
        }
        AssumedLimit::Workers(None) => "concurrency is the only limit".to_owned(),
        AssumedLimit::Study => "the real system has no limit that the scenario lacks".to_owned(),
    };
    let evenly = if estimate.can_be_uneven {
        ", and that all servers are equally busy"
    } else {
        ""
    };
    format!("This assumes that {limit}{evenly}.")
}

/// Says why there is no estimate.
pub fn why_no_estimate(reason: NoEstimate) -> String {
    match reason {
        NoEstimate::LoadAssumed => "The load on the servers rests on an assumed value.".to_owned(),
        NoEstimate::ReplayMismatch => {
            let [problem, help] = evidence::replay_mismatch();
            format!("{}. {}.", capitalize(&problem), capitalize(&help))
        }
        NoEstimate::NoFixedRate => "The request rate is unknown or depends on latency.".to_owned(),
    }
}

/// Says why the estimate may be too high.
pub fn describe_doubt(doubt: Doubt) -> String {
    let sign = match doubt {
        Doubt::Backtest { per_s, servers } => format!(
            "At {} on {}, the fleet did worse than the backtest predicts",
            rate(per_s),
            pluralize(servers.into(), "server")
        ),
        Doubt::Queueing(per_s) => format!("The log suggests a limit below {}", rate(per_s.ceil())),
        Doubt::Unexplained => "The queueing in this log cannot support it".to_owned(),
    };
    format!("The estimate may be too high. {sign}.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::{Confirmed, TrafficMultiple};

    fn confirming(all_up: f64) -> Forecast {
        Forecast {
            current_per_s: Some(100.0),
            confirmed: Ok(Confirmed {
                traffic: TrafficMultiple {
                    all_up,
                    one_down: Some(all_up / 2.0),
                },
                obstacle: None,
            }),
            estimate: Err(NoEstimate::LoadAssumed),
            evidence: None,
        }
    }

    #[test]
    fn a_confirmed_capacity_is_never_rounded_up() {
        let describe = |all_up| describe_confirmed(&confirming(all_up));
        assert_eq!(
            describe(1.999),
            "A capacity of at least 199 req/s (1.9x), if the log has all requests of these servers.\n\
             With one server down: 99 req/s (0.9x). The real capacity may be higher, but only a log \
             of a peak or of a load test can confirm that."
        );
        assert!(describe(2.0).ends_with("With one server down: 100 req/s (1x)."));
        assert!(describe(1.1).contains("(1.1x)"));
        assert!(describe(1.09).starts_with("Nothing beyond the current traffic."));
    }

    #[test]
    fn an_estimate_of_ten_times_the_traffic_comes_with_a_warning() {
        for (all_up, is_remote) in [(9.9, false), (10.0, true)] {
            let estimate = Estimate {
                traffic: TrafficMultiple {
                    all_up,
                    one_down: None,
                },
                limit: AssumedLimit::Cpu,
                can_be_uneven: false,
                doubt: None,
            };
            let text = describe_estimate(&confirming(2.0), &estimate, false, None);
            assert_eq!(text.ends_with("another limit is likely."), is_remote);
        }
    }

    #[test]
    fn an_overload_is_not_rounded_to_full_capacity() {
        assert_eq!([0.97, 2.26].map(rounded), ["0.97x", "2.3x"]);
    }
}
