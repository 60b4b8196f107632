//! Envoy: clusters, wherever they are in a bootstrap file, a response of its control plane or a dump.

use super::yaml::{self, Node};
use super::{Directive, Fleet, NotHttp, Server, rest};

const THRESHOLDS: &str = "cluster.circuit_breakers.thresholds";

/// Keys that make a table a cluster. Only such files have them; they may be written as in `lbPolicy`.
const OF_CLUSTERS: [&str; 4] = [
    "load_assignment",
    "lb_policy",
    "eds_cluster_config",
    "load_balancing_policy",
];

pub fn fleets(text: &str) -> Option<Result<Vec<Fleet>, String>> {
    let plain = |text: &str| text.replace('_', "").to_ascii_lowercase();
    let words = plain(text);
    let is_envoy = OF_CLUSTERS.iter().any(|key| words.contains(&plain(key)));
    is_envoy.then(|| yaml::read(text, of_clusters))
}

fn of_clusters(documents: &[Node<'_>]) -> Vec<Fleet> {
    let with = |keys: &[&str]| -> Vec<Node<'_>> {
        documents
            .iter()
            .flat_map(|document| document.with(keys))
            .collect()
    };
    let (mut routes, assignments) = (Vec::new(), with(&["cluster_name"]));
    for host in with(&["routes", "route"]) {
        let own = host.with(&["route.cluster", "route.weighted_clusters"]);
        routes.extend(own.into_iter().map(|route| (route, host)));
    }
    // That for all other paths gets most requests, and comes first.
    routes.sort_by_cached_key(|(route, _)| route.text_of("match.prefix") != "/");
    let mut clusters = with(&OF_CLUSTERS);
    clusters.sort_by_cached_key(|cluster| {
        let mut routes = routes
            .iter()
            .filter(|(route, _)| route.text_of("match.prefix") == "/");
        !routes.any(|(route, _)| leads_to(*route, cluster.text_of("name")))
    });
    let listeners = with(&["http_filters"]);
    let of_listeners = listeners
        .iter()
        .flat_map(|listener| listener.entries(""))
        .flat_map(|(key, node)| {
            let filter = |one: Node<'_>| Directive {
                line: one.line(),
                text: one.text_of("name").to_owned(),
            };
            match key {
                _ if rest(key, "http_filters").is_some() => node.items("").map(filter).collect(),
                _ if rest(key, "route_config").is_some() => Vec::new(),
                _ => node.told(&format!("listener.{key:.100}")),
            }
        });
    let of_listeners: Vec<Directive> = of_listeners.collect();
    let filter_chains = with(&["filters"]);
    let fleet = |cluster: Node<'_>| {
        let is_other = is_behind_network_filter(cluster.text_of("name"), &filter_chains);
        let not_http = is_other.then_some(NotHttp::OtherProtocol);
        Fleet {
            not_http,
            ..fleet(cluster, &routes, &assignments, of_listeners.clone())
        }
    };
    clusters.into_iter().map(fleet).collect()
}

/// Whether a network filter other than the HTTP connection manager, such as `tcp_proxy` or
/// `redis_proxy`, sends traffic to `cluster`.
fn is_behind_network_filter(cluster: &str, filter_chains: &[Node<'_>]) -> bool {
    let is_http = |filter: &Node<'_>| {
        !filter.with(&["http_filters"]).is_empty()
            || filter
                .text_of("typed_config.@type")
                .ends_with("HttpConnectionManager")
    };
    let names_cluster = |filter: Node<'_>| {
        filter.told("filter").iter().any(|Directive { text, .. }| {
            text.split_once(' ').is_some_and(|(key, value)| {
                value == cluster && (key.ends_with(".cluster") || key.ends_with(".clusters.name"))
            })
        })
    };
    let filters = filter_chains
        .iter()
        .flat_map(|chain| chain.items("filters"));
    filters.filter(|filter| !is_http(filter)).any(names_cluster)
}

fn leads_to(route: Node<'_>, cluster: &str) -> bool {
    let mut weighted = route.items("route.weighted_clusters.clusters");
    route.text_of("route.cluster") == cluster || weighted.any(|one| one.text_of("name") == cluster)
}

/// `routes`: each with its virtual host. `assignments`: the endpoints that Envoy was told by its control plane (EDS).
fn fleet(
    cluster: Node<'_>,
    routes: &[(Node<'_>, Node<'_>)],
    assignments: &[Node<'_>],
    mut beside: Vec<Directive>,
) -> Fleet {
    let name = cluster.text_of("name").to_owned();
    let mut directives = cluster.told("cluster");
    directives.extend(extension(cluster));
    // Routes have the default priority, and with HTTP/2 a connection carries any number of requests.
    let high = cluster
        .items("circuit_breakers.thresholds")
        .filter(|one| one.text_of("priority") == "HIGH");
    let high: Vec<Directive> = high.flat_map(|one| one.told(THRESHOLDS)).collect();
    let is_http_2 = !cluster.with(&["http2_protocol_options"]).is_empty();
    beside.extend(directives.extract_if(.., |one| {
        let is_limit = |key| rest(&one.text, &format!("{THRESHOLDS}.{key}")).is_some();
        high.contains(one)
            || is_http_2
                && ["max_connections", "max_pending_requests"]
                    .into_iter()
                    .any(is_limit)
    }));
    let routes = routes
        .iter()
        .filter(|(route, _)| leads_to(*route, &name))
        .map(|(route, host)| {
            let of_host = host
                .get("retry_policy")
                .filter(|_| route.get("route.retry_policy").is_none());
            let of_host = of_host
                .into_iter()
                .flat_map(|policy| policy.told("route.retry_policy"));
            of_host.chain(
                route
                    .get("route")
                    .into_iter()
                    .flat_map(|own| own.told("route")),
            )
        });
    for (number, route) in routes.enumerate() {
        let is_other = |other: &Directive| directives.iter().all(|own| own.text != other.text);
        if number == 0 {
            directives.extend(route);
        } else {
            beside.extend(route.filter(is_other));
        }
    }
    let service = cluster
        .get("eds_cluster_config.service_name")
        .map_or(&*name, Node::text);
    let told = || {
        assignments
            .iter()
            .copied()
            .find(|told| told.text_of("cluster_name") == service)
    };
    let assignment = cluster.get("load_assignment").or_else(told);
    let localities = assignment
        .into_iter()
        .flat_map(|told| told.items("endpoints"));
    let servers = localities.flat_map(|locality| {
        let priority = locality
            .get("priority")
            .map(|priority| priority.told("server.priority"));
        let place = |endpoint: Node<'_>, key: &str| {
            endpoint
                .text_of(&format!("endpoint.address.socket_address.{key}"))
                .to_owned()
        };
        let server = move |endpoint: Node<'_>| Server {
            name: place(endpoint, "address"),
            address: place(endpoint, "address") + ":" + &place(endpoint, "port_value"),
            zone: locality.text_of("locality.zone").to_owned(),
            count: 1,
            directives: [
                endpoint.told("server"),
                priority.clone().unwrap_or_default(),
            ]
            .concat(),
        };
        locality.items("lb_endpoints").map(server)
    });
    let (kind, line) = ("cluster".to_owned(), cluster.line());
    Fleet {
        system: "envoy",
        kind,
        line,
        name,
        directives,
        beside,
        servers: servers.collect(),
        ..Fleet::default()
    }
}

/// The first extension for load balancing counts. Its parameters are those of the older keys.
fn extension(cluster: Node<'_>) -> Vec<Directive> {
    let mut policies = cluster.items("load_balancing_policy.policies");
    let extension = policies
        .next()
        .and_then(|policy| policy.get("typed_extension_config"));
    let Some(extension) = extension else {
        return Vec::new();
    };
    // `type.googleapis.com/envoy.extensions.load_balancing_policies.least_request.v3.LeastRequest`
    let kind = extension
        .get("typed_config.@type")
        .map_or(extension.text_of("name"), Node::text);
    let kind = kind.rsplit('.').next().unwrap_or_default();
    let policy = Directive {
        line: extension.line(),
        text: format!("cluster.lb_policy {kind}"),
    };
    let parameters = extension.get("typed_config").into_iter();
    let parameters = parameters.flat_map(|all| all.told(&format!("cluster.{kind}_lb_config")));
    parameters.chain([policy]).collect()
}
