"""Measures real etcd as the registry of 12 servers and 4 load balancers. Prints rows of registry.csv.

Usage: etcd.py CELL RUN. A run takes 1 to 5 minutes. It needs `etcd`, `etcdctl` and `iptables`.
A load balancer is `etcdctl watch`. A server is etcd's own `grpc-proxy`, which registers under a
lease and registers again when it loses it. In `etcd-bytes`, it is `etcdctl lease keep-alive`.
"""

import asyncio
import random
import signal
import subprocess

import rig

SERVERS, WATCHERS, TTL_S, IDLE_S = 12, 4, 10, 70
CELLS = [  # A number is the length of the fault in seconds.
    "etcd-crash",  # The servers are killed, one after the other.
    "etcd-bytes",  # The same, after the idle traffic has been counted.
    *(f"etcd-restart-{seconds}" for seconds in (5, 15, 30, 60, 120)),  # etcd is killed and started again.
    "etcd-leaderkill-20",  # The same for the leader of three members.
    "etcd-pause-15",  # etcd gets SIGSTOP and SIGCONT.
    "etcd-leaderpause-15",  # The same for the leader of three members.
    "etcd-cut-30",  # The packets between the servers and etcd are dropped.
]
# A watcher that reconnects replays old changes. A removal that lasts less than this is one of those.
REPLAY_S = 0.1


class Cluster:
    def __init__(self, processes, size):
        self.processes, self.ips = processes, [f"127.0.3.{i + 1}" for i in range(size)]
        self.endpoints = "--endpoints=" + ",".join(f"{ip}:2379" for ip in self.ips)
        self.members = [self.start_member(ip) for ip in self.ips]
        self.events = []  # time, watcher, server, whether it is listed

    def start_member(self, ip):
        clients, peers = f"http://{ip}:2379", f"http://{ip}:2380"
        return self.processes.start(
            *("etcd", "--name", ip, "--listen-client-urls", f"{clients},http://{ip}:2479", "--listen-peer-urls", peers),
            *("--advertise-client-urls", clients, "--initial-advertise-peer-urls", peers),
            *("--initial-cluster", ",".join(f"{ip}=http://{ip}:2380" for ip in self.ips)),
        )

    def run_etcdctl(self, *words):
        return subprocess.check_output(["etcdctl", self.endpoints, *words], text=True)

    def find_leader(self):
        rows = self.run_etcdctl("endpoint", "status").splitlines()
        return next(i for i, row in enumerate(rows) if row.split(", ")[4] == "true")

    def start_server(self, index, is_bare=False):
        address = f"127.0.2.{index + 1}:8000"
        if is_bare:
            lease = self.run_etcdctl("lease", "grant", str(TTL_S)).split()[1]
            self.run_etcdctl("put", f"web/{address}", address, "--lease", lease)
            return self.processes.start("etcdctl", self.endpoints, "lease", "keep-alive", lease)
        return self.processes.start(
            *("etcd", "grpc-proxy", "start", self.endpoints, "--listen-addr", address),
            *("--advertise-client-url", address, "--resolver-prefix", "web", "--resolver-ttl", TTL_S),
        )

    async def watch(self, watcher):
        endpoints = self.endpoints.replace(":2379", ":2479")  # `etcd-cut-30` spares this port.
        lines = await self.processes.read_output("etcdctl", endpoints, "watch", "--prefix", "web/", "--rev=1")
        while kind := await lines.readline():
            key, _ = await lines.readline(), await lines.readline()
            server = int(key.split(b".")[-1].split(b":")[0]) - 1
            self.events.append((rig.now(), watcher, server, kind == b"PUT\n"))


def print_false_failures(cell, run, events, back):
    """No server has failed, so each removal is false. `back` is the end of the fault."""
    removed_at, returns = {}, []
    for at, watcher, server, is_listed in events:
        if not is_listed:
            removed_at[watcher, server] = at
        elif (since := removed_at.pop((watcher, server), None)) and at - since > REPLAY_S:
            returns.append(at)
    returns += [rig.now()] * len(removed_at)
    rig.print_rows(
        cell,
        run,
        expired_servers=len({server for _, _, server, is_listed in events if not is_listed}),
        false_failures_total=len(returns),
        last_return_s=max(returns, default=back) - back,
    )


async def main(cell, run):
    kind, _, length = cell.removeprefix("etcd-").partition("-")
    with rig.Processes() as processes:
        etcd = Cluster(processes, 3 if kind in ("leaderkill", "leaderpause") else 1)
        await asyncio.sleep(4)
        watchers = [asyncio.create_task(etcd.watch(i)) for i in range(WATCHERS)]
        servers = []
        for index in range(SERVERS):
            await asyncio.sleep(random.uniform(0, 1))
            servers.append(etcd.start_server(index, is_bare=kind == "bytes"))
        await asyncio.sleep(10)
        assert len(etcd.events) == SERVERS * WATCHERS, etcd.events
        if kind == "bytes":
            rig.apply_firewall_rules("-A INPUT")
            await asyncio.sleep(IDLE_S)
            packets, size = subprocess.check_output(["iptables", "-vxnL", "INPUT"]).splitlines()[2].split()[:2]
            rig.print_rows(cell, run, packets_per_s=int(packets) / IDLE_S, control_bytes_per_s=int(size) / IDLE_S)
        if kind in ("crash", "bytes"):
            killed_at = []
            for server in servers:
                await asyncio.sleep(random.uniform(0, 4))
                server.kill()
                killed_at.append(rig.now())
            await asyncio.sleep(TTL_S + 2)
            for index, since in enumerate(killed_at):
                known = [at for at, _, server, is_listed in etcd.events if server == index and not is_listed]
                rig.print_rows(cell, run, detection_ms_mean=1000 * (max(known) - since))
            return
        leader = etcd.find_leader()
        if kind == "cut":
            rig.apply_firewall_rules("-A INPUT -p tcp --dport 2379 -j DROP", "-A INPUT -p tcp --sport 2379 -j DROP")
        else:
            etcd.members[leader].send_signal(signal.SIGSTOP if kind.endswith("pause") else signal.SIGKILL)
        await asyncio.sleep(int(length))
        back = rig.now()
        if kind == "cut":
            rig.apply_firewall_rules("-F")
        elif kind.endswith("pause"):
            etcd.members[leader].send_signal(signal.SIGCONT)
        else:
            etcd.start_member(etcd.ips[leader])
        await asyncio.sleep(25 + int(length))
        print_false_failures(cell, run, etcd.events, back)
        for watcher in watchers:
            watcher.cancel()


if __name__ == "__main__":
    rig.record(main, CELLS)
