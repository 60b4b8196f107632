"""Makes many real runs at a time, and repeats those during which the machine lagged."""

import collections
import contextlib
import multiprocessing
import os
import shutil
import sys
import time
from pathlib import Path

from .experiment import run_experiment
from .scenario import Run, Scenario
from .storage import write_scenarios

# Proxies that started together would compete for the CPU.
START_INTERVAL_S = 1.5
# A scenario that lags this often needs more CPU, and not another try.
MAX_DISCARDS = 4


class Job:
    """One real run, in a process of its own."""

    def __init__(self, name: str, scenario: Scenario):
        self.name, self.results = name, multiprocessing.SimpleQueue()
        self.process = multiprocessing.get_context("fork").Process(target=self.run, args=[scenario])
        self.process.start()

    def run(self, scenario: Scenario):
        os.setsid()  # Only `stop` interrupts the run, because a second signal would interrupt its cleanup.
        with contextlib.suppress(KeyboardInterrupt):
            self.results.put(run_experiment(scenario))

    def take_result(self) -> Run | None:
        if self.results.empty():
            sys.exit(f"error: the run of {self.name} failed")
        return self.results.get()

    def stop(self):
        self.process.terminate()


def record_runs(path: Path, scenarios: dict[str, Scenario], names: list[str], jobs: int):
    """Adds one run for each entry of `names`, and saves the file after each run."""
    for name in names:
        for program in ("ip", "nft", scenarios[name].program):
            if not shutil.which(program):
                sys.exit(f"error: `{program}` is not installed. See validation/experiments/differential/README.md")

    waiting, running = collections.deque(names), []
    recorded, discards = 0, collections.Counter()
    if names:
        print(f"Real runs to make: {len(names)}. Each takes about a minute, {jobs} at a time.", file=sys.stderr)
    try:
        while waiting or running:
            if waiting and len(running) < jobs:
                name = waiting.popleft()
                running.append(Job(name, scenarios[name]))
            time.sleep(START_INTERVAL_S)

            for job in [job for job in running if not job.process.is_alive()]:
                running.remove(job)
                if run := job.take_result():
                    scenarios[job.name].runs.append(run)
                    write_scenarios(path, scenarios)
                    recorded += 1
                    outcome = f"{run.errors:,} errors, p99 {run.p99_ms:,.0f} ms"
                else:
                    discards[job.name] += 1
                    if discards[job.name] < MAX_DISCARDS:
                        waiting.append(job.name)
                    outcome = "discarded, because the machine lagged"
                print(f"[{recorded}/{len(names)}] {job.name}: {outcome}", file=sys.stderr)
    finally:
        for job in running:
            job.stop()

    if recorded < len(names):
        sys.exit("error: the machine lagged too often. Repeat the command with fewer --jobs")
