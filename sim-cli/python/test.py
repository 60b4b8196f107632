"""Tries the package with the program in the first argument and the scenario s.toml. sim-cli/tests/all/odd_inputs.rs runs it."""

import importlib.metadata
import os
import signal
import sys
import time
from pathlib import Path
from types import SimpleNamespace

importlib.metadata.files = lambda _: [SimpleNamespace(name="lbsim", locate=lambda: Path(sys.argv[1]))]
import lbsim

lbsim._reader = lambda: lambda file: file.read_text(encoding="utf-8")

# Numbers of NumPy are no `int`, and have `item`.
table = lbsim.run("s.toml", {"replications": SimpleNamespace(item=lambda: 1), "policy": {"\U0001f600": {"of": "haproxy"}}})
assert ",\U0001f600," in table, table

# An interrupt that the program does not get.
signal.signal(signal.SIGALRM, signal.default_int_handler)
signal.setitimer(signal.ITIMER_REAL, 0.2)
begun = time.monotonic()
try:
    lbsim.run("s.toml", {"duration": "24h"})
    sys.exit("it was not interrupted")
except KeyboardInterrupt:
    assert time.monotonic() - begun < 5
try:
    program, status = os.waitpid(-1, os.WNOHANG)
    assert program, "the program still runs"
except ChildProcessError:
    pass
