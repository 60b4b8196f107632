"""Finds and reads the CSV files that the notebooks analyze: the recorded ones, or your own."""

import csv
import json
import re
from pathlib import Path

import polars as pl

DATA = Path(__file__).resolve().parent.parent / "data"
# The benchmarks, and the file that identifies the results of each. Other results have a manifest.
BENCHMARKS = {"fleets": "league.csv", "scalability": "scale.csv"}
# These columns always hold counts or a verdict. If a sweep varies the whole table of that name, `NAME_text` has the axis.
FIXED_COLUMNS = ("servers", "slo")
# These columns hold text, even if it looks like a number, as the variant `3.10` does.
TEXT_COLUMNS = re.compile("name|policy|variant|policy_.*_version")


def has_results(directory, name):
    """Returns whether `directory` is the output of the sweep, scenario or benchmark called `name`."""
    if name in BENCHMARKS:
        return (directory / BENCHMARKS[name]).exists()
    manifest = directory / "manifest.json"
    return manifest.exists() and json.loads(manifest.read_text(encoding="utf-8")).get("name") == name


def find_results(root, name):
    """Returns `root` or its subdirectory `name`, whichever has the results called `name`, or else None."""
    for directory in (root, root / name):
        if has_results(directory, name):
            return directory
    return None


def locate(root, *names):
    """Returns a dictionary with the directory of results for each name.

    `root` is None for the recorded results. Otherwise it is one output directory, or a directory that has
    them as `NAME/`. Recorded results stand in for those that it lacks, unless it has none at all.
    With a `root`, the function prints which results it chose.
    """
    recorded = {name: DATA / name if name in BENCHMARKS else DATA / "results" / name for name in names}
    if root is None:
        return recorded

    root = Path(root).expanduser()
    own = {name: find_results(root, name) for name in names}
    if not any(own.values()):
        raise FileNotFoundError(
            f"{root.resolve()} has no results of {' or '.join(names)}. To plot another sweep, use reading_a_sweep.ipynb."
        )

    for name in names:
        print(f"{name}: {own[name] or 'recorded results'}")
    return {name: own[name] or recorded[name] for name in names}


def read(path):
    """Reads a CSV file. All rows decide the type of a column, because the first ones may be empty.

    An axis with both numbers and words becomes one column of text.
    """
    with open(path, encoding="utf-8", newline="") as file:
        header = next(csv.reader(file))
    text_types = {name: pl.String for name in header if TEXT_COLUMNS.fullmatch(name)}
    table = pl.read_csv(path, infer_schema_length=None, schema_overrides=text_types)
    # lbsim adds an apostrophe to a text that starts like a formula or with an apostrophe.
    table = table.with_columns(pl.col(pl.String).str.strip_prefix("'"))

    mixed = [key for key in table.columns if f"{key}_text" in table.columns and key not in FIXED_COLUMNS]
    return table.with_columns(pl.coalesce(pl.col(key).cast(pl.String), f"{key}_text") for key in mixed)


def list_fixed_parameters(kind, parameters, columns):
    """Returns those settings in `parameters`, a text such as `choices=3;signal=own`, that are not swept.

    A swept parameter of the policy `kind` is one of the `columns`.
    """
    fixed = []
    for setting in parameters.split(";"):
        key = setting.split("=")[0]
        column = f"policy.{kind}.{key}".replace(".", "_")
        if column not in columns:
            fixed.append(setting)
    return fixed


def name_variants(variants):
    """Names each pair of a policy's kind and its settings, by the settings that not all variants of that kind have."""
    shared = {}
    for kind, settings in variants:
        shared[kind] = shared.get(kind, set(settings)) & set(settings)

    names = []
    for kind, settings in variants:
        distinctive = [setting.replace("=", " = ") for setting in settings if setting not in shared[kind]]
        names.append(", ".join([kind, *distinctive]))
    return names


def read_points(directory):
    """Reads `points.csv`. The variants of a policy get names such as `two_choices, signal = own`."""
    points = read(directory / "points.csv")
    # The kind of a policy is its name without parameters in parentheses, and without a number such as `-2`.
    kinds = points["policy"].str.replace(r"(\(.*\))?(-\d+)?$", "")
    parameters = points["policy_params"].cast(pl.String).fill_null("")

    variants = [(kind, list_fixed_parameters(kind, text, points.columns)) for kind, text in zip(kinds, parameters)]
    return points.with_columns(policy=pl.Series(name_variants(variants)))
