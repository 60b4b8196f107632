"""Writes the configuration file of a scenario's real proxy."""

import json

from envoy_config import build_endpoint, build_extension, build_listener

from .scenario import PROXY_IP, PROXY_PORT, SERVER_PORT, Envoy, Fleet, Haproxy, Nginx, Scenario

HAPROXY_BALANCE = {
    "round_robin": ["balance roundrobin"],
    "least": ["balance leastconn"],
    "random": ["balance random"],
    "hash": ["balance uri", "hash-type consistent"],
}
NGINX_BALANCE = {
    "round_robin": [],
    "least": ["least_conn"],
    "random": ["random two least_conn"],
    "hash": ["hash $request_uri consistent"],
}
ENVOY_BALANCE = {"round_robin": "ROUND_ROBIN", "least": "LEAST_REQUEST", "random": "RANDOM", "hash": "RING_HASH"}
NO_LIMIT = 1_000_000


def fill(template: str, value) -> list[str]:
    """Returns the template with the value in it, or nothing if the value is None or False."""
    if value is None or value is False:
        return []
    return [template.format(value)]


def format_seconds(seconds: float | None) -> str | None:
    return None if seconds is None else f"{seconds}s"


def format_milliseconds(seconds: float | None) -> str | None:
    return None if seconds is None else f"{round(1000 * seconds)}ms"


def configure_haproxy(proxy: Haproxy, fleet: Fleet) -> str:
    lines = ["mode http", f"bind {PROXY_IP}:{PROXY_PORT}", *HAPROXY_BALANCE[proxy.balance], "timeout client 120s"]
    lines += fill("timeout connect {}", format_milliseconds(proxy.timeout_connect_s))
    lines += fill("timeout server {}", format_milliseconds(proxy.timeout_server_s))
    lines += fill("timeout queue {}", format_milliseconds(proxy.timeout_queue_s))
    lines += fill("retries {}", proxy.retries)
    lines += fill("retry-on {}", proxy.retry_on)
    lines += fill("option redispatch", proxy.redispatch == -1)
    lines += fill("option redispatch 1", proxy.redispatch == 1)
    lines += fill("option abortonclose", proxy.abortonclose)
    lines += fill("option allbackups", fleet.backups > 1)
    lines += fill("{}", proxy.reuse)

    options = fill("maxconn {}", proxy.maxconn)
    if check := proxy.check:
        lines += fill("option httpchk GET /health", check.kind == "http")
        lines += fill("timeout check {}", format_milliseconds(check.timeout_s))
        options += ["check", *fill("inter {}", format_milliseconds(check.interval_s))]
        options += fill("fall {}", check.fall) + fill("rise {}", check.rise)
    options += fill("fastinter {}", format_milliseconds(proxy.fastinter_s))
    options += fill("slowstart {}", format_milliseconds(proxy.slowstart_s))
    options += fill("observe layer7 error-limit {}", proxy.error_limit)

    for host in fleet.list_hosts():
        server = f"server s{host.ip} {host.ip}:{SERVER_PORT} weight {host.weight}"
        lines.append(" ".join([server, *fill("backup", host.is_backup), *options]))
    return "global\n nbthread 1\n maxconn 4000\nlisten web\n" + "".join(f" {line}\n" for line in lines)


def configure_nginx(proxy: Nginx, fleet: Fleet) -> str:
    options = fill("max_fails={}", proxy.max_fails)
    options += fill("fail_timeout={}s", proxy.fail_timeout_s)
    options += fill("max_conns={}", proxy.max_conns)

    upstream = NGINX_BALANCE[proxy.balance] + fill("zone web 256k", proxy.zone)
    for host in fleet.list_hosts():
        server = f"server {host.ip}:{SERVER_PORT} weight={host.weight}"
        upstream.append(" ".join([server, *fill("backup", host.is_backup), *options]))

    location = ["proxy_pass http://web"]
    location += fill("proxy_connect_timeout {}s", proxy.connect_timeout_s)
    location += fill("proxy_read_timeout {}s", proxy.read_timeout_s)
    location += fill("proxy_next_upstream {}", proxy.next_upstream)
    location += fill("proxy_next_upstream_tries {}", proxy.next_upstream_tries)
    location += fill("proxy_next_upstream_timeout {}s", proxy.next_upstream_timeout_s)
    location += fill("proxy_ignore_client_abort on", proxy.ignore_client_abort)
    if proxy.keepalive:
        upstream.append(f"keepalive {proxy.keepalive}")
        location += ["proxy_http_version 1.1", 'proxy_set_header Connection ""']

    lines = [
        f"daemon off; pid nginx.pid; worker_processes {proxy.worker_processes};",
        "events { worker_connections 8000; }",
        "http {",
        " access_log off;",
        *(f" {module}_temp_path temporary;" for module in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")),
        " upstream web {",
        *(f"  {directive};" for directive in upstream),
        " }",
        f" server {{ listen {PROXY_IP}:{PROXY_PORT}; location / {{",
        *(f"  {directive};" for directive in location),
        " } }",
        "}",
    ]
    return "\n".join(lines) + "\n"


def build_message(**fields) -> dict:
    """Returns the fields that are set."""
    return {name: value for name, value in fields.items() if value is not None}


def build_envoy_cluster(proxy: Envoy, fleet: Fleet) -> dict:
    levels = {}
    for host in fleet.list_hosts():
        endpoint = build_endpoint(host.ip, SERVER_PORT, load_balancing_weight=host.weight)
        levels.setdefault(int(host.is_backup), []).append(endpoint)
    endpoints = [{"priority": priority, "lb_endpoints": level} for priority, level in levels.items()]

    limits = build_message(max_requests=proxy.max_requests, max_connections=proxy.max_connections)
    if proxy.unlimited:
        limits = dict.fromkeys(["max_requests", "max_connections", "max_pending_requests", "max_retries"], NO_LIMIT)

    policy = ENVOY_BALANCE[proxy.balance]
    cluster = build_message(
        name="web",
        type="STATIC",
        lb_policy=policy,
        connect_timeout=format_seconds(proxy.connect_timeout_s),
        load_assignment={"cluster_name": "web", "endpoints": endpoints},
        circuit_breakers={"thresholds": [limits]},
    )
    if proxy.panic_percent is not None:
        cluster["common_lb_config"] = {"healthy_panic_threshold": {"value": proxy.panic_percent}}
    if window := format_seconds(proxy.slow_start_s):
        cluster[f"{policy.lower()}_lb_config"] = {"slow_start_config": {"slow_start_window": window}}

    if check := proxy.check:
        health_check = build_message(
            timeout=format_seconds(check.timeout_s),
            interval=format_seconds(check.interval_s),
            # A new Envoy then checks as often as an Envoy that has had traffic.
            no_traffic_interval=format_seconds(check.interval_s),
            unhealthy_threshold=check.fall,
            healthy_threshold=check.rise,
        )
        health_check[f"{check.kind}_health_check"] = {"path": "/health"} if check.kind == "http" else {}
        cluster["health_checks"] = [health_check]

    if outliers := proxy.outlier_detection:
        cluster["outlier_detection"] = build_message(
            consecutive_5xx=outliers.consecutive_5xx,
            interval=format_seconds(outliers.interval_s),
            base_ejection_time=format_seconds(outliers.base_ejection_time_s),
            max_ejection_percent=outliers.max_ejection_percent,
        )
    return cluster


def build_envoy_route(proxy: Envoy) -> dict:
    route = build_message(cluster="web", timeout=format_seconds(proxy.route_timeout_s))
    if proxy.balance == "hash":
        route["hash_policy"] = [{"header": {"header_name": ":path"}}]

    if retries := proxy.retry_policy:
        predicate = build_extension(
            "envoy.retry_host_predicates.previous_hosts", "retry.host.previous_hosts.v3.PreviousHostsPredicate"
        )
        route["retry_policy"] = build_message(
            retry_on=retries.retry_on,
            num_retries=retries.num_retries,
            per_try_timeout=format_seconds(retries.per_try_timeout_s),
            retry_host_predicate=[predicate] if retries.previous_hosts else None,
            host_selection_retry_max_attempts=retries.previous_hosts,
        )
    return route


def configure_envoy(proxy: Envoy, fleet: Fleet) -> str:
    listener = build_listener(PROXY_IP, PROXY_PORT, build_envoy_route(proxy), stat_prefix="http")
    resources = {"listeners": [listener], "clusters": [build_envoy_cluster(proxy, fleet)]}
    return json.dumps({"static_resources": resources}, indent=1) + "\n"


def configure_proxy(scenario: Scenario) -> str:
    if scenario.haproxy:
        return configure_haproxy(scenario.haproxy, scenario.fleet)
    if scenario.nginx:
        return configure_nginx(scenario.nginx, scenario.fleet)
    return configure_envoy(scenario.envoy, scenario.fleet)
