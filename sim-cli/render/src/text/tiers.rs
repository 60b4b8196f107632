//! Describes multi-tier systems: the load on each tier, and the tier in which requests fail.

use lbsim_analysis::dependencies::{DependencyLoad, PoolOversubscription};
use lbsim_analysis::diagnosis::tiers::{Tier, TierProblem};
use lbsim_analysis::diagnosis::{Diagnosis, TierDiagnosis};
use sim_core::config::Scenario;
use sim_core::metrics::{MetricId, Point, Results};
use sim_core::settings::toml_tree::format_key as quote_key;
use sim_core::util::statistics::Interval;

use super::diagnosis;
use crate::format::{self, join_truncated, number};

/// The metrics in the table of tiers.
const TABLE_METRICS: [MetricId; 3] = [
    MetricId::SuccessRate,
    MetricId::LatencyMsP99,
    MetricId::Utilization,
];

/// Describes the expected load on each dependency. Each gets one line, and a second one if its
/// callers' pools are too large.
pub(super) fn describe_loads(front: &Scenario) -> Vec<String> {
    let mut lines = Vec::new();
    for load in DependencyLoad::all(front) {
        lines.push(describe_load(&load));
        if let Some(pools) = &load.oversubscription {
            lines.push(format!("  warning: {}", describe_oversubscription(pools)));
        }
    }
    lines
}

fn describe_load(load: &DependencyLoad) -> String {
    let DependencyLoad {
        name,
        concurrency,
        calls_per_s,
        max_amplification,
        ..
    } = load;
    let utilization = |amplification: f64| {
        let percent = 100.0 * amplification * calls_per_s / load.capacity_per_s;
        let overload = if percent >= 100.0 { " (overload)" } else { "" };
        format!("{percent:.0} % of the capacity{overload}")
    };
    let servers = number::pluralize(load.servers.into(), "server");
    let normal = utilization(1.0);
    let line =
        format!("{name}: {servers} with {concurrency} slots, {calls_per_s:.0} calls/s, {normal}");
    if *max_amplification > 1.0 {
        let amplified = utilization(*max_amplification);
        format!("{line}; if it answers errors, {max_amplification:.0} times as many: {amplified}")
    } else {
        line
    }
}

fn describe_oversubscription(pools: &PoolOversubscription) -> String {
    let PoolOversubscription {
        max_open,
        accepted,
        safe_pool_size,
        ..
    } = pools;
    let prefix = |dependency: &str| format!("dependency.{}.", quote_key(dependency));
    let caller = pools.caller.as_deref().map(prefix).unwrap_or_default();
    let limit_keys: Vec<String> = (pools.caller_groups.iter())
        .map(|group| format!("{caller}servers.{group}.calls.limit"))
        .collect();
    format!(
        "its callers may open {max_open} connections together, and it accepts {accepted}. It \
         refuses the others: lower {} to {safe_pool_size}, or raise {}servers.0.backlog \
         (`max_connections`). Then requests wait instead, and `lbsim drill --against` shows what \
         that costs",
        join_truncated(&limit_keys),
        prefix(&pools.dependency),
    )
}

/// Describes the faults of all tiers. Those of a dependency start with its name.
pub(super) fn describe_faults(front: &Scenario) -> Vec<String> {
    let mut lines = front.describe_faults();
    for dependency in &front.dependencies {
        let faults = dependency.scenario.describe_faults().into_iter();
        lines.extend(faults.map(|fault| format!("{}: {fault}", dependency.name)));
    }
    lines
}

/// Explains why a policy performs badly and what helps, naming the failing tier if there are
/// several. Returns `None` if the policy performs well.
pub fn explain(point: &Point) -> Option<String> {
    match TierDiagnosis::for_point(point) {
        Some(diagnosis) => Some(describe(&diagnosis)),
        None => Diagnosis::for_point(point)
            .as_ref()
            .map(diagnosis::describe),
    }
}

/// Describes where a multi-tier system fails and what helps.
pub(super) fn describe(diagnosis: &TierDiagnosis) -> String {
    format!(
        "it breaks in `{}`: {}",
        diagnosis.tier,
        describe_problem(&diagnosis.problem)
    )
}

fn describe_problem(problem: &TierProblem) -> String {
    match problem {
        TierProblem::PoolExhausted { dependency, limit } => format!(
            "its servers have {limit} calls to `{dependency}` under way at most, and others fail \
             at once: a higher `calls.limit` helps, or `when_full = \"wait\"`"
        ),
        TierProblem::LostSidecar { caller } => format!(
            "each server of `{caller}` has a load balancer of its own, and answers errors while \
             that is gone: a retry on another server helps"
        ),
        TierProblem::RetryStorm {
            amplification,
            retrying_tiers,
            is_front,
        } => {
            let names: Vec<String> = retrying_tiers
                .iter()
                .map(|name| format!("`{name}`"))
                .collect();
            let (verb, advice) = match names.len() {
                1 if *is_front => (
                    "retries",
                    "a retry budget, or fewer retries of clients, limit that",
                ),
                1 => ("retries", "a retry budget limits that"),
                _ => (
                    "retry",
                    "retries in one of them alone, or a retry budget, limit that",
                ),
            };
            format!(
                "its servers get {amplification:.1} times the requests, since {} {verb}: {advice}",
                join_truncated(&names)
            )
        }
        TierProblem::TimeoutInversion {
            timeout_ns,
            dependency,
        } => format!(
            "it gives up after {}, before `{dependency}` has the answer of another server: wait \
             longer here, or less there",
            number::duration(*timeout_ns)
        ),
        TierProblem::SlowDependency {
            timeout_ns,
            dependency,
            p99_ns,
        } => format!(
            "it gives up after {}, and `{dependency}` needs {} for one answer in a hundred",
            number::duration(*timeout_ns),
            number::format_rounded_duration(*p99_ns)
        ),
        TierProblem::BlockedOnDependency {
            dependency,
            wait_ns,
        } => format!(
            "its servers are full of requests that wait for `{dependency}`, {} on the mean: more \
             of them ask it for even more at once",
            number::format_rounded_duration(*wait_ns)
        ),
        TierProblem::PoolOversubscribed(pools) => describe_oversubscription(pools),
        TierProblem::Local(diagnosis) => diagnosis::describe(diagnosis),
    }
}

/// Formats one table per policy, with one row per tier. Returns an empty string if there are no
/// dependencies.
pub(super) fn tables(results: &Results) -> String {
    let mut text = String::new();
    for point in &results.points {
        let tiers = Tier::all(point);
        if tiers.is_empty() {
            continue;
        }
        let mut table = format::table(tiers.iter().map(table_row), 1..usize::MAX);
        let header = [&*point.policy, "attempts a request"].into_iter();
        table.set_header(header.chain(TABLE_METRICS.map(MetricId::name)));
        text.extend(["\n", &table.trim_fmt(), "\n"]);
    }
    text
}

fn table_row(tier: &Tier) -> Vec<String> {
    let mut row = vec![
        tier.name.clone(),
        format!("{:.2}", tier.attempts_per_request),
    ];
    row.extend(TABLE_METRICS.map(|id| {
        let mean = tier.point.estimate(id).map(|estimate| Interval {
            half_width: None,
            ..estimate
        });
        number::estimate_or_dash(mean, id.metric().unit)
    }));
    row
}
