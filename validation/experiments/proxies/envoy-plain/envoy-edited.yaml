static_resources:
  listeners:
  - address: {socket_address: {address: 0.0.0.0, port_value: 8000}}
    filter_chains:
    - filters:
      - name: envoy.filters.network.http_connection_manager
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
          stat_prefix: web
          route_config:
            virtual_hosts:
            - name: web
              domains: ["*"]
              routes:
              - match: {prefix: /}
                route:
                  cluster: app
                  retry_policy: {retry_on: 5xx, num_retries: 2, retriable_request_headers: [{name: ":method", string_match: {exact: GET}}], retry_host_predicate: [{name: envoy.retry_host_predicates.previous_hosts, typed_config: {"@type": type.googleapis.com/envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate}}], host_selection_retry_max_attempts: 3}
          http_filters:
          - name: envoy.filters.http.router
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
  clusters:
  - name: app
    type: STATIC
    connect_timeout: 0.25s
    lb_policy: LEAST_REQUEST
    outlier_detection: {consecutive_5xx: 5, interval: 1s, base_ejection_time: 10s, max_ejection_percent: 34, successful_active_health_check_uneject_host: false}
    load_assignment:
      cluster_name: app
      endpoints:
      - lb_endpoints:
        - endpoint: {address: {socket_address: {address: 10.0.3.1, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 10.0.3.2, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 10.0.3.3, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 10.0.3.4, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 10.0.3.5, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 10.0.3.6, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 10.0.3.7, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 10.0.3.8, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 10.0.3.9, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 10.0.3.10, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 10.0.3.11, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 10.0.3.12, port_value: 8080}}}
