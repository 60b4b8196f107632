"""Measures real Consul as the registry. Prints rows of measured.csv.

Usage: python3 -m registry.record_consul CELL RUN. A run takes 2 to 4 minutes. It needs `consul`.
There is one Consul server, and 8 hosts with an agent and a TTL check of 10 s each.
"""

import asyncio
import contextlib
import json
import random

import rig

SERVER, HOSTS = "127.0.3.1", [f"127.0.2.{i + 1}" for i in range(8)]
HEARTBEAT_S = 3.333
CELLS = [
    "consul-crash",  # Six services stop their heartbeats, one after the other.
    "consul-hostcrash",  # Their agents are killed too.
    "consul-restart-60",  # The Consul server is down for 60 s.
]


def start_agent(processes, ip, settings):
    identity = f'bind_addr="{ip}" client_addr="{ip}" node_name="{ip}" data_dir="{ip}" disable_update_check=true'
    return processes.start("consul", "agent", "-hcl", f"{identity} {settings}")


async def send_heartbeats(ip):
    await asyncio.sleep(random.uniform(0, HEARTBEAT_S))
    while True:
        with contextlib.suppress(OSError):
            reader, writer = await asyncio.open_connection(ip, 8500)
            writer.write(b"PUT /v1/agent/check/pass/service:web HTTP/1.0\r\n\r\n")
            await reader.read()
            writer.close()
        await asyncio.sleep(HEARTBEAT_S)


async def watch(processes, lists):
    """`consul watch` asks the agent of a further host, and prints the healthy servers at each change."""
    options = "-http-addr=127.0.1.1:8500", "-type=service", "-service=web", "-passingonly=true"
    lines = await processes.read_output("consul", "watch", *options, "cat")
    while line := await lines.readline():
        lists.append((rig.now(), {entry["Node"]["Node"] for entry in json.loads(line)}))


async def main(cell, run):
    kind, _, length = cell.removeprefix("consul-").partition("-")
    join, lists = f'retry_join=["{SERVER}"]', []
    with rig.Processes() as processes:
        server = start_agent(processes, SERVER, "server=true bootstrap=true")
        await asyncio.sleep(10)
        start_agent(processes, "127.0.1.1", join)
        agents = [start_agent(processes, ip, join + ' service { name="web" check { ttl="10s" } }') for ip in HOSTS]
        senders = [asyncio.create_task(send_heartbeats(ip)) for ip in HOSTS]
        await asyncio.sleep(15)
        watcher = asyncio.create_task(watch(processes, lists))
        await asyncio.sleep(10)
        assert lists[-1][1] == set(HOSTS), lists
        if kind == "restart":
            server.kill()
            await asyncio.sleep(int(length))
            start_agent(processes, SERVER, "server=true bootstrap=true")
            await asyncio.sleep(100)
            rig.print_rows(cell, run, false_failures_total=sum(any(ip not in up for _, up in lists) for ip in HOSTS))
            return
        for ip, agent, sender in list(zip(HOSTS, agents, senders))[:6]:
            await asyncio.sleep(random.uniform(0, HEARTBEAT_S))
            since = rig.now()
            sender.cancel()
            if kind == "hostcrash":
                agent.kill()
            async with asyncio.timeout(120):
                while ip in lists[-1][1]:
                    await asyncio.sleep(0.1)
            rig.print_rows(cell, run, detection_ms_mean=1000 * (lists[-1][0] - since))
        watcher.cancel()


if __name__ == "__main__":
    rig.record(main, CELLS)
