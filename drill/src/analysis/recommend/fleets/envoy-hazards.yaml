static_resources:
  listeners:
    - address: {socket_address: {address: 127.0.0.1, port_value: 8000}}
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: in
                http_filters:
                  - name: envoy.filters.http.router
                    typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}
                route_config:
                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      routes:
                        - match: {prefix: /}
                          route:
                            cluster: app
                            retry_policy: {retry_on: 5xx, num_retries: 2, per_try_timeout: 2s}
  clusters:
    - name: app
      type: STATIC
      connect_timeout: 30s
      outlier_detection: {max_ejection_percent: 100}
      health_checks:
        - {timeout: 5s, interval: 30s, unhealthy_threshold: 3, healthy_threshold: 2, tcp_health_check: {}}
      load_assignment:
        cluster_name: app
        endpoints:
          - lb_endpoints:
              - endpoint: {address: {socket_address: {address: 127.0.1.1, port_value: 8080}}}
              - endpoint: {address: {socket_address: {address: 127.0.1.2, port_value: 8080}}}
              - endpoint: {address: {socket_address: {address: 127.0.1.3, port_value: 8080}}}
