http:
  routers:
    app: {rule: PathPrefix(`/`), service: app}
  services:
    app:
      loadBalancer:
        healthCheck: {path: /up, interval: 60s}
        passiveHealthCheck: {maxFailedAttempts: 3, failureWindow: 10s}
        servers: [{url: "http://127.0.1.1:8080"}, {url: "http://127.0.1.2:8080"}]
