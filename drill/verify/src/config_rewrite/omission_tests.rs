//! Tests that each setting on the path of a request is copied or is listed as omitted.

use super::*;

const HAPROXY: &str = "global
  log stdout local0
  maxsessrate 5
defaults
  mode http
  timeout client 30s
  timeout server 30s
frontend www
  bind :80 backlog 1
  mode http
  rate-limit sessions 5
  timeout client 100ms
  option httpclose
  http-request disable-l7-retry if { path /pay }
  default_backend app
frontend internal
  bind :81
  default_backend app
backend app
  balance source
  timeout server 5s
  server a 192.0.2.1:80
";

const NGINX: &str = "events { multi_accept on; worker_connections 99; }
http {
  upstream app { hash $request_uri; server 192.0.2.1; }
  server {
    if ($http_x) { return 429; }
    location /a { proxy_pass https://app; }
    location / { proxy_pass https://app; proxy_set_header Connection close; }
  }
}";

const ENVOY: &str = "overload_manager: {}
admin: {}
static_resources:
  listeners:
  - per_connection_buffer_limit_bytes: 1
    filter_chains:
    - filters:
      - name: envoy.filters.network.connection_limit
      - name: http
        typed_config:
          request_timeout: 1s
          http_filters: [{name: envoy.filters.http.fault}, {name: envoy.filters.http.router}]
          route_config:
            virtual_hosts:
            - {name: other, rate_limits: [], routes: [{route: {cluster: other}}]}
            - hedge_policy: {hedge_on_per_try_timeout: true}
              routes:
              - {match: {prefix: /}, typed_per_filter_config: {}, route: {cluster: app}}
  clusters:
  - name: app
    lb_policy: RING_HASH
    common_lb_config: {locality_weighted_lb_config: {}}
    load_assignment:
      policy: {drop_overloads: []}
      endpoints:
      - locality: {zone: a}
        load_balancing_weight: 9
        proximity: 1
        lb_endpoints:
        - endpoint: {address: {}, health_check_config: {}}
          health_status: DEGRADED
";

const TRAEFIK: &str = "entryPoints:
  web: {address: ':80', transport: {respondingTimeouts: {readTimeout: 1s}}, http: {maxHeaderBytes: 1}}
  other: {address: ':81', proxyProtocol: {}}
http:
  routers:
    site: {entryPoints: [web], service: split, middlewares: [limit, auth@docker]}
  middlewares:
    limit: {inFlightReq: {amount: 3, sourceCriterion: {requestHost: true}}}
  services:
    split: {weighted: {services: [{name: app}]}}
    app: {loadBalancer: {servers: [{url: 'h2c://192.0.2.1', preservePath: true}]}}
";

const CADDY: &str = "{
  admin off
  servers {
    timeouts {
      write 1s
    }
  }
}
other.example.com {
  encode gzip
}
example.com {
  log
  rate_limit
  handle {
    request_body {
      max_size 1
    }
    reverse_proxy https://192.0.2.1 {
      lb_policy cookie sid hunter2 {
        fallback first
      }
    }
  }
}
";

/// Returns the text of the copy of `text`, and the names of what it omits.
fn copy(proxy: &str, text: &str) -> (String, String) {
    let files = ConfigFiles::parse_one("config", text).expect(proxy);
    let files = files.expect("no error");
    let source = SourceConfig::new(&files, &files.upstreams()[0]);
    let system = system(proxy).expect(proxy);
    let omitted = system.omitted_names(source).expect(proxy).join(", ");
    (system.preview(source).expect(proxy).text, omitted)
}

#[test]
fn the_settings_of_every_scope_are_listed() {
    for (proxy, text, expected) in [
        (
            "haproxy",
            HAPROXY,
            "global maxsessrate, other routes to the servers, the options of bind, \
             rate-limit sessions, timeout client, option httpclose, the hash key, \
             http-request disable-l7-retry",
        ),
        (
            "nginx",
            NGINX,
            "if, multi_accept, TLS to the servers, other routes to the servers",
        ),
        (
            "envoy",
            ENVOY,
            "overload_manager, per_connection_buffer_limit_bytes, \
             envoy.filters.network.connection_limit, request_timeout, envoy.filters.http.fault, \
             typed_per_filter_config, drop_overloads, proximity, health_check_config",
        ),
        (
            "traefik",
            TRAEFIK,
            "transport, maxHeaderBytes, weighted, middlewares of other files, sourceCriterion, \
             preservePath, HTTP/2 to the servers",
        ),
        (
            "caddy",
            CADDY,
            "global servers, request_body, rate_limit, TLS to the servers, lb_policy cookie",
        ),
    ] {
        assert_eq!(copy(proxy, text).1, expected);
    }
}

#[test]
fn the_listener_of_routes_from_a_control_plane_is_listed() {
    let text = ENVOY.replace("route_config:", "rds: {}\n          metadata:");
    let text = text.replace("{cluster: app}", "{cluster: other}");
    assert!(copy("envoy", &text).1.contains("request_timeout"));
}

#[test]
fn a_copied_setting_keeps_its_meaning() {
    let consistent = NGINX.replace("$request_uri", "$host consistent");
    let hashed = ENVOY.replace("{cluster: app}", "{cluster: app, hash_policy: []}");
    for (proxy, text, expected) in [
        ("nginx", NGINX, "hash $uri;"),
        ("nginx", &consistent, "hash $uri consistent;"),
        ("nginx", NGINX, "Connection 'close';"),
        ("envoy", ENVOY, "hedge_on_per_try_timeout"),
        (
            "envoy",
            ENVOY,
            "{zone: a}\n        load_balancing_weight: 9",
        ),
        ("envoy", ENVOY, "health_status: DEGRADED"),
        ("envoy", &hashed, "hash_policy"),
        ("caddy", CADDY, "lb_policy first\n"),
    ] {
        assert!(copy(proxy, text).0.contains(expected), "{expected}");
    }
    assert!(!copy("envoy", ENVOY).0.contains("hash_policy"));
    let (text, omitted) = copy("nginx", &NGINX.replace("close", "$connection_upgrade"));
    assert!(!text.contains("Connection") && omitted.contains("proxy_set_header Connection"));
}
