services:
  proxy:
    image: traefik:v3
    command: [--providers.docker, --providers.redis.password=CANARYflag]
  app:
    image: example/app
    deploy: {replicas: 4}
    environment: {DB_URL: "postgres://bob:CANARYenv@db/shop"}
    healthcheck: {test: [CMD, curl, -u, "bob:CANARYtest", localhost]}
    labels: ["traefik.http.routers.app.middlewares=auth", "traefik.http.middlewares.auth.basicauth.users=admin:CANARYhash", "traefik.http.services.app.loadbalancer.healthcheck.path=/ready?token=${TOKEN:-CANARYdefault}", "traefik.http.services.app.loadbalancer.healthcheck.interval=60s", "traefik.http.services.app.loadbalancer.healthcheck.headers.X-Pin=31415926"]
