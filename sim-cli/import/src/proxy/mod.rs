//! Configurations of load balancers: a fleet, and how requests are spread over it.
//!
//! A reader for each syntax finds fleets and their directives. `directives.txt` says what each directive means.

mod chain; // proxies in front of it
mod directives; // what they mean
pub mod edit;
mod envoy;
mod fleet; // a fleet as a scenario
mod haproxy;
mod ingress; // of Kubernetes
mod keep; // what a recommendation must not change
mod kubernetes;
mod nginx;
mod notes; // what people are told of them
mod statements; // the syntax of HAProxy and NGINX
pub mod traefik;
pub mod yaml; // and of the others, with JSON // advice as lines of the file

pub use chain::Configuration;
pub use fleet::{chosen, guessed, imported, in_front};

/// A statement as words: `timeout server 30s`, `outlier_detection.interval 5s`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directive {
    pub line: usize,
    pub text: String,
}

#[derive(Clone, Debug, Default)]
pub struct Server {
    name: String,
    /// Empty: its name.
    address: String,
    /// Empty: unknown.
    zone: String,
    /// Servers that one statement stands for.
    pub count: u32,
    pub directives: Vec<Directive>,
}

/// Servers among which a load balancer selects.
#[derive(Clone, Debug, Default)]
pub struct Fleet {
    /// Its name in `lbsim list systems`.
    pub system: &'static str,
    /// What the file calls it: `backend app`.
    pub kind: String,
    pub name: String,
    pub line: usize,
    /// Those for all servers.
    pub directives: Vec<Directive>,
    /// What the file says of these servers in other places, such as a second route. It does not count, and is named.
    beside: Vec<Directive>,
    pub servers: Vec<Server>,
    /// Why HTTP directives may not apply to these servers. `None` if the proxy forwards HTTP.
    not_http: Option<NotHttp>,
    /// Proxies that forward to these load balancers, or are these themselves.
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
    /// The warning that the import prints.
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

/// The fleets of a text; `None` if it has another syntax.
type Reader = fn(&str) -> Option<Result<Vec<Fleet>, String>>;

/// Manifests of Kubernetes may hold files of the others.
const READERS: [Reader; 5] = [
    haproxy::fleets,
    kubernetes::fleets,
    nginx::fleets,
    envoy::fleets,
    traefik::fleets,
];

/// Reads the fleets of a configuration; `None` if the text is none that is known. An error names the line and what helps.
pub fn read(text: &str) -> Option<Result<Vec<Fleet>, String>> {
    let text = text.trim_start_matches('\u{feff}');
    READERS.iter().find_map(|read| read(text))
}

/// Whether a text has objects of Kubernetes: several such files are one configuration.
pub fn is_manifest(text: &str) -> bool {
    text.contains("apiVersion") && haproxy::fleets(text).is_none()
}

/// The host and port of a URL, without credentials: `web:80` for `http://user:password@web:80/a?b`.
fn host(address: &str) -> &str {
    let host = address.split_once("://").map_or(address, |(_, host)| host);
    let authority = host.split(['/', '?']).next().unwrap_or(host);
    // HAProxy's `unix@path` and `ipv4@address` have no scheme and no credentials.
    authority
        .rsplit_once('@')
        .filter(|_| address.contains("://"))
        .map_or(authority, |(_, host)| host)
}

/// What a directive says behind those words; `None` if it begins with others. Case, `_` and `-` do not count, and a
/// last `*` stands for anything.
pub fn rest<'t>(text: &'t str, words: &str) -> Option<&'t str> {
    let (mut left, counts) = (text.chars(), |c: &char| !matches!(c, '_' | '-'));
    for word in words.chars().filter(counts) {
        if word == '*' {
            return Some("");
        }
        let is_same = left
            .find(counts)
            .is_some_and(|c| c.eq_ignore_ascii_case(&word));
        if !is_same {
            return None;
        }
    }
    match left.as_str() {
        // Something within it.
        inner if inner.starts_with(['.', '/']) => Some(""),
        value if value.is_empty() || value.starts_with([' ', '(']) => {
            Some(value.trim_matches([' ', '(', ')']))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests;
