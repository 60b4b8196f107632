static_resources:
  listeners:
  - address: {socket_address: {address: 0.0.0.0, port_value: 443}}
    filter_chains:
    - transport_socket: {name: envoy.transport_sockets.tls}
      filters:
      - name: http
        typed_config:
          route_config:
            virtual_hosts:
            - name: all
              routes:
              - match: {prefix: /}
                route: {cluster: app, timeout: 20s, retry_policy: {retry_on: connect-failure, num_retries: 2}, host_rewrite_literal: app}
  clusters:
  - name: app
    type: STRICT_DNS
    connect_timeout: 2s
    lb_policy: ROUND_ROBIN
    transport_socket: {name: envoy.transport_sockets.tls}
    health_checks:
    - {timeout: 1s, interval: 5s, unhealthy_threshold: 2, healthy_threshold: 1, http_health_check: {path: "/up?a: b"}, alt_port: 8081}
    load_assignment:
      cluster_name: app
      endpoints:
      - lb_endpoints:
        - endpoint: {address: {socket_address: {address: app.example.com, port_value: 443}}}
          load_balancing_weight: 2
      - priority: 1
        lb_endpoints:
        - endpoint: {address: {socket_address: {address: spare.example.com, port_value: 443}}}
