"""Finds and reads the CSV files that the notebooks analyze: the recorded ones, or your own."""

import json
from pathlib import Path

import polars as pl

DATA = Path(__file__).resolve().parent.parent / "data"
# The benchmarks, and the file that identifies the results of each. Other results have a manifest.
BENCHMARKS = {"fleets": "league.csv", "scalability": "scale.csv"}
# These columns always hold counts or a verdict. If a sweep varies the whole table of that name, `NAME_text` has the axis.
FIXED_COLUMNS = ("servers", "slo")


def has_results(directory, name):
    """Returns whether `directory` is the output of the sweep, scenario or benchmark called `name`."""
    if name in BENCHMARKS:
        return (directory / BENCHMARKS[name]).exists()
    manifest = directory / "manifest.json"
    return manifest.exists() and json.loads(manifest.read_text(encoding="utf-8")).get("name") == name


def locate(root, *names):
    """Returns a dictionary with the directory of results for each name.

    `root` is None for the recorded results. Otherwise it is one output directory, or a directory that has
    them as `NAME/`. Recorded results stand in for those that it lacks, unless it has none at all.
    With a `root`, the function prints which results it chose.
    """
    candidates = {
        name: [] if root is None else [Path(root).expanduser(), Path(root).expanduser() / name] for name in names
    }
    matches = {name: [path for path in paths if has_results(path, name)] for name, paths in candidates.items()}
    if root is not None and not any(matches.values()):
        raise FileNotFoundError(
            f"{Path(root).resolve()} has no results of {' or '.join(names)}. "
            "To plot another sweep, use reading_a_sweep.ipynb."
        )
    directories = {}
    for name, paths in matches.items():
        recorded = DATA / name if name in BENCHMARKS else DATA / "results" / name
        directories[name] = paths[0] if paths else recorded
        if root is not None:
            print(f"{name}: {paths[0] if paths else 'recorded results'}")
    return directories


def read(path):
    """Reads a CSV file. All rows decide the type of a column, because the first ones may be empty.

    An axis with both numbers and words becomes one column of text.
    """
    table = pl.read_csv(path, infer_schema_length=None)
    mixed = [key for key in table.columns if f"{key}_text" in table.columns and key not in FIXED_COLUMNS]
    return table.with_columns(pl.coalesce(pl.col(key).cast(pl.String), f"{key}_text") for key in mixed)


def read_points(directory):
    """Reads `points.csv`. The variants of a policy get names such as `two_choices, signal = own`."""
    points = read(directory / "points.csv")
    kinds = points["policy"].str.replace(r"(\(.*\))?(-\d+)?$", "")
    # A swept parameter has a column, so it is no part of the name.
    parameters = [
        [
            setting
            for setting in text.split(";")
            if f"policy.{kind}.{setting.split('=')[0]}".replace(".", "_") not in points.columns
        ]
        for kind, text in zip(kinds, points["policy_params"].cast(pl.String).fill_null(""))
    ]
    shared = {}
    for kind, settings in zip(kinds, parameters):
        shared[kind] = shared.get(kind, set(settings)) & set(settings)
    names = [
        ", ".join([kind, *(setting.replace("=", " = ") for setting in settings if setting not in shared[kind])])
        for kind, settings in zip(kinds, parameters)
    ]
    return points.with_columns(policy=pl.Series(names))
