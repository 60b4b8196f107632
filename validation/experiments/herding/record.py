"""Measures real load balancers that route by periodic load reports. Prints rows of herding.csv.

Usage: herding.py CELL RUN. A run takes 70 s. herding.toml has the same fleet for lbsim.
It needs the program of the cell: `haproxy`, `envoy`, or `pip install --no-deps sglang-router`.
"""

import asyncio
import contextlib
import json
import random
import sys

import rig

INTERVAL_S, WARMUP_S, DURATION_S, TIMEOUT_S = 2, 12, 64, 40
RATE_PER_S, SERVICE_S = 108.8, 0.2
WEIGHTS = {  # What the agent of a server reports. HAProxy's weights end at 256.
    "idle": lambda server: max(1, 100 - 100 * server.load // server.concurrency),
    "latency": lambda server: max(1, min(256, int(25600 / max(1, server.latency_ms())))),
}
CELLS = {  # load balancers, algorithm, weight, whether all get a report at the same moment
    "haproxy-roundrobin": (16, "roundrobin", None, False),
    "haproxy-random-idle-poll": (16, "random(1)", "idle", False),
    "haproxy-random-idle-push": (16, "random(1)", "idle", True),
    "haproxy-roundrobin-idle-poll": (16, "roundrobin", "idle", False),
    "haproxy-leastconn": (16, "leastconn", None, False),
    "haproxy-leastconn-latency-push": (16, "leastconn", "latency", True),
    "envoy-wrr": (4, "client_side_weighted_round_robin", None, False),
    "sglang-1": (1, "power_of_two", None, False),
    "sglang-8": (8, "power_of_two", None, False),
}
# The interval of the startup checks is also that of the router's polls of the load.
SGLANG = """from sglang_router.router import Router, RouterArgs
Router.from_args(RouterArgs(host={0!r}, port=80, prometheus_host={0!r}, prometheus_port=81, log_level="error",
    policy={1!r}, worker_startup_check_interval={2}, worker_urls={3})).start()"""


async def start_agent(server, weight, is_pushed):
    """To push, the agent holds each check until the server's next heartbeat."""
    phase = random.uniform(0, INTERVAL_S)

    async def report(_, writer):
        with contextlib.suppress(asyncio.CancelledError):
            if is_pushed:
                await asyncio.sleep((phase - rig.now()) % INTERVAL_S)
            writer.write(b"%d%%\n" % weight(server))
        writer.close()

    await asyncio.start_server(report, server.ip, 8001)


async def report_orca(server):
    """Responses carry the utilization and the throughput of the last whole second."""
    await asyncio.sleep(random.random())
    while True:
        await asyncio.sleep(1)
        end = rig.now()
        busy = sum(max(0, min(b, end) - max(a, end - 1)) for a, b in server.spans) / server.concurrency
        rate = sum(end - 1 < b <= end for _, b in server.spans)
        server.header = b"endpoint-load-metrics: TEXT cpu_utilization=%f,rps_fractional=%d\r\n" % (busy, rate)


def envoy_config(ip, servers, algorithm):
    def typed(name, **fields):
        return {"name": name, "typed_config": {"@type": f"type.googleapis.com/envoy.extensions.{name}", **fields}}

    def address(ip, port):
        return {"address": {"socket_address": {"address": ip, "port_value": port}}}

    route = {"match": {"prefix": "/"}, "route": {"cluster": "web", "timeout": "50s"}}
    http = typed(
        "filters.network.http_connection_manager.v3.HttpConnectionManager",
        stat_prefix="web",
        http_filters=[typed("filters.http.router.v3.Router")],
        route_config={"virtual_hosts": [{"name": "all", "domains": ["*"], "routes": [route]}]},
    )
    policy = typed(f"load_balancing_policies.{algorithm}.v3.ClientSideWeightedRoundRobin")
    endpoints = [{"lb_endpoints": [{"endpoint": address(server.ip, 8000)} for server in servers]}]
    cluster = {
        "name": "web",
        "load_balancing_policy": {"policies": [{"typed_extension_config": policy}]},
        "load_assignment": {"cluster_name": "web", "endpoints": endpoints},
    }
    listener = {**address(ip, 80), "filter_chains": [{"filters": [http]}]}
    return json.dumps({"static_resources": {"listeners": [listener], "clusters": [cluster]}})


def haproxy_config(ip, servers, algorithm, weight, is_pushed):
    interval_ms = 1000 * INTERVAL_S // (2 if is_pushed else 1)
    agent = f"agent-check agent-port 8001 agent-inter {interval_ms}" if weight else ""
    return (
        "defaults\n mode http\n timeout connect 5s\n timeout client 200s\n timeout server 50s\n"
        f" timeout check 5s\nlisten web\n bind {ip}:80\n balance {algorithm}\n"
    ) + "".join(f" server s{i} {s.ip}:8000 weight 100 {agent}\n" for i, s in enumerate(servers))


async def main(cell, run):
    count, algorithm, weight, is_pushed = CELLS[cell]
    servers = [await rig.Server(i, 4, 1.0 if i < 5 else 0.6).start() for i in range(10)]
    for server in servers if weight else []:
        await start_agent(server, WEIGHTS[weight], is_pushed)
    reporters = [asyncio.create_task(report_orca(server)) for server in servers if cell.startswith("envoy")]
    ips = [f"127.0.1.{i + 1}" for i in range(count)]
    with rig.Processes() as processes:
        start = rig.now()
        for ip, phase in zip(ips, sorted(random.uniform(0, INTERVAL_S) for _ in ips)):
            await rig.sleep_until(start + phase)  # Each polls at its own phase.
            if cell.startswith("haproxy"):
                processes.start_haproxy(haproxy_config(ip, servers, algorithm, weight, is_pushed))
            elif reporters:
                config = envoy_config(ip, servers, algorithm)
                processes.start("envoy", "--concurrency", 1, "--disable-hot-restart", "--config-yaml", config)
            else:
                urls = [f"http://{server.ip}:8000" for server in servers]
                processes.start(sys.executable, "-c", SGLANG.format(ip, algorithm, INTERVAL_S, urls))
        await rig.sleep_until(start + INTERVAL_S + 2.5)
        send = rig.Client([(ip, 80) for ip in ips]).send
        log = await rig.drive(send, rig.now(), run, RATE_PER_S, SERVICE_S, DURATION_S, TIMEOUT_S)
    rig.print_requests(cell, run, [request for request in log if request.at_s >= WARMUP_S])


if __name__ == "__main__":
    rig.record(main, CELLS)
