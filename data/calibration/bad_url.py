"""Measures whether one client can take a site down by calling a URL that fails on every server.

Each configuration runs on the real proxy, on loopback, in front of 8 emulated servers. Ordinary
clients send 60 req/s. Once per second, one more client sends 40 concurrent requests to the bad URL.
The script needs haproxy, nginx, envoy, traefik and caddy on PATH, and takes about three minutes:

    python3 bad_url.py > bad_url.csv
"""

import asyncio
import collections
import csv
import json
import random
import subprocess
import sys
import tempfile
from pathlib import Path

HOST, PROXY_PORT = "127.0.0.1", 23500
SERVERS = [f"{HOST}:{23400 + number}" for number in range(8)]
RATE_PER_S, SERVICE_TIME_S, BURST, DURATION_S = 60, 0.06, 40, 10
# Longer than the read timeout of 5 s that one configuration sets.
SLOW_URL_S = 6


def haproxy(directives):
    servers = "".join(f"server s{number} {address} check\n" for number, address in enumerate(SERVERS))
    text = (
        "defaults\nmode http\noption redispatch\ntimeout connect 5s\ntimeout client 60s\ntimeout server 60s\n"
        f"listen site\nbind {HOST}:{PROXY_PORT}\n{directives}\n{servers}"
    )
    return "haproxy -db -f config.yaml", text


def nginx(location, server=""):
    servers = "".join(f"server {address} {server};" for address in SERVERS)
    text = (
        "daemon off; master_process off; pid pid; error_log stderr; events { worker_connections 4096; }"
        f"http {{ access_log off; upstream site {{ {servers} }}"
        f"server {{ listen {HOST}:{PROXY_PORT}; location / {{ proxy_pass http://site; {location} }} }} }}"
    )
    return "nginx -p . -c config.yaml", text


def envoy(cluster="", route=""):
    def socket(address):
        return "{{socket_address: {{address: {}, port_value: {}}}}}".format(*address.split(":"))

    endpoints = ", ".join(f"{{endpoint: {{address: {socket(address)}}}}}" for address in SERVERS)
    filters = "type.googleapis.com/envoy.extensions.filters"
    text = f"""
static_resources:
  listeners:
  - address: {socket(f"{HOST}:{PROXY_PORT}")}
    filter_chains:
    - filters:
      - name: http
        typed_config:
          "@type": {filters}.network.http_connection_manager.v3.HttpConnectionManager
          stat_prefix: http
          http_filters: [{{name: router, typed_config: {{"@type": {filters}.http.router.v3.Router}}}}]
          route_config:
            virtual_hosts: [{{name: all, domains: ["*"], routes: [{{match: {{prefix: /}}, route: {{cluster: site, {route}}}}}]}}]
  clusters:
  - {{name: site, load_assignment: {{cluster_name: site, endpoints: [{{lb_endpoints: [{endpoints}]}}]}}, {cluster}}}
"""
    return "envoy --concurrency 1 --disable-hot-restart -c config.yaml", text


def traefik(service="", middleware="headers: {customRequestHeaders: {x-test: bad-url}}"):
    servers = json.dumps([{"url": f"http://{address}"} for address in SERVERS])
    text = f"""
global: {{checkNewVersion: false, sendAnonymousUsage: false}}
entryPoints: {{web: {{address: "{HOST}:{PROXY_PORT}"}}}}
providers: {{file: {{filename: config.yaml}}}}
http:
  routers: {{all: {{rule: "PathPrefix(`/`)", service: site, middlewares: [tested]}}}}
  middlewares: {{tested: {{ {middleware} }} }}
  services: {{site: {{loadBalancer: {{servers: {servers}, {service} }} }} }}
"""
    return "traefik --configFile=config.yaml", text


def caddy(directives):
    text = (
        "{\nadmin off\nauto_https off\npersist_config off\n}\n"
        f"http://:{PROXY_PORT} {{\nbind {HOST}\nreverse_proxy {' '.join(SERVERS)} {{\n{directives}\n}}\n}}\n"
    )
    return "caddy run --adapter caddyfile --config config.yaml", text


HAPROXY_RETRIES = (
    "balance random\nretries 2\nretry-on conn-failure empty-response 500 502 503\n"
    "http-request disable-l7-retry unless METH_GET"
)
NGINX_RETRIES = "proxy_next_upstream error timeout http_500 http_503; proxy_next_upstream_tries 3;"
ENVOY_EJECTION = "outlier_detection: {max_ejection_percent: 100, interval: 1s, base_ejection_time: 5s}"
ENVOY_RETRIES = (
    "retry_policy: {retry_on: 5xx, num_retries: 1, per_try_timeout: 5s, "
    'retriable_request_headers: [{name: ":method", string_match: {exact: GET}}]}'
)
# Proxy, name of the configuration, bad URL, and the command with its file.
CASES = [
    ("HAProxy", "leastconn", "/500", haproxy("balance leastconn")),
    ("HAProxy", "mark-down after 3 errors", "/500", haproxy("default-server observe layer7 error-limit 3 on-error mark-down fastinter 1s downinter 1s")),
    ("HAProxy", "GET retries", "/500", haproxy(HAPROXY_RETRIES)),
    ("NGINX", "5xx retries", "/500", nginx(NGINX_RETRIES)),
    ("NGINX", "5xx retries and max_fails=0", "/500", nginx(NGINX_RETRIES, "max_fails=0")),
    ("NGINX", "5 s read timeout", "/slow", nginx("proxy_read_timeout 5s;")),
    ("NGINX", "5 s read timeout and max_fails=0", "/slow", nginx("proxy_read_timeout 5s; proxy_next_upstream_tries 3;", "max_fails=0")),
    ("Envoy", "100% ejection", "/500", envoy(ENVOY_EJECTION)),
    ("Envoy", "100% ejection without panic mode (Istio's default)", "/500", envoy(ENVOY_EJECTION + ", common_lb_config: {healthy_panic_threshold: {value: 0}}")),
    ("Envoy", "GET retries", "/500", envoy(route=ENVOY_RETRIES)),
    ("Traefik", "passive health check", "/500", traefik("passiveHealthCheck: {maxFailedAttempts: 1}")),
    ("Traefik", "5xx retries", "/500", traefik(middleware='retry: {attempts: 3, status: ["500-599"]}')),
    ("Caddy", "passive health check", "/500", caddy("fail_duration 10s\nunhealthy_status 5xx")),
    ("Caddy", "lb_retries 2", "/500", caddy("lb_retries 2")),
]

# Requests that reached a server, by method and path.
attempts = collections.Counter()


async def respond(reader, writer):
    try:
        method, path, _ = (await reader.readuntil(b"\r\n\r\n")).decode().split(maxsplit=2)
        attempts[method, path] += 1
        fails = path.startswith("/500")
        if not fails:
            await asyncio.sleep(SLOW_URL_S if path == "/slow" else random.expovariate(1 / SERVICE_TIME_S))
        writer.write(b"HTTP/1.1 %d x\r\ncontent-length: 0\r\nconnection: close\r\n\r\n" % (500 if fails else 200))
    except (OSError, asyncio.IncompleteReadError, asyncio.CancelledError):
        pass
    writer.close()


async def succeeds(path, method="GET"):
    try:
        reader, writer = await asyncio.open_connection(HOST, PROXY_PORT)
    except OSError:
        return False
    try:
        writer.write(f"{method} {path} HTTP/1.1\r\nhost: site\r\ncontent-length: 0\r\n\r\n".encode())
        return b" 200" in await reader.readline()
    except OSError:
        return False
    finally:
        writer.close()


async def send_bursts(bad_url):
    requests = []
    try:
        while True:
            requests += [asyncio.create_task(succeeds(bad_url)) for _ in range(BURST)]
            await asyncio.sleep(1)
    finally:
        for request in requests:
            request.cancel()


async def measure(bad_url):
    """Returns the error rate of ordinary requests, and the attempts for one failing POST and GET."""
    for _ in range(300):
        if await succeeds("/"):
            break
        await asyncio.sleep(0.1)
    else:
        sys.exit("the proxy did not start")
    attempts.clear()
    for method in ("POST", "GET"):
        await succeeds("/500/once", method)
    bursts, ordinary = asyncio.create_task(send_bursts(bad_url)), []
    for _ in range(RATE_PER_S * DURATION_S):
        await asyncio.sleep(random.expovariate(RATE_PER_S))
        ordinary.append(asyncio.create_task(succeeds("/")))
    results = await asyncio.gather(*ordinary)
    bursts.cancel()
    return round(results.count(False) / len(results), 3), attempts["POST", "/500/once"], attempts["GET", "/500/once"]


async def main():
    for address in SERVERS:
        await asyncio.start_server(respond, *address.split(":"), backlog=1024)
    rows = csv.writer(sys.stdout, lineterminator="\n")
    rows.writerow(["proxy", "configuration", "bad_url", "error_rate", "attempts_per_post", "attempts_per_get"])
    for proxy, name, bad_url, (command, text) in CASES:
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "config.yaml").write_text(text)
            quiet = subprocess.DEVNULL
            with subprocess.Popen(command.split(), cwd=directory, stdout=quiet, stderr=quiet) as process:
                try:
                    rows.writerow([proxy, name, bad_url, *await measure(bad_url)])
                    sys.stdout.flush()
                finally:
                    process.kill()


asyncio.run(main())
