"""Executes the batches of a sweep on an executor, which schedules, transports and retries them."""

import contextlib
import json
import os
import shlex
import socket
import subprocess
import sys
import time
from concurrent.futures import CancelledError
from pathlib import Path

import lbsim

# How often the futures are checked, in seconds. Each library has its own function for waiting.
_POLL_INTERVAL = 0.1
# The start of the path of a trace that is part of the binary.
_EMBEDDED_PREFIX = "lbsim:"


def call(executor, threads, command, file, *options):
    """Like `lbsim._call`, but passes `--via`, so that `executor` simulates, and lbsim checks and saves the replies."""
    with lbsim._temporary_directory() as folder, contextlib.closing(Exchange(folder, executor, threads)) as exchange:
        via_options = lbsim._options({"via": exchange.format_command(), "via_workers": count_workers(executor)})
        try:
            lbsim._call(command, file, *options, *via_options, on_poll=exchange.poll)
        except lbsim.Error as error:
            cause = exchange.failure
            if cause is None:
                raise
            reason = str(cause) if isinstance(cause, lbsim.Error) else f"the executor raised {cause!r}"
            raise lbsim.Error(f"{reason}\n{error}", error.errors) from cause


class Exchange:
    """The counterpart of _relay.py, which reads the batches and writes the replies."""

    def __init__(self, folder, executor, threads):
        self.batches = Path(folder, "batches")
        self.replies = Path(folder, "replies")
        self.end = Path(folder, "end")
        self.replies.touch()
        #: The exception that has stopped the executor, if any.
        self.failure = None
        self._journals = self._execute(executor, threads)

    def _execute(self, executor, threads):
        """Yields the replies that have arrived, and ends the relay of each stage after its last reply."""
        while True:
            while not self.batches.exists():
                yield b""
            batches = self.batches.read_bytes().splitlines()
            self.batches.unlink()
            yield from execute(executor, batches, threads)
            self.end.touch()

    def format_command(self):
        """Returns the shell command that starts the relay."""
        words = [sys.executable, "-I", Path(__file__).with_name("_relay.py"), self.batches, self.replies, self.end]
        join = subprocess.list2cmdline if os.name == "nt" else shlex.join
        return join(map(str, words))

    def poll(self):
        """Passes on the replies that have arrived. After a failure, ends the relay."""
        try:
            with self.replies.open("ab") as replies:
                replies.write(next(self._journals))
        except StopIteration:
            self.end.touch()
        except Exception as error:
            # Raising the error now would kill lbsim before it has saved the earlier replies.
            self.failure = error
            self.close()

    def close(self):
        """Cancels the unfinished batches."""
        self._journals.close()


def is_dask(executor):
    return hasattr(executor, "scatter")


def count_workers(executor):
    """Returns the number of tasks that `executor` runs concurrently, or None if that is unknown."""
    if is_dask(executor):
        # An adaptive cluster has no workers until it gets tasks.
        return sum(executor.nthreads().values()) or None
    return getattr(executor, "_max_workers", None)


def execute(executor, batches, threads=1):
    """Submits `batches`, which are JSON. After each poll, yields the journals that have arrived, as bytes.

    After an error, cancels the unfinished batches.
    """
    paths = {path for batch in batches for path in json.loads(batch)["traces"].values()}
    traces = {path: Path(path).read_bytes() for path in paths if not path.startswith(_EMBEDDED_PREFIX)}

    # Dask would otherwise share tasks between calls, and keep their results in memory.
    options = {"pure": False} if is_dask(executor) else {}
    # Dask sends the result of a task to each worker only once, and restores it if a worker dies.
    if traces and is_dask(executor):
        traces = executor.submit(dict, traces, **options)

    pending = []
    try:
        for batch in batches:
            pending.append(executor.submit(run_batch, batch, traces, threads, **options))

        while pending:
            time.sleep(_POLL_INTERVAL)
            journals, errors = take_finished(pending)
            yield b"".join(journals)
            if errors:
                raise errors[0]
    finally:
        for future in reversed(pending):
            future.cancel()


def take_finished(pending):
    """Removes the finished futures from the list `pending`. Returns their results and their exceptions."""
    results = []
    errors = []
    for future in [future for future in pending if future.done()]:
        pending.remove(future)
        try:
            results.append(future.result())
        except Exception as error:
            errors.append(error)
    return results, errors


def raise_if_canceled():
    """Raises `CancelledError` if this thread runs a task of Dask that no client wants anymore.

    Dask cannot interrupt a task. If a client cancels the task or disconnects, the worker only changes the task's state.
    """
    distributed = sys.modules.get("distributed")
    if distributed is None:
        return
    try:
        worker = distributed.get_worker()
    except ValueError:
        # The executor is not Dask.
        return

    task = worker.state.tasks.get(worker.get_current_task())
    if task is None or task.state == "cancelled":
        raise CancelledError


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
            options = {"input_text": json.dumps(batch), "on_poll": raise_if_canceled}
            return lbsim._call("work", None, f"--threads={threads}", **options).encode()
        except lbsim.Error as error:
            raise lbsim.Error(f"on {socket.gethostname()}: {error}", error.errors) from None
