//! Decides which fields name the server and the backend of a request. A backend is a group of servers
//! among which a proxy balances, and names such as `server` and `backend` mean different things in each proxy.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use super::sample::{Column, Sample};
use crate::log::fields::{Part, normalize_name};
use crate::log::format::{Field, Fields};
use crate::log::values::is_proxy_itself;

/// The indices of the columns that hold the server and the backend.
#[derive(Clone, Copy)]
pub struct ServerColumns {
    /// The column of the server.
    pub server: Option<usize>,
    /// The column called `backend` or `upstream`, if it holds no servers.
    pub backend: Option<usize>,
}

/// Chooses among the `candidates`, which are the indices of the columns that are named like a server, the
/// most reliable first. `is_web_server` says whether NGINX or Apache wrote the log.
pub fn choose(columns: &[Column], candidates: &[usize], is_web_server: bool) -> ServerColumns {
    let has_haproxy_names = columns.iter().any(|column| {
        let name = short_name(column);
        name.starts_with("frontend")
            || name == "terminationstate"
            || column.cells.values().any(|value| is_proxy_itself(value))
    });
    let has_column = |name: &str| columns.iter().any(|column| short_name(column) == name);
    let has_upstream_ips = columns
        .iter()
        .any(|column| short_name(column) == "upstream" && are_ips(column));

    let mut servers = Vec::new();
    let mut backend = None;
    for &number in candidates {
        let column = &columns[number];
        let is_site = are_domains_of_sites(column);
        match &*short_name(column) {
            _ if are_addresses(column) => servers.push(number),
            // OpenTelemetry's `http.target` is the path.
            "target" if column.holds_for_most(|value| value.starts_with('/')) => {}
            "backend" => backend = backend.or(Some(number)),
            "server" | "servername" | "hostname"
                if (is_web_server && (is_site || count_distinct(column) == 1))
                    || (has_upstream_ips && is_site) => {}
            // Only in HAProxy is this the name of a server. Elsewhere, it is the name of a site.
            "servername" => {
                let is_beside_backend = has_column("backend") && (has_haproxy_names || !is_site);
                if is_beside_backend || has_column("backendname") {
                    servers.push(number);
                }
            }
            _ => servers.push(number),
        }
    }

    // Beside `backend`, a `hostname` is the proxy's own name, and so is a name that alone never changes.
    if let Some(number) = backend {
        let varies = !has_haproxy_names && count_distinct(&columns[number]) > 1;
        servers.retain(|&server| {
            let column = &columns[server];
            let is_constant_name = count_distinct(column) == 1 && !are_addresses(column);
            short_name(column) != "hostname" && !(varies && is_constant_name)
        });
        if servers.is_empty() && !has_haproxy_names {
            servers.extend(backend.take());
        }
    }

    // Of several addresses, the one that never changes is the proxy's own.
    let count_addresses = |number: &usize| {
        let column = &columns[*number];
        Reverse(are_addresses(column).then(|| count_distinct(column)))
    };
    let server = servers.iter().copied().min_by_key(count_addresses);

    // Beside the addresses of the servers, `upstream` is the name of NGINX's `upstream` block.
    if backend.is_none() && server.is_some_and(|number| are_addresses(&columns[number])) {
        backend = servers.into_iter().find(|&number| {
            let column = &columns[number];
            let has_servers = are_addresses(column) || are_ips(column) || are_numbered(column);
            short_name(column) == "upstream" && !has_servers
        });
    }
    ServerColumns { server, backend }
}

/// Returns the first item of the server in `fields` as the backend, if servers have names such as `shop/web1`.
pub fn find_backend_in_server(fields: &Fields, sample: &Sample<'_>) -> Option<Field> {
    let server = fields[Part::Server].as_ref()?;
    let has_two_items = |value: &str| value.matches('/').count() == 1 && !value.contains(':');
    sample
        .column(server)
        .holds_for_most(has_two_items)
        .then(|| Field {
            items: Some((0, 1)),
            ..server.clone()
        })
}

/// Returns the last segment of a column's name, in lowercase without punctuation.
fn short_name(column: &Column) -> String {
    let (whole, _) = normalize_name(&column.name);
    if matches!(&*whole, "backendname" | "servername") {
        return whole;
    }
    normalize_name(column.name.rsplit('.').next().unwrap_or_default()).0
}

/// Returns whether `column` mostly holds the domain names of virtual hosts. NGINX's default host is usually
/// called `_`.
fn are_domains_of_sites(column: &Column) -> bool {
    let is_domain = |value: &str| matches!(value, "_" | "localhost") || value.contains('.');
    column.holds_for_most(is_domain) && !are_ips(column) && !are_numbered(column)
}

/// Returns whether most values of `column` are IP addresses without a port.
fn are_ips(column: &Column) -> bool {
    column.holds_for_most(|value| value.parse::<IpAddr>().is_ok())
}

/// Returns whether most values of `column` differ from another value only in their digits, as the servers
/// `web1.internal` and `web2.internal` do.
fn are_numbered(column: &Column) -> bool {
    let stem = |value: &str| value.replace(|c: char| c.is_ascii_digit(), "");
    let mut names: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for value in column.values() {
        names.entry(stem(value)).or_default().insert(value);
    }
    column.holds_for_most(|value| names[&stem(value)].len() > 1)
}

fn count_distinct(column: &Column) -> usize {
    column.values().collect::<BTreeSet<_>>().len()
}

/// Returns whether `column` has server addresses: `192.0.2.1:8080`, lists of those, or URLs. A
/// host name is probably the `Host` header, and addresses with many different ports are clients.
pub fn are_addresses(column: &Column) -> bool {
    let port = |value: &str| {
        value
            .rsplit(':')
            .next()
            .and_then(|port| port.parse::<u16>().ok())
    };
    let is_address = |value: &str| {
        let last = value.rsplit([',', ' ']).next().unwrap_or(value);
        let is_url = value.contains("://") && port(value).is_some();
        is_url || value.starts_with("unix:") || last.parse::<SocketAddr>().is_ok()
    };
    let ports: BTreeSet<u16> = column.values().filter_map(port).collect();
    column.holds_for_most(is_address) && ports.len() * 4 <= column.cells.len().max(40)
}
