# See haproxy.cfg.
http:
  routers:
# each
    fleet-NUMBER:
      rule: Path(`/NUMBER`)
      service: fleet-NUMBER
      middlewares: [own-NUMBER]
# each
  middlewares:
# each
    own-NUMBER:
      compress: {} # middleware
# each
  serversTransports:
# each
    own-NUMBER:
      maxIdleConnsPerHost: 7
      # transport
# each
  services:
# each
    fleet-NUMBER:
      loadBalancer:
        servers:
        - url: http://127.0.0.1:8080
        serversTransport: own-NUMBER
        # service
# each
