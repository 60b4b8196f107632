http:
  routers:
    all: {rule: PathPrefix(`/`), service: fleet, middlewares: [again]}
  middlewares:
    again: {retry: {attempts: 2}}
  services:
    fleet:
      loadBalancer:
        healthCheck: {path: /}
        servers:
        - url: http://192.0.2.1:8080
        - url: http://192.0.2.2:8080
        - url: http://192.0.2.3:8080
        - url: http://192.0.2.4:8080
        - url: http://192.0.2.5:8080
        - url: http://192.0.2.6:8080
        - url: http://192.0.2.7:8080
        - url: http://192.0.2.8:8080
        - url: http://192.0.2.9:8080
        - url: http://192.0.2.10:8080
        - url: http://192.0.2.11:8080
        - url: http://192.0.2.12:8080
        - url: http://192.0.2.13:8080
        - url: http://192.0.2.14:8080
        - url: http://192.0.2.15:8080
