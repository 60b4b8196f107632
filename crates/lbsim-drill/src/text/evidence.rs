//! Compares simulated with logged latencies: the replay and the backtest of an imported log.

use lbsim_import::LATENCY_TOLERANCE;
use lbsim_render::format::facts::Facts;
use lbsim_render::format::number::{format_rounded_duration, percentage, pluralize, rate};
use lbsim_study::{Evidence, LatencySummary, LoggedPeriod};
use sim_core::util::time::Nanos;

use crate::analysis::is_underestimated;

/// Returns the rows `Replay` and `Backtest`.
pub fn facts(evidence: &Evidence) -> Facts {
    Facts::new()
        .rows("Replay", evidence.replay.as_ref().map(describe_replay))
        .rows("Backtest", describe_backtest(evidence))
}

/// Returns the problem and the help for a replay that does not match its log.
pub fn replay_mismatch() -> [String; 2] {
    let tolerance = percentage(LATENCY_TOLERANCE);
    [
        format!(
            "the replay differs from the log by more than {tolerance}, so lbsim cannot forecast the capacity"
        ),
        "check --concurrency and --utilization, or import a log without an incident".to_owned(),
    ]
}

fn describe_replay(replay: &LoggedPeriod) -> String {
    format!("Mean / p99: simulated {}", compare(replay))
}

fn describe_backtest(evidence: &Evidence) -> Vec<String> {
    let Some((fitted, predicted)) = evidence.backtest.split_first() else {
        return Vec::new();
    };
    let rows = predicted.iter().map(|period| {
        let servers = if period.servers == fitted.servers {
            String::new()
        } else {
            format!(" on {}", pluralize(period.servers.into(), "server"))
        };
        format!(
            "{}{servers}: predicted {}",
            rate(period.per_s),
            compare(period)
        )
    });
    let heading = format!(
        "{} Mean / p99 in the others:",
        describe_fit(evidence, fitted)
    );
    std::iter::once(heading).chain(rows).collect()
}

/// Says on which period the backtest was fitted.
pub fn describe_fit(evidence: &Evidence, fitted: &LoggedPeriod) -> String {
    let unlimited = if evidence.is_backtest_unlimited {
        ", which shows no limit"
    } else {
        ""
    };
    format!(
        "Fitted on a period with {} and {}{unlimited}.",
        rate(fitted.per_s),
        pluralize(fitted.servers.into(), "server")
    )
}

/// Formats the simulated and the logged latencies: `99 ms / 339 ms, logged 100 ms / 340 ms`.
fn compare(period: &LoggedPeriod) -> String {
    let [simulated, logged] =
        [period.simulated, period.logged].map(|LatencySummary { mean_ns, p99_ns }| {
            let [mean, p99] = [mean_ns, p99_ns].map(|ns| format_rounded_duration(ns as f64));
            format!("{mean} / {p99}")
        });
    let is_close = |of: fn(LatencySummary) -> Nanos| {
        (of(period.simulated) as f64 / of(period.logged) as f64 - 1.0).abs() <= LATENCY_TOLERANCE
    };
    let verdict = match (period.matches, is_underestimated(period)) {
        (true, _) => "",
        // The latencies are those of the successful requests.
        _ if is_close(|it| it.mean_ns) && is_close(|it| it.p99_ns) => " (but many requests failed)",
        (false, true) => " (underestimated)",
        (false, false) => " (overestimated)",
    };
    format!("{simulated}, logged {logged}{verdict}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mismatch_names_its_direction_or_the_errors() {
        let latency = |ms: Nanos| LatencySummary {
            mean_ns: ms * 1_000_000,
            p99_ns: 900_000_000,
        };
        for (simulated_ms, ending) in [
            (84, "(underestimated)"),
            (114, "(but many requests failed)"),
            (116, "(overestimated)"),
        ] {
            let period = LoggedPeriod {
                logged: latency(100),
                simulated: latency(simulated_ms),
                matches: false,
                ..LoggedPeriod::default()
            };
            assert!(compare(&period).ends_with(ending), "{simulated_ms}");
        }
    }
}
