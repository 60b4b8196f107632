//! Recognizes health checks that ask for the role of a server, as for Patroni, Redis or Vault.
//!
//! Only the leader passes such a check, or only the replicas. The other servers get no requests,
//! although they are healthy.

use super::{Directive, Upstream};
use crate::{Diagnostic, DiagnosticKind, Location};

/// The directives whose arguments are the path of a health check, or the text that it expects.
const CHECK_DIRECTIVES: [&str; 16] = [
    "health_check uri",
    "cluster.health_checks.http_health_check.path",
    "cluster.health_checks.http_health_check.receive.text",
    "cluster.health_checks.tcp_health_check.receive.text",
    "cluster.health_checks.grpc_health_check.service_name",
    "health_uri",
    "health_path",
    "health_body",
    "service.load_balancer.health_check.path",
    "healthcheck-path",
    "check-http",
    "containers.readiness_probe.http_get.path",
    "containers.readiness_probe.grpc.service",
    "BackendTrafficPolicy.spec.health_check.active.http.path",
    "BackendTrafficPolicy.spec.health_check.active.http.expected_response.text",
    "BackendTrafficPolicy.spec.health_check.active.grpc.service",
];
/// The words that name the only server that takes writes. Sources: Patroni's REST API, Redis's
/// `INFO replication`, MongoDB's `hello`, and the `isActive` endpoint of Hadoop.
const LEADER_WORDS: [&str; 10] = [
    "primary",
    "master",
    "leader",
    "ismaster",
    "isleader",
    "isprimary",
    "iswritableprimary",
    "isactive",
    "writable",
    "readwrite",
];
/// The words that name the servers that follow the leader.
const REPLICA_WORDS: [&str; 8] = [
    "replica",
    "slave",
    "standby",
    "secondary",
    "follower",
    "synchronous",
    "asynchronous",
    "pg_is_in_recovery",
];
/// Consul and Nomad return the address of the leader at this path, on every server.
const LEADER_ADDRESS_PATH: &str = "/v1/status/leader";
/// Vault returns 200 at this path only on the active server, unless a parameter says otherwise.
const VAULT_PATH: &str = "/v1/sys/health";
/// The port of Patroni's REST API, whose path `/` is an alias of `/primary`.
pub(super) const PATRONI_PORT: &str = "8008";

/// The servers that pass a health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Exactly one server.
    Leader,
    /// Some of the servers, but not the leader.
    Replica,
}

/// A health check that only the servers with one role pass.
#[derive(Clone, Debug)]
pub(super) struct RoleCheck {
    pub role: Role,
    /// The line that names the role.
    pub location: Location,
}

impl Role {
    /// Returns the role that the path of a check, its command or its expected text names.
    pub fn named_in(text: &str) -> Option<Self> {
        let text = decode_hex(text).unwrap_or_else(|| text.to_owned());
        let text = text.to_lowercase().replace("read-write", "readwrite");
        if text.contains(VAULT_PATH) {
            return (!text.contains("standbyok") && !text.contains("standbycode"))
                .then_some(Self::Leader);
        }
        if text.contains(LEADER_ADDRESS_PATH) {
            return None;
        }
        // Redis prints `master_link_status` and similar fields only on a replica.
        if text.contains("master_link") || text.contains("master_sync") {
            return Some(Self::Replica);
        }
        let words = text.split(|c: char| !c.is_ascii_alphanumeric());
        let words: Vec<&str> = words.chain(text.split([' ', '('])).collect();
        let is_in = |listed: &[&str], word: &str| listed.contains(&word.trim_end_matches("check"));
        let has_any = |listed: &[&str]| words.iter().any(|word| is_in(listed, word));
        if has_any(&LEADER_WORDS) {
            Some(Self::Leader)
        } else {
            has_any(&REPLICA_WORDS).then_some(Self::Replica)
        }
    }

    /// Returns the role of the servers that fail a check for this one.
    pub const fn opposite(self) -> Self {
        match self {
            Self::Leader => Self::Replica,
            Self::Replica => Self::Leader,
        }
    }
}

/// Decodes a payload that is written in hexadecimal, as Envoy requires and HAProxy allows.
fn decode_hex(text: &str) -> Option<String> {
    let pairs = text.as_bytes().chunks(2);
    let byte = |pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok();
    pairs.map(|pair| byte(pair).map(char::from)).collect()
}

impl Upstream {
    /// Returns the line of a health check that only the leader passes, such as Patroni's
    /// `/primary`, if there is one.
    pub fn leader_check(&self) -> Option<Location> {
        let check = self.role_check()?;
        (check.role == Role::Leader).then_some(check.location)
    }

    fn role_check(&self) -> Option<RoleCheck> {
        let in_directive = |directive: &Directive| {
            let mut names = CHECK_DIRECTIVES.iter();
            Some(RoleCheck {
                role: Role::named_in(names.find_map(|name| directive.arguments(name))?)?,
                location: directive.location.clone(),
            })
        };
        let parsed = self.parsed_role_check.clone();
        parsed.or_else(|| self.directives.iter().find_map(in_directive))
    }

    /// Returns whether the scenario has only the leader. Pods stay, because the rollout test and
    /// the autoscaler refer to all of them.
    pub(super) fn simulates_only_leader(&self) -> bool {
        self.data_plane.is_none() && self.leader_check().is_some()
    }

    /// Returns the warning about a health check that asks for a role, if there is one.
    pub(super) fn warn_about_role_check(&self) -> Option<Diagnostic> {
        let RoleCheck { role, location } = self.role_check()?;
        let (message, help) = match role {
            Role::Leader if self.simulates_only_leader() => (
                "only the leader passes this health check, so only one server is simulated. The \
                 promotion of a standby is not: in a real failure, requests fail until it ends",
                "if every server passes the check, set `servers.N.count`",
            ),
            Role::Leader => (
                "only the leader passes this health check, but all pods are simulated as ready. \
                 In a real failure, requests fail until a standby is promoted",
                "set `servers.N.count = 1`",
            ),
            Role::Replica => (
                "only servers with one role, such as replica or standby, pass this health check, \
                 but all servers are simulated as healthy",
                "set `servers.N.count` to the number of servers that pass",
            ),
        };
        Some(Diagnostic::at(DiagnosticKind::DifferentSystem, &location, message).with_help(help))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_is_a_whole_word() {
        for (text, role) in [
            ("/primary", Some(Role::Leader)),
            ("/read-write", Some(Role::Leader)),
            ("/standby_leader", Some(Role::Leader)),
            ("/api/leader-check", Some(Role::Leader)),
            ("role:master", Some(Role::Leader)),
            ("726F6C653A6D6173746572", Some(Role::Leader)),
            ("/v1/sys/health", Some(Role::Leader)),
            ("/v1/sys/health?standbyok=true", None),
            ("/v1/status/leader", None),
            ("/replica?lag=1MB", Some(Role::Replica)),
            ("master_link_status:up", Some(Role::Replica)),
            ("select pg_is_in_recovery();", Some(Role::Replica)),
            ("/leaderboard/health", None),
            ("/read-only", None),
            ("", None),
        ] {
            assert_eq!(Role::named_in(text), role, "{text}");
        }
    }
}
