//! Rewrites an Envoy configuration, keeping the settings of one cluster and of the route to it.

use lbsim_import::proxy::envoy::{Resources, Route};
use lbsim_import::syntax::yaml::{Node, is_same_key};
use sim_core::UserError;

use super::isolation::check_yaml;
use super::{
    HASH_KEY, OTHER_ROUTES, RewriteTarget, RewrittenConfig, SourceConfig, list_contains_key,
};

/// The cluster settings that are copied.
const CLUSTER_KEYS: &str = "lb_policy load_balancing_policy round_robin_lb_config \
    least_request_lb_config ring_hash_lb_config maglev_lb_config common_lb_config outlier_detection \
    circuit_breakers connect_timeout max_requests_per_connection preconnect_policy";
/// The route settings that are copied.
const ROUTE_KEYS: &str = "timeout idle_timeout";
/// The settings that are copied from the route, or else from its virtual host.
const INHERITED_KEYS: &str = "retry_policy hedge_policy";
/// The settings of a group of endpoints that are copied.
const LOCALITY_KEYS: &str = "priority locality load_balancing_weight";
/// The settings of an endpoint that are copied.
const ENDPOINT_KEYS: &str = "load_balancing_weight health_status";
/// The keys that only lead to a route or to a cluster, including those of `/config_dump`.
const ROUTING_KEYS: &str = "@type name static_resources dynamic_resources listeners clusters address \
    filter_chains default_filter_chain filter_chain_match typed_config rds route_config \
    virtual_hosts domains routes match route cluster resources configs listener active_state \
    static_listeners dynamic_listeners static_route_configs dynamic_route_configs";
/// The keys around a route that do not affect requests.
const UNRELATED_KEYS: &str = "admin node stat_prefix stats_config stats_sinks access_log tracing \
    metadata decorator version_info last_updated type_url nonce";
/// The keys with a list of filters.
const FILTER_KEYS: &str = "listener_filters filters http_filters";
/// The health check settings that are copied.
const CHECK_KEYS: &str = "timeout interval initial_jitter interval_jitter interval_jitter_percent \
    unhealthy_threshold healthy_threshold reuse_connection unhealthy_interval \
    unhealthy_edge_interval healthy_edge_interval";
/// The values of `health_status` that take a server out of the simulation.
const INACTIVE_STATUSES: [&str; 2] = ["UNHEALTHY", "DRAINING"];

const HEAD: &str = r#"static_resources:
  listeners:
  - address: {socket_address: {address: HOST, port_value: PORT}}
    filter_chains:
    - filters:
      - name: http
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
          stat_prefix: http
          http_filters:
          - {name: router, typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}}
          route_config:
            virtual_hosts:
            - name: all
              domains: ["*"]
              routes:
              - match: {prefix: /}
                route:
                  cluster: fleet"#;
/// The indentation of the settings of the route in [`HEAD`].
const ROUTE_INDENT: &str = "                  ";

/// The text of an entry, and its line in the user's file or 0.
type Line = (usize, String);

/// Returns an Envoy bootstrap file for the emulated servers.
pub fn rewrite(
    file: SourceConfig<'_>,
    target: &RewriteTarget<'_>,
) -> Result<RewrittenConfig, UserError> {
    let mut rewritten = RewrittenConfig::default();
    let head = HEAD.replace("HOST", &target.balancer.ip().to_string());
    rewritten.add(
        0,
        &head.replace("PORT", &target.balancer.port().to_string()),
    );
    Resources::read(file.files, |resources| {
        let cluster = resources.cluster(&file.upstream.name);
        let cluster = cluster.ok_or("the files do not define the cluster")?;
        let routes = resources.routes_to(&file.upstream.name);
        list_scopes(
            &resources.scopes_of(routes.first().copied()),
            &mut rewritten,
        );
        if routes.len() > 1 {
            rewritten.leave_out_part(OTHER_ROUTES);
        }
        add_route(routes.first().copied(), &mut rewritten);
        add_cluster(cluster, &mut rewritten)?;
        add_endpoints(resources.assignment_of(cluster), target, &mut rewritten)
    })??;
    rewritten.finish(target.balancer, check_yaml)
}

/// Formats the entries of `table` whose keys are in `kept`. Records the others as omitted, unless
/// they are in `replaced`. Both lists are separated by spaces.
fn entries(
    rewritten: &mut RewrittenConfig,
    table: Option<Node<'_>>,
    kept: &str,
    replaced: &str,
) -> Vec<Line> {
    let mut lines = Vec::new();
    for (key, value) in table.into_iter().flat_map(|table| table.entries("")) {
        match kept.split_whitespace().find(|name| is_same_key(key, name)) {
            Some(name) => lines.push(format_entry(name, value)),
            None if list_contains_key(replaced, key) => {}
            None => rewritten.leave_out(key, value.to_flow_style(&[])),
        }
    }
    lines
}

fn format_entry(key: &str, value: Node<'_>) -> Line {
    let text = format!("{key}: {}", value.to_flow_style(&[]));
    (value.location().line, text)
}

/// Records the settings and the filters around the route as omitted.
fn list_scopes(scopes: &[Node<'_>], rewritten: &mut RewrittenConfig) {
    let replaced = [ROUTING_KEYS, UNRELATED_KEYS, FILTER_KEYS, INHERITED_KEYS].join(" ");
    for scope in scopes {
        entries(rewritten, Some(*scope), "", &replaced);
        for filter in FILTER_KEYS.split(' ').flat_map(|key| scope.items(key)) {
            let kinds = [filter.text_at("typed_config.@type"), filter.text_at("name")];
            let is_router =
                |kind: &&str| matches!(kind.rsplit('.').next(), Some("Router" | "router"));
            if kinds.iter().any(is_router) {
                entries(rewritten, filter.get("typed_config"), "", &replaced);
            } else if !scopes.iter().any(|it| it.is(filter)) {
                rewritten.leave_out(filter.text_at("name"), filter.to_flow_style(&[]));
            }
        }
    }
}

fn add_route(route: Option<Route<'_>>, rewritten: &mut RewrittenConfig) {
    let action = route.map(|route| route.action);
    let replaced = format!("cluster hash_policy {INHERITED_KEYS}");
    let mut lines = entries(rewritten, action, ROUTE_KEYS, &replaced);
    for key in INHERITED_KEYS.split(' ') {
        let value = route.and_then(|route| route.inherit(key));
        lines.extend(value.map(|value| format_entry(key, value)));
    }
    // Without a hash policy, Envoy selects at random. A route in another file is assumed to have one.
    let has_hash_policy = action.map(|action| action.get("hash_policy").is_some());
    if has_hash_policy != Some(false) {
        lines.push((
            0,
            r#"hash_policy: [{header: {header_name: ":path"}}]"#.to_owned(),
        ));
    }
    if has_hash_policy == Some(true) {
        rewritten.leave_out_part(HASH_KEY);
    }
    rewritten.add_all(lines, ROUTE_INDENT);
}

fn add_cluster(cluster: Node<'_>, rewritten: &mut RewrittenConfig) -> Result<(), UserError> {
    let replaced = "@type name type load_assignment health_checks";
    let mut lines = entries(rewritten, Some(cluster), CLUSTER_KEYS, replaced);
    if let Some(checks) = cluster.get("health_checks") {
        let texts = checks
            .items("")
            .map(|it| format_health_check(it, rewritten));
        let texts = texts.collect::<Result<Vec<_>, _>>()?.join(", ");
        lines.push((checks.location().line, format!("health_checks: [{texts}]")));
    }
    rewritten.add(0, "  clusters:\n  - name: fleet\n    type: STATIC");
    rewritten.add_all(lines, "    ");
    Ok(())
}

/// Adds the emulated servers, in the localities and with the settings of the active endpoints.
fn add_endpoints(
    assignment: Option<Node<'_>>,
    target: &RewriteTarget<'_>,
    rewritten: &mut RewrittenConfig,
) -> Result<(), UserError> {
    let mut endpoints = Vec::new();
    for group in assignment.iter().flat_map(|it| it.items("endpoints")) {
        let is_active = |it: &Node<'_>| !INACTIVE_STATUSES.contains(&it.text_at("health_status"));
        endpoints.extend(
            group
                .items("lb_endpoints")
                .filter(is_active)
                .map(|it| (group, it)),
        );
    }
    if endpoints.is_empty() {
        return Err("the cluster has no active servers".into());
    }
    rewritten.add(0, "    load_assignment:\n      cluster_name: fleet");
    entries(
        rewritten,
        assignment,
        "",
        "@type cluster_name policy endpoints",
    );
    let policy = assignment.and_then(|assignment| assignment.get("policy"));
    for (line, text) in entries(rewritten, policy, "overprovisioning_factor", "") {
        rewritten.add(line, &format!("      policy: {{{text}}}"));
    }
    rewritten.add(0, "      endpoints:");
    let mut previous = None;
    for (address, &(group, endpoint)) in target.emulated(&endpoints) {
        if previous
            .replace(group)
            .is_none_or(|previous| !group.is(previous))
        {
            let lines = entries(rewritten, Some(group), LOCALITY_KEYS, "lb_endpoints");
            rewritten.add(0, "      -");
            rewritten.add_all(lines, "        ");
            rewritten.add(0, "        lb_endpoints:");
        }
        let (host, port) = (address.ip(), address.port());
        let address = format!("{{socket_address: {{address: {host}, port_value: {port}}}}}");
        rewritten.add(0, &format!("        - endpoint: {{address: {address}}}"));
        entries(rewritten, endpoint.get("endpoint"), "", "address");
        let lines = entries(rewritten, Some(endpoint), ENDPOINT_KEYS, "endpoint");
        rewritten.add_all(lines, "          ");
    }
    Ok(())
}

/// Formats a health check with `no_traffic_interval` set to its `interval`. Otherwise Envoy would
/// check only once a minute until the first request.
fn format_health_check(
    check: Node<'_>,
    rewritten: &mut RewrittenConfig,
) -> Result<String, UserError> {
    let others = [
        "grpc_health_check",
        "custom_health_check",
        "tcp_health_check.receive",
    ];
    if let Some(key) = others.into_iter().find(|key| check.get(key).is_some()) {
        return Err(super::error_in_line(
            &check.location(),
            &format!("emulated servers do not support `{key}`"),
        )
        .with_help("use a plain `http_health_check`"));
    }
    let interval = check
        .get("interval")
        .map_or_else(|| "1s".to_owned(), |interval| interval.to_flow_style(&[]));
    let replaced = "http_health_check tcp_health_check no_traffic_interval";
    let kept = entries(rewritten, Some(check), CHECK_KEYS, replaced);
    let mut fields: Vec<String> = kept.into_iter().map(|(_, text)| text).collect();
    fields.push(format!("no_traffic_interval: {interval}"));
    fields.push(match check.get("http_health_check") {
        Some(http) => format!("http_health_check: {}", format_http_check(http, rewritten)),
        None => "tcp_health_check: {}".to_owned(),
    });
    Ok(format!("{{{}}}", fields.join(", ")))
}

/// Formats an `http_health_check` that accepts 200, and treats other statuses as the user's does.
fn format_http_check(check: Node<'_>, rewritten: &mut RewrittenConfig) -> String {
    let kept = entries(
        rewritten,
        Some(check),
        "retriable_statuses",
        "host path expected_statuses",
    );
    let ranges = check.items("expected_statuses");
    let ranges: String = ranges
        .flat_map(|it| [", ".to_owned(), it.to_flow_style(&[])])
        .collect();
    let mut fields = vec![
        "path: /health".to_owned(),
        format!("expected_statuses: [{{start: 200, end: 201}}{ranges}]"),
    ];
    fields.extend(kept.into_iter().map(|(_, text)| text));
    format!("{{{}}}", fields.join(", "))
}
