"""Tests the installed Python wheel. Run by `cargo xtask wheel-test`, which also installs polars."""

import _thread
import contextlib
import io
import json
import os
import pickle
import signal
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from types import SimpleNamespace

import lbsim


def message(call, *arguments, **named):
    """Returns the message of the exception that a call raises."""
    try:
        call(*arguments, **named)
    except Exception as error:
        return str(error)
    raise AssertionError(f"{arguments} are accepted")


# The binary and the module agree for every type of setting. Half of the ten servers crash, which
# violates the scenario's assertions, but results are still returned.
crash = os.path.join(os.path.dirname(__file__), "../../sim-core/tests/scenarios/quickstart.toml")
changes = ["--set=replications=1", "--set=servers.0.count=10", "--set=policy={random={},two_choices={choices=3}}"]
completed = subprocess.run([lbsim.PROGRAM, "run", crash, "--json", *changes], stdout=subprocess.PIPE)
assert completed.returncode == 1, completed
settings = {"replications": 1, "servers.0.count": 10, "policy": {"random": {}, "two_choices": {"choices": 3}}}
table = lbsim.run(crash, settings, columns="all")
assert table["policy"].to_list() == ["random", "two_choices"], table
assert "choices=3" in table["policy_params"][1], table
policies = json.loads(completed.stdout)["policies"].values()
p99 = [policy["metrics"]["latency_ms_p99"]["mean"] for policy in policies]
assert table["latency_ms_p99"].to_list() == p99, (table, p99)
assert lbsim.run(crash, settings, columns=["too_short", "latency_ms_p95", "hedged_total"]).shape == (2, 3)

# The binary's error becomes the exception's message.
assert "did you mean `replications`?" in message(lbsim.sweep, "quickstart", {"replicatons": 1})

assert "such as 0.45" in message(lbsim.fleet, "haproxy.cfg", rate=100, utilization=45)

sandbox = tempfile.TemporaryDirectory()
os.chdir(sandbox.name)
os.environ["TMPDIR"] = tempfile.tempdir = sandbox.name

# An error has its position and its fix.
Path("empty.cfg").write_text("\nbackend a\n  server a x disabled\n")
try:
    lbsim.fleet("empty.cfg")
    raise AssertionError("a backend without servers is accepted")
except lbsim.Error as error:
    assert (error.file, error.line) == ("empty.cfg", 2) and "add servers" in error.fix, error.errors
os.remove("empty.cfg")
Path("haproxy.cfg").write_text("backend app\n  mode http\n  balance leastconn\n" + "".join(f"  server s{n} 10.0.0.{n}:80 check\n" for n in range(40)))

# A drill prints its summary, and its table is displayed without truncation.
with contextlib.redirect_stdout(io.StringIO()) as printed:
    selected = ["server-5xx", "server-5xx-gray", "restart-undrained"]
    tests = lbsim.drill("haproxy.cfg", {"workload.idempotent": 1}, rate=400, utilization=0.8, test=selected, decisions=["two-choices"])
assert sorted(tests["test"]) == sorted(["baseline", *selected]), tests
assert tests["test"][0] in printed.getvalue(), printed.getvalue()
assert tests.columns[:3] == ["test", "result", "error_rate"] and tests.width == 7, tests
assert tests["result"][0] == "keeps_failing" and tests["error_rate"][0] > 2 * tests["error_rate_with_change"][0], tests
assert all(name in repr(tests) for name in tests["test"]), tests
assert pickle.loads(pickle.dumps(tests)).equals(tests)
animation = tests.animation()
assert animation._repr_html_().count("&lt;script type=&quot;text/plain&quot;&gt;") == 1 and "<main>" in animation.report

# Without a recommendation, there are no columns for it.
tests = lbsim.drill("haproxy.cfg", {"drill.ignore": ["retry-connect", "connect-timeout", "health-check", "two-choices"]}, rate=20, utilization=0.45, test="baseline", columns="all")
assert "outcome_s" in tests.columns and "result_with_change" not in tests.columns, tests

# Scenarios are dictionaries. `SimpleNamespace` imitates NumPy values, which have `tolist`.
fleet = lbsim.fleet("haproxy.cfg", rate=SimpleNamespace(tolist=lambda: 20), utilization=0.45)
assert fleet["servers"][0]["count"] == 40 and "# assumed" in repr(fleet), fleet
fewer = {**fleet, "servers": [{**fleet["servers"][0], "count": SimpleNamespace(tolist=lambda: 3)}]}
changes = lbsim.drill(fewer, against=fleet, test="server-crash")
assert changes["blocks"].any() and changes.width == 7, changes
table = lbsim.run(fleet, {"replications": 1}, policy={"haproxy": {}, "my \U0001f600": {"lowest": "active"}})
assert table["policy"].to_list() == ["haproxy", "my \U0001f600"] and table.width == 7 and "latency_ms_p99" in table.columns, table
assert "&lt;script type=&quot;text/plain&quot;&gt;" in table.animation()._repr_html_()
fleet = lbsim.fleet(servers=4, concurrency=2, service_time="10ms", rate=100, policy="nginx")
assert "\n1 | nodes.cuont = 2\n" in message(lbsim.run, {"nodes.cuont": 2, **fleet})
table = lbsim.sweep("quickstart", {"replications": 1, "duration": "100ms", "warmup": "0s"})
assert table.columns[:2] == ["heartbeat.interval", "policy"] and table.width == 7, table
table = lbsim.sweep(servers=4, rate=[100, 200], by={"subset": ["off", {"random": {"size": 3}}]}, policy="random", duration="3s")
assert table.columns[:2] == ["workload.arrivals.poisson.rate", "subset"] and table.height == 4, table

# An interrupt that reaches only another thread of Python still stops the binary and leaves no files.
threading.Timer(0.3, _thread.interrupt_main).start()
signal.signal(signal.SIGINT, signal.default_int_handler)
started = time.monotonic()
with contextlib.suppress(KeyboardInterrupt):
    lbsim.drill("haproxy.cfg", rate=100_000, utilization=0.45)
    sys.exit("it was not interrupted")
assert time.monotonic() - started < 5 and os.listdir() == ["haproxy.cfg"], os.listdir()
with contextlib.suppress(ChildProcessError):
    assert os.waitpid(-1, os.WNOHANG)[0], "the program still runs"

# Neither the binary nor its files outlive a killed Python, even if a forked child does. That child
# ends with its standard input.
os.mkfifo("slow.log")
script = """
import os, threading, lbsim
thread = threading.Thread(target=lbsim.fleet, args=["slow.log"])
thread.start()
input()
if os.fork() == 0:
    os.write(1, b"forked\\n")
    os.read(0, 1)
    os._exit(0)
thread.join()
"""
python = subprocess.Popen([sys.executable, "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
with open("slow.log", "wb", buffering=0) as fifo, contextlib.suppress(BrokenPipeError):
    python.stdin.write(b"\n")
    assert python.stdout.readline() == b"forked\n"
    python.kill()
    for _ in range(1000):
        fifo.write(b" ")
        time.sleep(0.01)
    sys.exit("the program still runs")
deadline = time.monotonic() + 10
while len(os.listdir()) > 2:
    assert time.monotonic() < deadline, os.listdir()
    time.sleep(0.01)
python.stdin.close()

sys.modules["polars"] = sys.modules["pandas"] = None
assert "install" in message(lbsim.run)
