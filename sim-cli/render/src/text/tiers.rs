//! Describes multi-tier systems: the load on each tier, and the tier in which requests fail.

use lbsim_analysis::dependencies::{DependencyLoad, PoolOversubscription};
use lbsim_analysis::diagnosis::tiers::{Tier, TierProblem};
use lbsim_analysis::diagnosis::{Diagnosis, TierDiagnosis};
use sim_core::config::Scenario;
use sim_core::metrics::{MetricId, Point, Results};
use sim_core::settings::toml_tree::format_key as quote_key;

use super::diagnosis::{self, Explanation};
use crate::format::number::{self, count, group_digits, percentage, pluralize};
use crate::format::table::Table;
use crate::format::{join_truncated, join_with_and, metrics};

/// The metrics in the table of tiers.
const TABLE_METRICS: [MetricId; 3] = [
    MetricId::LatencyMsP99,
    MetricId::ErrorRate,
    MetricId::Utilization,
];

/// Describes the expected load on each dependency, and warns of connection pools that are too
/// large.
pub(super) fn describe_loads(front: &Scenario) -> Vec<String> {
    let mut lines = Vec::new();
    for load in DependencyLoad::all(front) {
        let DependencyLoad {
            name,
            calls_per_s,
            max_amplification,
            ..
        } = &load;
        let utilization = |amplification: f64| {
            let share = amplification * calls_per_s / load.capacity_per_s;
            let overload = if share >= 1.0 { ", overloaded" } else { "" };
            format!("{} of capacity{overload}", percentage(share))
        };
        lines.push(format!(
            "{name}: {}, total concurrency {}, {} calls/s ({})",
            pluralize(load.servers.into(), "server"),
            group_digits(load.concurrency),
            count(*calls_per_s),
            utilization(1.0)
        ));
        if *max_amplification > 1.0 {
            lines.push(format!(
                "  If it returns errors, retries raise its load up to {max_amplification:.0}x ({}).",
                utilization(*max_amplification)
            ));
        }
        if let Some(pools) = &load.oversubscription {
            lines.push(format!("  Warning: {}", explain_oversubscription(pools)));
        }
    }
    lines
}

fn explain_oversubscription(pools: &PoolOversubscription) -> Explanation {
    let PoolOversubscription {
        dependency,
        max_open,
        accepted,
        safe_pool_size,
        ..
    } = pools;
    let prefix = |dependency: &str| format!("dependency.{}.", quote_key(dependency));
    let caller = pools.caller.as_deref().map(prefix).unwrap_or_default();
    let limit_keys: Vec<String> = (pools.caller_groups.iter())
        .map(|group| format!("`{caller}servers.{group}.calls.limit`"))
        .collect();
    Explanation::new(
        format!(
            "The callers of `{dependency}` can open {max_open} connections in total, but it \
             accepts only {accepted} and refuses the rest."
        ),
        format!(
            "Lower {} to {safe_pool_size}, or raise `{}servers.0.backlog` (the dependency's \
             `max_connections`). Requests then wait instead; `lbsim drill --against` shows the \
             effect.",
            join_truncated(&limit_keys),
            prefix(dependency),
        ),
    )
}

/// Describes the faults of all tiers. Those of a dependency start with its name.
pub(super) fn describe_faults(front: &Scenario) -> Vec<String> {
    let mut lines = front.describe_faults();
    for dependency in &front.dependencies {
        let faults = dependency.scenario.describe_faults().into_iter();
        lines.extend(faults.map(|fault| format!("[{}] {fault}", dependency.name)));
    }
    lines
}

/// Explains why a policy performs badly and what helps, naming the failing tier if there are
/// several. Returns `None` if the policy performs well.
pub fn explanation(point: &Point) -> Option<Explanation> {
    match TierDiagnosis::for_point(point) {
        Some(diagnosis) => Some(explain_tier(&diagnosis)),
        None => Diagnosis::for_point(point).as_ref().map(diagnosis::explain),
    }
}

/// Explains where a multi-tier system fails and what helps.
pub(super) fn explain_tier(diagnosis: &TierDiagnosis) -> Explanation {
    let Explanation { cause, remedy } = explain_problem(&diagnosis.problem);
    Explanation {
        cause: format!("The problem is in the tier `{}`. {cause}", diagnosis.tier),
        remedy,
    }
}

fn explain_problem(problem: &TierProblem) -> Explanation {
    match problem {
        TierProblem::PoolExhausted { dependency, limit } => Explanation::new(
            format!(
                "Each of its servers allows {} to `{dependency}`, and further calls fail \
                 immediately.",
                pluralize((*limit).into(), "concurrent call")
            ),
            "Raise `calls.limit`, or set `calls.when_full = \"wait\"`.",
        ),
        TierProblem::LostSidecar { caller } => Explanation::new(
            format!(
                "Each server of `{caller}` has its own load balancer (a sidecar), and returns \
                 errors while that is down."
            ),
            format!("Retry the request on another server of `{caller}`."),
        ),
        TierProblem::RetryStorm {
            amplification,
            retrying_tiers,
            is_front,
        } => {
            let names = retrying_tiers.iter().map(|name| format!("`{name}`"));
            let names: Vec<String> = names.collect();
            let remedy = match names.len() {
                1 if *is_front => "Set a retry budget, or let clients retry less often.",
                1 => "Set a retry budget.",
                _ => "Retry in only one tier, or set a retry budget.",
            };
            let names = join_with_and(&names);
            let cause = format!("Retries in {names} multiply its load by {amplification:.1}.");
            Explanation::new(cause, remedy)
        }
        TierProblem::TimeoutInversion {
            timeout_ns,
            dependency,
        } => Explanation::new(
            format!(
                "It times out after {}, before `{dependency}` can complete a retry on another \
                 server.",
                number::duration(*timeout_ns)
            ),
            format!("Raise the timeout of this tier, or lower that of `{dependency}`."),
        ),
        TierProblem::SlowDependency {
            timeout_ns,
            dependency,
            p99_ns,
        } => Explanation::without_remedy(format!(
            "It times out after {}, but the p99 latency of `{dependency}` is {}.",
            number::duration(*timeout_ns),
            number::format_rounded_duration(*p99_ns)
        )),
        TierProblem::BlockedOnDependency {
            dependency,
            wait_ns,
        } => Explanation::without_remedy(format!(
            "Its servers are full of requests that wait for `{dependency}`, for {} on average. \
             Adding servers to this tier would only put more load on `{dependency}`.",
            number::format_rounded_duration(*wait_ns)
        )),
        TierProblem::PoolOversubscribed(pools) => explain_oversubscription(pools),
        TierProblem::Local(diagnosis) => diagnosis::explain(diagnosis),
    }
}

/// Builds a table with one row per policy and tier. Returns `None` if there are no dependencies.
pub(super) fn table(results: &Results) -> Option<Table> {
    let has_one_policy = results.points.len() == 1;
    let mut rows = Vec::new();
    for point in &results.points {
        for (index, tier) in Tier::all(point).iter().enumerate() {
            let has_label = index == 0 && !has_one_policy;
            let mut row = vec![
                if has_label { &point.policy } else { "" }.to_owned(),
                tier.name.clone(),
                format!("{:.2}", tier.attempts_per_request),
            ];
            row.extend(TABLE_METRICS.map(|id| metrics::mean_cell(&tier.point, id.metric())));
            rows.push(row);
        }
    }
    let policy = if has_one_policy { "" } else { "POLICY" };
    let header = [policy, "TIER", "ATTEMPTS PER REQUEST"].map(str::to_owned);
    let header = (header.into_iter()).chain(TABLE_METRICS.map(|id| metrics::header(id.metric())));
    (!rows.is_empty()).then(|| Table::new(header).numbers(2..).rows(rows))
}
