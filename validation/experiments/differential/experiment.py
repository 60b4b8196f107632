"""Runs a scenario once on its real proxy, in a network namespace that has only loopback."""

import asyncio
import contextlib
import gc
import multiprocessing
import os
import random
import resource
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

import rig

from .configure import configure_proxy
from .peers import HANG_SIGNAL, POWER_OFF_SIGNAL, Measurement, Server, Traffic
from .scenario import DRAIN_S, Fault, Run, Scenario

# With more lag, a run measures the machine. The limits are half of the shortest mean service time, and the
# shortest timeout of a drawn scenario.
MAX_SEND_LAG_P99_S = 0.025
MAX_LAG_S = 0.25
# How long a server, the proxy and the firewall command `nft` need to start.
SERVER_STARTUP_S = 0.5
PROXY_STARTUP_S = 4
NFT_STARTUP_S = 0.02
# The traffic starts at a random phase of the proxy's timers, whose intervals are at most this long.
LONGEST_INTERVAL_S = 10
MAX_OPEN_FILES = 16000
STOP_SIGNALS = {"kill": signal.SIGKILL, "terminate": signal.SIGTERM, "hang": HANG_SIGNAL, "dead_host": POWER_OFF_SIGNAL}


class Event(NamedTuple):
    """A step of a fault, at a time after the start of the traffic."""

    at_s: float
    action: Callable[[], None]


def is_lagging(send_lags_s: list[float], proxy_lag_s: float, fault_lag_s: float) -> bool:
    """Returns whether a request, a response of the proxy or a fault was so late that the run is invalid."""
    if rig.quantile(send_lags_s, 0.99) > MAX_SEND_LAG_P99_S:
        return True
    return max(*send_lags_s, proxy_lag_s, fault_lag_s) > MAX_LAG_S


def run_peer(main):
    gc.disable()  # A collection would delay the timers.
    asyncio.run(main())


def run_nft(command: str):
    subprocess.run(["nft", command], check=True)


def kill_process_group(leader: int):
    with contextlib.suppress(ProcessLookupError):
        os.killpg(leader, signal.SIGKILL)


class Experiment:
    """One run of a scenario, with its servers, its proxy and its clients in separate processes."""

    def __init__(self, scenario: Scenario, processes: rig.Processes):
        self.scenario, self.processes = scenario, processes
        self.hosts = scenario.fleet.list_hosts()
        self.servers = {}
        self.start = rig.now() + PROXY_STARTUP_S + random.uniform(0, LONGEST_INTERVAL_S)

    def fork(self, main):
        """Runs a coroutine function in a copy of this process, so that Python's startup adds no downtime."""
        process = multiprocessing.get_context("fork").Process(target=run_peer, args=[main])
        process.start()
        self.processes.callback(process.join)
        self.processes.callback(process.kill)
        return process

    def start_server(self, index: int):
        """Starts a server, and first kills any earlier process of that server."""
        if predecessor := self.servers.get(index):
            predecessor.kill()
            predecessor.join()
        self.servers[index] = self.fork(Server(self.scenario, index, self.start).serve)

    def signal_server(self, index: int, number: int):
        os.kill(self.servers[index].pid, number)

    def start_proxy(self) -> subprocess.Popen:
        if self.scenario.haproxy:
            command = "haproxy -db -f haproxy.cfg"
        elif self.scenario.nginx:
            command = "nginx -e /dev/null -p ./ -c nginx.conf"
        else:
            command = f"envoy --concurrency {self.scenario.envoy.threads} --disable-hot-restart -l error -c envoy.json"
        words = command.split()
        Path(self.processes.directory, words[-1]).write_text(configure_proxy(self.scenario))

        proxy = self.processes.start(*words, start_new_session=True)
        self.processes.callback(kill_process_group, proxy.pid)  # NGINX's workers would outlive their master.
        return proxy

    def plan_firewall(self, fault: Fault, table: str) -> Iterator[Event]:
        """Yields the events that drop the packets of a fault's servers, with an nftables table of this name."""
        ips = ",".join(self.hosts[index].ip for index in fault.servers)
        chance = f"numgen random mod 1000 < {round(1000 * fault.share)}" if fault.kind == "loss" else ""
        rules = f"ip saddr {{{ips}}} {chance} drop; ip daddr {{{ips}}} {chance} drop;"
        chain = f"chain incoming {{ type filter hook input priority 0; {rules} }};"
        yield Event(fault.at_s - NFT_STARTUP_S, partial(run_nft, f"table ip {table} {{ {chain} }}"))
        yield Event(fault.end_s, partial(run_nft, f"delete table ip {table}"))

    def plan_signals(self, fault: Fault, index: int) -> Iterator[Event]:
        """Yields the events with which a fault stops, pauses and restarts the process of one server."""
        send, restart = partial(self.signal_server, index), partial(self.start_server, index)
        if fault.kind in STOP_SIGNALS:
            yield Event(fault.at_s, partial(send, STOP_SIGNALS[fault.kind]))
            yield Event(fault.end_s, restart)
        elif fault.kind == "pause":
            yield Event(fault.at_s, partial(send, signal.SIGSTOP))
            yield Event(fault.end_s, partial(send, signal.SIGCONT))
        elif fault.kind == "rolling":
            at_s = fault.at_s + (index - fault.first) * fault.every_s
            yield Event(at_s, partial(send, signal.SIGTERM if fault.graceful else signal.SIGKILL))
            yield Event(at_s + fault.down_s, restart)
        elif fault.kind == "flap":
            at_s = fault.at_s
            while at_s < min(fault.end_s, self.scenario.duration_s + DRAIN_S):
                yield Event(at_s, partial(send, signal.SIGKILL))
                yield Event(min(fault.end_s, at_s + fault.every_s / 2), restart)
                at_s += fault.every_s

    def plan_faults(self) -> list[Event]:
        """Lists the faults that the servers and the clients do not inject themselves."""
        events = []
        for number, fault in enumerate(self.scenario.faults):
            # The sort keeps this order, so a dead host's server starts before its network returns.
            for index in fault.servers:
                events += self.plan_signals(fault, index)
            if fault.kind in ("dead_host", "partition", "loss"):
                events += self.plan_firewall(fault, f"fault{number}")

        events = [event for event in events if event.at_s < self.scenario.duration_s + DRAIN_S]
        return sorted(events, key=lambda event: event.at_s)

    def run(self) -> Run | None:
        """Starts all processes and injects the faults. Returns None if the machine lagged."""
        for index in range(len(self.hosts)):
            self.start_server(index)
        time.sleep(SERVER_STARTUP_S)
        proxy = self.start_proxy()
        with contextlib.suppress(subprocess.TimeoutExpired):
            proxy.wait(PROXY_STARTUP_S / 2)
            sys.exit(f"error: {self.scenario.program} did not start. Check the configuration that `show` prints")

        receiver, sender = multiprocessing.Pipe(duplex=False)
        self.fork(partial(Traffic(self.scenario, self.start).measure, sender.send))
        sender.close()

        fault_lag_s = 0
        for event in self.plan_faults():
            # The clients can finish before the fault is due.
            if receiver.poll(max(0, self.start + event.at_s - rig.now())):
                break
            event.action()
            fault_lag_s = max(fault_lag_s, rig.now() - self.start - event.at_s)

        measurement: Measurement = receiver.recv()
        if is_lagging(measurement.send_lags_s, measurement.proxy_lag_s, fault_lag_s):
            return None
        return measurement.run


def run_experiment(scenario: Scenario) -> Run | None:
    """Returns None if the machine lagged. It moves the calling process into a new network namespace."""
    rig.enter_network_namespace()
    resource.setrlimit(resource.RLIMIT_NOFILE, (MAX_OPEN_FILES, MAX_OPEN_FILES))
    if scenario.exponential_syn:
        subprocess.run(["sysctl", "--quiet", "--ignore", "net.ipv4.tcp_syn_linear_timeouts=0"], check=True)

    with rig.Processes() as processes:
        return Experiment(scenario, processes).run()
