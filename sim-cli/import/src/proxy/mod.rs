//! Reads load balancer configurations and translates them into scenarios.
//!
//! There is one parser per proxy. It finds each [`Upstream`] and flattens the settings that apply
//! to it into [`Directive`]s. The table in `directives.txt` then maps each directive to scenario
//! keys.

mod caddy;
mod chain;
mod directives;
mod envoy;
mod haproxy;
mod ingress;
mod keep;
mod kubernetes;
mod lexer;
mod nginx;
pub mod patch;
mod report;
mod to_scenario;
pub mod traefik;
pub mod yaml;

pub(crate) use chain::Configuration;
pub(crate) use to_scenario::{default_scenario, import_front_tier};
pub use to_scenario::{import_upstream, select_upstream};

use crate::Diagnostic;

/// One setting of a configuration, flattened into words, such as `timeout server 30s` or
/// `outlier_detection.interval 5s`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directive {
    /// The line in the file, counted from 1.
    pub line: usize,
    /// The name and the arguments, separated by spaces.
    pub text: String,
}

/// One server entry of an upstream.
#[derive(Clone, Debug, Default)]
pub struct ServerEntry {
    name: String,
    /// Empty if the name is the address.
    address: String,
    /// Empty if the zone is unknown.
    zone: String,
    /// The number of servers that the entry stands for, such as the replicas of a Deployment.
    pub count: u32,
    /// The settings of this server.
    pub directives: Vec<Directive>,
}

/// A group of servers behind a load balancer: an HAProxy backend, an NGINX upstream, an Envoy
/// cluster, or the pods of a Kubernetes workload.
#[derive(Clone, Debug, Default)]
pub struct Upstream {
    /// The kind of load balancer, such as `haproxy`, as `lbsim list policies` names it.
    pub system: &'static str,
    /// The configuration's term for an upstream, such as `backend` or `Deployment`.
    pub kind: String,
    /// The name of the upstream in the configuration.
    pub name: String,
    /// The line on which its definition starts, counted from 1.
    pub line: usize,
    /// The settings that apply to all servers.
    pub directives: Vec<Directive>,
    /// Settings for these servers that are reported but not simulated, such as those of a second
    /// route.
    unapplied: Vec<Directive>,
    /// The server entries, in file order.
    pub servers: Vec<ServerEntry>,
    /// Why HTTP directives may not apply to these servers. `None` if the proxy forwards HTTP.
    not_http: Option<NotHttp>,
    /// The front tier: the upstream whose servers are the load balancers of this one.
    front: Option<Box<Self>>,
}

/// The reason why a backend is not treated as an HTTP backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NotHttp {
    /// HAProxy uses `mode tcp` unless the file says `mode http`.
    NoHttpMode,
    /// The file selects another protocol, such as TCP, FastCGI or gRPC.
    OtherProtocol,
    /// Kubernetes manifests that have no HTTP probe, port or route for the pods.
    NoEvidence,
}

impl NotHttp {
    /// Returns the warning that the import prints.
    const fn warning(self) -> &'static str {
        match self {
            Self::NoHttpMode => {
                "the backend has no `mode http`, so HAProxy forwards TCP and no HTTP directive is \
                 recommended. If another file sets the mode, set `protocol=http`"
            }
            Self::OtherProtocol => {
                "the proxy does not forward plain HTTP to these servers, so no HTTP directive is \
                 recommended"
            }
            Self::NoEvidence => {
                "no probe, port or route shows that the pods speak HTTP, so no HTTP setting is \
                 recommended. If they do, set `protocol=http`"
            }
        }
    }
}

/// Parses the upstreams of one kind of configuration. Returns `None` if the text is of another
/// kind.
type Parser = fn(&str) -> Option<Result<Vec<Upstream>, Diagnostic>>;

/// The parsers in the order in which they are tried. Kubernetes comes early because a manifest can
/// embed the configuration of a proxy.
const PARSERS: [Parser; 6] = [
    haproxy::parse,
    kubernetes::parse,
    caddy::parse,
    nginx::parse,
    envoy::parse,
    traefik::parse,
];

/// Parses the upstreams of a configuration. Returns `None` if `text` is in no known format. An
/// error includes the line number and a suggested fix.
pub fn read(text: &str) -> Option<Result<Vec<Upstream>, Diagnostic>> {
    let text = text.trim_start_matches('\u{feff}');
    PARSERS.iter().find_map(|parse| parse(text))
}

/// Returns whether `text` contains Kubernetes objects.
pub fn is_manifest(text: &str) -> bool {
    text.contains("apiVersion") && haproxy::parse(text).is_none()
}

/// Returns the host and port of a URL without credentials: `web:80` for
/// `http://user:password@web:80/a?b`.
fn host(address: &str) -> &str {
    let host = address.split_once("://").map_or(address, |(_, host)| host);
    let authority = host.split(['/', '?']).next().unwrap_or(host);
    // HAProxy's `unix@path` and `ipv4@address` have no scheme and no credentials.
    authority
        .rsplit_once('@')
        .filter(|_| address.contains("://"))
        .map_or(authority, |(_, host)| host)
}

/// Strips the directive name `words` from the start of `text` and returns the arguments. Returns
/// `None` if `text` starts with another name.
///
/// The comparison ignores case, `_` and `-`. A trailing `*` in `words` matches anything. The result
/// is empty for such a match, and for a key that is nested below `words`.
pub fn strip_directive<'t>(text: &'t str, words: &str) -> Option<&'t str> {
    let (mut remaining, is_significant) = (text.chars(), |c: &char| !matches!(c, '_' | '-'));
    for word in words.chars().filter(is_significant) {
        if word == '*' {
            return Some("");
        }
        let is_same = remaining
            .find(is_significant)
            .is_some_and(|c| c.eq_ignore_ascii_case(&word));
        if !is_same {
            return None;
        }
    }
    match remaining.as_str() {
        // A nested key.
        inner if inner.starts_with(['.', '/']) => Some(""),
        value if value.is_empty() || value.starts_with([' ', '(']) => {
            Some(value.trim_matches([' ', '(', ')']))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests;
