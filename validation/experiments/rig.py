"""Emulated servers, an open-loop client and process control, shared by the recorders.

A recorder needs Linux, root and `ip`. It moves itself into a new network namespace that has only
loopback, so its traffic and its firewall rules cannot affect the machine.
"""

import asyncio
import collections
import contextlib
import ctypes
import math
import os
import random
import re
import signal
import subprocess
import sys
import tempfile
import time

CLONE_NEWNET = 0x40000000
now = time.monotonic


def enter_network_namespace():
    """Moves this thread, and all that it starts later, into a new network namespace. Exits if it cannot."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        sys.exit(f"cannot create a network namespace: {os.strerror(ctypes.get_errno())}. Run this as root.")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def record(main, cells):
    """Runs `main(cell, run)` with the arguments CELL RUN, in a network namespace of its own."""
    if len(sys.argv) != 3 or sys.argv[1] not in cells or not sys.argv[2].isdigit():
        module = sys.modules["__main__"].__spec__.name
        sys.exit(f"usage: python3 -m {module} CELL RUN\nRUN is a number, and CELL is one of: {', '.join(cells)}")
    cell, run = sys.argv[1], int(sys.argv[2])
    enter_network_namespace()
    random.seed(f"{cell} {run}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Unwinding kills the started programs.
    asyncio.run(main(cell, run))


async def sleep_until(moment):
    await asyncio.sleep(max(0, moment - now()))


async def read_message(reader):
    """Reads one HTTP/1.1 message that has a Content-Length or no body."""
    head = await reader.readuntil(b"\r\n\r\n")
    length = re.search(rb"(?i)content-length: *(\d+)", head)
    return head + (await reader.readexactly(int(length[1])) if length else b"")


class Server:
    """A FIFO server. A request states its service time in microseconds as `work=N`."""

    def __init__(self, index, concurrency, speed=1.0):
        self.ip, self.concurrency, self.speed = f"127.0.2.{index + 1}", concurrency, speed
        self.free_at = [0.0] * concurrency
        self.load, self.mean_s, self.completed_at = 0, 0.0, None
        self.spans, self.header = collections.deque(maxlen=1000), b""

    def latency_ms(self):
        """A moving average, in which each request has the weight 0.1. It decays over 10 s from the last completion."""
        idle_s = now() - self.completed_at if self.completed_at else 0
        return 1000 * self.mean_s * math.exp(-idle_s / 10)

    async def work(self, seconds):
        arrived = now()
        self.load += 1
        self.free_at.sort()  # Absolute times keep late timers from adding up in a queue.
        self.free_at[0] = done = max(arrived, self.free_at[0]) + seconds / self.speed
        self.spans.append((done - seconds / self.speed, done))
        await sleep_until(done)
        self.load -= 1
        self.mean_s += (0.1 if self.completed_at else 1) * (done - arrived - self.mean_s)
        self.completed_at = now()

    async def serve(self, reader, writer):
        with contextlib.suppress(OSError, EOFError, asyncio.CancelledError):
            while True:
                request, body = await read_message(reader), b"{}"
                if work := re.search(rb"work=(\d+)", request):
                    await self.work(int(work[1]) / 1e6)
                elif request.startswith(b"GET /get_load"):
                    body = b'[{"num_tokens":%d}]' % self.load
                writer.write(b"HTTP/1.1 200 OK\r\n%scontent-length: %d\r\n\r\n%s" % (self.header, len(body), body))
        writer.close()

    async def start(self):
        await asyncio.start_server(self.serve, self.ip, 8000, backlog=1024)
        return self


class Client:
    """Sends each request to a random address, on a kept-alive connection. It never retries."""

    def __init__(self, addresses):
        self.addresses, self.idle = addresses, collections.defaultdict(list)

    async def send(self, work_us):
        address = random.choice(self.addresses)
        idle = self.idle[address]
        reader, writer = idle.pop() if idle else await asyncio.open_connection(*address)
        body = b'{"text":"work=%d"}' % work_us
        writer.write(
            b"POST /generate HTTP/1.1\r\nhost: x\r\ncontent-type: application/json\r\n"
            b"content-length: %d\r\n\r\n%s" % (len(body), body)
        )
        try:
            response = await read_message(reader)
        except BaseException:
            writer.close()
            raise
        is_ok = response[9:12] == b"200"
        if is_ok:
            idle.append((reader, writer))
        else:
            writer.close()
        return is_ok


Request = collections.namedtuple("Request", "at_s took_s ok lag_s")


async def drive(send, start, seed, rate, service_s, duration_s, timeout_s):
    """Sends Poisson arrivals with exponential service times. Returns one Request for each."""

    async def measure(at_s, work_us):
        lag_s = now() - start - at_s
        try:
            async with asyncio.timeout(timeout_s):
                ok = await send(work_us)
        except (OSError, EOFError):
            ok = False
        return Request(at_s, now() - start - at_s - lag_s, ok, lag_s)

    draws, at_s, tasks = random.Random(seed), 0, []
    while (at_s := at_s + draws.expovariate(rate)) < duration_s:
        await sleep_until(start + at_s)
        tasks.append(asyncio.create_task(measure(at_s, int(draws.expovariate(1e-6 / service_s)))))
    return await asyncio.gather(*tasks)


class Processes(contextlib.ExitStack):
    """Starts programs in a temporary directory, and kills them at the end."""

    def __enter__(self):
        self.directory = self.enter_context(tempfile.TemporaryDirectory())
        return self

    def start(self, *command, **options):
        options = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL, **options}
        process = subprocess.Popen([str(word) for word in command], cwd=self.directory, **options)
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    async def read_output(self, *command):
        """Starts a program, and returns a reader of its standard output."""
        pipe, reader = self.start(*command, stdout=subprocess.PIPE).stdout, asyncio.StreamReader()
        await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), pipe)
        return reader

    def start_haproxy(self, config):
        with tempfile.NamedTemporaryFile("w", dir=self.directory, delete=False) as file:
            file.write("global\n nbthread 1\n maxconn 2000\n" + config)
        return self.start("haproxy", "-db", "-f", file.name, stderr=None)

    def start_envoy(self, config):
        options = ["--concurrency", 1, "--disable-hot-restart", "--log-level", "critical"]
        return self.start("envoy", *options, "--config-yaml", config, stderr=None)


def apply_firewall_rules(*rules):
    """Applies the rules together. `-F` removes all."""
    text = "*filter\n" + "".join(rule + "\n" for rule in rules) + "COMMIT\n"
    subprocess.run(["iptables-restore", "-w", "--noflush"], input=text, text=True, check=True)


def quantile(values, share):
    values = sorted(values)
    return values[min(len(values) - 1, int(share * len(values)))]


def print_rows(cell, run, **metrics):
    """Prints one CSV row of cell,run,metric,value for each metric."""
    for metric, value in metrics.items():
        print(cell, run, metric, round(value, 3), sep=",", flush=True)


def print_requests(cell, run, log):
    """Prints the metrics of a list of `Request`. The latencies include those of failed requests."""
    took_ms = [1000 * request.took_s for request in log]
    print_rows(
        cell,
        run,
        requests=len(log),
        errors=sum(not request.ok for request in log),
        latency_ms_mean=sum(took_ms) / len(took_ms),
        latency_ms_p99=quantile(took_ms, 0.99),
        send_lag_ms_p99=1000 * quantile([request.lag_s for request in log], 0.99),
    )
