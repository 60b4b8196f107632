"""Checks the Dask examples of docs/guides/several-machines.md on a real cluster, on loopback.

The workers run in an empty directory. The results must be byte-identical to those from one machine,
and Ctrl-C must stop the workers. `cargo xtask wheel-test` runs this test. `cargo xtask dask` adds
`--faults`, which makes the runs longer, kills the driver, and then kills a worker in the middle of a batch.
"""

import contextlib
import os
import re
import shlex
import shutil
import signal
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
# The sweep has 6 points.
REPLICATIONS = 4
RUNS = 6 * REPLICATIONS
# A wait for another process gives up after this many seconds, so that a defect cannot hang the test.
HANG_TIMEOUT_S = 300


def write_sweep(duration):
    """Writes my-sweep.toml, with runs of the given simulated duration."""
    shutil.copy(TESTS / "base.toml", ".")
    sweep = (TESTS / "sweep.toml").read_text(encoding="utf-8")
    settings = f'replications = {REPLICATIONS}\nset.duration = "{duration}"'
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


def count_saved_runs():
    """Returns the number of runs in each journal, in ascending order."""
    return sorted(journal.read_bytes().count(b"\n") for journal in RESULTS.glob("journal/*"))


def start_example(address, **streams):
    return subprocess.Popen([sys.executable, "-c", read_example(address)], **streams)


def pause_batch(driver):
    """Waits until a worker runs a batch, and keeps that batch from finishing. Returns its process."""
    while driver.poll() is None:
        for process in psutil.Process().children(recursive=True):
            with contextlib.suppress(psutil.NoSuchProcess):
                if process.name() == "lbsim" and "work" in process.cmdline():
                    process.suspend()
                    return process
        time.sleep(0.01)
    raise AssertionError("the example ended before a batch was paused")


def kill_driver(address):
    """Starts the example, and kills it once it has saved some of the runs."""
    driver = start_example(address)
    batch = pause_batch(driver)
    while not any(count_saved_runs()):
        assert driver.poll() is None, "the example failed"
        time.sleep(0.01)

    driver.kill()
    driver.wait()
    batch.kill()
    batch.wait()
    assert sum(count_saved_runs()) < RUNS


def kill_worker(address):
    """Runs the example to its end, but kills one worker in the middle of a batch."""
    driver = start_example(address)
    pause_batch(driver).parent().kill()
    assert driver.wait() == 0, "the example failed"


def interrupt_driver(address):
    """Starts the example, and presses Ctrl-C while a batch is paused. Only its worker can then end that batch."""
    # A shell starts a background job, such as CI, with Ctrl-C ignored.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    driver = start_example(address, stderr=subprocess.DEVNULL)
    batch = pause_batch(driver)

    driver.send_signal(signal.SIGINT)
    driver.wait(HANG_TIMEOUT_S)
    _, survivors = psutil.wait_procs([batch], HANG_TIMEOUT_S)
    assert not survivors, "a worker still simulates after Ctrl-C"


def run_command(*options):
    subprocess.run([lbsim.PROGRAM, "sweep", "my-sweep.toml", "--quiet", *options], check=True)


def take_files():
    """Removes the results, and returns their files by name, except for the times in cost.csv."""
    files = {file.name: file.read_bytes() for file in RESULTS.glob("*.*") if file.name != "cost.csv"}
    shutil.rmtree(RESULTS)
    return files


def check_results(expected, drivers):
    # A driver that simulated a run itself would save that run in a further journal.
    counts = count_saved_runs()
    assert len(counts) == drivers and sum(counts) == RUNS, f"the journals have {counts} runs"
    assert take_files() == expected, "the files differ from those of one machine"
    print(f"All {len(expected)} files equal those of one machine. Runs per driver: {counts}")


def main(has_faults):
    write_sweep("100s" if has_faults else "300ms")
    run_command("--out", RESULTS)
    expected = take_files()
    assert {"points.csv", "runs.csv", "report.html"} <= expected.keys()

    with tempfile.TemporaryDirectory() as empty, start_cluster() as cluster, Client(cluster) as client:
        client.run(os.chdir, empty)
        address = cluster.scheduler_address

        if has_faults:
            kill_driver(address)
            kill_worker(address)
            check_results(expected, drivers=2)
        else:
            assert start_example(address).wait() == 0, "the example failed"
            check_results(expected, drivers=1)

            run_command("--out", RESULTS, "--via", shlex.join([sys.executable, "-m", "lbsim.dask", address]))
            check_results(expected, drivers=1)

            # A batch must last long enough to be found, and never finishes.
            write_sweep("1000s")
            interrupt_driver(address)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        main(has_faults="--faults" in sys.argv)
