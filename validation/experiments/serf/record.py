"""Measures a cluster of Serf agents with the LAN profile. Prints rows of measured.csv.

A run takes up to 71 s. It needs `serf`, and the plan `loss` needs `iptables`.
The time of an event is the moment at which this program reads the agent's log line.
A metric that ends in `_unfinished` counts the members that an update had not reached in time.
"""

import argparse
import json
import os
import pathlib
import random
import selectors
import signal
import subprocess
import typing

import rig

MAX_RUN_S = 71
POLL_S = 0.1
GOSSIP_PORT = 8000
RPC_PORT = 9000

IDLE_S = 30
# No member is killed in the last seconds of a run, because the others could not detect that in time.
MIN_DETECTION_S = 13
MAX_DETECTION_S = 30
MAX_JOIN_S = 2.5
PAUSES_S = (3, 7, 12, 3, 7, 3)
AFTER_PAUSE_S = 3
LOSS_PERCENTS = (10, 25)
LOSS_S = 28


class LogLine(typing.NamedTuple):
    at: float
    member: int
    text: str


def name_member(member):
    return f"n{member:03}"


class Cluster:
    """The agents and their logs. Members are numbered from 0, and all join through member 0."""

    def __init__(self, processes, has_coordinates):
        self.processes = processes
        self.has_coordinates = has_coordinates
        self.config = pathlib.Path(processes.directory, "serf.json")
        self.config.write_text(json.dumps({"disable_coordinates": not has_coordinates}))
        self.deadline = rig.now() + MAX_RUN_S

        self.agents = []
        self.undisturbed = set()  # the members that have been neither killed nor paused
        self.selector = selectors.DefaultSelector()
        self.partial_lines = {}
        self.log = []
        self.max_lag_s = 0

    def start_member(self):
        member = len(self.agents)
        options = [
            f"-node={name_member(member)}",
            f"-bind=127.0.0.1:{GOSSIP_PORT + member}",
            f"-rpc-addr=127.0.0.1:{RPC_PORT + member}",
            f"-config-file={self.config}",
        ]
        if member > 0:
            options += [f"-retry-join=127.0.0.1:{GOSSIP_PORT}", "-retry-interval=1s"]

        environment = os.environ | {"GOMAXPROCS": "1"}
        agent = self.processes.start(
            "serf", "agent", *options, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env=environment
        )
        self.agents.append(agent)
        self.undisturbed.add(member)
        self.selector.register(agent.stdout, selectors.EVENT_READ, member)
        return member

    def take_random_member(self):
        """Removes a member other than the seed from `undisturbed`, and returns it."""
        member = random.choice(sorted(self.undisturbed - {0}))
        self.undisturbed.remove(member)
        return member

    def remaining_s(self):
        return self.deadline - rig.now()

    def read_logs(self, timeout_s):
        started = rig.now()
        ready = self.selector.select(timeout_s)
        self.max_lag_s = max(self.max_lag_s, rig.now() - started - POLL_S)

        for key, _ in ready:
            member = key.data
            data = os.read(key.fd, 65536).decode()
            if not data:
                self.selector.unregister(key.fileobj)
            *lines, self.partial_lines[member] = (self.partial_lines.get(member, "") + data).split("\n")
            self.log.extend(LogLine(rig.now(), member, line) for line in lines)

    def wait(self, seconds, is_done=lambda: False):
        """Reads the logs for `seconds`, but only until `is_done()` or the end of the run."""
        until = min(rig.now() + seconds, self.deadline)
        while rig.now() < until and not is_done():
            self.read_logs(min(POLL_S, max(0, until - rig.now())))

    def count_lines(self, text):
        return sum(text in line.text for line in self.log)

    def find_first_times(self, text):
        """Returns the time at which each member first logged `text`, by member."""
        return {line.member: line.at for line in reversed(self.log) if text in line.text}

    def wait_for_all(self, members, text, seconds):
        """Waits up to `seconds` until all `members` have logged `text`. Returns the members that have not."""
        self.wait(seconds, lambda: members <= self.find_first_times(text).keys())
        return members - self.find_first_times(text).keys()


class Measurement(typing.NamedTuple):
    metric: str
    value: float
    setting: str = ""


def form_cluster(cluster, size):
    """Starts the members at random times, so that their timers are not synchronized."""
    cluster.start_member()
    cluster.wait(0.4)
    for _ in range(size - 1):
        cluster.start_member()
        cluster.wait(random.uniform(0, 2 * max(0.12, 1 / size)))
    cluster.wait(6)

    yield Measurement("known_pairs_share", cluster.count_lines("EventMemberJoin") / size**2)
    cluster.log.clear()


def read_ip_counter(file, group, name):
    """Returns a counter of the network namespace. A file has one line of names and one of values per group."""
    lines = pathlib.Path("/proc/net", file).read_text().splitlines()
    names, values = [line.split() for line in lines if line.startswith(group)]
    return int(values[names.index(name)])


def count_traffic():
    return {
        "bytes_per_s": read_ip_counter("netstat", "IpExt:", "OutOctets"),
        "packets_per_s": read_ip_counter("snmp", "Ip:", "OutRequests"),
    }


def measure_idle_traffic(cluster):
    cluster.wait(8)  # The gossip about the joins must be over.

    started = rig.now()
    before = count_traffic()
    cluster.wait(IDLE_S)
    elapsed_s = rig.now() - started

    setting = "coordinates" if cluster.has_coordinates else ""
    for metric, count in count_traffic().items():
        yield Measurement(metric, (count - before[metric]) / elapsed_s, setting)


def measure_kill(cluster):
    victim = cluster.take_random_member()
    failure = f"EventMemberFailed: {name_member(victim)}"
    cluster.log.clear()

    killed_at = rig.now()
    cluster.agents[victim].kill()
    unaware = cluster.wait_for_all(cluster.undisturbed, failure, MAX_DETECTION_S)

    suspicions = cluster.find_first_times(f"Suspect {name_member(victim)}")
    if suspicions:
        yield Measurement("first_suspicion_ms", 1000 * (min(suspicions.values()) - killed_at))
    if unaware:
        yield Measurement("death_known_ms_unfinished", len(unaware))
    else:
        yield Measurement("death_known_ms", 1000 * (max(cluster.find_first_times(failure).values()) - killed_at))


def measure_join(cluster):
    """Measures the time between the first and the last of the other members learning of a new member."""
    others = set(cluster.undisturbed)
    join = f"EventMemberJoin: {name_member(cluster.start_member())}"
    unaware = cluster.wait_for_all(others, join, MAX_JOIN_S)

    if not unaware:
        times = [at for member, at in cluster.find_first_times(join).items() if member in others]
        yield Measurement("join_known_ms", 1000 * (max(times) - min(times)))
    elif cluster.remaining_s() > 0:
        yield Measurement("join_known_ms_unfinished", len(unaware))


def measure_replacements(cluster):
    """Kills a member and starts a new one, as often as the run allows."""
    while cluster.remaining_s() > MIN_DETECTION_S:
        yield from measure_kill(cluster)
        cluster.wait(random.uniform(0.8, 1))
        yield from measure_join(cluster)
        cluster.wait(random.uniform(0.5, 1))


def measure_pauses(cluster):
    for pause_s in PAUSES_S:
        if cluster.remaining_s() < pause_s + AFTER_PAUSE_S:
            return
        victim = cluster.take_random_member()
        cluster.log.clear()

        cluster.agents[victim].send_signal(signal.SIGSTOP)
        cluster.wait(pause_s)
        cluster.agents[victim].send_signal(signal.SIGCONT)
        cluster.wait(AFTER_PAUSE_S)

        deaths = cluster.count_lines("EventMemberFailed")
        suspicions = cluster.count_lines(f"Suspect {name_member(victim)}")
        yield Measurement("declared_dead", deaths > 0, f"{pause_s}s")
        yield Measurement("false_deaths", deaths, f"{pause_s}s")
        yield Measurement("suspected", suspicions > 0, f"{pause_s}s")


def measure_packet_loss(cluster):
    for percent in LOSS_PERCENTS:
        rig.apply_firewall_rules("-F", f"-A INPUT -m statistic --mode random --probability {percent / 100} -j DROP")
        cluster.log.clear()

        started = rig.now()
        cluster.wait(LOSS_S)
        minutes = (rig.now() - started) / 60

        yield Measurement("false_suspicions_per_min", cluster.count_lines("Suspect n") / minutes, f"{percent}%")
        yield Measurement("false_deaths", cluster.count_lines("EventMemberFailed"), f"{percent}%")


PLANS = {
    "idle": measure_idle_traffic,
    "kill": measure_replacements,
    "pause": measure_pauses,
    "loss": measure_packet_loss,
}


def measure_run(cluster, size, plan):
    yield from form_cluster(cluster, size)
    yield from PLANS[plan](cluster)
    yield Measurement("observer_lag_ms_max", 1000 * cluster.max_lag_s)  # A large value means an overloaded machine.


def main():
    parser = argparse.ArgumentParser(prog="python3 -m serf.record", description=__doc__)
    parser.add_argument("members", type=int, help="the size of the cluster, at least 8")
    parser.add_argument("plan", choices=PLANS)
    parser.add_argument("run", help="a new name for the run, which is also its seed")
    parser.add_argument("--coordinates", action="store_true", help="keep network coordinates, which enlarge the pings")
    arguments = parser.parse_args()

    rig.enter_network_namespace()
    random.seed(f"{arguments.members}{arguments.run}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Unwinding kills the agents.

    with rig.Processes() as processes:
        cluster = Cluster(processes, arguments.coordinates)
        for metric, value, setting in measure_run(cluster, arguments.members, arguments.plan):
            row = [arguments.members, arguments.run, arguments.plan, setting, metric, f"{value:.6g}"]
            print(*row, sep=",", flush=True)


if __name__ == "__main__":
    main()
