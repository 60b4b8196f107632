#!/usr/bin/env python3
"""Measures a JVM server behind HAProxy, and writes the access logs and measured.csv.

Usage: record.py OUTPUT_DIRECTORY

Needs Linux, two idle cores, a JDK 17 or later, and HAProxy. It takes a little over two minutes.
Run it as root, so that it can raise its priority above that of other processes.
"""

import asyncio
import csv
import gzip
import itertools
import math
import os
import random
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
# The addresses in haproxy.cfg.
HOST, PROXY_PORT, SERVER_PORT = "127.77.253.1", 21400, 21401
# The clients and the proxy must not take CPU time from the server.
CLIENT_CORE, SERVER_CORE = 0, 1
THREADS = 24
HIGHEST_PRIORITY = -20
# The mean in ms and the coefficient of variation of two independent log-normal distributions.
CPU_TIME, WAIT_TIME = (6, 0.8), (40, 0.7)
# The baseline load. Each open-loop phase sends the same requests, faster by its factor.
BASELINE_PER_S, BASELINE_S, LOAD_FACTORS = 74, 60, [1, 1.6]
# A closed loop with this many clients saturates the server. It also warms up the JIT compiler.
CLIENTS, WARMUP_S, SATURATION_S, RAMP_UP_S = 48, 10, 16, 2


def generate_requests():
    """Yields the arrival time in s, the CPU time in ms and the wait time in ms of each request."""
    rng, arrival_s = random.Random(1), 0

    def draw(mean, cv):
        variance = math.log(1 + cv * cv)
        return rng.lognormvariate(math.log(mean) - variance / 2, math.sqrt(variance))

    while True:
        arrival_s += rng.expovariate(BASELINE_PER_S)
        yield arrival_s, draw(*CPU_TIME), draw(*WAIT_TIME)


def percentile(values, fraction):
    return sorted(values)[int(fraction * len(values))] if values else 0


def read_cpu_s(process):
    """Returns the CPU time of all threads of a process."""
    fields = Path(f"/proc/{process.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


async def wait_for_port(port):
    for _ in range(300):
        try:
            return (await asyncio.open_connection(HOST, port))[1].close()
        except OSError:
            await asyncio.sleep(0.1)
    sys.exit(f"nothing listens on {HOST}:{port}")


class Clients:
    """Sends requests on reused connections, and records their results."""

    def __init__(self):
        self.start_s = time.monotonic()
        self.idle, self.lags_ms, self.latencies_ms, self.ends_s, self.failed = [], [], [], [], 0

    def now_s(self):
        return time.monotonic() - self.start_s

    async def send(self, due_s, cpu_ms, wait_ms):
        connection = self.idle.pop() if self.idle else None
        reader, writer = connection or await asyncio.open_connection(HOST, PROXY_PORT)
        work = b"X-Work: %f,%f" % (cpu_ms, wait_ms)
        writer.write(b"GET /work HTTP/1.1\r\nHost: app\r\n%s\r\n\r\n" % work)
        if (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 200"):
            self.idle.append((reader, writer))
            self.latencies_ms.append(1e3 * (self.now_s() - due_s))
            self.ends_s.append(self.now_s())
        else:
            writer.close()
            self.failed += 1

    async def run_open_loop(self, factor):
        """Returns the request rate."""
        tasks = []
        for at_s, *work in itertools.takewhile(lambda r: r[0] < BASELINE_S, generate_requests()):
            due_s = at_s / factor
            await asyncio.sleep(due_s - self.now_s())
            self.lags_ms.append(1e3 * (self.now_s() - due_s))
            tasks.append(asyncio.create_task(self.send(due_s, *work)))
        await asyncio.gather(*tasks)
        return len(tasks) * factor / BASELINE_S

    async def run_closed_loop(self, length_s):
        """Returns the rate of successful responses after the ramp-up."""
        requests = generate_requests()

        async def run_client():
            while self.now_s() < length_s:
                await self.send(self.now_s(), *next(requests)[1:])

        await asyncio.gather(*(run_client() for _ in range(CLIENTS)))
        return sum(RAMP_UP_S <= end_s < length_s for end_s in self.ends_s) / (length_s - RAMP_UP_S)


async def measure(server, run, argument):
    """Runs one phase behind a new HAProxy. Returns its columns of measured.csv and its access log."""
    with tempfile.TemporaryFile() as log:
        proxy = subprocess.Popen(["haproxy", "-db", "-f", HERE / "haproxy.cfg"], stdout=log)
        try:
            await wait_for_port(PROXY_PORT)
            clients, cpu_before_s = Clients(), read_cpu_s(server)
            per_s = await run(clients, argument)
            cpu_s, elapsed_s = read_cpu_s(server) - cpu_before_s, clients.now_s()
            for _, writer in clients.idle:
                writer.close()
            await asyncio.sleep(0.1)
        finally:
            proxy.terminate()
            proxy.wait()
        latencies_ms = clients.latencies_ms
        row = {
            "backends": 1,
            "requests": len(latencies_ms) + clients.failed,
            "per_s": round(per_s, 1),
            "failed": clients.failed,
            "mean_ms": round(sum(latencies_ms) / len(latencies_ms), 1),
            "p50_ms": round(percentile(latencies_ms, 0.5), 1),
            "p99_ms": round(percentile(latencies_ms, 0.99), 1),
            "cpu": round(cpu_s / elapsed_s, 3),
            "generator_late_p99_ms": round(percentile(clients.lags_ms, 0.99), 1),
        }
        log.seek(0)
        return row, log.read()


async def record(server, directory):
    await wait_for_port(SERVER_PORT)
    await measure(server, Clients.run_closed_loop, WARMUP_S)
    rows = []
    for factor in LOAD_FACTORS:
        row, log = await measure(server, Clients.run_open_loop, factor)
        (directory / f"x{factor}.log.gz").write_bytes(gzip.compress(log, mtime=0))
        rows.append({"fleet": "jvm", "phase": f"x{factor}", **row})
    row, _ = await measure(server, Clients.run_closed_loop, SATURATION_S)
    rows.append({"fleet": "jvm", "phase": "sat", **row})
    with open(directory / "measured.csv", "w", encoding="utf-8") as file:
        table = csv.DictWriter(file, rows[0], lineterminator="\n")
        table.writeheader()
        table.writerows(rows)


def start_server():
    def prepare():
        os.sched_setaffinity(0, {SERVER_CORE})
        if os.geteuid() == 0:
            os.nice(HIGHEST_PRIORITY)
            # With automatic grouping, Linux first divides the CPU among sessions.
            if (autogroup := Path("/proc/self/autogroup")).exists():
                autogroup.write_text(str(HIGHEST_PRIORITY), encoding="ascii")

    options = ["-Xmx256m", "-Dsun.net.httpserver.nodelay=true"]
    command = ["java", *options, HERE / "Server.java", HOST, str(SERVER_PORT), str(THREADS)]
    return subprocess.Popen(command, preexec_fn=prepare, start_new_session=True)


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    directory = Path(sys.argv[1])
    directory.mkdir(parents=True, exist_ok=True)
    server = start_server()
    try:
        os.sched_setaffinity(0, {CLIENT_CORE})
        if os.geteuid() == 0:
            os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(1))
        asyncio.run(record(server, directory))
    finally:
        server.kill()
        server.wait()


if __name__ == "__main__":
    main()
