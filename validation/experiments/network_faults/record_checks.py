"""Counts how often a real proxy marks healthy servers as down under packet loss. Prints rows of checks.csv.

Usage: python3 -m network_faults.record_checks CELL RUN. A run takes 45 s. checks.toml has the same fleet for lbsim.
It needs `haproxy` and `nft`, and the cell `envoy-http-10` needs `envoy`.
"""

import asyncio
import json
import subprocess
from pathlib import Path

import rig
from envoy_config import build_endpoint, build_extension

SERVERS = [f"127.0.2.{i + 1}" for i in range(50)]
PORT, STARTUP_S, DURATION_S = 8000, 4, 40
CELLS = {  # the proxy, whether a check sends an HTTP request, the percentage of packets that are lost
    "haproxy-tcp-2": ("haproxy", False, 2),
    "haproxy-tcp-10": ("haproxy", False, 10),
    "haproxy-http-10": ("haproxy", True, 10),
    "envoy-http-10": ("envoy", True, 10),
}
DEFAULTS = "defaults\n mode http\n timeout connect 5s\n timeout client 50s\n timeout server 50s\n"
# One more HAProxy responds for all servers.
RESPONDER = f"{DEFAULTS}frontend servers\n bind :{PORT}\n http-request return status 200\n"


def start_haproxy(processes, log, is_http):
    """Starts HAProxy, and returns the text with which it logs that a server is down."""
    config = f"global\n nbthread 1\n{DEFAULTS}listen web\n bind 127.0.1.1:80\n log stdout format raw local0\n"
    if is_http:
        config += " option httpchk\n"
    config += "".join(f" server s{ip} {ip}:{PORT} check inter 1s fall 1 rise 1\n" for ip in SERVERS)

    Path(processes.directory, "haproxy.cfg").write_text(config)
    processes.start("haproxy", "-db", "-f", "haproxy.cfg", stdout=processes.enter_context(log.open("w")))
    return " is DOWN, "


def start_envoy(processes, log):
    """Starts Envoy, and returns the text with which it logs that a server is down."""
    sink = "health_check.event_sinks.file.v3.HealthCheckEventFileSink"
    check = {
        **dict.fromkeys(["interval", "no_traffic_interval", "timeout"], "1s"),
        **dict.fromkeys(["unhealthy_threshold", "healthy_threshold"], 1),
        "http_health_check": {"path": "/"},
        "event_logger": [build_extension("log", sink, event_log_path=str(log))],
    }
    endpoints = [{"lb_endpoints": [build_endpoint(ip, PORT) for ip in SERVERS]}]
    cluster = {
        "name": "web",
        "health_checks": [check],
        "load_assignment": {"cluster_name": "web", "endpoints": endpoints},
    }

    config = json.dumps({"static_resources": {"clusters": [cluster]}})
    options = ["--concurrency", 1, "--disable-hot-restart", "--file-flush-interval-msec", 100]
    processes.start("envoy", *options, "--config-yaml", config)
    return "eject_unhealthy_event"


def lose_packets(percent):
    """Drops this percentage of the packets to and from the servers."""
    rules = "".join(f"tcp {side} {PORT} numgen random mod 100 < {percent} drop; " for side in ("dport", "sport"))
    chain = f"chain incoming {{ type filter hook input priority 0; {rules}}};"
    subprocess.run(["nft", f"table ip loss {{ {chain} }}"], check=True)


async def main(cell, run):
    proxy, is_http, percent = CELLS[cell]
    with rig.Processes() as processes:
        processes.start_haproxy(RESPONDER)
        await asyncio.sleep(1)

        log = Path(processes.directory, "events.log")
        marker = start_haproxy(processes, log, is_http) if proxy == "haproxy" else start_envoy(processes, log)
        await asyncio.sleep(STARTUP_S)
        assert marker not in log.read_text(), "a server is down without packet loss"

        lose_packets(percent)
        await asyncio.sleep(DURATION_S)
        rig.print_rows(cell, run, false_failures_total=log.read_text().count(marker))


if __name__ == "__main__":
    rig.record(main, CELLS)
