//! Finds the role that the health checks of a backend ask for.

use super::model::{Proxy, Setting, is_expectation};
use crate::proxy::role_check::{PATRONI_PORT, Role, RoleCheck};
use crate::syntax::statement::Statement;

/// The status with which a standby server of Vault responds to its health check.
const VAULT_STANDBY_STATUS: &str = "429";

/// Returns the check of `backend` if only the servers with one role pass it.
pub(super) fn find(backend: &Proxy<'_>) -> Option<RoleCheck> {
    let mut servers = backend.servers();
    servers.retain(|server| server.has("check"));
    let option = backend.get(Setting::CheckProtocol)?;
    let keyword = match backend.check_protocol()? {
        _ if servers.is_empty() => return None,
        "httpchk" => "http-check",
        keyword @ ("tcp-check" | "external-check") => keyword,
        _ => return None,
    };
    let (expectations, mut requests): (Vec<&Statement>, Vec<&Statement>) =
        (backend.check_rules(keyword).into_iter()).partition(|rule| is_expectation(rule));
    let at = |role, statement: &Statement| RoleCheck {
        role,
        location: statement.location(),
    };
    let is_negated = |rule: &Statement| rule.arguments().any(|word| word == "!");
    for rule in &expectations {
        if let Some(role) = rule.arguments().find_map(Role::named_in) {
            let role = if is_negated(rule) {
                role.opposite()
            } else {
                role
            };
            return Some(at(role, rule));
        }
    }
    let mut expected = expectations.iter().flat_map(|rule| rule.arguments());
    if expected.any(|word| word.contains(VAULT_STANDBY_STATUS)) {
        return None;
    }
    requests.retain(|rule| matches!(rule.argument(0), Some("send" | "send-binary" | "command")));
    requests.push(option);
    // The other words of an HTTP check are headers, in which a host can have any name.
    let targets = |request: &'_ Statement| -> Vec<String> {
        let words = request.arguments().map(str::to_owned);
        let is_target = |word: &String| keyword != "http-check" || word.starts_with('/');
        words.filter(is_target).collect()
    };
    let expects_failure = expectations.iter().any(|rule| {
        let lists = |status| rule.arguments().any(|word| word == status);
        lists("503") && !is_negated(rule) || lists("200") && is_negated(rule)
    });
    for request in &requests {
        if let Some(role) = targets(request).iter().find_map(|it| Role::named_in(it)) {
            let role = if expects_failure {
                role.opposite()
            } else {
                role
            };
            return Some(at(role, request));
        }
    }
    let is_patroni = keyword == "http-check"
        && (requests.iter().flat_map(|it| targets(it))).all(|path| path == "/")
        && (servers.iter())
            .all(|it| it.check_port() == Some(PATRONI_PORT) && it.is_checked_elsewhere());
    is_patroni.then(|| at(Role::Leader, option))
}
