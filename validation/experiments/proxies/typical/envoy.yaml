static_resources:
  listeners:
  - address: {socket_address: {address: 0.0.0.0, port_value: 80}}
    filter_chains:
    - filters:
      - name: http
        typed_config:
          route_config:
            virtual_hosts:
            - name: all
              domains: ["*"]
              routes:
              - match: {prefix: /}
                route: {cluster: fleet, retry_policy: {retry_on: "connect-failure,refused-stream,reset"}}
  clusters:
  - name: fleet
    lb_policy: LEAST_REQUEST
    outlier_detection: {}
    load_assignment:
      cluster_name: fleet
      endpoints:
      - lb_endpoints:
        - endpoint: {address: {socket_address: {address: 192.0.2.1, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 192.0.2.2, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 192.0.2.3, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 192.0.2.4, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 192.0.2.5, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 192.0.2.6, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 192.0.2.7, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 192.0.2.8, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 192.0.2.9, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 192.0.2.10, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 192.0.2.11, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 192.0.2.12, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 192.0.2.13, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 192.0.2.14, port_value: 8080}}}
        - endpoint: {address: {socket_address: {address: 192.0.2.15, port_value: 8080}}}
