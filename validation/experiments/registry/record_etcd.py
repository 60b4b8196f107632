"""Measures real etcd as the registry of 12 servers and 4 load balancers. Prints rows of measured.csv.

Usage: python3 -m registry.record_etcd CELL RUN. A run takes 1 to 5 minutes. It needs `etcd`, `etcdctl` and `iptables`.
A load balancer is `etcdctl watch`. A server is etcd's own `grpc-proxy`, which registers under a
lease and registers again when it loses it. In `etcd-bytes`, it is `etcdctl lease keep-alive`.
"""

import asyncio
import random
import signal
import subprocess
import typing

import rig

SERVERS = 12
WATCHERS = 4
TTL_S = 10
IDLE_S = 70
# After a fault, a run continues for the length of the fault plus this time.
RECOVERY_S = 25
# A watcher that reconnects replays old changes. A removal that lasts less than this is one of those.
REPLAY_S = 0.1
# The watchers have a port of their own, so that a firewall rule can cut off only the servers.
SERVER_PORT = 2379
WATCHER_PORT = 2479
PEER_PORT = 2380


class Event(typing.NamedTuple):
    """A watcher has learned that a server was added to the list, or removed from it."""

    at: float
    watcher: int
    server: int
    is_listed: bool


class Cluster:
    """The members of etcd, and the events that its watchers have seen."""

    def __init__(self, processes, size):
        self.processes = processes
        self.ips = [f"127.0.3.{index + 1}" for index in range(size)]
        self.members = [self.start_member(ip) for ip in self.ips]
        self.events = []

    def start_member(self, ip):
        options = {
            "name": ip,
            "listen-client-urls": f"http://{ip}:{SERVER_PORT},http://{ip}:{WATCHER_PORT}",
            "advertise-client-urls": f"http://{ip}:{SERVER_PORT}",
            "listen-peer-urls": f"http://{ip}:{PEER_PORT}",
            "initial-advertise-peer-urls": f"http://{ip}:{PEER_PORT}",
            "initial-cluster": ",".join(f"{peer}=http://{peer}:{PEER_PORT}" for peer in self.ips),
        }
        return self.processes.start("etcd", *(f"--{name}={value}" for name, value in options.items()))

    def format_endpoints(self, port=SERVER_PORT):
        return "--endpoints=" + ",".join(f"{ip}:{port}" for ip in self.ips)

    def run_etcdctl(self, *words):
        return subprocess.check_output(["etcdctl", self.format_endpoints(), *words], text=True)

    def find_leader(self):
        for member, row in enumerate(self.run_etcdctl("endpoint", "status").splitlines()):
            _endpoint, _id, _version, _size, is_leader, *_ = row.split(", ")
            if is_leader == "true":
                return member
        raise RuntimeError("etcd has no leader")

    def start_proxy(self, address):
        """Starts a server that registers again when it loses its lease."""
        options = [f"--listen-addr={address}", f"--advertise-client-url={address}"]
        options += ["--resolver-prefix=web", f"--resolver-ttl={TTL_S}"]
        return self.processes.start("etcd", "grpc-proxy", "start", self.format_endpoints(), *options)

    def start_keep_alive(self, address):
        """Starts a server whose only traffic is the renewal of its lease."""
        lease = self.run_etcdctl("lease", "grant", str(TTL_S)).split()[1]
        self.run_etcdctl("put", f"web/{address}", address, "--lease", lease)
        return self.processes.start("etcdctl", self.format_endpoints(), "lease", "keep-alive", lease)

    async def watch(self, watcher):
        endpoints = self.format_endpoints(WATCHER_PORT)
        lines = await self.processes.read_output("etcdctl", endpoints, "watch", "--prefix", "web/", "--rev=1")

        # Each change has three lines: PUT or DELETE, a key such as `web/127.0.2.1:8000`, and the value.
        while operation := await lines.readline():
            key = await lines.readline()
            await lines.readline()
            server = int(key.split(b".")[-1].split(b":")[0]) - 1
            self.events.append(Event(rig.now(), watcher, server, is_listed=operation == b"PUT\n"))


async def restart_leader(etcd, seconds):
    leader = etcd.find_leader()
    etcd.members[leader].kill()
    await asyncio.sleep(seconds)
    etcd.start_member(etcd.ips[leader])


async def pause_leader(etcd, seconds):
    leader = etcd.members[etcd.find_leader()]
    leader.send_signal(signal.SIGSTOP)
    await asyncio.sleep(seconds)
    leader.send_signal(signal.SIGCONT)


async def cut_off_servers(_etcd, seconds):
    rig.apply_firewall_rules(*(f"-A INPUT -p tcp --{port} {SERVER_PORT} -j DROP" for port in ("dport", "sport")))
    await asyncio.sleep(seconds)
    rig.apply_firewall_rules("-F")


class Cell(typing.NamedTuple):
    """A cell without a fault of the registry kills the servers instead, one after the other."""

    fault: typing.Callable | None = None
    fault_s: int = 0
    members: int = 1
    counts_traffic: bool = False


CELLS = {
    "etcd-crash": Cell(),
    "etcd-bytes": Cell(counts_traffic=True),
    **{f"etcd-restart-{seconds}": Cell(restart_leader, seconds) for seconds in (5, 15, 30, 60, 120)},
    "etcd-leaderkill-20": Cell(restart_leader, 20, members=3),
    "etcd-pause-15": Cell(pause_leader, 15),
    "etcd-leaderpause-15": Cell(pause_leader, 15, members=3),
    "etcd-cut-30": Cell(cut_off_servers, 30),
}


async def start_servers(etcd, cell):
    """Starts the servers at random times, and returns their processes once all watchers list them."""
    start_server = etcd.start_keep_alive if cell.counts_traffic else etcd.start_proxy
    servers = []
    for index in range(SERVERS):
        await asyncio.sleep(random.uniform(0, 1))
        servers.append(start_server(f"127.0.2.{index + 1}:8000"))

    await asyncio.sleep(10)
    assert len(etcd.events) == SERVERS * WATCHERS, etcd.events
    return servers


async def measure_idle_traffic():
    rig.apply_firewall_rules("-A INPUT")  # A rule without a target only counts packets.
    await asyncio.sleep(IDLE_S)

    _chain, _header, rule = subprocess.check_output(["iptables", "-vxnL", "INPUT"]).splitlines()
    packets, size = rule.split()[:2]
    return {"packets_per_s": int(packets) / IDLE_S, "control_bytes_per_s": int(size) / IDLE_S}


async def measure_detection(etcd, servers):
    """Kills each server, and returns the times in seconds until the last watcher knew of it."""
    kill_times = []
    for process in servers:
        await asyncio.sleep(random.uniform(0, 4))
        process.kill()
        kill_times.append(rig.now())
    await asyncio.sleep(TTL_S + 2)

    delays_s = []
    for server, killed_at in enumerate(kill_times):
        known_at = max(event.at for event in etcd.events if event.server == server and not event.is_listed)
        delays_s.append(known_at - killed_at)
    return delays_s


def list_returns(events):
    """Returns the time at which each removal from a watcher's list ended. One that has not ended yet ends now."""
    removal_times = {}
    returns = []
    for event in events:
        entry = (event.watcher, event.server)
        if not event.is_listed:
            removal_times[entry] = event.at
        elif entry in removal_times:
            removed_at = removal_times.pop(entry)
            if event.at - removed_at > REPLAY_S:
                returns.append(event.at)
    return returns + [rig.now()] * len(removal_times)


async def measure_false_failures(etcd, cell):
    """Injects the cell's fault. No server fails, so each removal is false."""
    await cell.fault(etcd, cell.fault_s)
    ended_at = rig.now()
    await asyncio.sleep(cell.fault_s + RECOVERY_S)

    returns = list_returns(etcd.events)
    return {
        "expired_servers": len({event.server for event in etcd.events if not event.is_listed}),
        "false_failures_total": len(returns),
        "last_return_s": max(returns, default=ended_at) - ended_at,
    }


async def main(name, run):
    cell = CELLS[name]
    with rig.Processes() as processes:
        etcd = Cluster(processes, cell.members)
        await asyncio.sleep(4)
        watchers = [asyncio.create_task(etcd.watch(watcher)) for watcher in range(WATCHERS)]
        servers = await start_servers(etcd, cell)

        if cell.counts_traffic:
            rig.print_rows(name, run, **await measure_idle_traffic())
        if cell.fault:
            rig.print_rows(name, run, **await measure_false_failures(etcd, cell))
        else:
            for delay_s in await measure_detection(etcd, servers):
                rig.print_rows(name, run, detection_ms_mean=1000 * delay_s)

        for watcher in watchers:
            watcher.cancel()


if __name__ == "__main__":
    rig.record(main, CELLS)
