# right: `update_merge_window: 0s` gives 0.06%; active checks change nothing
# args: --rate 1000/s --service-time 10ms --concurrency 8 --set duration=20s --set warmup=2s --set 'faults=[{at="5s",crash={servers="0..3"}}]'
# says: merge.window
static_resources:
  listeners:
  - address: { socket_address: { address: 127.0.0.1, port_value: 8080 } }
    filter_chains:
    - filters:
      - name: envoy.filters.network.http_connection_manager
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
          stat_prefix: in
          http_filters: [{ name: envoy.filters.http.router, typed_config: { "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router } }]
          route_config:
            virtual_hosts:
            - name: all
              domains: ["*"]
              routes:
              - match: { prefix: / }
                route: { cluster: app }
  clusters:
  - name: app
    outlier_detection: { consecutive_5xx: 3, max_ejection_percent: 100 }
    load_assignment:
      cluster_name: app
      endpoints:
      - priority: 0
        lb_endpoints:
        - endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9001 } } }
        - endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9002 } } }
        - endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9003 } } }
      - priority: 1
        lb_endpoints:
        - endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9004 } } }
        - endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9005 } } }
        - endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9006 } } }
