"""The servers and the clients of an experiment. Each server runs in a process of its own, and gets real signals.

Unlike the servers and the client of rig.py, they notice immediately if the proxy closes a connection, and the
queue of a paused server does not advance.
"""

import asyncio
import contextlib
import dataclasses
import math
import os
import random
import re
import signal
import socket
import statistics
import struct
from collections.abc import Callable

import rig

from .agreement import find_end_of_outage
from .scenario import DRAIN_S, PROXY_IP, PROXY_PORT, SERVER_PORT, URLS, WARMUP_S, Fault, Run, Scenario

HANG_SIGNAL, POWER_OFF_SIGNAL = signal.SIGUSR1, signal.SIGUSR2
# The limit of a server's queue, and its listen backlog.
BACKLOG = 511
NORMAL_P99 = statistics.NormalDist().inv_cdf(0.99)
PROBE_INTERVAL_S = 0.5
# A client reports a closed connection and its own timeout with the status that a proxy would use.
OK, CLOSED, FULL, TIMED_OUT = 200, 502, 503, 504


class Connection(asyncio.Protocol):
    """Passes the head of each HTTP message to `on_message`, in lowercase. It closes when its peer does."""

    def __init__(self):
        self.received = b""
        self.is_reusable = True

    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        self.received += data
        head, separator, body = self.received.lower().partition(b"\r\n\r\n")
        length = re.search(rb"content-length: *(\d+)", head)
        if not separator or (length and len(body) < int(length[1])):
            return

        self.received = b""
        self.is_reusable = b"connection: close" not in head and b"http/1.0" not in head
        self.on_message(head)


def find_active(faults: list[Fault], kind: str, time_s: float) -> Fault | None:
    for fault in faults:
        if fault.kind == kind and fault.is_active(time_s):
            return fault
    return None


class ServerConnection(Connection):
    def __init__(self, server):
        super().__init__()
        self.server, self.is_busy = server, False

    def connection_made(self, transport):
        super().connection_made(transport)
        self.server.connections.add(self)

    def connection_lost(self, _error):
        self.server.connections.remove(self)

    def on_message(self, head: bytes):
        self.is_busy = True
        self.server.admit(self, is_check=head.startswith(b"get /health"))

    def respond(self, status: int):
        if self.server.is_hung or self.transport.is_closing():
            return
        closes = self.server.stopping.is_set() or not self.is_reusable
        header = b"connection: close\r\n" if closes else b""
        self.transport.write(b"HTTP/1.1 %d X\r\n%scontent-length: 0\r\n\r\n" % (status, header))
        self.is_busy = False
        if closes:
            self.transport.close()


class Server:
    """Workers that share one queue, in which health checks wait too. They finish requests whose client has left."""

    def __init__(self, scenario: Scenario, index: int, start: float):
        self.fleet, self.start = scenario.fleet, start
        self.ip = self.fleet.list_hosts()[index].ip
        self.faults = [fault for fault in scenario.faults if index in fault.servers]
        self.connections: set[ServerConnection] = set()
        self.queue = asyncio.Queue(BACKLOG)
        self.stopping = asyncio.Event()
        self.is_hung = False

    def admit(self, connection: ServerConnection, is_check: bool):
        errors = find_active(self.faults, "errors", rig.now() - self.start)
        if errors and (errors.fails_checks or not is_check) and random.random() < errors.share:
            connection.respond(errors.status)
        elif self.queue.full():
            connection.respond(FULL)
        else:
            self.queue.put_nowait((connection, is_check))

    def draw_service_time(self) -> float:
        mean_s = self.fleet.service_s
        if slow := find_active(self.faults, "slow", rig.now() - self.start):
            mean_s *= slow.factor
        if self.fleet.tail is None:
            return random.expovariate(1 / mean_s)
        sigma = NORMAL_P99 - math.sqrt(NORMAL_P99**2 - 2 * math.log(self.fleet.tail))
        return mean_s * random.lognormvariate(-(sigma**2) / 2, sigma)

    async def work(self):
        while True:
            connection, is_check = await self.queue.get()
            if not is_check:
                await asyncio.sleep(self.draw_service_time())
            connection.respond(OK)
            self.queue.task_done()

    def hang(self):
        self.is_hung = True

    def power_off(self):
        """Exits like a dead host, without leaving sockets that would repeat their FIN when the network returns."""
        for connection in self.connections:
            endpoint = connection.transport.get_extra_info("socket")
            endpoint.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        os._exit(0)

    async def serve(self):
        """Serves until SIGTERM, and then closes the listener and the idle connections, and finishes its requests."""
        loop = asyncio.get_running_loop()
        loop.add_signal_handler(signal.SIGTERM, self.stopping.set)
        loop.add_signal_handler(HANG_SIGNAL, self.hang)
        loop.add_signal_handler(POWER_OFF_SIGNAL, self.power_off)
        listener = await loop.create_server(lambda: ServerConnection(self), self.ip, SERVER_PORT, backlog=BACKLOG)
        self.workers = [asyncio.create_task(self.work()) for _ in range(self.fleet.workers)]
        await self.stopping.wait()

        listener.close()
        for connection in self.connections:
            if not connection.is_busy:
                connection.transport.close()
        await self.queue.join()


class ClientConnection(Connection):
    def __init__(self):
        super().__init__()
        self.statuses = asyncio.Queue()

    def on_message(self, head: bytes):
        self.statuses.put_nowait(int(head.split()[1]))

    def connection_lost(self, _error):
        self.statuses.put_nowait(CLOSED)

    async def exchange(self, message: bytes) -> int:
        self.transport.write(message)
        return await self.statuses.get()


async def connect_to_proxy() -> ClientConnection:
    _, connection = await asyncio.get_running_loop().create_connection(ClientConnection, PROXY_IP, PROXY_PORT)
    return connection


@dataclasses.dataclass
class Request:
    at_s: float
    end_s: float | None = None
    status: int = TIMED_OUT


@dataclasses.dataclass
class Measurement:
    run: Run
    # How late each request was sent.
    send_lags_s: list[float]
    # The longest time that the proxy took to respond to a probe.
    proxy_lag_s: float


class Traffic:
    """All clients of a scenario."""

    def __init__(self, scenario: Scenario, start: float):
        self.scenario, self.clients, self.start = scenario, scenario.clients, start
        self.idle: list[ClientConnection] = []
        self.measured: list[Request] = []
        self.send_lags_s: list[float] = []
        self.proxy_lag_s = 0.0
        self.tasks: list[asyncio.Task] = []

    @property
    def time_s(self) -> float:
        return rig.now() - self.start

    def spawn(self, coroutine):
        self.tasks.append(asyncio.create_task(coroutine))

    async def take_connection(self) -> ClientConnection:
        while self.idle:
            connection = self.idle.pop()
            if not connection.transport.is_closing():
                return connection
        return await connect_to_proxy()

    async def send_try(self, message: bytes) -> int:
        connection, is_kept = None, False
        try:
            async with asyncio.timeout(self.clients.timeout_s):
                connection = await self.take_connection()
                status = await connection.exchange(message)
            is_kept = self.clients.keepalive and connection.is_reusable
        except TimeoutError:
            status = TIMED_OUT

        if is_kept:
            self.idle.append(connection)
        elif connection:
            connection.transport.close()
        return status

    def draw_message(self) -> bytes:
        head = b"/item/%d HTTP/1.1\r\nhost: x\r\n" % random.randrange(URLS)
        if not self.clients.keepalive:
            head += b"connection: close\r\n"
        if random.random() < self.clients.get_share:
            return b"GET %s\r\n" % head
        return b"POST %scontent-length: 2\r\n\r\n{}" % head

    async def send_request(self, due_s: float):
        request, message = Request(self.time_s), self.draw_message()
        self.send_lags_s.append(request.at_s - due_s)
        if WARMUP_S <= request.at_s < self.scenario.duration_s:
            self.measured.append(request)

        status = await self.send_try(message)
        for retry in range(self.clients.retries):
            if status == OK:
                break
            await asyncio.sleep(random.uniform(0, self.clients.backoff_s * 2**retry))
            status = await self.send_try(message)
        request.status, request.end_s = status, self.time_s

    async def send_poisson_arrivals(self):
        due_s = 0
        while True:
            spike = find_active(self.scenario.faults, "spike", due_s)
            due_s += random.expovariate(self.clients.rate * (spike.factor if spike else 1))
            await rig.sleep_until(self.start + due_s)
            self.spawn(self.send_request(due_s))

    async def act_as_user(self):
        while True:
            due_s = self.time_s + random.expovariate(1 / self.clients.think_s)
            await rig.sleep_until(self.start + due_s)
            await self.send_request(due_s)

    async def probe_proxy(self):
        """Measures how long the proxy takes to reject a malformed request, which shows whether it lacks CPU."""
        while True:
            sent_s = self.time_s
            connection = await connect_to_proxy()
            with contextlib.closing(connection.transport):
                await connection.exchange(b"?\r\n\r\n")
            self.proxy_lag_s = max(self.proxy_lag_s, self.time_s - sent_s)
            await asyncio.sleep(PROBE_INTERVAL_S)

    def summarize(self) -> Run:
        latencies_s, error_times_s = [], []
        for request in self.measured:
            end_s = request.end_s or self.time_s
            if request.status in (OK, TIMED_OUT):
                latencies_s.append(end_s - request.at_s)
            if request.status != OK:
                error_times_s.append(round(end_s, 1))

        return Run(
            requests=len(self.measured),
            errors=len(error_times_s),
            p99_ms=round(1000 * rig.quantile(latencies_s, 0.99), 1),
            end_s=find_end_of_outage(error_times_s, self.scenario.duration_s),
        )

    async def measure(self, report: Callable[[Measurement], None]):
        await rig.sleep_until(self.start)
        self.spawn(self.probe_proxy())
        if self.clients.users:
            for _ in range(self.clients.users):
                self.spawn(self.act_as_user())
        else:
            self.spawn(self.send_poisson_arrivals())

        # As in lbsim, the traffic goes on until the measured requests have ended.
        await rig.sleep_until(self.start + self.scenario.duration_s)
        for request in self.measured:
            while request.end_s is None and self.time_s < self.scenario.duration_s + DRAIN_S:
                await asyncio.sleep(0.1)

        for task in self.tasks:
            if task.done():
                task.result()  # A failure of this program must not count as a failed request.
        report(Measurement(self.summarize(), self.send_lags_s, self.proxy_lag_s))
