"""Records which share of the requests Envoy sends to each group of servers. Needs `envoy` on the PATH.

Usage: zones.py CELL RUN, with a cell of zones.toml. It prints the rows of that cell in zones.csv.
Envoy finds the failed servers with active health checks. The servers count the requests.
"""

import asyncio
import collections
import functools
import json
import pathlib
import random
import subprocess
import tempfile
import tomllib

import rig

FILE = tomllib.loads(pathlib.Path(__file__).with_name("zones.toml").read_text())
KINDS = {name: kind for kind in ("steady", "timed", "ramps") for name in FILE[kind]}
WINDOW_S = FILE["window_s"]
REQUESTS, RATE_PER_S = 10_000, 250
PROXY, SERVER_PORT = ("127.0.0.1", 8000), 9000
FILTERS = "type.googleapis.com/envoy.extensions.filters."


def endpoint(ip, port, **more):
    return dict(endpoint=dict(address=dict(socket_address=dict(address=ip, port_value=port))), **more)


def server_ip(group, index):
    return f"127.1.{group}.{index + 1}"


def build_cluster(cell, is_ramp):
    rule, policy = cell["rule"], cell.get("policy", "round_robin")
    localities = []
    for group, (place, healthy, failed, weight) in enumerate(cell["groups"]):
        servers = [
            endpoint(server_ip(group, i), SERVER_PORT, load_balancing_weight=weight) for i in range(healthy + failed)
        ]
        locality = dict(lb_endpoints=servers, locality=dict(zone=place))
        if rule == "priority":
            locality["priority"] = int(place)
        if rule == "failover":
            locality.update(priority=int(place != "a"), load_balancing_weight=healthy + failed)
        if rule == "shares":
            locality["load_balancing_weight"] = cell["shares"][place]
        if rule in ("all", "priority"):
            locality["locality"] = dict(zone="x", sub_zone=str(group))
        localities.append(locality)
    common = dict(healthy_panic_threshold=dict(value=100 * cell.get("panic", 0.5)))
    if cell.get("unmerged"):
        common["update_merge_window"] = "0s"
    if rule in ("shares", "failover"):
        common["locality_weighted_lb_config"] = {}
    if rule in ("all", "priority"):
        common["zone_aware_lb_config"] = dict(routing_enabled=dict(value=0))
    interval = "0.25s" if is_ramp else "100s"
    check = dict(
        timeout="100s", interval=interval, no_traffic_interval=interval, http_health_check=dict(path="/health")
    )
    check.update(unhealthy_threshold=1, healthy_threshold=1)
    factor = dict(overprovisioning_factor=round(100 * cell.get("factor", 1.4)))
    cluster = dict(name="servers", connect_timeout="100s", lb_policy=policy.upper(), common_lb_config=common)
    cluster.update(
        health_checks=[check], load_assignment=dict(cluster_name="servers", endpoints=localities, policy=factor)
    )
    if is_ramp:
        cluster[policy + "_lb_config"] = dict(slow_start_config=dict(slow_start_window=f"{WINDOW_S}s"))
    return cluster


def build_bootstrap(cell, is_ramp):
    nodes = []
    for zone, count in cell.get("nodes", dict(a=2, b=2, c=2)).items():
        health = "UNHEALTHY" if zone == cell.get("nodes_down") else "HEALTHY"
        members = [endpoint(f"127.200.{ord(zone)}.{i + 1}", 1, health_status=health) for i in range(count)]
        nodes.append(dict(locality=dict(zone=zone), lb_endpoints=members))
    route = dict(match=dict(prefix="/"), route=dict(cluster="servers", timeout="0s"))
    manager = {
        "@type": FILTERS + "network.http_connection_manager.v3.HttpConnectionManager",
        "stat_prefix": "in",
        "generate_request_id": False,
        "route_config": dict(virtual_hosts=[dict(name="all", domains=["*"], routes=[route])]),
        "http_filters": [dict(name="router", typed_config={"@type": FILTERS + "http.router.v3.Router"})],
    }
    listener = dict(
        endpoint(*PROXY)["endpoint"], filter_chains=[dict(filters=[dict(name="http", typed_config=manager)])]
    )
    local = dict(name="local", load_assignment=dict(cluster_name="local", endpoints=nodes))
    return dict(
        node=dict(id="proxy", cluster="local", locality=dict(zone="a")),
        cluster_manager=dict(local_cluster_name="local"),
        static_resources=dict(listeners=[listener], clusters=[local, build_cluster(cell, is_ramp)]),
    )


class Fleet:
    """The servers of a cell. `counts` has their requests by place, state and period."""

    def __init__(self, is_timed):
        self.is_timed, self.counts, self.returned_at = is_timed, collections.Counter(), None

    async def serve(self, place, has_failed, reader, writer):
        try:
            while request := await rig.read_message(reader):
                if not request.startswith(b"GET /health"):
                    period = int((rig.now() - self.returned_at) * 4 // WINDOW_S) if self.returned_at else 0
                    self.counts[place, has_failed, period] += 1
                if self.is_timed:
                    await asyncio.sleep(0.1 if place == "a" else 0.01)
                status = 503 if has_failed and not self.returned_at else 200
                writer.write(b"HTTP/1.1 %d X\r\ncontent-length: 0\r\n\r\n" % status)
        except (asyncio.IncompleteReadError, asyncio.CancelledError, ConnectionError):
            writer.close()


async def send(idle_connections):
    reader, writer = idle_connections.pop() if idle_connections else await asyncio.open_connection(*PROXY)
    writer.write(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n")
    await rig.read_message(reader)
    idle_connections.append((reader, writer))


async def main(name, _run):
    kind = KINDS[name]
    cell, fleet, listeners = FILE[kind][name], Fleet(kind == "timed"), []
    for group, (place, healthy, failed, _) in enumerate(cell["groups"]):
        for index in range(healthy + failed):
            serve = functools.partial(fleet.serve, place, index >= healthy)
            listeners.append(await asyncio.start_server(serve, server_ip(group, index), SERVER_PORT))
    with tempfile.NamedTemporaryFile("w", suffix=".json") as config:
        json.dump(build_bootstrap(cell, kind == "ramps"), config)
        config.flush()
        envoy = subprocess.Popen(
            ["envoy", "-c", config.name, "--concurrency", "1", "--disable-hot-restart", "-l", "error"]
        )
        try:
            # Envoy's start is a slow start too, which must be over.
            await asyncio.sleep(WINDOW_S + 4 if kind == "ramps" else 4)
            idle_connections, tasks, due = [], [], rig.now()
            for request in range(RATE_PER_S * (WINDOW_S + 8) if kind == "ramps" else REQUESTS):
                if kind == "ramps" and request == 2 * RATE_PER_S:
                    fleet.returned_at = rig.now()
                    fleet.counts.clear()
                if kind == "steady":
                    await send(idle_connections)
                    continue
                due += random.expovariate(RATE_PER_S) if kind == "timed" else 1 / RATE_PER_S
                await rig.sleep_until(due)
                tasks.append(asyncio.create_task(send(idle_connections)))
            await asyncio.gather(*tasks)
        finally:
            envoy.terminate()
            envoy.wait()
    for (place, has_failed, period), requests in sorted(fleet.counts.items()):
        print(name, place, str(has_failed).lower(), period, requests, sep=",")


rig.record(main, KINDS)
