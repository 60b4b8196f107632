#!/usr/bin/env python3
"""Runs fleets of fleets.toml side by side on loopback, and writes their logs and their rows for measured.csv.

Usage: record.py OUTPUT_DIRECTORY SECONDS FLEET:PHASE...

The phases are `busy`, `more` and `grown`. See ../README.md. The stored runs took 58 seconds, and those of
`ten-minutes` 600.
Needs HAProxy, NGINX, Node.js, and the Python packages gunicorn and psycopg2. For a fleet with `lock_ms`, set
DATABASE to the connection string of a PostgreSQL database that may get a table `accounts` during the run.
"""

import contextlib
import gzip
import json
import math
import os
import random
import re
import socket
import subprocess
import sys
import tempfile
import time
import tomllib
from pathlib import Path

import psycopg2

HERE = Path(__file__).resolve().parent
FLEETS = tomllib.loads((HERE / "fleets.toml").read_text())
HOST = "127.0.0.1"
FIRST_PORT = 21000
# The factor by which the phase `grown` multiplies the traffic and the servers.
GROWTH = 1.3
# Requests to /warm start the workers and open their connections during this time.
WARMUP_MS = 4000
# The longest time of a request, as a multiple of the mean.
MAX_TIME_FACTOR = 15

HAPROXY = """global
  log stdout format raw local0
  maxconn 2000
  nbthread 1
defaults
  mode http
  log global
  option httplog
  option dontlognull
  timeout connect 2s
  timeout client 1h
  timeout server 30s
frontend web
  bind {address}
  default_backend app
backend app
  balance {policy}
{servers}
"""
NGINX = """daemon off; master_process off; pid nginx.pid;
events {{ worker_connections 2000; }}
http {{
  keepalive_requests 100000;
  keepalive_timeout 1h;
  log_format timed '$remote_addr - $remote_user [$time_local] "$request" $status $body_bytes_sent "$http_referer" '
    '"$http_user_agent" rt=$request_time urt="$upstream_response_time" upstream="$upstream_addr" msec=$msec';
  access_log access.log timed;
  upstream app {{ {policy} {servers} }}
  server {{ listen {address}; location / {{ proxy_pass http://app; }} }}
}}
"""


class Run:
    """One fleet in one phase. Its proxy listens on `port`, and its servers on the ports from `port` + 10."""

    def __init__(self, job, port, directory):
        self.name, self.phase = job.split(":")
        self.fleet, self.port = FLEETS[self.name], port
        self.directory = directory / str(port)
        self.directory.mkdir()

        logged = self.fleet["servers"]
        count = {"busy": logged, "more": logged + 1, "grown": math.ceil(GROWTH * logged)}[self.phase]
        self.server_ports = [port + 10 + index for index in range(count)]
        self.speed = GROWTH if self.phase == "grown" else 1

    def start(self, stack):
        """Starts the servers and the proxy. They end with `stack`."""
        for index, port in enumerate(self.server_ports):
            slow = self.fleet.get("slow", 1) if index == self.fleet["servers"] - 1 else 1
            environment = dict(os.environ, SLOW=str(slow), ROW=str(self.port))
            start_process(stack, self.server_command(port), cwd=HERE, env=environment)

        log = stack.enter_context((self.directory / "access.log").open("w"))
        start_process(stack, self.configure_proxy(), cwd=self.directory, stdout=log)

    def server_command(self, port):
        program, workers = self.fleet["program"], self.fleet["workers"]
        if program == "node":
            return ["node", "server.js", str(port), str(workers)]

        processes = workers if program == "sync" else self.fleet.get("processes", 1)
        options = f"--worker-class {program} --workers {processes} --threads {workers // processes} --preload"
        options += " --keep-alive 90 --graceful-timeout 1 --log-level error --no-control-socket"
        return [sys.executable, "-B", "-m", "gunicorn", "--bind", f"{HOST}:{port}", *options.split(), "app:app"]

    def configure_proxy(self):
        """Writes the proxy's configuration, and returns the command that starts the proxy."""
        proxy, policy = self.fleet["policy"].split("_", 1)
        address = f"{HOST}:{self.port}"
        path = self.directory / "proxy.conf"
        if proxy == "haproxy":
            servers = "\n".join(f"  server s{index} {HOST}:{port}" for index, port in enumerate(self.server_ports))
            path.write_text(HAPROXY.format(address=address, policy=policy, servers=servers))
            return ["haproxy", "-db", "-f", path]

        servers = " ".join(f"server {HOST}:{port} max_fails=0;" for port in self.server_ports)
        directive = "" if policy == "round_robin" else f"{policy};"
        path.write_text(NGINX.format(address=address, policy=directive, servers=servers))
        return ["nginx", "-e", "stderr", "-p", self.directory, "-c", path]

    def plan_requests(self, seconds):
        """Yields the time in ms, the port and the path of each request."""
        lock_ms = min(1, self.fleet.get("lock_ms", 0))
        for index in range(75):
            yield 40 * index, self.port, f"/warm?sleep_ms=100&lock_ms={lock_ms}"
        for arrival_s, sleep_ms, lock_ms in generate_requests(self.fleet, seconds):
            at_ms = WARMUP_MS + 1e3 * arrival_s / self.speed
            yield at_ms, self.port, f"/work?sleep_ms={sleep_ms:.1f}&lock_ms={lock_ms:.1f}"

    def save(self, output):
        """Writes the log without the warm-up, and returns the row for measured.csv."""
        lines = (self.directory / "access.log").read_text().splitlines(keepends=True)
        lines = [shorten(line) for line in lines if "GET /work" in line]
        (output / f"{self.name}.{self.phase}.log.gz").write_bytes(gzip.compress("".join(lines).encode(), mtime=0))

        latencies_ms = sorted(map(read_latency_ms, lines))
        mean_ms, p99_ms = sum(latencies_ms) / len(lines), latencies_ms[int(0.99 * len(lines))]
        return f"{self.name},{self.phase},{len(self.server_ports)},{self.speed},{mean_ms:.0f},{p99_ms:.0f}"


def generate_requests(fleet, seconds):
    """Yields the arrival time in s, the sleep in ms and the time with the lock in ms of each request."""
    rng = random.Random(fleet["seed"])
    sigma = math.sqrt(math.log(1 + fleet["cv"] ** 2))
    slow_from_s, slow_to_s, slow_factor = fleet.get("slow_period", [0, 0, 1])

    def draw(mean):
        return mean * min(math.exp(rng.gauss(-sigma * sigma / 2, sigma)), MAX_TIME_FACTOR)

    arrival_s = 0
    while (arrival_s := arrival_s + rng.expovariate(fleet["per_s"])) < seconds:
        factor = slow_factor if slow_from_s <= arrival_s < slow_to_s else 1
        yield arrival_s, draw(factor * fleet["sleep_ms"]), draw(fleet.get("lock_ms", 0))
        # The first recordings drew one more number here. Skipping it would give their seeds other requests.
        rng.random()


def shorten(line):
    """Removes the query, and replaces the client's port and HAProxy's sizes and connections with constants."""
    line = re.sub(r"\?\S+", "", line)
    line = re.sub(r"^127.0.0.1:\d+", "127.0.0.1:1", line)
    return re.sub(r"\d+ - - ---- \S+ \S+", "0 - - ---- 0/0/0/0/0 0/0", line)


def read_latency_ms(line):
    """Returns NGINX's `$request_time`, or HAProxy's `Ta` without the time for receiving the request."""
    if found := re.search(r" rt=(\S+)", line):
        return 1e3 * float(found[1])
    receiving_ms, total_ms = re.search(r" (\d+)/\d+/\d+/\d+/(\d+) 200 ", line).groups()
    return int(total_ms) - int(receiving_ms)


def start_process(stack, command, **options):
    process = stack.enter_context(subprocess.Popen(command, **options))
    stack.callback(process.terminate)


def wait_for_port(port):
    deadline = time.monotonic() + 30
    while True:
        try:
            return socket.create_connection((HOST, port)).close()
        except OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.05)


def create_rows(stack, runs):
    """Creates the row that the requests of each run lock. The table is dropped when `stack` ends."""
    connection = stack.enter_context(contextlib.closing(psycopg2.connect(os.environ["DATABASE"])))
    connection.autocommit = True
    cursor = connection.cursor()
    # A commit to an unlogged table does not wait for the disk.
    cursor.execute("CREATE UNLOGGED TABLE accounts (id integer PRIMARY KEY)")
    stack.callback(cursor.execute, "DROP TABLE accounts")
    cursor.executemany("INSERT INTO accounts VALUES (%s)", [(run.port,) for run in runs])


def record(output, seconds, jobs, directory):
    runs = [Run(job, FIRST_PORT + 100 * index, directory) for index, job in enumerate(jobs)]
    plan = directory / "plan.json"
    plan.write_text(json.dumps(sorted(request for run in runs for request in run.plan_requests(seconds))))

    with contextlib.ExitStack() as stack:
        if any("lock_ms" in run.fleet for run in runs):
            create_rows(stack, runs)
        for run in runs:
            run.start(stack)
        for run in runs:
            for port in [run.port, *run.server_ports]:
                wait_for_port(port)
        time.sleep(1)

        client = ["node", HERE / "client.js", plan]
        lateness_ms = subprocess.check_output(client, text=True, timeout=seconds + 40).strip()
        # A proxy writes its last line only after it has sent the response.
        time.sleep(0.2)

    for run in runs:
        print(f"{run.save(output)},{lateness_ms}")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        record(Path(sys.argv[1]), float(sys.argv[2]), sys.argv[3:], Path(temporary))
