#!/usr/bin/env python3
"""Measures a cluster of Serf agents (LAN profile) on loopback. Prints CSV rows.

Usage: serf.py MEMBERS PLAN RUN, with PLAN one of idle, kill, pause, loss.
It needs root to enter a network namespace of its own: it reads the IP counters, and the plan loss adds a firewall rule.
SERF names the program.
Times are taken when a log line is read. Each plan takes about 70 s.
"""

import json
import os
import random
import selectors
import signal
import subprocess
import sys
import tempfile
import time

import rig

rig.enter_network_namespace()
N, PLAN, RUN = int(sys.argv[1]), sys.argv[2], sys.argv[3]
SERF = os.environ.get("SERF", "serf")
now, T0 = time.monotonic, time.monotonic()
END = T0 + float(os.environ.get("SECONDS_MAX", 71))
rng, sel = random.Random(f"{N}{RUN}"), selectors.DefaultSelector()
agents, live, log, rest, lag = [], set(), [], {}, [0]
config = tempfile.NamedTemporaryFile("w", suffix=".json")
json.dump({"disable_coordinates": not os.environ.get("COORDINATES")}, config)
config.flush()


def start():
    i = len(agents)
    join = ["-retry-join=127.0.0.1:8000", "-retry-interval=1s"] if i else []
    p = subprocess.Popen(
        [
            SERF,
            "agent",
            f"-node=n{i:03}",
            f"-bind=127.0.0.1:{8000 + i}",
            f"-rpc-addr=127.0.0.1:{9000 + i}",
            f"-config-file={config.name}",
            *join,
        ],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        env={**os.environ, "GOMAXPROCS": "1"},
    )
    agents.append(p)
    live.add(i)
    sel.register(p.stdout, selectors.EVENT_READ, i)
    return i


def wait(seconds, done=lambda: False):
    until = min(now() + seconds, END)
    while now() < until and not done():
        before = now()
        ready = sel.select(min(0.1, max(0, until - now())))
        lag.append(now() - before - 0.1)
        for key, _ in ready:
            data = os.read(key.fd, 65536).decode()
            if not data:
                sel.unregister(key.fileobj)
            *lines, rest[key.data] = (rest.get(key.data, "") + data).split("\n")
            log.extend((now(), key.data, line) for line in lines)


def hits(text):
    return [(t, i) for t, i, line in log if text in line]


def first(text):
    return {i: t for t, i in reversed(hits(text))}


def row(metric, value, setting=""):
    print(f"{N},{RUN},{PLAN},{setting},{metric},{value:.6g}", flush=True)


def counter(file, group, name):
    keys, values = [l.split() for l in open(f"/proc/net/{file}") if l.startswith(group)]
    return int(values[keys.index(name)])


def traffic():
    return now(), counter("netstat", "IpExt:", "OutOctets"), counter("snmp", "Ip:", "OutRequests")


def spread(metric, text, members):
    wait(2.5, lambda: members <= set(first(text)))
    times = [t for i, t in first(text).items() if i in members]
    if len(times) == len(members):
        row(metric, 1000 * (max(times) - min(times)))
    elif now() < END:
        row(metric + "_unfinished", len(members) - len(times))


def join():
    others = set(live)
    spread("join_known_ms", f"EventMemberJoin: n{start():03}", others)


try:
    start()
    wait(0.4)
    for _ in range(N - 1):
        start()
        wait(rng.uniform(0, 2 * max(0.12, 1 / N)))
    wait(6)
    row("known_pairs_share", len(hits("EventMemberJoin")) / N / N)
    log.clear()
    if PLAN == "idle":
        wait(8)
        a = traffic()
        wait(30)
        b = traffic()
        setting = "coordinates" if os.environ.get("COORDINATES") else ""
        row("bytes_per_s", (b[1] - a[1]) / (b[0] - a[0]), setting)
        row("packets_per_s", (b[2] - a[2]) / (b[0] - a[0]), setting)
        for k in range(14):
            if END - now() < 2:
                break
            p = subprocess.Popen(
                [SERF, "event", "-coalesce=false", f"-rpc-addr=127.0.0.1:{9000 + rng.randrange(N)}", f"e{k:02}"],
                stdout=subprocess.DEVNULL,
            )
            spread("event_known_ms", f"user-event: e{k:02}", live)
            p.wait()
            wait(rng.uniform(0.6, 0.8))
    while PLAN == "kill" and END - now() > 13:
        v = rng.choice(sorted(live - {0}))
        live.remove(v)
        log.clear()
        t = now()
        agents[v].kill()
        dead = lambda v=v: first(f"EventMemberFailed: n{v:03}")
        wait(30, lambda dead=dead: live <= set(dead()))
        if suspected := first(f"Suspect n{v:03}"):
            row("first_suspicion_ms", 1000 * (min(suspected.values()) - t))
        if live <= set(dead()):
            row("death_known_ms", 1000 * (max(dead().values()) - t))
        else:
            row("death_known_ms_unfinished", len(live - set(dead())))
        wait(rng.uniform(0.8, 1))
        join()
        wait(rng.uniform(0.5, 1))
    if PLAN == "pause":
        for seconds in (3, 7, 12, 3, 7, 3):
            if END - now() < seconds + 3:
                break
            v = rng.choice(sorted(live - {0}))
            live.remove(v)
            log.clear()
            agents[v].send_signal(signal.SIGSTOP)
            wait(seconds)
            agents[v].send_signal(signal.SIGCONT)
            wait(3)
            row("declared_dead", bool(hits("EventMemberFailed")), f"{seconds}s")
            row("false_deaths", len(hits("EventMemberFailed")), f"{seconds}s")
            row("suspected", bool(hits(f"Suspect n{v:03}")), f"{seconds}s")
    if PLAN == "loss":
        for percent in (10, 25):
            rule = f"{'-I' if percent == 10 else '-R'} INPUT 1 -m statistic --mode random --probability {percent / 100} -j DROP"
            subprocess.run([os.environ.get("IPTABLES", "iptables"), *rule.split()], check=True)
            log.clear()
            t = now()
            wait(28)
            row("false_suspicions_per_min", 60 * len(hits("Suspect n")) / (now() - t), f"{percent}%")
            row("false_deaths", len(hits("EventMemberFailed")), f"{percent}%")
    row("observer_lag_ms_max", 1000 * max(lag))  # a large value means that the machine was overloaded
finally:
    for p in agents:
        p.kill()
    for p in agents:
        p.wait()
