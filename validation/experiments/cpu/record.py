"""Measures the CPU use of one HAProxy thread with requests, retries and health checks. Prints a row of measured.csv.

Usage: python3 -m cpu.record CELL RUN. It needs `haproxy`, and `nginx` for the servers.
The `server_` columns omit TCP checks, which HAProxy resets before the server accepts them.
"""

import asyncio
import pathlib
import select
import socket
import time
import typing
import urllib.request

import rig

SERVERS, CONNECTIONS, WARMUP_S, DURATION_S = 200, 200, 1, 4
REQUEST = b"GET / HTTP/1.1\r\nhost: x\r\n\r\n"


class Cell(typing.NamedTuple):
    """The traffic and the settings of HAProxy in one experiment."""

    rate_per_s: int
    # The number of servers that respond with 503, which HAProxy retries on another server.
    failing: int = 0
    # The kind of health check that each server gets every 100 ms: "http" or "tcp".
    check: str | None = None


CELLS = {
    "plain": Cell(8000),
    "half-rate": Cell(4000),
    "retries": Cell(6000, failing=50),
    "http-checks": Cell(4000, check="http"),
    "tcp-checks": Cell(4000, check="tcp"),
}

NGINX_CONFIG = """daemon off; master_process off; pid nginx.pid; error_log stderr;
events { worker_connections 4000; }
http {
    access_log off; keepalive_requests 1000000;
    server { listen 127.0.0.1:8000; location / { return 200 ok; } location /status { stub_status; } }
    server { listen 127.0.0.1:8001; return 503 no; }
}
"""


def configure_haproxy(cell):
    config = "defaults\n mode http\n timeout client 9s\n timeout connect 9s\n timeout server 9s\n"
    config += "listen fleet\n bind 127.0.0.1:8080\n balance random(1)\n http-reuse always\n"
    if cell.failing:
        config += " retries 3\n retry-on 503\n option redispatch 1\n"
    if cell.check:
        config += " default-server check inter 100ms\n"
    if cell.check == "http":
        config += " option httpchk\n"
    for index in range(SERVERS):
        config += f" server s{index} 127.0.0.1:{8001 if index < cell.failing else 8000}\n"
    return config


def send_requests(idle, rate_per_s, duration_s):
    """Sends requests at a constant rate on the `idle` connections, and returns their number. `rig.Client` is too slow."""
    by_descriptor = {connection.fileno(): connection for connection in idle}
    with select.epoll() as poll:
        for connection in idle:
            poll.register(connection, select.EPOLLIN)

        start, sent = rig.now(), 0
        while (elapsed_s := rig.now() - start) < duration_s or len(idle) < CONNECTIONS:
            while idle and sent < min(elapsed_s, duration_s) * rate_per_s:
                idle.pop().send(REQUEST)
                sent += 1
            time.sleep(0.001)
            for descriptor, _ in poll.poll(0):
                by_descriptor[descriptor].recv(4096)
                idle.append(by_descriptor[descriptor])
    return sent


def read_totals(haproxy):
    """Returns the time, the requests and the connections that the servers have received, and HAProxy's CPU seconds."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    connections, _, requests = opener.open("http://127.0.0.1:8000/status").read().splitlines()[2].split()
    cpu_ns = pathlib.Path(f"/proc/{haproxy.pid}/schedstat").read_text().split()[0]
    return rig.now(), int(requests), int(connections), int(cpu_ns) / 1e9


async def main(name, run):
    cell = CELLS[name]
    with rig.Processes() as processes:
        pathlib.Path(processes.directory, "nginx.conf").write_text(NGINX_CONFIG)
        processes.start("nginx", "-p", processes.directory, "-c", "nginx.conf", stderr=None)
        await asyncio.sleep(0.2)
        haproxy = processes.start_haproxy(configure_haproxy(cell))
        await asyncio.sleep(0.4)

        idle = [socket.create_connection(("127.0.0.1", 8080)) for _ in range(CONNECTIONS)]
        send_requests(idle, cell.rate_per_s, WARMUP_S)
        before = read_totals(haproxy)
        sent = send_requests(idle, cell.rate_per_s, DURATION_S)
        after = read_totals(haproxy)

    seconds, *counts = (end - start for start, end in zip(before, after))
    requests, connections, cores = (count / seconds for count in counts)
    print(f"{name},{run},{sent / seconds:.0f},{requests:.0f},{connections:.0f},{cores:.4f}")


if __name__ == "__main__":
    rig.record(main, CELLS)
