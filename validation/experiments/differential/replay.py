"""Simulates stored scenarios, and compares lbsim with their real runs. It needs no proxy."""

import collections
import csv
import subprocess
import sys
import tempfile
from pathlib import Path

from .agreement import MIN_OUTAGE_ERRORS, REPLICATIONS, Comparison, find_end_of_outage
from .scenario import Run, Scenario
from .translate import translate_scenario

ERROR_COLUMNS = ["rejected", "full", "refused", "timed_out", "error_responses", "lost"]
# The errors of a row of timeseries.csv count at the middle of its interval, which is about 0.5 s long.
HALF_INTERVAL_S = 0.25


def read_rows(path: Path) -> list[dict[str, str]]:
    with path.open(newline="") as file:
        return list(csv.DictReader(file))


def simulate(lbsim: str, name: str, scenario: Scenario) -> list[Run]:
    with tempfile.TemporaryDirectory() as directory:
        options = [*translate_scenario(scenario), f"--replications={REPLICATIONS}", "--quiet", f"--out={directory}"]
        process = subprocess.run([lbsim, "run", *options], capture_output=True, text=True)
        if process.returncode != 0:
            sys.exit(f"error: lbsim cannot simulate {name}:\n{process.stderr}")
        intervals = read_rows(Path(directory, "timeseries.csv"))
        totals = read_rows(Path(directory, "runs.csv"))

    error_times_s = collections.defaultdict(list)
    for row in intervals:
        errors = sum(int(row[column]) for column in ERROR_COLUMNS)
        error_times_s[row["replication"]] += [float(row["time_s"]) + HALF_INTERVAL_S] * errors

    runs = []
    for row in totals:
        end_s = find_end_of_outage(error_times_s[row["replication"]], scenario.duration_s)
        p99_ms = float(row["latency_ms_p99"] or 0)
        runs.append(Run(requests=int(row["arrived"]), errors=int(row["errors"]), p99_ms=p99_ms, end_s=end_s))
    return runs


def compare_scenarios(lbsim: str, scenarios: dict[str, Scenario]) -> dict[str, Comparison]:
    comparisons = {}
    for name, scenario in scenarios.items():
        if not scenario.runs:
            sys.exit(f"error: {name} has no real run. Run `record` on its file first")
        if sys.stderr.isatty():
            print(f"Simulating {len(comparisons) + 1} of {len(scenarios)}", end="\r", file=sys.stderr)
        comparisons[name] = Comparison(scenario, simulate(lbsim, name, scenario))
    return comparisons


def format_range(values: list[float]) -> str:
    lowest, highest = f"{min(values):,.0f}", f"{max(values):,.0f}"
    return lowest if lowest == highest else f"{lowest} to {highest}"


def format_runs(runs: list[Run]) -> str:
    text = f"{format_range([run.errors for run in runs])} errors, p99 {format_range([run.p99_ms for run in runs])} ms"
    if ends_s := [run.end_s for run in runs if run.end_s and run.errors >= MIN_OUTAGE_ERRORS]:
        text += f", outage ends at {format_range(ends_s)} s"
    return text


def print_comparison(name: str, comparison: Comparison):
    scenario = comparison.scenario
    print(f"{name} {'agrees' if comparison.agrees() else 'disagrees'}")
    print(f"  Real     {format_runs(scenario.runs)}")
    print(f"  lbsim    {format_runs(comparison.simulated)}")
    if comparison.is_unsafe():
        print("  Verdict  unsafe: only lbsim meets the SLO")
    if comparison.is_cautious():
        print("  Verdict  cautious: only the real fleet meets the SLO")
    if cause := scenario.otherwise or scenario.unsafe:
        print(f"  Cause    {cause}")


def print_report(path: Path, comparisons: dict[str, Comparison]):
    """Prints the shares that agree and that are close, and then each scenario that disagrees."""
    agreeing = sum(comparison.agrees() for comparison in comparisons.values())
    close = sum(comparison.is_close() for comparison in comparisons.values())
    unsafe = sum(comparison.is_unsafe() for comparison in comparisons.values())

    total = len(comparisons)
    shares = (
        f"{agreeing} of {total} scenarios agree ({agreeing / total:.0%}), and {close} are close ({close / total:.0%})"
    )
    print(f"{path.name}: {shares}. Unsafe verdicts: {unsafe}.")

    for name, comparison in comparisons.items():
        if not comparison.agrees() or comparison.is_unsafe() or comparison.is_cautious():
            print_comparison(name, comparison)
    print(flush=True)
