http:
  routers:
    app:
      rule: PathPrefix(`/`)
      service: app
  services:
    app:
      loadBalancer:
        servers:
          - url: http://10.0.4.1:8080
          - url: http://10.0.4.2:8080
          - url: http://10.0.4.3:8080
        healthCheck:
          path: /ready
          interval: 10s
