"""Makes many real runs at a time, and repeats those during which the machine lagged."""

import collections
import concurrent.futures
import shutil
import sys
import time
from pathlib import Path

from .experiment import run_experiment
from .scenario import Scenario
from .storage import write_scenarios

# Proxies that started together would compete for the CPU.
START_INTERVAL_S = 1.5
# A scenario that lags this often needs more CPU, and not another try.
MAX_DISCARDS = 4


def record_runs(path: Path, scenarios: dict[str, Scenario], names: list[str], jobs: int):
    """Adds one run for each entry of `names`, and saves the file after each run."""
    for name in names:
        for program in ("ip", "nft", scenarios[name].program):
            if not shutil.which(program):
                sys.exit(f"error: `{program}` is not installed. See data/calibration/differential/README.md")

    waiting, running = collections.deque(names), {}
    recorded, discards = 0, collections.Counter()
    with concurrent.futures.ProcessPoolExecutor(jobs) as pool:
        while waiting or running:
            if waiting and len(running) < jobs:
                name = waiting.popleft()
                running[pool.submit(run_experiment, scenarios[name])] = name
            time.sleep(START_INTERVAL_S)

            for future in [future for future in running if future.done()]:
                name = running.pop(future)
                if error := future.exception():
                    outcome = f"failed: {str(error) or 'its clients crashed'}"
                elif run := future.result():
                    scenarios[name].runs.append(run)
                    write_scenarios(path, scenarios)
                    recorded += 1
                    outcome = f"{run.errors:,} errors, p99 {run.p99_ms:,.0f} ms"
                else:
                    discards[name] += 1
                    if discards[name] < MAX_DISCARDS:
                        waiting.append(name)
                    outcome = "discarded, because the machine lagged"
                print(f"[{recorded}/{len(names)}] {name}: {outcome}", file=sys.stderr)

    if recorded < len(names):
        sys.exit("error: some runs are missing. Repeat the command, with fewer --jobs if runs were discarded")
