"""Measures real load balancers that route by periodic load reports. Prints rows of measured.csv.

Usage: python3 -m herding.record CELL RUN. A run takes 70 s. scenario.toml has the same fleet for lbsim.
It needs the program of the cell: `haproxy`, `envoy`, or `pip install --no-deps sglang-router`.
"""

import asyncio
import contextlib
import json
import random
import sys
import typing

import rig
from envoy_config import build_endpoint, build_extension, build_listener

SERVER_SPEEDS = [1.0] * 5 + [0.6] * 5
CONCURRENCY = 4
SERVICE_S = 0.2
RATE_PER_S = 108.8
REPORT_INTERVAL_S = 2
STARTUP_S = 2.5
WARMUP_S = 12
DURATION_S = 64
TIMEOUT_S = 40
MAX_HAPROXY_WEIGHT = 256


def weigh_by_idle_workers(server):
    return max(1, 100 - 100 * server.load // server.concurrency)


def weigh_by_latency(server):
    """A server has the highest weight up to a latency of 100 ms."""
    weight = int(100 * MAX_HAPROXY_WEIGHT / max(1, server.latency_ms()))
    return max(1, min(MAX_HAPROXY_WEIGHT, weight))


class Cell(typing.NamedTuple):
    program: typing.Literal["haproxy", "envoy", "sglang"]
    balancers: int
    algorithm: str
    weigh: typing.Callable[[rig.Server], int] | None = None  # what the agent of a server reports to HAProxy
    is_pushed: bool = False  # whether all load balancers get a report at the same moment


CELLS = {
    "haproxy-roundrobin": Cell("haproxy", 16, "roundrobin"),
    "haproxy-random-idle-poll": Cell("haproxy", 16, "random(1)", weigh_by_idle_workers),
    "haproxy-random-idle-push": Cell("haproxy", 16, "random(1)", weigh_by_idle_workers, is_pushed=True),
    "haproxy-roundrobin-idle-poll": Cell("haproxy", 16, "roundrobin", weigh_by_idle_workers),
    "haproxy-leastconn": Cell("haproxy", 16, "leastconn"),
    "haproxy-leastconn-latency-push": Cell("haproxy", 16, "leastconn", weigh_by_latency, is_pushed=True),
    "envoy-wrr": Cell("envoy", 4, "client_side_weighted_round_robin"),
    "sglang-1": Cell("sglang", 1, "power_of_two"),
    "sglang-8": Cell("sglang", 8, "power_of_two"),
}


async def start_agent(server, cell):
    """Responds to HAProxy's agent checks. To push, the agent holds each check until the server's next heartbeat."""
    phase_s = random.uniform(0, REPORT_INTERVAL_S)

    async def report(_reader, writer):
        with contextlib.suppress(asyncio.CancelledError):
            if cell.is_pushed:
                await asyncio.sleep((phase_s - rig.now()) % REPORT_INTERVAL_S)
            writer.write(b"%d%%\n" % cell.weigh(server))
        writer.close()

    await asyncio.start_server(report, server.ip, 8001)


async def report_orca(server):
    """Makes the responses carry the utilization and the throughput of the last whole second, for Envoy."""
    await asyncio.sleep(random.random())
    while True:
        await asyncio.sleep(1)
        until = rig.now()
        since = until - 1

        busy_s = sum(max(0, min(end, until) - max(start, since)) for start, end in server.spans)
        utilization = busy_s / server.concurrency
        completed = sum(since < end <= until for _, end in server.spans)
        metrics = b"cpu_utilization=%f,rps_fractional=%d" % (utilization, completed)
        server.header = b"endpoint-load-metrics: TEXT %s\r\n" % metrics


def configure_haproxy(cell, ip, servers):
    interval_ms = 1000 * REPORT_INTERVAL_S // (2 if cell.is_pushed else 1)
    agent = f"agent-check agent-port 8001 agent-inter {interval_ms}" if cell.weigh else ""
    lines = [
        "defaults",
        " mode http",
        " timeout connect 5s",
        " timeout client 200s",
        " timeout server 50s",
        " timeout check 5s",
        "listen web",
        f" bind {ip}:80",
        f" balance {cell.algorithm}",
        *(f" server s{index} {server.ip}:8000 weight 100 {agent}" for index, server in enumerate(servers)),
    ]
    return "\n".join(lines) + "\n"


def configure_envoy(cell, ip, servers):
    kind = f"load_balancing_policies.{cell.algorithm}.v3.ClientSideWeightedRoundRobin"
    endpoints = [build_endpoint(server.ip, 8000) for server in servers]
    cluster = {
        "name": "web",
        "load_balancing_policy": {"policies": [{"typed_extension_config": build_extension(kind, kind)}]},
        "load_assignment": {"cluster_name": "web", "endpoints": [{"lb_endpoints": endpoints}]},
    }
    listener = build_listener(ip, 80, {"cluster": "web", "timeout": "50s"}, stat_prefix="web")
    return json.dumps({"static_resources": {"listeners": [listener], "clusters": [cluster]}})


def configure_sglang(cell, ip, servers):
    """Returns a Python program that starts the router."""
    arguments = {
        "host": ip,
        "port": 80,
        "prometheus_host": ip,
        "prometheus_port": 81,
        "log_level": "error",
        "policy": cell.algorithm,
        # The interval of the startup checks is also that of the router's polls of the load.
        "worker_startup_check_interval": REPORT_INTERVAL_S,
        "worker_urls": [f"http://{server.ip}:8000" for server in servers],
    }
    return f"from sglang_router.router import Router, RouterArgs; Router.from_args(RouterArgs(**{arguments})).start()"


async def start_balancers(processes, cell, servers):
    """Starts each load balancer at a random phase of the report interval, and returns their addresses."""
    ips = [f"127.0.1.{index + 1}" for index in range(cell.balancers)]
    phases_s = sorted(random.uniform(0, REPORT_INTERVAL_S) for _ in ips)

    start = rig.now()
    for ip, phase_s in zip(ips, phases_s):
        await rig.sleep_until(start + phase_s)
        match cell.program:
            case "haproxy":
                processes.start_haproxy(configure_haproxy(cell, ip, servers))
            case "envoy":
                processes.start_envoy(configure_envoy(cell, ip, servers))
            case "sglang":
                processes.start(sys.executable, "-c", configure_sglang(cell, ip, servers))

    await rig.sleep_until(start + REPORT_INTERVAL_S + STARTUP_S)
    return [(ip, 80) for ip in ips]


async def main(name, run):
    cell = CELLS[name]
    servers = [await rig.Server(index, CONCURRENCY, speed).start() for index, speed in enumerate(SERVER_SPEEDS)]

    reporters = []  # The event loop holds only weak references to its tasks.
    for server in servers:
        if cell.weigh:
            await start_agent(server, cell)
        if cell.program == "envoy":
            reporters.append(asyncio.create_task(report_orca(server)))

    with rig.Processes() as processes:
        client = rig.Client(await start_balancers(processes, cell, servers))
        log = await rig.drive(client.send, rig.now(), run, RATE_PER_S, SERVICE_S, DURATION_S, TIMEOUT_S)
    rig.print_requests(name, run, [request for request in log if request.at_s >= WARMUP_S])


if __name__ == "__main__":
    rig.record(main, CELLS)
