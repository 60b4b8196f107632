//! Envoy: a cluster, and the route that leads to it.

use lbsim_import::proxy::yaml::{Node, read};

use super::{Copied, File, Places, entries, said};

const OF_CLUSTER: &str = "lb_policy load_balancing_policy round_robin_lb_config least_request_lb_config ring_hash_lb_config \
                          maglev_lb_config common_lb_config outlier_detection health_checks circuit_breakers connect_timeout \
                          max_requests_per_connection preconnect_policy";
const OF_ROUTE: &str = "retry_policy timeout idle_timeout hedge_policy";
/// Emulated servers have neither encryption nor other ports, and a copy writes into no log.
const WITHOUT: [&str; 6] = [
    "event_log_path",
    "event_logger",
    "tls_options",
    "transport_socket_match_criteria",
    "alt_port",
    "codec_client_type",
];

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
                  cluster: fleet
                  hash_policy: [{header: {header_name: ":path"}}]"#;

pub fn copy(file: File<'_>, places: &Places<'_>) -> Result<Copied, String> {
    let mut copied = Copied::default();
    let head = HEAD.replace("HOST", &places.balancer.ip().to_string());
    copied.add(
        0,
        &head.replace("PORT", &places.balancer.port().to_string()),
    );
    read(file.text, |documents| {
        let with = |key: &str| -> Vec<Node<'_>> {
            documents
                .iter()
                .flat_map(|document| document.with(&[key]))
                .collect()
        };
        let name = &file.fleet.name;
        let route = with("route.cluster")
            .into_iter()
            .filter_map(|own| own.get("route"));
        let route = { route }.find(|route| route.text_of("cluster") == name);
        let cluster = with("name")
            .into_iter()
            .find(|own| own.line() == file.fleet.line);
        let own = entries(&mut copied, route, OF_ROUTE, &WITHOUT);
        copied.replace(own, &places.added("route"), "                  ");
        copied.add(0, "  clusters:\n  - name: fleet\n    type: STATIC");
        let mut own = entries(&mut copied, cluster, OF_CLUSTER, &WITHOUT);
        let checks = cluster
            .into_iter()
            .flat_map(|own| own.items("health_checks"))
            .map(check);
        let checks = checks.collect::<Result<Vec<_>, _>>()?.join(", ");
        for (_, text) in own
            .iter_mut()
            .filter(|(_, text)| text.starts_with("health"))
        {
            *text = format!("health_checks: [{checks}]");
        }
        copied.replace(own, &places.added("cluster"), "    ");
        Ok::<_, String>(())
    })??;
    copied
        .left_out
        .retain(|name| !["name", "type", "load_assignment", "cluster"].contains(&&**name));
    copied.add(
        0,
        "    load_assignment:\n      cluster_name: fleet\n      endpoints:",
    );
    let mut before = "";
    for (own, server) in places.emulated(&file.fleet.servers) {
        let priority = said(server, "priority").unwrap_or("0");
        if std::mem::replace(&mut before, priority) != priority {
            copied.add(
                0,
                &format!("      - priority: {priority}\n        lb_endpoints:"),
            );
        }
        let (host, port) = (own.ip(), own.port());
        let address = format!("{{socket_address: {{address: {host}, port_value: {port}}}}}");
        let weight = said(server, "load_balancing_weight").unwrap_or("1");
        copied.add(
            0,
            &format!(
                "        - {{endpoint: {{address: {address}}}, load_balancing_weight: {weight}}}"
            ),
        );
    }
    Ok(copied)
}

/// A health check as in an Envoy that has had requests: before the first one, checks are a minute apart.
fn check(check: Node<'_>) -> Result<String, String> {
    let others = [
        "grpc_health_check",
        "custom_health_check",
        "tcp_health_check.receive",
        "http_health_check.receive",
    ];
    if let Some(key) = others.into_iter().find(|key| check.get(key).is_some()) {
        return Err(format!(
            "line {}: emulated servers cannot answer `{key}`: try a file with a plain `http_health_check`",
            check.line()
        ));
    }
    let interval = check
        .get("interval")
        .map_or_else(|| "1s".to_owned(), |own| own.flow(&[]));
    let own = check.flow(&[&WITHOUT[..], &["no_traffic_interval"]].concat());
    Ok(own.replacen('{', &format!("{{no_traffic_interval: {interval}, "), 1))
}
