"""Measures a partition or a crashed load balancer, with real HAProxy. Prints rows of measured.csv.

Usage: python3 -m network_faults.record CELL RUN. A run takes 50 s. scenario.toml has the same fleet for lbsim.
It needs `haproxy` and `iptables`, and the cells `crash-*` need `pip install aiohttp`.
"""

import asyncio
import random
import socket

import rig

BALANCERS = [f"127.0.1.{i + 1}" for i in range(4)]
WARMUP_S, FAULT_S, DURATION_S, TIMEOUT_S = 3, 10, 45, 10
RATE_PER_S, SERVICE_S = 200, 0.1
PARTITIONS = {  # seconds for which the first load balancer loses 2 of 8 servers, extra setting
    "partition-2s": (2, ""),
    "partition-20s": (20, ""),
    "partition-20s-close": (20, "option http-server-close"),
    "partition-20s-connect500": (20, "timeout connect 500ms"),
}
CRASHES = {  # how clients find a load balancer, whether they keep connections, whether its host dies
    "crash-l4-close": ("l4", False, False),
    "crash-l4-keepalive": ("l4", True, False),
    "crash-l4-keepalive-host": ("l4", True, True),
    "crash-dns-keepalive": ("dns", True, False),
    "crash-dns-keepalive-host": ("dns", True, True),
}
DEFAULTS = "defaults\n timeout connect 5s\n timeout client 50s\n timeout server 50s\n"
# Like a network load balancer, the front tier does not retry. It fails over after 5 s on average.
FRONT = f"{DEFAULTS} retries 0\nlisten front\n bind 127.0.3.1:80\n balance roundrobin\n" + "".join(
    f" server n{i} {ip}:80 check\n" for i, ip in enumerate(BALANCERS)
)


def haproxy_config(ip, servers, extra):
    """The typical configuration of lbsim's policy `haproxy`."""
    return (
        f"{DEFAULTS} mode http\n option redispatch\n {extra}\n"
        f"listen web\n bind {ip}:80\n source {ip}\n balance roundrobin\n"
    ) + "".join(f" server s{i} {server.ip}:8000 check\n" for i, server in enumerate(servers))


def aiohttp_client(addresses, keeps_connections):
    """aiohttp with its defaults, for a name that has these addresses. It does not repeat a POST."""
    import aiohttp

    class Resolver(aiohttp.ThreadedResolver):
        async def resolve(self, host, port=0, family=0):
            record = {"hostname": host, "port": port, "family": socket.AF_INET, "proto": 0, "flags": 0}
            return [{**record, "host": address} for address in addresses]

    connector = aiohttp.TCPConnector(resolver=Resolver(), force_close=not keeps_connections)
    session = aiohttp.ClientSession(connector=connector)

    async def send(work_us):
        try:
            async with session.post(f"http://service.test/?work={work_us}") as response:
                await response.read()
                return response.status == 200
        except aiohttp.ClientError:
            return False

    return send, session


async def main(cell, run):
    servers = [await rig.Server(i, 8).start() for i in range(8)]
    length_s, extra = PARTITIONS.get(cell, (None, ""))
    front, keeps_connections, host_dies = CRASHES.get(cell, (None, True, False))
    with rig.Processes() as processes:
        balancers = [processes.start_haproxy(haproxy_config(ip, servers, extra)) for ip in BALANCERS]
        await asyncio.sleep(1)
        if front == "l4":
            processes.start_haproxy(FRONT)
        if front:
            addresses = ["127.0.3.1"] if front == "l4" else BALANCERS
            send, session = aiohttp_client(addresses, keeps_connections)
        else:
            send = rig.Client([(ip, 80) for ip in BALANCERS]).send
        start, first = rig.now() + 1 + random.uniform(0, 2), BALANCERS[0]

        async def inject_fault():
            await rig.sleep_until(start + FAULT_S)
            if length_s:
                rig.apply_firewall_rules(
                    *(f"-A INPUT -s {first} -d {server.ip} -j DROP" for server in servers[:2]),
                    *(f"-A INPUT -d {first} -s {server.ip} -j DROP" for server in servers[:2]),
                )
                await rig.sleep_until(start + FAULT_S + length_s)
                rig.apply_firewall_rules("-F")
                return
            if host_dies:
                rig.apply_firewall_rules(f"-A INPUT -s {first} -j DROP", f"-A INPUT -d {first} -j DROP")
            balancers[0].kill()

        traffic = rig.drive(send, start, run, RATE_PER_S, SERVICE_S, DURATION_S, TIMEOUT_S)
        log, _ = await asyncio.gather(traffic, inject_fault())
        if front:
            await session.close()
    rig.print_requests(cell, run, [request for request in log if request.at_s >= WARMUP_S])


if __name__ == "__main__":
    rig.record(main, PARTITIONS | CRASHES)
