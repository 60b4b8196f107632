# Trap: Envoy allows only 3 concurrent retries, which a crash exceeds at this rate.
# args: --rate 400/s --utilization 60%
# expect: retry-connect=fix
# edit has: max_retries: 1024
static_resources:
  listeners:
  - address: {socket_address: {address: 127.0.0.1, port_value: 8080}}
    filter_chains:
    - filters:
      - name: envoy.filters.network.http_connection_manager
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
          stat_prefix: web
          http_filters:
          - name: envoy.filters.http.router
            typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}
          route_config:
            virtual_hosts:
            - name: web
              domains: ["*"]
              routes:
              - match: {prefix: /}
                route:
                  cluster: app
  clusters:
  - name: app
    type: STATIC
    connect_timeout: 2s
    load_assignment:
      cluster_name: app
      endpoints:
      - lb_endpoints:
        - endpoint: {address: {socket_address: {address: 127.0.1.1, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 127.0.1.2, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 127.0.1.3, port_value: 8080}}}
