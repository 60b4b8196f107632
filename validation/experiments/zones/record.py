"""Records which share of the requests Envoy sends to each group of servers. Prints rows of measured.csv.

Usage: python3 -m zones.record CELL RUN, with a cell of scenario.toml. It needs `envoy`.
Envoy finds the failed servers with active health checks. The servers count the requests.
A `period` is a quarter of a slow start, or the time after it. Rows have no run number, so replace the cell's rows.
"""

import asyncio
import collections
import functools
import json
import pathlib
import random
import tomllib

import rig
from envoy_config import build_endpoint, build_listener

FILE = tomllib.loads(pathlib.Path(__file__).with_name("scenario.toml").read_text())
KINDS_BY_CELL = {name: kind for kind in ("steady", "timed", "ramps") for name in FILE[kind]}
SLOW_START_S = FILE["window_s"]
PERIODS_PER_SLOW_START = 4

PROXY = ("127.0.0.1", 8000)
SERVER_PORT = 9000
STARTUP_S = 4
REQUESTS = 10_000
RATE_PER_S = 250
# In a ramp, the failed servers return after RETURN_AT_S, and the traffic outlasts their slow start.
RETURN_AT_S = 2
RAMP_S = SLOW_START_S + 8


def server_ip(group, index):
    return f"127.1.{group}.{index + 1}"


def build_locality(cell, group):
    """Returns the servers of one group, in the zone or at the priority that the cell's rule gives them."""
    place, healthy, failed, weight = cell["groups"][group]
    count = healthy + failed
    servers = [build_endpoint(server_ip(group, i), SERVER_PORT, load_balancing_weight=weight) for i in range(count)]

    in_zone = {"lb_endpoints": servers, "locality": {"zone": place}}
    without_zone = {"lb_endpoints": servers, "locality": {"zone": "x", "sub_zone": str(group)}}
    match cell["rule"]:
        case "proportional":
            return in_zone
        case "failover":
            return in_zone | {"priority": int(place != "a"), "load_balancing_weight": count}
        case "shares":
            return in_zone | {"load_balancing_weight": cell["shares"][place]}
        case "priority":
            return without_zone | {"priority": int(place)}
        case "all":
            return without_zone
        case unknown:
            raise ValueError(f"unknown rule `{unknown}`")


def build_common_lb_config(cell):
    config = {"healthy_panic_threshold": {"value": 100 * cell.get("panic", 0.5)}}
    if cell.get("unmerged"):
        config["update_merge_window"] = "0s"
    if cell["rule"] in ("shares", "failover"):
        config["locality_weighted_lb_config"] = {}
    if cell["rule"] in ("all", "priority"):
        config["zone_aware_lb_config"] = {"routing_enabled": {"value": 0}}
    return config


def build_health_check(is_ramp):
    # Only in a ramp does a server change its state, so the other cells need only the first check.
    interval = "0.25s" if is_ramp else "100s"
    return {
        "timeout": "100s",
        "interval": interval,
        "no_traffic_interval": interval,
        "http_health_check": {"path": "/health"},
        "unhealthy_threshold": 1,
        "healthy_threshold": 1,
    }


def build_server_cluster(cell, is_ramp):
    policy = cell.get("policy", "round_robin")
    cluster = {
        "name": "servers",
        "connect_timeout": "100s",
        "lb_policy": policy.upper(),
        "common_lb_config": build_common_lb_config(cell),
        "health_checks": [build_health_check(is_ramp)],
        "load_assignment": {
            "cluster_name": "servers",
            "endpoints": [build_locality(cell, group) for group in range(len(cell["groups"]))],
            "policy": {"overprovisioning_factor": round(100 * cell.get("factor", 1.4))},
        },
    }
    if is_ramp:
        cluster[f"{policy}_lb_config"] = {"slow_start_config": {"slow_start_window": f"{SLOW_START_S}s"}}
    return cluster


def build_local_cluster(cell):
    """Returns the load balancers. Only one of them runs, but Envoy needs their number in each zone."""
    localities = []
    for zone, count in cell.get("nodes", {"a": 2, "b": 2, "c": 2}).items():
        health = "UNHEALTHY" if zone == cell.get("nodes_down") else "HEALTHY"
        members = [build_endpoint(f"127.200.{ord(zone)}.{i + 1}", 1, health_status=health) for i in range(count)]
        localities.append({"locality": {"zone": zone}, "lb_endpoints": members})
    return {"name": "local", "load_assignment": {"cluster_name": "local", "endpoints": localities}}


def build_bootstrap(cell, is_ramp):
    action = {"cluster": "servers", "timeout": "0s"}
    return {
        "node": {"id": "proxy", "cluster": "local", "locality": {"zone": "a"}},
        "cluster_manager": {"local_cluster_name": "local"},
        "static_resources": {
            "listeners": [build_listener(*PROXY, action, stat_prefix="in", generate_request_id=False)],
            "clusters": [build_local_cluster(cell), build_server_cluster(cell, is_ramp)],
        },
    }


class Fleet:
    """The servers of a cell. `counts` has their requests by place, state and period."""

    def __init__(self, is_timed):
        self.is_timed = is_timed
        self.counts = collections.Counter()
        self.returned_at = None
        self.listeners = []

    async def start(self, groups):
        for group, (place, healthy, failed, _weight) in enumerate(groups):
            for index in range(healthy + failed):
                serve = functools.partial(self.serve, place, index >= healthy)
                self.listeners.append(await asyncio.start_server(serve, server_ip(group, index), SERVER_PORT))

    def recover(self):
        """Lets the failed servers return, and starts the counts again."""
        self.returned_at = rig.now()
        self.counts.clear()

    def period(self):
        if self.returned_at is None:
            return 0
        period = int((rig.now() - self.returned_at) * PERIODS_PER_SLOW_START // SLOW_START_S)
        return min(period, PERIODS_PER_SLOW_START)

    async def serve(self, place, has_failed, reader, writer):
        try:
            while request := await rig.read_message(reader):
                if not request.startswith(b"GET /health"):
                    self.counts[place, has_failed, self.period()] += 1
                if self.is_timed:
                    await asyncio.sleep(0.1 if place == "a" else 0.01)

                status = 503 if has_failed and self.returned_at is None else 200
                writer.write(b"HTTP/1.1 %d X\r\ncontent-length: 0\r\n\r\n" % status)
        except (asyncio.IncompleteReadError, asyncio.CancelledError, ConnectionError):
            writer.close()


async def send(idle_connections):
    reader, writer = idle_connections.pop() if idle_connections else await asyncio.open_connection(*PROXY)
    writer.write(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n")
    await rig.read_message(reader)
    idle_connections.append((reader, writer))


async def send_one_at_a_time():
    idle_connections = []
    for _ in range(REQUESTS):
        await send(idle_connections)


async def send_poisson_arrivals():
    idle_connections = []
    due = rig.now()
    async with asyncio.TaskGroup() as requests:
        for _ in range(REQUESTS):
            due += random.expovariate(RATE_PER_S)
            await rig.sleep_until(due)
            requests.create_task(send(idle_connections))


async def send_during_recovery(fleet):
    """Sends requests at a constant rate, while the failed servers return and go through their slow start."""
    idle_connections = []
    due = rig.now()
    async with asyncio.TaskGroup() as requests:
        for number in range(RATE_PER_S * RAMP_S):
            if number == RATE_PER_S * RETURN_AT_S:
                fleet.recover()
            due += 1 / RATE_PER_S
            await rig.sleep_until(due)
            requests.create_task(send(idle_connections))


async def main(name, _run):
    kind = KINDS_BY_CELL[name]
    cell = FILE[kind][name]
    fleet = Fleet(is_timed=kind == "timed")
    await fleet.start(cell["groups"])

    with rig.Processes() as processes:
        processes.start_envoy(json.dumps(build_bootstrap(cell, is_ramp=kind == "ramps")))
        await asyncio.sleep(STARTUP_S)

        match kind:
            case "steady":
                await send_one_at_a_time()
            case "timed":
                await send_poisson_arrivals()
            case "ramps":
                await asyncio.sleep(SLOW_START_S)  # Envoy's start is a slow start too, which must be over.
                await send_during_recovery(fleet)

    for (place, has_failed, period), requests in sorted(fleet.counts.items()):
        print(name, place, str(has_failed).lower(), period, requests, sep=",")


if __name__ == "__main__":
    rig.record(main, KINDS_BY_CELL)
