http:
  routers:
    app: {rule: PathPrefix(`/`), service: app}
  services:
    app:
      loadBalancer:
        servers: [{url: "http://192.0.2.1"}, {url: "http://192.0.2.2"}]
