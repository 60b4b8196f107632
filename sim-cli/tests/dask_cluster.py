"""Checks the Dask example of docs/guides/several-machines.md on a real cluster, on loopback.

The workers run in an empty directory, and one is killed in the middle of a batch. The CSV files must
still be byte-identical to those from one machine. Run this test with `cargo xtask dask`.
"""

import contextlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import lbsim
import psutil
from dask.distributed import Client, LocalCluster

TESTS = Path(__file__).resolve().parent
GUIDE = TESTS.parents[1] / "docs/guides/several-machines.md"
# The directory in which the example saves its runs.
RESULTS = Path("out/my-sweep")
# The sweep has 6 points, and is long enough for several batches.
REPLICATIONS = 4
RUNS = 6 * REPLICATIONS


def write_sweep():
    """Writes my-sweep.toml, with runs that last long enough to be interrupted."""
    shutil.copy(TESTS / "base.toml", ".")
    sweep = (TESTS / "sweep.toml").read_text(encoding="utf-8")
    settings = f'replications = {REPLICATIONS}\nset.duration = "100s"'
    Path("my-sweep.toml").write_text(re.sub("(?m)^replications.*", settings, sweep), encoding="utf-8")


def read_example(address):
    """Returns the first Python code block of the guide."""
    example, *_ = re.findall("```python\n(.*?)```", GUIDE.read_text(encoding="utf-8"), re.DOTALL)
    return example.replace("tcp://scheduler:8786", address)


def start_cluster():
    """Starts a scheduler and two worker processes."""
    return LocalCluster(
        n_workers=2,
        threads_per_worker=1,
        host="127.0.0.1",
        # Even without a dashboard, the scheduler starts an HTTP server at this address.
        dashboard_address="127.0.0.1:0",
        scheduler_kwargs={"dashboard": False},
    )


def count_finished_runs():
    """Returns the number of distinct runs in the journals."""
    keys = set()
    for journal in RESULTS.glob("journal/*"):
        keys.update(line.split(b",")[0] for line in journal.read_bytes().splitlines())
    return len(keys)


def kill_busy_worker():
    """Kills a worker that is running a batch. Returns whether there was such a worker."""
    for process in psutil.Process().children(recursive=True):
        with contextlib.suppress(psutil.NoSuchProcess):
            if process.name() == "lbsim" and "work" in process.cmdline():
                # Pausing the batch keeps it from finishing before its worker dies.
                process.suspend()
                process.parent().kill()
                return True
    return False


def run_example_and_kill_worker():
    """Runs the example, and kills one worker after a quarter of the runs."""
    with tempfile.TemporaryDirectory() as empty, start_cluster() as cluster, Client(cluster) as client:
        client.run(os.chdir, empty)
        example = subprocess.Popen([sys.executable, "-c", read_example(cluster.scheduler_address)])
        while count_finished_runs() < RUNS // 4 or not kill_busy_worker():
            assert example.poll() is None, "the example ended before a worker was killed"
            time.sleep(0.01)
        print(f"Killed a worker after {count_finished_runs()} of {RUNS} runs.")

        assert example.wait() == 0, "the example failed"


def finish_sweep(directory):
    """Runs the sweep on this machine. Returns its CSV files by name, except for the times in cost.csv."""
    subprocess.run([lbsim.PROGRAM, "sweep", "my-sweep.toml", "--out", directory, "--quiet"], check=True)
    return {file.name: file.read_bytes() for file in directory.glob("*.csv") if file.name != "cost.csv"}


def main():
    write_sweep()
    expected = finish_sweep(Path("whole"))
    assert {"points.csv", "runs.csv"} <= expected.keys()

    run_example_and_kill_worker()
    # The example would simulate a missing run itself, and save it in a second journal.
    assert len(list(RESULTS.glob("journal/*"))) == 1, "the workers did not finish every run"

    assert finish_sweep(RESULTS) == expected, "the CSV files differ from those of one machine"
    print(f"All {len(expected)} CSV files equal those of one machine.")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        main()
