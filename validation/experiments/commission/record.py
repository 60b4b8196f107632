"""The default policy, `lowest_latency`, as a real program. It needs no proxy.

Usage: python3 -m commission.record CELL RUN.

A client, the load balancers and the servers use TCP, and heartbeats use UDP, all in one process. The program
was written from the specification (docs/explanation/requirements.md), without lbsim's code. The specification
leaves these choices open:

- A heartbeat has the requests in service, without the queue, and the mean latency since the last one.
- It reaches all load balancers at once. Each corrects it by its own requests and responses since then.
- A full server queues a request. If all servers look full, the load balancer rejects it.
- A server has failed after three intervals without a heartbeat.

One rule comes from lbsim: a server that refuses a connection counts as the slowest until its next heartbeat.
The rows of the cells with a crash go to crash.csv, and all other rows go to measured.csv.
"""

import asyncio
import collections
import json
import math
import random
import socket
import typing

import rig

SERVERS = 40
CONCURRENCY = 4
SERVICE_S = 0.2
TIMEOUT_S = 10
MISSED_HEARTBEATS = 3


class Cell(typing.NamedTuple):
    balancers: int
    interval_s: float
    load: float = 0.8
    fault: typing.Literal["hang", "crash"] | None = None
    warmup_s: float = 25
    fault_at_s: float = 30
    duration_s: float = 65
    avoids_refusing_servers: bool = True


# A crash causes errors only until the failure timeout, so these runs can be short.
CRASH = Cell(4, 1, fault="crash", warmup_s=10, fault_at_s=12, duration_s=16)
CELLS = {
    "one-1s": Cell(1, 1),
    "one-10s": Cell(1, 10),
    "four-1s": Cell(4, 1),
    "four-10s": Cell(4, 10),
    "four-1s-hang": Cell(4, 1, fault="hang"),
    "four-1s-overload": Cell(4, 1, load=1.5),
    "four-1s-crash": CRASH,
    "four-1s-crash-no-rule": CRASH._replace(avoids_refusing_servers=False),
    "one-1s-crash-busy": CRASH._replace(balancers=1, load=0.9),
}


def call_later(delay_s, function, *arguments):
    return asyncio.get_running_loop().call_later(delay_s, function, *arguments)


class Lines(asyncio.Protocol):
    """Calls `handle` with the connection and the words of each line, and `on_close` when the connection ends."""

    def __init__(self, handle, on_close=None):
        self.handle = handle
        self.on_close = on_close
        self.rest = b""

    def connection_made(self, transport):
        self.transport = transport
        transport.max_size = 8192  # The default allocates 256 kB for each read.

    def connection_lost(self, _error):
        if self.on_close:
            self.on_close()

    def data_received(self, data):
        *lines, self.rest = (self.rest + data).split(b"\n")
        for line in lines:
            self.handle(self.transport, *line.split())


class Listener:
    """Accepts connections on a free port, and passes their lines to `handle`."""

    def __init__(self, handle):
        self.handle = handle
        self.accepted = []

    async def start(self):
        """Opens the port, and returns its address."""
        self.server = await asyncio.get_running_loop().create_server(self.accept, "127.0.0.1", 0)
        return self.server.sockets[0].getsockname()

    def accept(self):
        self.accepted.append(Lines(self.handle))
        return self.accepted[-1]

    def close(self):
        """Closes the port and all its connections, as the kernel does when a process ends."""
        self.server.close()
        for connection in self.accepted:
            connection.transport.abort()


async def connect(address, handle, on_close=None):
    transport, _ = await asyncio.get_running_loop().create_connection(lambda: Lines(handle, on_close), *address)
    return transport


class Server:
    def __init__(self, index):
        self.index = index
        self.active = 0
        self.queue = collections.deque()
        self.has_failed = False
        self.latencies_s = []
        self.mean_s = 0.0
        self.listener = Listener(self.receive)

    def fail(self, fault):
        self.has_failed = True
        if fault == "crash":
            self.listener.close()

    def receive(self, connection, request):
        self.queue.append((connection, request, rig.now()))
        self.start_next()

    def start_next(self):
        if self.queue and self.active < CONCURRENCY:
            self.active += 1
            call_later(random.expovariate(1 / SERVICE_S), self.finish, *self.queue.popleft())

    def finish(self, connection, request, arrived_at):
        if self.has_failed:
            return

        self.active -= 1
        self.latencies_s.append(rig.now() - arrived_at)
        connection.write(request + b" ok\n")
        self.start_next()

    def send_heartbeats(self, udp, inboxes, interval_s):
        if self.has_failed:
            return
        if self.latencies_s:
            self.mean_s = sum(self.latencies_s) / len(self.latencies_s)
            self.latencies_s = []

        for inbox in inboxes:
            udp.sendto(json.dumps([self.index, self.active, self.mean_s]).encode(), inbox)
        call_later(interval_s, self.send_heartbeats, udp, inboxes, interval_s)


class Balancer(asyncio.DatagramProtocol):
    def __init__(self, cell, addresses):
        self.failure_timeout_s = MISSED_HEARTBEATS * cell.interval_s
        self.avoids_refusing_servers = cell.avoids_refusing_servers
        self.addresses = addresses

        # The view of each server.
        self.active = [0] * SERVERS
        self.latency_s = [0.0] * SERVERS
        self.heard_at = [rig.now()] * SERVERS
        self.by_latency = random.sample(range(SERVERS), SERVERS)

        self.connections = {}  # by server
        self.in_flight = {}  # the client, the server and the timer of each request
        self.tasks = []  # The event loop holds only weak references to its tasks.

    async def open_connection(self, server):
        self.connections[server] = await connect(
            self.addresses[server], self.respond, lambda: self.drop_connection(server)
        )

    def drop_connection(self, server):
        """Forgets the closed connection to `server`, and fails the requests that were in flight on it."""
        del self.connections[server]
        for request, (_client, target, _timer) in list(self.in_flight.items()):
            if target == server:
                self.respond(None, request, b"lost")

    def datagram_received(self, data, _address):
        server, self.active[server], self.latency_s[server] = json.loads(data)
        self.heard_at[server] = rig.now()
        self.by_latency.sort(key=self.latency_s.__getitem__)

    def select(self):
        """Returns a server by availability, then capacity, then the lowest latency, or None."""
        oldest = rig.now() - self.failure_timeout_s
        for server in self.by_latency:
            if self.heard_at[server] > oldest and self.active[server] < CONCURRENCY:
                return server
        return None

    def route(self, client, request):
        server = self.select()
        if server is None:
            client.write(request + b" rejected\n")
            return

        self.active[server] += 1
        timer = call_later(TIMEOUT_S, self.respond, None, request, b"timeout")
        self.in_flight[request] = client, server, timer

        if server in self.connections:
            self.connections[server].write(request + b"\n")
        else:
            self.tasks.append(asyncio.create_task(self.reconnect_and_send(server, request)))

    async def reconnect_and_send(self, server, request):
        try:
            await self.open_connection(server)
        except ConnectionRefusedError:
            self.respond(None, request, b"refused")
            if self.avoids_refusing_servers:
                self.latency_s[server] = math.inf
                self.by_latency.sort(key=self.latency_s.__getitem__)
        else:
            self.connections[server].write(request + b"\n")

    def respond(self, _connection, request, status):
        if request in self.in_flight:
            client, server, timer = self.in_flight.pop(request)
            timer.cancel()
            self.active[server] = max(0, self.active[server] - 1)
            client.write(request + b" " + status + b"\n")


class Client:
    """Sends each request to a random load balancer, and measures the requests after the warm-up."""

    def __init__(self):
        self.connections = []
        self.sent_at = {}  # of the measured requests that are in flight
        self.statuses = collections.Counter()
        self.latencies_ms = []
        self.lags_ms = []

    async def open_connection(self, address):
        self.connections.append(await connect(address, self.record_response))

    def record_response(self, _connection, request, status):
        if request not in self.sent_at:
            return

        self.statuses[status] += 1
        latency_s = rig.now() - self.sent_at.pop(request)
        if status in (b"ok", b"timeout"):
            self.latencies_ms.append(1000 * latency_s)

    async def run(self, cell):
        """Sends Poisson arrivals, and waits for the responses to the measured requests."""
        rate_per_s = cell.load * SERVERS * CONCURRENCY / SERVICE_S
        start = rig.now()
        due_s = 0.0
        number = 0
        while (due_s := due_s + random.expovariate(rate_per_s)) < cell.duration_s:
            if start + due_s > rig.now():
                await rig.sleep_until(start + due_s)

            number += 1
            if due_s >= cell.warmup_s:
                self.sent_at[b"%d" % number] = rig.now()
                self.lags_ms.append(1000 * (rig.now() - start - due_s))
            random.choice(self.connections).write(b"%d\n" % number)

        while self.sent_at:
            await asyncio.sleep(0.1)

    def summarize(self):
        return {
            "requests": self.statuses.total(),
            "errors": self.statuses.total() - self.statuses[b"ok"],
            "refused": self.statuses[b"refused"],
            "lost": self.statuses[b"lost"],
            "rejected": self.statuses[b"rejected"],
            "timed_out": self.statuses[b"timeout"],
            "latency_ms_mean": sum(self.latencies_ms) / len(self.latencies_ms),
            "latency_ms_p99": rig.quantile(self.latencies_ms, 0.99),
            "send_lag_ms_p99": rig.quantile(self.lags_ms, 0.99),
        }


async def start_balancer(cell, server_addresses):
    """Starts a load balancer, and returns its addresses for heartbeats and for requests."""
    loop = asyncio.get_running_loop()
    inbox, balancer = await loop.create_datagram_endpoint(lambda: Balancer(cell, server_addresses), ("127.0.0.1", 0))
    for server in range(SERVERS):
        await balancer.open_connection(server)
    return inbox.get_extra_info("sockname"), await Listener(balancer.route).start()


async def main(name, run):
    cell = CELLS[name]
    servers = [Server(index) for index in range(SERVERS)]
    server_addresses = [await server.listener.start() for server in servers]

    client = Client()
    inboxes = []
    for _ in range(cell.balancers):
        inbox, address = await start_balancer(cell, server_addresses)
        inboxes.append(inbox)
        await client.open_connection(address)

    udp = socket.socket(type=socket.SOCK_DGRAM)
    for server in servers:
        call_later(random.random() * cell.interval_s, server.send_heartbeats, udp, inboxes, cell.interval_s)
    if cell.fault:
        call_later(cell.fault_at_s, servers[0].fail, cell.fault)

    await client.run(cell)
    rig.print_rows(name, run, **client.summarize())


if __name__ == "__main__":
    rig.record(main, CELLS)
