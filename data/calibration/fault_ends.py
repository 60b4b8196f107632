"""Measures how a hang, a partition or a restart ends behind real HAProxy. Prints rows of fault_ends.csv.

Usage: fault_ends.py CELL RUN. A run takes 30 s. fault_ends.toml has the same fleet for lbsim.
It needs `haproxy` and `iptables`. Each server is a process that gets real signals, so the kernel decides
what happens to its connections, and not an emulation that could share an assumption with lbsim.
"""

import asyncio
import contextlib
import random
import re
import signal
import subprocess
import sys

import rig

SERVERS, WORKERS, RATE_PER_S, SERVICE_S = 4, 4, 64, 0.1
WARMUP_S, FAULT_S, DURATION_S, TIMEOUT_S = 2, 4, 24, 70
HANG_S, RESTART_EVERY_S, RESTART_DOWN_S = 3, 5, 2
PARTITIONS = {"partition-200ms": (0.2, 4), "partition-3s": (3, 1)}  # seconds, servers
RESTARTS = {"restart": signal.SIGTERM, "restart-kill": signal.SIGKILL}
CELLS = ["hang", "hang-maxconn", *PARTITIONS, *RESTARTS]
ADDRESSES = [rig.Server(index, WORKERS).ip for index in range(SERVERS)]


async def serve(index):
    """Serves until SIGTERM, and then closes the listener and the idle connections, and finishes its requests."""
    server = rig.Server(index, WORKERS)
    stopping = asyncio.Event()
    idle = set()

    async def handle(reader, writer):
        with contextlib.suppress(OSError, EOFError):
            while not stopping.is_set():
                idle.add(writer)
                request = await rig.read_message(reader)
                idle.remove(writer)
                await server.work(int(re.search(rb"work=(\d+)", request)[1]) / 1e6)
                closing = b"connection: close\r\n" if stopping.is_set() else b""
                writer.write(b"HTTP/1.1 200 OK\r\n%scontent-length: 0\r\n\r\n" % closing)
        idle.discard(writer)
        writer.close()

    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    listener = await asyncio.start_server(handle, server.ip, 8000, backlog=511)
    await stopping.wait()

    listener.close()
    for writer in idle:
        writer.close()
    while server.load:
        await asyncio.sleep(SERVICE_S)


def prepare_server(processes, index):
    """Starts a server that listens once its standard input is closed, so that Python's startup is no downtime."""
    server = processes.start(sys.executable, __file__, "serve", index, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    server.stdout.readline()
    return server


def haproxy_config(cell):
    """The typical configuration of lbsim's policy `haproxy`, or `leastconn` with a limit per server."""
    balance, limit = ("leastconn", WORKERS) if cell == "hang-maxconn" else ("roundrobin", 0)
    return (
        f"listen web\n bind 127.0.1.1:80\n mode http\n balance {balance}\n option redispatch\n option abortonclose\n"
        " timeout connect 5s\n timeout client 50s\n timeout server 50s\n"
    ) + "".join(f" server s{index} {ip}:8000 check maxconn {limit}\n" for index, ip in enumerate(ADDRESSES))


async def inject_fault(cell, start, servers, successors):
    await rig.sleep_until(start)
    if cell in PARTITIONS:
        length_s, count = PARTITIONS[cell]
        rig.apply_firewall_rules(*(f"-A INPUT -{end} {ip} -j DROP" for ip in ADDRESSES[:count] for end in "sd"))
        await rig.sleep_until(start + length_s)
        rig.apply_firewall_rules("-F")
    elif cell in RESTARTS:
        for index, server in enumerate(servers):
            await rig.sleep_until(start + index * RESTART_EVERY_S)
            server.send_signal(RESTARTS[cell])
            await asyncio.sleep(RESTART_DOWN_S)
            successors[index].stdin.close()
    else:
        for server in servers[:2]:
            server.send_signal(signal.SIGSTOP)
        await asyncio.sleep(HANG_S)
        for index, server in enumerate(servers[:2]):
            server.kill()
            server.wait()
            successors[index].stdin.close()


async def main(cell, run):
    with rig.Processes() as processes:
        servers = [prepare_server(processes, index) for index in range(SERVERS)]
        successors = [prepare_server(processes, index) for index in range(SERVERS)]
        for server in servers:
            server.stdin.close()
        await asyncio.sleep(1)
        processes.start_haproxy(haproxy_config(cell))

        start = rig.now() + 1 + random.uniform(0, 2)
        send = rig.Client([("127.0.1.1", 80)]).send
        traffic = rig.drive(send, start, run, RATE_PER_S, SERVICE_S, DURATION_S, TIMEOUT_S)
        log, _ = await asyncio.gather(traffic, inject_fault(cell, start + FAULT_S, servers, successors))

    measured = [request for request in log if request.at_s >= WARMUP_S]
    successes_ms = [1000 * request.took_s for request in measured if request.ok]
    rig.print_rows(
        cell,
        run,
        requests=len(measured),
        errors=len(measured) - len(successes_ms),
        latency_ms_p99=rig.quantile(successes_ms, 0.99),
        longest_request_ms=max(1000 * request.took_s for request in measured),
        send_lag_ms_p99=1000 * rig.quantile([request.lag_s for request in measured], 0.99),
    )


if __name__ == "__main__":
    if sys.argv[1:2] == ["serve"]:
        print("ready", flush=True)
        sys.stdin.read()
        asyncio.run(serve(int(sys.argv[2])))
    else:
        rig.record(main, CELLS)
