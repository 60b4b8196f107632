# /// script
# requires-python = ">=3.11"
# dependencies = ["numpy==2.4.6", "scipy==1.17.1"]
# ///
"""Computes the tables in `computed/` again, and fails if a stored value differs.

    uv run validation/theory/generate.py [--write] [TABLE ...]

Each table has one function, which yields the rows as dictionaries. A column that a row lacks is an empty cell.
"""

import argparse
import csv
import math
import sys
from pathlib import Path

import failures
import gossip
import intervals
import queues
import routing
import shortest_queue
import stale

DIRECTORY = Path(__file__).parent / "computed"

TABLES = {
    "mmc": queues.tabulate_mmc,
    "erlang_b": queues.tabulate_erlang_b,
    "mm1k": queues.tabulate_mm1k,
    "mg1": queues.tabulate_mg1,
    "processor_sharing": queues.tabulate_processor_sharing,
    "service_models": queues.tabulate_service_models,
    "pool": routing.tabulate_pool,
    "ordered_hunt": routing.tabulate_ordered_hunt,
    "round_robin": routing.tabulate_round_robin,
    "weighted_split": routing.tabulate_weighted_split,
    "redundancy": routing.tabulate_redundancy,
    "random_subsets": routing.tabulate_random_subsets,
    "supermarket": shortest_queue.tabulate_supermarket,
    "small_fleets": shortest_queue.tabulate_small_fleets,
    "shortest_queue_sharing": shortest_queue.tabulate_shortest_queue_sharing,
    "idle_queue": shortest_queue.tabulate_idle_queue,
    "stale_board": stale.tabulate_stale_board,
    "stale_polls": stale.tabulate_stale_polls,
    "gossip_rounds": gossip.tabulate_gossip_rounds,
    "gossip_spread": gossip.tabulate_gossip_spread,
    "gossip_clocks": gossip.tabulate_gossip_clocks,
    "detector": failures.tabulate_detector,
    "first_suspicion": failures.tabulate_first_suspicion,
    "availability": failures.tabulate_availability,
    "coverage": intervals.tabulate_coverage,
}

# The largest relative difference between a stored and a computed value. The last of the 12 stored digits depend on the
# platform and on when an iteration stops.
TOLERANCE = 1e-9


def format_cell(value):
    return f"{value:.12g}" if isinstance(value, float) else str(value)


def compute_table(name):
    """Returns the lines of a table as lists of strings. The first line is the header."""
    rows = list(TABLES[name]())
    columns = list(dict.fromkeys(column for row in rows for column in row))

    lines = [columns]
    for row in rows:
        lines.append([format_cell(row.get(column, "")) for column in columns])
    return lines


def cells_agree(stored, computed):
    try:
        return math.isclose(float(stored), float(computed), rel_tol=TOLERANCE)
    except ValueError:
        return stored == computed


def find_differences(stored, computed):
    """Yields a message for each difference between two tables, which are lists of lines."""
    header = computed[0]
    if stored[0] != header:
        yield f"the stored columns are {stored[0]}, but the computed columns are {header}"
        return
    if len(stored) != len(computed):
        yield f"{len(stored) - 1} rows are stored, but {len(computed) - 1} are computed"
        return

    for number, (stored_line, computed_line) in enumerate(zip(stored, computed), start=1):
        for column, stored_cell, computed_cell in zip(header, stored_line, computed_line, strict=True):
            if not cells_agree(stored_cell, computed_cell):
                yield f"line {number}: {column} is stored as '{stored_cell}', but computed as '{computed_cell}'"


def check_table(name):
    """Prints how the stored table differs from the computed one, and returns whether they agree."""
    with open(DIRECTORY / f"{name}.csv", encoding="utf-8", newline="") as file:
        stored = list(csv.reader(file))
    differences = list(find_differences(stored, compute_table(name)))

    for message in differences or [f"all {len(stored) - 1} rows agree"]:
        print(f"{name}.csv: {message}", flush=True)
    return not differences


def write_table(name):
    lines = compute_table(name)
    with open(DIRECTORY / f"{name}.csv", "w", encoding="utf-8", newline="") as file:
        csv.writer(file, lineterminator="\n").writerows(lines)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("tables", nargs="*", metavar="TABLE", help="the name of a table (default: all tables)")
    parser.add_argument("--write", action="store_true", help="store the computed values instead of comparing them")
    arguments = parser.parse_args()

    # Including the stored names catches a file that has lost its function.
    stored_names = {path.stem for path in DIRECTORY.glob("*.csv")}
    names = arguments.tables or sorted(stored_names | TABLES.keys())
    for name in names:
        if name not in TABLES:
            parser.error(f"no function computes the table {name}. The tables are {', '.join(TABLES)}")
        if name not in stored_names and not arguments.write:
            parser.error(f"the table {name} is not stored yet. Use --write to store it")

    if arguments.write:
        for name in names:
            write_table(name)
        return

    differing = [name for name in names if not check_table(name)]
    if differing:
        sys.exit(f"These tables differ: {', '.join(differing)}. Use --write to store the computed values.")


if __name__ == "__main__":
    main()
