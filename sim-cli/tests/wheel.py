"""The wheel as people use it. `cargo xtask wheel-test` runs this where the wheel and polars are installed."""

import contextlib
import io
import json
import os
import pickle
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from types import SimpleNamespace

import lbsim


def message(call, *arguments, **named):
    """What a call fails with."""
    try:
        call(*arguments, **named)
    except Exception as error:
        return str(error)
    raise AssertionError(f"{arguments} are accepted")


# The program and the module agree, with settings of every kind. Half of ten servers crash, which is not what the file expects:
# results all the same.
changes = ["--set=replications=1", "--set=servers.0.count=10", "--set=policy={random={},two_choices={choices=3}}"]
said = subprocess.run([lbsim.PROGRAM, "run", "quickstart", "--json", *changes], stdout=subprocess.PIPE)
assert said.returncode == 1, said
settings = {"replications": 1, "servers.0.count": 10, "policy": {"random": {}, "two_choices": {"choices": 3}}}
table = lbsim.run("quickstart", settings, columns="all")
assert table["policy"].to_list() == ["random", "two_choices"], table
assert "choices=3" in table["policy_params"][1], table
figures = json.loads(said.stdout)["policies"].values()
p99 = [policy["metrics"]["latency_ms_p99"]["mean"] for policy in figures]
assert table["latency_ms_p99"].to_list() == p99, (table, p99)

# The program's error is the exception's message.
assert "did you mean `replications`?" in message(lbsim.sweep, "quickstart", {"replicatons": 1})

assert "write a share such as 0.45" in message(lbsim.fleet, "haproxy.cfg", rate=100, busy=45)

room = tempfile.TemporaryDirectory()
os.chdir(room.name)
os.environ["TMPDIR"] = tempfile.tempdir = room.name
Path("haproxy.cfg").write_text("backend app\n  mode http\n  balance leastconn\n" + "".join(f"  server s{n} 10.0.0.{n}:80 check\n" for n in range(6)))

# A drill says its sentences, and all of its table is shown.
with contextlib.redirect_stdout(io.StringIO()) as printed:
    accidents = lbsim.drill("haproxy.cfg", rate=20, busy=0.45)
assert printed.getvalue().startswith(f"Your worst accident: {accidents['accident'][0]}."), printed.getvalue()
assert accidents.columns[:3] == ["accident", "objective", "failed_share"] and accidents.width == 7, accidents
assert accidents["failed_share"][0] > 10 * accidents["failed_share_a"][0], accidents
assert all(name in repr(accidents) for name in accidents["accident"]), accidents
assert pickle.loads(pickle.dumps(accidents)).equals(accidents)
film = accidents.film()
assert film._repr_html_().count("&lt;script type=&quot;text/plain&quot;&gt;") == 1 and "Made with" in film.report

# Scenarios are dictionaries. Numbers and arrays of NumPy are no `int` and no `list`, and have `tolist`.
fleet = lbsim.fleet("haproxy.cfg", rate=SimpleNamespace(tolist=lambda: 20), busy=0.45)
assert fleet["servers"][0]["count"] == 6 and "a guess" in repr(fleet), fleet
fewer = {**fleet, "servers": [{**fleet["servers"][0], "count": SimpleNamespace(tolist=lambda: 3)}]}
changes = lbsim.drill(fewer, against=fleet)
assert changes["fails"].any() and changes.width == 7, changes
table = lbsim.run(fleet, {"replications": 1}, policy={"haproxy": {}, "my \U0001f600": {"lowest": "active"}})
assert table["policy"].to_list() == ["haproxy", "my \U0001f600"] and table.width == 7 and "latency_ms_p99" in table.columns, table
assert "The run as a film" in table.film()._repr_html_()
fleet = lbsim.fleet(servers=4, slots=2, service="10ms", rate=100, policy="nginx")
assert "\n1 | nodes.cuont = 2\n" in message(lbsim.run, {"nodes.cuont": 2, **fleet})
table = lbsim.sweep("quickstart", {"replications": 1, "duration": "100ms", "warmup": "0s"})
assert table.columns[:2] == ["heartbeat.interval", "policy"] and table.width == 7, table

# An interrupt that the program does not get ends it, and leaves no file.
signal.signal(signal.SIGALRM, signal.default_int_handler)
signal.setitimer(signal.ITIMER_REAL, 0.3)
begun = time.monotonic()
with contextlib.suppress(KeyboardInterrupt):
    lbsim.drill("haproxy.cfg", rate=100_000, busy=0.45)
    sys.exit("it was not interrupted")
assert time.monotonic() - begun < 5 and os.listdir() == ["haproxy.cfg"], os.listdir()
with contextlib.suppress(ChildProcessError):
    assert os.waitpid(-1, os.WNOHANG)[0], "the program still runs"

sys.modules["polars"] = sys.modules["pandas"] = None
assert "install" in message(lbsim.run)
