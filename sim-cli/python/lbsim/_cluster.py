"""Executes the batches of a sweep on an executor, which schedules, transports and retries them."""

import contextlib
import json
import os
import secrets
import socket
import sys
import time
from pathlib import Path

import lbsim

# How often the futures are checked, in seconds. Each library has its own function for waiting.
_POLL_INTERVAL = 0.1
# The start of the path of a trace that is part of the binary.
_EMBEDDED_PREFIX = "lbsim:"


def simulate(executor, file, changes, out, threads):
    """Executes the runs of a sweep that `out` lacks, and saves each batch there as it arrives."""
    lines = lbsim._call("sweep", file, "--batches", "--out", out, *changes).split("\n")
    batches = [json.loads(line) for line in lines if line]
    if not batches:
        return

    path = Path(out, "journal", f"sweep-{secrets.token_hex(8)}.jsonl")
    path.parent.mkdir(exist_ok=True)
    total = sum(len(batch["runs"]) for batch in batches)
    done = 0

    def show_progress():
        if "--quiet" not in changes:
            print(f"\r{done} of {total} runs done", end="\n" if done == total else "", file=sys.stderr, flush=True)

    with path.open("xb") as journal, contextlib.closing(execute(executor, batches, threads)) as results:
        show_progress()
        for runs in results:
            journal.write(runs)
            journal.flush()
            os.fsync(journal.fileno())
            done += runs.count(b"\n")
            show_progress()


def execute(executor, batches, threads=1):
    """Yields the journal of each batch as it finishes. After an error, cancels the other batches."""
    paths = {path for batch in batches for path in batch["traces"].values()}
    traces = {path: Path(path).read_bytes() for path in paths if not path.startswith(_EMBEDDED_PREFIX)}

    is_dask = hasattr(executor, "scatter")
    # Dask would otherwise share tasks between calls, and keep their results in memory.
    options = {"pure": False} if is_dask else {}
    # Dask sends the result of a task to each worker only once, and restores it if a worker dies.
    if traces and is_dask:
        traces = executor.submit(dict, traces, **options)

    pending = []
    try:
        for batch in batches:
            pending.append(executor.submit(run_batch, json.dumps(batch), traces, threads, **options))
        while pending:
            time.sleep(_POLL_INTERVAL)
            for future in [future for future in pending if future.done()]:
                yield future.result()
                pending.remove(future)
    finally:
        for future in reversed(pending):
            future.cancel()


def run_batch(text, traces, threads):
    """Executes one batch on a worker, and returns its journal. `traces` maps paths to their content."""
    batch = json.loads(text)
    with lbsim._temporary_directory() as folder:
        for number, (name, path) in enumerate(batch["traces"].items()):
            if path in traces:
                copy = Path(folder, f"{number}-{Path(path).name}")
                copy.write_bytes(traces[path])
                batch["traces"][name] = str(copy)

        try:
            return lbsim._call("work", None, f"--threads={threads}", input_text=json.dumps(batch)).encode()
        except lbsim.Error as error:
            raise lbsim.Error(f"on {socket.gethostname()}: {error}", error.errors) from None
