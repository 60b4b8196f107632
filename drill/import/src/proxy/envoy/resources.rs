//! Finds the clusters, routes and endpoints in Envoy's files, however deeply they are nested.

use sim_core::UserError;

use super::route::matches_method;
use crate::SourceFile;
use crate::proxy::{BrokenRoute, Directive, RouteEntry};
use crate::syntax::yaml::{self, Node};

/// Keys that identify a mapping as a cluster. Camel case such as `lbPolicy` matches too.
pub(super) const CLUSTER_KEYS: [&str; 4] = [
    "load_assignment",
    "lb_policy",
    "eds_cluster_config",
    "load_balancing_policy",
];

/// The resources in the files of one Envoy.
pub struct Resources<'t> {
    documents: Vec<Node<'t>>,
    pub(super) clusters: Vec<Node<'t>>,
    routes: Vec<Route<'t>>,
    /// The endpoint lists, including those from the control plane (EDS).
    assignments: Vec<Node<'t>>,
}

/// A route that forwards to one or more clusters.
#[derive(Clone, Copy)]
pub struct Route<'t> {
    /// The value of its `route` key.
    pub action: Node<'t>,
    condition: Option<Node<'t>>,
    virtual_host: Node<'t>,
}

impl<'t> Resources<'t> {
    /// Parses `files` and passes their resources to `read`.
    ///
    /// # Errors
    ///
    /// Fails if a file is malformed or too large.
    pub fn read<T>(
        files: &[SourceFile],
        read: impl FnOnce(&Resources<'_>) -> T,
    ) -> Result<T, UserError> {
        yaml::read_all(files, |documents| read(&Resources::new(documents)))
    }

    fn new(documents: &[Node<'t>]) -> Self {
        let routes_of = |virtual_host: Node<'t>| {
            let routes = virtual_host.find_with_keys(&["route.cluster", "route.weighted_clusters"]);
            routes.into_iter().filter_map(move |route| {
                Some(Route {
                    action: route.get("route")?,
                    condition: route.get("match"),
                    virtual_host,
                })
            })
        };
        let virtual_hosts = find(documents, &["routes", "route"]).into_iter();
        Self {
            documents: documents.to_vec(),
            clusters: find(documents, &CLUSTER_KEYS),
            routes: virtual_hosts.flat_map(routes_of).collect(),
            assignments: find(documents, &["endpoints"]),
        }
    }

    /// Returns the outermost mappings that have one of `keys`.
    pub(super) fn find(&self, keys: &[&str]) -> Vec<Node<'t>> {
        find(&self.documents, keys)
    }

    /// Returns the cluster called `name`.
    pub fn cluster(&self, name: &str) -> Option<Node<'t>> {
        let mut clusters = self.clusters.iter().copied();
        clusters.find(|cluster| cluster.text_at("name") == name)
    }

    /// Returns the routes to a cluster. The first is the one that is simulated: the route for `/`
    /// if there is one, because it is assumed to get the most requests.
    pub fn routes_to(&self, cluster: &str) -> Vec<Route<'t>> {
        let mut routes = self.routes.clone();
        routes.retain(|route| route.clusters().any(|(name, _)| name == cluster));
        routes.sort_by_cached_key(|route| !route.matches_root());
        routes
    }

    /// Returns the routes that name a missing cluster. There are none if a control plane can add
    /// clusters and the files have no response from it.
    pub(super) fn broken_routes(&self) -> Vec<BrokenRoute> {
        let has_response = self
            .documents
            .iter()
            .any(|it| it.get("resources").is_some());
        if !has_response && !self.find(&["cds_config"]).is_empty() {
            return Vec::new();
        }
        let routes = self.routes.iter().flat_map(|route| {
            let weighted = route.action.repeated("weighted_clusters.clusters");
            let names = weighted.filter_map(|entry| entry.get("name"));
            names.chain(route.action.get("cluster"))
        });
        let missing = routes.filter(|name| self.cluster(name.text()).is_none());
        let to_route = |name: Node<'_>| BrokenRoute {
            location: name.location(),
            target: name.text().to_owned(),
            is_disabled: false,
        };
        missing.map(to_route).collect()
    }

    /// Returns the mappings whose settings apply to a request before it takes `route`: the bootstrap
    /// file, the listener, its filter, the virtual host, and those between them. Unless a listener
    /// contains the route, they include each listener that has no routes in it.
    pub fn scopes_of(&self, route: Option<Route<'t>>) -> Vec<Node<'t>> {
        let around = |node: Node<'t>| {
            let mut scopes = Vec::new();
            let mut documents = self.documents.iter();
            documents.any(|document| collect_ancestors(*document, node, &mut scopes));
            scopes
        };
        let mut scopes = route.map_or_else(Vec::new, |route| around(route.action));
        if scopes.iter().all(|it| it.get("filters").is_none()) {
            let chains = self.find(&["filters"]).into_iter();
            let filters = chains.flat_map(|chain| chain.repeated("filters"));
            let configs = filters.filter_map(|filter| filter.get("typed_config"));
            for config in configs.filter(|it| it.get("route_config").is_none()) {
                scopes.extend(around(config));
                scopes.push(config);
            }
        }
        scopes.extend(self.find(&["static_resources", "dynamic_resources"]));
        scopes
    }

    /// Returns the mapping that lists the endpoints of `cluster`.
    pub fn assignment_of(&self, cluster: Node<'t>) -> Option<Node<'t>> {
        let service = cluster.get("eds_cluster_config.service_name");
        let service = service.map_or(cluster.text_at("name"), Node::text);
        let mut assignments = self.assignments.iter().copied();
        let from_eds = || assignments.find(|it| it.text_at("cluster_name") == service);
        cluster.get("load_assignment").or_else(from_eds)
    }

    /// Returns whether the files are the output of `/config_dump`, which Envoy cannot load.
    pub(super) fn is_config_dump(&self) -> bool {
        self.documents.iter().any(|it| it.get("configs").is_some())
    }

    /// Returns the ports and socket paths of the listeners.
    pub(super) fn ports(&self) -> Vec<String> {
        let listeners = self.find(&["filter_chains", "default_filter_chain"]);
        let addresses = listeners.into_iter().filter_map(|listener| {
            let port = listener.get("address.socket_address.port_value");
            port.or_else(|| listener.get("address.pipe.path"))
        });
        addresses.map(|port| port.text().to_owned()).collect()
    }

    /// Returns the settings of the `tcp_proxy` filters that send connections to `cluster`.
    pub fn tcp_proxies_to(&self, cluster: &str) -> Vec<Node<'t>> {
        let chains = self.find(&["filters"]).into_iter();
        let filters = chains.flat_map(|chain| chain.repeated("filters"));
        let settings_of = |filter: Node<'t>| {
            let settings = filter.get("typed_config").or(filter.get("config"))?;
            let is_tcp_proxy = settings.text_at("@type").ends_with("TcpProxy")
                || filter.text_at("name").ends_with("tcp_proxy");
            let mut weighted = settings.repeated("weighted_clusters.clusters");
            let names_cluster = settings.text_at("cluster") == cluster
                || weighted.any(|it| it.text_at("name") == cluster);
            (is_tcp_proxy && names_cluster).then_some(settings)
        };
        filters.filter_map(settings_of).collect()
    }

    /// Returns an aggregate cluster that has `cluster` among its members, and the position there.
    pub(super) fn aggregate_of(&self, cluster: &str) -> Option<(Node<'t>, usize)> {
        self.find(&["cluster_type"])
            .into_iter()
            .find_map(|aggregate| {
                let mut members = aggregate.repeated("cluster_type.typed_config.clusters");
                Some((aggregate, members.position(|name| name.text() == cluster)?))
            })
    }

    /// Returns whether a network filter other than the HTTP connection manager, such as `tcp_proxy`
    /// or `redis_proxy`, sends traffic to `cluster`.
    pub(super) fn is_behind_network_filter(&self, cluster: &str) -> bool {
        let is_http = |filter: &Node<'_>| {
            let kind = filter.text_at("typed_config.@type");
            kind.ends_with("HttpConnectionManager")
                || !filter.find_with_keys(&["http_filters"]).is_empty()
        };
        let names_cluster = |Directive { text, .. }: Directive| {
            text.for_parsing()
                .split_once(' ')
                .is_some_and(|(key, value)| {
                    value == cluster
                        && (key.ends_with(".cluster") || key.ends_with(".clusters.name"))
                })
        };
        let chains = self.find(&["filters"]).into_iter();
        let filters = chains.flat_map(|chain| chain.repeated("filters"));
        let others = filters.filter(|filter| !is_http(filter));
        others
            .flat_map(|filter| filter.to_directives("filter"))
            .any(names_cluster)
    }
}

fn find<'t>(documents: &[Node<'t>], keys: &[&str]) -> Vec<Node<'t>> {
    let documents = documents.iter();
    documents.flat_map(|it| it.find_with_keys(keys)).collect()
}

/// Returns whether `target` is `node` or is below it. If so, adds the mappings on the way to
/// `ancestors`, from the outermost inward.
fn collect_ancestors<'t>(node: Node<'t>, target: Node<'t>, ancestors: &mut Vec<Node<'t>>) -> bool {
    if node.is(target) {
        return true;
    }
    let mut inner = node.items("").chain(node.entries("").map(|(_, it)| it));
    let has_target = inner.any(|it| collect_ancestors(it, target, ancestors));
    if has_target && node.is_mapping() {
        ancestors.insert(0, node);
    }
    has_target
}

impl<'t> Route<'t> {
    /// Returns the route's retry policy, or else that of its virtual host. Envoy does not merge
    /// the two.
    pub(super) fn retry_policy(self) -> Option<Node<'t>> {
        self.inherit("retry_policy")
    }

    /// Returns the header matcher that keeps POST and PATCH requests from the route, if it has one.
    pub(super) fn idempotent_matcher(self) -> Option<Node<'t>> {
        let rejects = |matcher, method| matches_method(matcher, method) == Some(false);
        let mut matchers = self.condition?.repeated("headers");
        matchers.find(|it| rejects(*it, "POST") && rejects(*it, "PATCH"))
    }

    /// Returns what identifies the route, and its timeout and retries.
    pub(super) fn to_entry(self) -> RouteEntry {
        let format = |node: Option<Node<'_>>| node.map(|it| it.to_flow_style(&[]));
        let condition = format(self.condition).unwrap_or_default();
        let methods = self.retry_policy().and(self.idempotent_matcher());
        let settings = [self.action.get("timeout"), self.retry_policy(), methods];
        RouteEntry {
            name: format!("{} {condition}", self.virtual_host.text_at("name")),
            location: self.condition.unwrap_or(self.action).key_location(),
            settings: settings.map(|it| format(it).unwrap_or_default()).join(";"),
            is_inherited: self.action.get("retry_policy").is_none(),
        }
    }

    /// Returns a setting of the route, or else of its virtual host.
    pub fn inherit(self, key: &str) -> Option<Node<'t>> {
        let setting = self.action.get(key).filter(|it| !it.is_null());
        setting.or_else(|| self.virtual_host.get(key))
    }

    /// Iterates over the names of the clusters that the route forwards to, with their weights.
    pub(super) fn clusters(self) -> impl Iterator<Item = (&'t str, u64)> {
        let single = self.action.get("cluster").map(|name| (name.text(), 1));
        let weighted = self.action.repeated("weighted_clusters.clusters");
        let weight = |entry: Node<'_>| entry.text_at("weight").parse().unwrap_or(0);
        let weighted = weighted.map(move |entry| (entry.text_at("name"), weight(entry)));
        single.into_iter().chain(weighted)
    }

    /// Returns whether `cluster` gets the largest share of the plain requests for `/`.
    pub(super) fn is_default_for(self, cluster: &str) -> bool {
        let largest = self.clusters().map(|(_, weight)| weight).max();
        self.matches_root()
            && self
                .clusters()
                .any(|it| Some(it) == largest.map(|n| (cluster, n)))
    }

    fn matches_root(self) -> bool {
        let is = |key: &str, values: &[&str]| {
            let value = self.condition.and_then(|condition| condition.get(key));
            value.is_some_and(|value| values.contains(&value.text()))
        };
        let matches_path = is("prefix", &["/", ""])
            || is("path", &["/"])
            || is("safe_regex.regex", &[".*", "/.*", "^/.*", "^/.*$", "^.*$"]);
        let restrictions = ["headers", "query_parameters", "grpc", "runtime_fraction"];
        matches_path && !restrictions.iter().any(|key| self.has_condition(key))
    }

    fn has_condition(self, key: &str) -> bool {
        self.condition.is_some_and(|it| it.get(key).is_some())
    }
}
