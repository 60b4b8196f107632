//! Decides which fields name the server and the backend of a request. A backend is a group of servers
//! among which a proxy balances, and names such as `server` and `backend` mean different things in each proxy.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use super::structured::normalize_name;
use super::{Column, Field, Fields, Part, holds_for_most, is_placeholder, split};

/// The indices of the columns that hold the server and the backend.
#[derive(Clone, Copy)]
pub struct ServerColumns {
    /// The column of the server.
    pub server: Option<usize>,
    /// The column called `backend`, if it holds no servers.
    pub backend: Option<usize>,
}

/// Chooses among the `candidates`, which are the indices of the columns that are named like a server, the
/// most reliable first. `is_web_server` says whether NGINX or Apache wrote the log.
pub fn choose(columns: &[Column], candidates: &[usize], is_web_server: bool) -> ServerColumns {
    let has_haproxy_names = columns.iter().any(|column| {
        let name = short_name(column);
        name.starts_with("frontend") || name == "terminationstate"
    });
    let names_backend = columns
        .iter()
        .any(|column| matches!(&*short_name(column), "backend" | "backendname"));

    let mut servers = Vec::new();
    let mut backend = None;
    for &number in candidates {
        let column = &columns[number];
        match &*short_name(column) {
            _ if are_addresses(&column.values) => servers.push(number),
            "backend" => backend = backend.or(Some(number)),
            "server" | "servername" | "hostname" if is_web_server && are_sites(column) => {}
            // Only in HAProxy is this the name of a server. Elsewhere, it is the name of a site.
            "servername" if !names_backend => {}
            _ => servers.push(number),
        }
    }

    // `hostname` beside `backend` is the proxy's own name.
    let has_other_name = |number: &usize| short_name(&columns[*number]) != "hostname";
    if backend.is_some() && !servers.iter().any(has_other_name) {
        servers.clear();
        if !has_haproxy_names {
            servers.extend(backend.take());
        }
    }

    // Of several addresses, the one that never changes is the proxy's own.
    let count_addresses = |number: &usize| {
        let column = &columns[*number];
        Reverse(are_addresses(&column.values).then(|| count_distinct(column)))
    };
    let server = servers.into_iter().min_by_key(count_addresses);
    ServerColumns { server, backend }
}

/// Finds the backend beside the server of `fields`, if no name has identified it. That covers servers such
/// as `shop/web1`, and the default format of ingress-nginx.
pub fn infer_backend(fields: &Fields, columns: &[Column]) -> Option<Field> {
    let server = fields[Part::Server as usize].as_ref()?;
    let has_two_items = |value: &str| value.matches('/').count() == 1 && !value.contains(':');
    if holds_for_most(&columns[server.number].values, has_two_items) {
        return Some(Field {
            inner: Some((0, 1)),
            usual_name: server.usual_name.and_then(|name| name.split('/').next()),
            ..server.clone()
        });
    }

    // This is `$request_time [$proxy_upstream_name] [$proxy_alternative_upstream_name] $upstream_addr`. The
    // alternative is empty unless a request goes to a canary.
    let [duration, _, alternative, _] = columns[..=server.number].last_chunk()?;
    let is_ingress_nginx = split::is_number(&server.name)
        && holds_for_most(&duration.values, split::is_number)
        && alternative.values.iter().any(String::is_empty);
    is_ingress_nginx.then(|| Field {
        usual_name: Some("$proxy_upstream_name"),
        ..Field::new(columns, server.number - 2)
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

/// Returns whether `column` could hold the names of virtual hosts: a single name, or mostly domain names.
/// NGINX's default host is usually called `_`.
fn are_sites(column: &Column) -> bool {
    let is_site = |value: &str| {
        matches!(value, "_" | "localhost")
            || (value.contains('.') && value.parse::<IpAddr>().is_err())
    };
    count_distinct(column) == 1 || holds_for_most(&column.values, is_site)
}

fn count_distinct(column: &Column) -> usize {
    let values = column.values.iter().filter(|value| !is_placeholder(value));
    values.collect::<BTreeSet<_>>().len()
}

/// Returns whether the values are server addresses: `192.0.2.1:8080`, lists of those, or URLs. A
/// host name is probably the `Host` header, and addresses with many different ports are clients.
pub fn are_addresses(values: &[String]) -> bool {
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
    let ports: BTreeSet<u16> = values.iter().filter_map(|value| port(value)).collect();
    holds_for_most(values, is_address) && ports.len() * 4 <= values.len().max(40)
}
