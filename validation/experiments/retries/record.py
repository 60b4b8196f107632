"""Measures clients that time out and retry, behind HAProxy, during a spike or errors. Prints rows of measured.csv.

Usage: python3 -m retries.record CELL RUN. It needs `haproxy`. scenario.toml has the same fleet for lbsim.
The servers finish the requests that their clients have abandoned.
"""

import asyncio
import collections
import contextlib
import random
import typing

import rig

SERVERS, WORKERS, BACKLOG, SERVICE_S = 4, 4, 511, 0.1
RATE_PER_S, SPIKE_START_S, SPIKE_END_S, DURATION_S, TIMEOUT_S = 104, 5, 25, 62, 1
# The retries that the budget starts with, and the most that it can save, as in lbsim.
INITIAL_TOKENS, MAX_TOKENS = 10, 100


class Cell(typing.NamedTuple):
    """The settings of the clients, of HAProxy and of the servers in one experiment."""

    client_retries: int = 0
    budget: float | None = None
    # The longest wait before a client's first retry. It doubles with each retry, and has full jitter.
    backoff_s: float = 0
    # If this is set, HAProxy queues the requests for which no worker is free.
    queue_timeout: str | None = None
    # The number of times that HAProxy retries a status of 500.
    proxy_retries: int = 0
    # The probability that a server immediately responds with 500.
    error_rate: float = 0
    spike_factor: float = 2


CELLS = {
    "none": Cell(),
    "three": Cell(client_retries=3),
    "budget": Cell(client_retries=3, budget=0.1),
    "queue-none": Cell(queue_timeout="5s"),
    "queue-three": Cell(client_retries=3, queue_timeout="5s"),
    "queue-backoff": Cell(client_retries=3, queue_timeout="5s", backoff_s=1),
    "short-queue": Cell(client_retries=3, queue_timeout="500ms"),
    "short-queue-backoff": Cell(client_retries=3, queue_timeout="500ms", backoff_s=5),
    "both-retry": Cell(client_retries=1, proxy_retries=1, error_rate=0.5, spike_factor=1),
}


class Server(rig.Server):
    """Serves one request per connection, and responds with 503 if its backlog is full."""

    def __init__(self, index, error_rate, counts):
        super().__init__(index, WORKERS)
        self.error_rate, self.counts = error_rate, counts

    async def serve(self, reader, writer):
        with contextlib.suppress(OSError, EOFError, asyncio.CancelledError):
            request = await rig.read_message(reader)
            self.counts["attempts"] += request.startswith(b"GET /measured")
            if random.random() < self.error_rate:
                status = b"500 Error"
            elif self.load >= WORKERS + BACKLOG:
                status = b"503 Full"
            else:
                status = b"200 OK"
                await self.work(random.expovariate(1 / SERVICE_S))
            writer.write(b"HTTP/1.0 %s\r\ncontent-length: 0\r\n\r\n" % status)
        writer.close()


async def send_try(is_measured):
    reader, writer = await asyncio.open_connection("127.0.0.1", 80)
    try:
        writer.write(b"GET /%s HTTP/1.0\r\n\r\n" % (b"measured" if is_measured else b""))
        return b" 200 " in await reader.readline()
    finally:
        writer.transport.abort()


def configure_haproxy(cell, servers):
    lines = ["defaults", "mode http", "timeout connect 5s", "timeout client 50s", "timeout server 50s"]
    if cell.queue_timeout:
        lines += ["option abortonclose", f"timeout queue {cell.queue_timeout}", f"default-server maxconn {WORKERS}"]
    if cell.proxy_retries:
        lines += [f"retries {cell.proxy_retries}", "retry-on 500", "option redispatch"]
    lines += ["listen service", "bind 127.0.0.1:80", "balance roundrobin"]
    lines += [f"server {server.ip} {server.ip}:8000" for server in servers]
    return "".join(line + "\n" for line in lines)


async def main(name, run):
    cell, tokens, counts = CELLS[name], INITIAL_TOKENS, collections.Counter()

    async def send_request(is_measured):
        nonlocal tokens
        tokens = min(MAX_TOKENS, tokens + (cell.budget or 0))
        for earlier_tries in range(cell.client_retries + 1):
            if earlier_tries and cell.budget:
                if tokens < 1:
                    break
                tokens -= 1
            if earlier_tries and cell.backoff_s:
                await asyncio.sleep(random.uniform(0, cell.backoff_s * 2 ** (earlier_tries - 1)))
            counts["tries"] += is_measured
            with contextlib.suppress(OSError):  # This includes the timeout.
                if await asyncio.wait_for(send_try(is_measured), TIMEOUT_S):
                    counts["ok"] += is_measured
                    break
        counts["ended"] += is_measured

    servers = [await Server(index, cell.error_rate, counts).start() for index in range(SERVERS)]
    with rig.Processes() as processes:
        processes.start_haproxy(configure_haproxy(cell, servers))
        draws, start, at_s, lag_s, tasks = random.Random(run), rig.now() + 1, 0, 0, []
        # As in lbsim, the traffic goes on until the measured requests have ended. Otherwise their last retries
        # would find idle servers.
        while at_s < DURATION_S or counts["ended"] < counts["requests"]:
            factor = cell.spike_factor if SPIKE_START_S <= at_s < SPIKE_END_S else 1
            at_s += draws.expovariate(factor * RATE_PER_S)
            await rig.sleep_until(start + at_s)
            lag_s = max(lag_s, rig.now() - start - at_s)
            counts["requests"] += at_s < DURATION_S
            tasks.append(asyncio.create_task(send_request(at_s < DURATION_S)))
    rig.print_rows(
        name,
        run,
        requests=counts["requests"],
        errors=counts["requests"] - counts["ok"],
        tries_per_request=counts["tries"] / counts["requests"],
        attempts_per_request=counts["attempts"] / counts["requests"],
        send_lag_ms_max=1000 * lag_s,
    )


if __name__ == "__main__":
    rig.record(main, CELLS)
