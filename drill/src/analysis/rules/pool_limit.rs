//! The rule `pool-limit`.

use lbsim_import::Mechanism;
use lbsim_report::analysis::dependencies::is_proxy;
use lbsim_runner::study::assign;
use sim_core::config::{CallEntry, Edge, Model, WhenBusy};

use super::rule::{Case, ManualChange, Proposal, Rule};
use super::tier::Tier;

/// A new limit leaves room for this multiple of the traffic, as in a spike or after the loss of
/// half of the calling servers.
const TRAFFIC_MARGIN: f64 = 2.0;
/// The fraction of the calls that may find the pool full with that traffic.
const MAX_BLOCKED_SHARE: f64 = 1e-3;

pub const RULE: Rule = Rule {
    id: "pool-limit",
    summary: "Keep one dependency from occupying every worker",
    kind: "A decision.",
    cases: &[UNLIMITED],
    edits: &[(
        "Dependencies",
        "`limit` and `when_full = \"fail\"` in `calls`. The limit rejects at most 0.1% of the calls \
         at twice the traffic. An existing limit that is at least as high stays. They stand for the \
         pool of each calling server.",
    )],
    question: "Does each server make fewer concurrent calls than that at your peak traffic?",
    known_problems: &["A burst that only made calls wait now makes them fail."],
    source: "Bulkheads in M. Nygard, *Release It!*, chapter 5; the Erlang B formula",
    needs_gain: true,
    mechanism: Mechanism::Limits,
    check,
};

const UNLIMITED: Case = Case {
    condition: "Every worker of an application can wait for the same dependency. The load is not \
                assumed.",
    remedy: "Rejects the calls that exceed a limit, so that other requests still get a worker.",
    evidence: &["slow", "server-hang", "stall"],
    price: &["spike-2x"],
};

fn check(tier: &Tier<'_>) -> Option<Proposal> {
    let front = tier.front;
    if !front.load_assumptions().is_empty() {
        return None;
    }
    let callee = tier.name();
    let mut manual = ManualChange {
        location: format!("in the entries of `calls` for `{callee}` (the pool of each server)"),
        ..ManualChange::default()
    };
    for edge in front.edges() {
        // The limits of a proxy are in its own configuration.
        if edge.callee != tier.number || is_proxy(front.service(edge.caller)) {
            continue;
        }
        let Some(limit) = find_limit(front, &edge) else {
            continue;
        };
        let caller = front.service_name(edge.caller);
        let line = format!("limit = {limit}, when_full = \"fail\"  # in `{caller}`");
        manual.lines.push(line);
        for CallEntry { key, .. } in &edge.entries {
            manual.overrides.extend([
                assign(format!("{key}.limit"), limit),
                assign(format!("{key}.when_full"), "fail"),
            ]);
        }
    }
    if manual.lines.is_empty() {
        return None;
    }
    let cause = format!("Requests that wait for `{callee}` can occupy every worker of a caller.");
    Some(Proposal {
        manual: Some(manual),
        ..Proposal::new(&UNLIMITED, cause)
    })
}

/// Returns the limit at which the calls on `edge` should fail. Returns `None` if they already fail
/// at a limit, or if the traffic needs more calls than the workers or the pool allow.
fn find_limit(front: &Model, edge: &Edge) -> Option<u32> {
    let caller = front.service(edge.caller);
    let configs = || edge.entries.iter().map(|entry| &entry.config);
    let burst = width(edge).saturating_mul(fan_out(front, edge.caller));
    // Only some groups may make the calls, but all servers get the same traffic.
    let per_server_per_s = caller.arrivals_per_s() / f64::from(caller.configured_count().max(1));
    let waits_s = configs().map(|it| it.mean_calls() * it.latency_ns / 1e9);
    let in_flight = per_server_per_s * waits_s.fold(0.0, f64::max);
    let needed = pool_size(TRAFFIC_MARGIN * in_flight / f64::from(burst)).saturating_mul(burst);

    // A stated limit may allow for load that the scenario lacks.
    let limit = configs().filter_map(|it| it.limit).max().unwrap_or(needed);
    let groups = edge.entries.iter().filter_map(|entry| entry.group);
    let workers = groups.map(|group| caller.servers[group].concurrency).min();
    let most_calls = workers.unwrap_or(u32::MAX).saturating_mul(width(edge));
    let fails_already = configs().all(|it| it.limit.is_some() && it.when_full == WhenBusy::Fail);
    (!fails_already && (needed..most_calls).contains(&limit)).then_some(limit)
}

/// Returns the most calls that one request starts at once on `edge`.
fn width(edge: &Edge) -> u32 {
    let parallel = edge.entries.iter().filter(|entry| entry.config.parallel);
    parallel
        .map(|entry| entry.config.each.ceil() as u32)
        .sum::<u32>()
        .max(1)
}

/// Returns the most requests that one client request causes at once in `tier`.
fn fan_out(front: &Model, tier: usize) -> u32 {
    let mut fan_outs = vec![1_u32; front.service_count()];
    let edges = front.edges();
    for callee in 1..=tier {
        let incoming = edges.iter().filter(|edge| edge.callee == callee);
        let bursts = incoming.map(|edge| fan_outs[edge.caller].saturating_mul(width(edge)));
        // Several callers can be at work for the same request.
        fan_outs[callee] = bursts.fold(0, u32::saturating_add);
    }
    fan_outs[tier]
}

/// Returns the smallest pool that is full for at most [`MAX_BLOCKED_SHARE`] of the calls, by the
/// Erlang B formula. `load` is the mean number of calls in flight without a limit.
fn pool_size(load: f64) -> u32 {
    let (mut size, mut blocked_share) = (0, 1.0);
    while blocked_share > MAX_BLOCKED_SHARE {
        size += 1;
        blocked_share = load * blocked_share / (f64::from(size) + load * blocked_share);
    }
    size
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::fixtures::{SHOP, with_scenario};

    /// Returns the limit for the calls to `callee` from the last of its callers.
    fn needed_limit(toml: &str, callee: &str) -> Option<u32> {
        let front = with_scenario(toml, |target| target.builder.base.clone());
        let edge = front
            .edges()
            .into_iter()
            .rfind(|it| front.service_name(it.callee) == callee)?;
        find_limit(&front, &edge)
    }

    #[test]
    fn a_limit_has_room_for_the_parallel_calls_of_earlier_tiers() {
        let parallel = SHOP.replace("each = 2", "each = 40, parallel = true");
        assert!(needed_limit(SHOP, "db") < Some(40));
        assert!(needed_limit(&parallel, "db") >= Some(40));
    }

    #[test]
    fn a_limit_follows_the_load_of_the_servers_that_make_the_calls() {
        let others = "count = 3\nconcurrency = 32\nservice_time.constant.mean = '10ms'\n\
                      [[dependency.app.servers]]\ncount = 1";
        let one_caller = SHOP.replace("count = 4", others);
        assert_eq!(needed_limit(&one_caller, "ads"), Some(14));
    }

    #[test]
    fn a_stated_limit_stays() {
        let stated = SHOP.replace("optional = true", "limit = 31");
        assert_eq!(needed_limit(&stated, "ads"), Some(31));
        let too_low = SHOP.replace("optional = true", "limit = 13");
        assert_eq!(needed_limit(&too_low, "ads"), None);
    }

    /// Erlang B tables give 0.76 erlangs for 5 lines, and 9.41 for 20, at 0.1% blocking.
    #[test]
    fn pool_sizes_agree_with_erlang_b_tables() {
        assert_eq!(
            [0.0, 0.76, 0.77, 9.41, 9.42].map(pool_size),
            [1, 5, 6, 20, 21]
        );
    }
}
