http:
  routers:
    site:
      rule: Host(`example.com`)
      service: app@file
      middlewares: [secure, again]
      tls: {certResolver: le}
  middlewares:
    secure: {headers: {stsSeconds: 9}}
    again: {retry: {attempts: 2}}
  serversTransports:
    own: {insecureSkipVerify: true, forwardingTimeouts: {dialTimeout: 2s}}
  services:
    app:
      loadBalancer:
        serversTransport: own
        healthCheck: {path: /up, interval: 5s, port: 8081}
        sticky: {cookie: {}}
        servers:
        - url: https://192.0.2.1
        - url: https://192.0.2.2
          weight: 2
