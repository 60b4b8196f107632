//! Classifies the scenario keys by what they describe, which determines what an experiment of `--why` may
//! do with a key.
//!
//! A new scenario key needs an entry here in only two cases: if an operator cannot tune the key
//! ([`ROLES`]), or if the key is a limit that may be too high ([`LIMITS`]).

use sim_core::settings::path_covers;

/// What a scenario key describes, which determines whether an experiment may remove the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Something that an operator can tune, such as a timeout.
    Setting,
    /// Something that happens to the system, such as a fault or packet loss.
    Condition,
    /// A property of the work itself, such as cache misses. Unlike a `Condition`, it is kept when
    /// `--why` measures the latency on idle servers.
    Work,
    /// A basic fact about the system or the measurement, such as the number of servers or the seed.
    /// Such a key is not reset to its default.
    Fixed,
}

/// The role of each key that an operator cannot tune. The longest matching prefix wins, and a key
/// without a match is a [`Role::Setting`].
const ROLES: [(Role, &[&str]); 3] = [
    (
        Role::Fixed,
        &[
            "name",
            "duration",
            "warmup",
            "cooldown",
            "lead_in",
            "seed",
            "replications",
            "expect",
            "slo",
            "engine",
            "policy",
            "network",
            "balancers.count",
            "balancers.cpu",
            "servers.N.name",
            "servers.N.count",
            "servers.N.concurrency",
            "servers.N.cores",
            "servers.N.cpu_time",
            "servers.N.service_time",
            "servers.N.speed",
            "workload.arrivals",
            "workload.keys",
            "workload.sessions",
            "workload.fixed_service",
            "workload.idempotent",
        ],
    ),
    (Role::Work, &["requests", "servers.N.cache"]),
    (
        Role::Condition,
        &[
            "faults",
            "balancers.traffic",
            "balancers.shift",
            "heartbeat.loss",
            "gossip.loss",
            "membership.loss",
            "servers.N.antagonist",
            "servers.N.cold_start",
            "servers.N.pauses",
            "servers.N.slowdown",
            "servers.N.crash",
            "servers.N.handshake",
        ],
    ),
];

/// The limits for which an experiment also tries a lower value. A limit that is too high lets
/// requests pile up after their clients have stopped waiting.
pub(super) const LIMITS: &[&str] = &[
    "clients.timeout",
    "timeouts.request",
    "timeouts.attempt",
    "max_requests",
    "max_connections",
    "max_pending",
    "servers.N.limit",
    "servers.N.shed.queue_timeout",
    "servers.N.backlog",
];
/// The keys in a `[policy.NAME]` table that define the algorithm: `of` names the policy that the
/// table configures, and the other two define a scoring expression. No experiment removes them.
pub(super) const IDENTITY_KEYS: [&str; 3] = ["of", "lowest", "constants"];
/// The keys in the policy table of a real proxy that select its version and its base configuration.
/// No experiment removes these keys.
pub(super) const VARIANT_KEYS: [&str; 2] = ["plain", "version"];

fn roles() -> impl Iterator<Item = (Role, &'static str)> {
    let lists = ROLES.into_iter();
    lists.flat_map(|(role, paths)| paths.iter().map(move |&path| (role, path)))
}

/// Returns the role of the key whose declared path is `declared`, such as `servers.N.backlog`.
pub(super) fn role_of(declared: &str) -> Role {
    let covering = roles().filter(|(_, path)| path_covers(path, declared));
    let longest = covering.max_by_key(|(_, path)| path.len());
    longest.map_or(Role::Setting, |(role, _)| role)
}

/// Returns whether the run on idle servers needs the key `declared`, or some key in the table of that name.
pub(super) fn is_needed_when_idle(declared: &str) -> bool {
    let is_needed = |role| matches!(role, Role::Fixed | Role::Work);
    let mut below = roles().filter(|(_, other)| path_covers(declared, other));
    // Without their priority, backup servers would get requests.
    is_needed(role_of(declared))
        || declared == "servers.N.priority"
        || below.any(|(role, _)| is_needed(role))
}

#[cfg(test)]
mod tests {
    use lbsim_runner::study::is_declared;
    use sim_core::settings::join;

    use super::*;

    /// If a scenario key were renamed, the lists in this file would silently stop matching it.
    #[test]
    fn all_listed_keys_are_declared() {
        let paths = roles().map(|(_, path)| path).chain(LIMITS.iter().copied());
        let policy_keys = IDENTITY_KEYS.iter().chain(&VARIANT_KEYS);
        let in_tables = policy_keys.map(|key| join("policy.any", key));
        let mut undeclared: Vec<String> = paths.map(str::to_owned).chain(in_tables).collect();
        undeclared.retain(|path| !is_declared(path));
        assert!(undeclared.is_empty(), "{undeclared:?}");
    }
}
