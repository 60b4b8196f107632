static_resources:
  listeners:
  - filter_chains:
    - filters:
      - typed_config:
          http_filters: [{name: envoy.filters.http.router}]
          route_config:
            virtual_hosts:
            - routes:
              - match: {prefix: /}
                route: {cluster: app, timeout: 9973s}
  clusters:
  - name: app
    connect_timeout: 9.973s
    lb_policy: RANDOM
    circuit_breakers: {thresholds: [{max_connections: 999983, max_requests: 999983}]}
    load_assignment:
      endpoints:
      - lb_endpoints:
        - endpoint: {address: {socket_address: {address: 192.0.2.1, port_value: 80}}}
        - endpoint: {address: {socket_address: {address: 192.0.2.2, port_value: 80}}}
