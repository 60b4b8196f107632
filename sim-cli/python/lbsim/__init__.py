"""Python interface to lbsim, for notebooks and scripts.

Each function runs the `lbsim` binary. An interrupt stops it.

    import lbsim

    tests = lbsim.drill("haproxy.cfg", rate=1200, busy=0.45)
    tests.film()

    fleet = lbsim.fleet("haproxy.cfg", rate=1200, busy=0.45)
    fleet["servers"][0]["count"] = 30
    fleet["policy"]["mine"] = {"lowest": "(active + 1) * latency_ms"}
    lbsim.run(fleet)

A scenario is a file path, a name from `lbsim list samples`, or a dictionary with the keys of a
scenario file (see `lbsim list keys`). Results are polars data frames, or pandas data frames if
polars is not installed. They have up to seven columns, unless `columns` is "all" or a list of names.
"""

import csv
import html
import importlib.util
import io
import json
import os
import re
import subprocess
import sys
import tempfile
from importlib.metadata import files
from pathlib import Path

if sys.version_info >= (3, 11):
    import tomllib
else:
    import tomli as tomllib

#: Path of the `lbsim` binary, for commands that this module does not wrap.
PROGRAM = next(file.locate().resolve() for file in files("lbsim") if file.name in ("lbsim", "lbsim.exe"))

_MAX_COLUMNS = 7
# Default columns of a run, most important first. Columns without values are skipped.
_RUN_COLUMNS = "policy verdict success_rate ttft_ms_p99 latency_ms_mean latency_ms_p50 latency_ms_p99 utilization".split()


def drill(*files, settings={}, policy=None, against=None, columns=None, **arguments):
    """Runs the failure tests and prints a summary. Returns one row per test, worst first.

    files       a scenario, or access logs and a proxy configuration together with `rate`, `busy`
                and the other arguments of `fleet`
    against     the scenario or configuration before a change; the rows are then the tests that
                improved or regressed

    The other arguments are those of `run`. Columns:

    objective       whether the SLO is met (`holds`), violated (`breaks`) or violated `briefly`
    failed_share    error rate, from 0 to 1
    latency_ms_p99  99th percentile latency in milliseconds
    trouble_s       time in violation of the SLO, in seconds

    Columns with the suffix `_a` show the result with the top recommendation. With `against`, the
    suffixes are `_old` and `_new`, and `fails` is true if only the new version violates the SLO.
    `table.film()` animates the worst test, and `table.film(1)` the next failing one.
    """
    if len(files) > 1 and isinstance(files[-1], dict):
        *files, settings = files
    options = _options(arguments) + _override_options(settings, policy)
    _data_frame_library()
    with tempfile.TemporaryDirectory() as folder:
        page, old = Path(folder, "page.html"), Path(folder, "against.toml")
        if isinstance(against, dict):
            old.write_text(_to_toml_document(against), encoding="utf-8")
            against = old
        options += ["--html", page] if against is None else ["--against", against]
        result = json.loads(_call("drill", files, "--json", *options))
        report = against is None and page.read_text(encoding="utf-8")
    print(result["text"].replace(str(old), "the old scenario").replace("standard input", "the scenario").rstrip())
    guesses = [f"{guess['text']} is a guess: {guess['ask']}\n" for guess in result.get("assumed", []) if guess["ask"]]
    guesses += [f"{guess['text']}: only that is drilled\n" for guess in result.get("assumed", []) if guess["key"] == "policy"]
    print(*guesses, result.get("notes", "").lstrip(), sep="", end="", file=sys.stderr)
    if report:
        sides = lambda row: zip(["", "_a", "_b", "_c"], [row["today"], *row["with"]])
        rows = [{"accident": row["name"], **_metric_columns(sides(row))} for row in result["accidents"]]
        default_columns = list(rows[0])
    else:
        sides = lambda row: [("_old", row["old"]), ("_new", row["new"])]
        rows = [{"accident": row["name"], "fails": row["fails"], **_metric_columns(sides(row))} for row in result["differences"]]
        default_columns = ["accident", "fails", "objective_new", *sorted(_column_names(rows)[2:], key=lambda name: name[:-4])]
    text = io.StringIO()
    writer = csv.DictWriter(text, _column_names(rows) or default_columns)
    writer.writeheader()
    writer.writerows(rows)
    return _table(text.getvalue(), dict.fromkeys(default_columns), columns, report and (lambda number=0: Film(report, number)))


def fleet(*files, **arguments):
    """Returns a scenario as a dictionary, which you can edit and pass to `drill` or `run`.

    files       access logs and a proxy configuration, as for `lbsim import`; requests from logs are
                written to a file in the current directory
    rate        requests per second, if there is no log
    busy        server utilization from 0 to 1; alternatively `slots`, each server's concurrency

    Without files, the arguments are those of `lbsim new`:
    `fleet(servers=40, slots=12, service="60ms", rate=4200)`. Every other option of these two
    commands, such as `backend` or `policy`, is accepted as a keyword argument.
    """
    if files:
        return Scenario(tomllib.loads(_call("import", files, *_options(arguments))))
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "fleet.toml")
        _call("new", [file], *_options(arguments))
        return Scenario(tomllib.loads(file.read_text(encoding="utf-8")))


def run(scenario="quickstart", settings={}, out=None, *, policy=None, columns=None):
    """Simulates a scenario with each of its policies, and returns one row per policy.

    settings    overrides by dotted key: `{"duration": "30s", "servers.0.count": 20}`
    out         a directory in which to keep all results as CSV files, including `timeseries.csv`
                and `servers.csv`; repeating the call resumes, and reuses finished runs
    policy      a name, a list of names, or a dictionary from names to settings; a name keeps the
                scenario's settings for that policy (such as timeouts), a dictionary replaces them
    columns     "all", or a list of names from `lbsim list metrics`

    Metrics are means over replications. Columns such as `latency_ms_p99_ci_low` and
    `latency_ms_p99_ci_high` give the 95% confidence interval. `verdict` is `stable`, `failing`,
    `refusing`, `backlogged` or `overloaded`. `table.film()` animates the best and the worst policy
    side by side.
    """
    changes = _override_options(settings, policy)
    # Copy the dictionary, because the caller may modify it before calling `film`.
    scenario = tomllib.loads(_to_toml_document(scenario)) if isinstance(scenario, dict) else scenario

    def film():
        with tempfile.TemporaryDirectory() as folder:
            page = Path(folder, "page.html")
            _call("run", [scenario], "--quiet", "--html", page, *changes)
            return Film(page.read_text(encoding="utf-8"))

    points, _ = _simulate("run", scenario, changes, out)
    return _table(points, _RUN_COLUMNS, columns, film)


def sweep(sweep, settings={}, out=None, *, policy=None, columns=None):
    """Simulates many variants of a scenario, and returns one row per point of the sweep.

    The columns are the keys that vary and the sweep's metrics. Arguments are those of `run`.
    """
    points, axes = _simulate("sweep", sweep, _override_options(settings, policy), out)
    names = next(csv.reader(io.StringIO(points)))
    metrics = [name for name in names if f"{name}_ci_low" in names]
    default_columns = dict.fromkeys([*axes, *(name for name in _RUN_COLUMNS if name in names), *metrics])
    return _table(points, default_columns, columns, None)


class Scenario(dict):
    """A scenario dictionary that prints as one dotted key per line."""

    def __repr__(self):
        guessed = {guess["key"]: guess["value"] for guess in self.get("assumptions", [])}
        rows = list(_flatten({key: value for key, value in self.items() if key != "assumptions"}, lists=True))
        width = max((len(key) for key, _ in rows), default=0)
        mark = lambda key, value: "  # a guess" if guessed.get(key) == _to_python(value) else ""
        return "\n".join(f"{key:{width}} = {_to_toml_value(value)}{mark(key, value)}" for key, value in rows)


class Film:
    """An animation that plays in a notebook. `report` holds the complete HTML report."""

    def __init__(self, report, number=0):
        self.report = report
        start, body, end = re.split("</?main>", report, maxsplit=2)
        films = [part for part in re.findall("<section.*?</section>", body, re.DOTALL) if '<script type="text/plain">' in part]
        if number >= max(len(films), 1):
            raise IndexError(f"film({number}): the report has only {len(films)}")
        # If there is no animation, show the report, which explains why.
        self._page = f"{start}<main>{films[number] if films else body}</main>{end}"

    def __repr__(self):
        return "A film for notebooks. Elsewhere write its `report` to a file, and open that in a browser."

    def _repr_html_(self):
        page = html.escape(self._page)
        fit = "new ResizeObserver(([page]) => this.height = page.target.offsetHeight + 1).observe(this.contentDocument.documentElement)"
        return f'<iframe srcdoc="{page}" title="lbsim" width="100%" height="600" style="border: 0" onload="{fit}"></iframe>'


def _simulate(command, file, changes, out):
    """Runs `lbsim run` or `lbsim sweep`. Returns the text of points.csv and the axis keys."""
    # Fail on a missing data frame library now, not after a long simulation.
    _data_frame_library()
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(out or temporary)
        _call(command, [file], "--out", folder, *changes)
        manifest = json.loads((folder / "manifest.json").read_bytes())
        return (folder / "points.csv").read_text(encoding="utf-8"), manifest.get("axes", [])


def _call(command, files, *options):
    """Runs a command and returns its stdout. Forwards progress to stderr and raises errors."""
    errors = []
    with tempfile.TemporaryDirectory() as folder:
        input_file, output = Path(folder, "given"), Path(folder, "output")
        # A dictionary is passed on stdin, so that its paths resolve from the current directory.
        input_file.write_text("".join(_to_toml_document(file) for file in files if isinstance(file, dict)), encoding="utf-8")
        command_line = [PROGRAM, command, *options, "--", *("-" if isinstance(file, dict) else file for file in files)]
        # Redirect temporary files here, because a killed process does not remove them.
        environment = {**os.environ, "TMPDIR": folder, "TMP": folder, "NO_COLOR": "1"}
        with input_file.open() as stdin, output.open("w") as stdout, subprocess.Popen(
            command_line, stdin=stdin, stdout=stdout, stderr=subprocess.PIPE, encoding="utf-8", env=environment
        ) as process:
            try:
                for line in process.stderr:
                    if errors or line.startswith("error"):
                        errors.append(line)
                    else:
                        print(line, end="", file=sys.stderr, flush=True)
            except BaseException:
                # The interrupt may have reached only Python, not the child process.
                process.kill()
                raise
        # Exit code 1 without an error message only means that the scenario's assertions failed.
        if errors or process.returncode not in (0, 1):
            message = "".join(errors).removeprefix("error: ").rstrip()
            raise RuntimeError(message or f"lbsim ended with {process.returncode}")
        return output.read_text(encoding="utf-8")


def _options(arguments):
    """Converts keyword arguments to command-line options."""
    arguments = {name: _to_python(value) for name, value in arguments.items() if value is not None}
    if "busy" in arguments:
        busy = arguments.pop("busy")
        if "slots" in arguments:
            raise ValueError("give busy or slots, not both")
        if isinstance(busy, str) or not 0 < busy <= 1:
            raise ValueError(f"busy={busy!r}: write a share such as 0.45, or else slots")
        arguments["slots"] = f"{100 * busy:g}%"
    if isinstance(arguments.get("rate"), (int, float)):
        arguments["rate"] = f"{arguments['rate']}/s"
    option = lambda name, value: f"--{name.replace('_', '-')}" + ("" if value is True else f"={value}")
    as_list = lambda value: value if isinstance(value, list) else [value]
    return [option(name, item) for name, value in arguments.items() for item in as_list(value) if item is not False]


def _override_options(settings, policy):
    settings = settings if policy is None else {"policy": policy, **settings}
    return [f"--set={key}={_to_toml_value(value)}" for key, value in settings.items()]


def _metric_columns(sides):
    """Returns the metrics of each (suffix, metrics) pair as columns, with `objective` first."""
    order = lambda name: name != "objective"
    return {name + suffix: side[name] for suffix, side in sides for name in sorted(side or {}, key=order)}


def _column_names(rows):
    return list(dict.fromkeys(name for row in rows for name in row))


def _data_frame_library():
    for name in ["polars", "pandas"]:
        if importlib.util.find_spec(name):
            return importlib.import_module(name)
    raise ImportError("lbsim gives tables of polars or pandas: install one of them")


def _table(text, default_columns, columns, film):
    """Parses CSV into a data frame. `default_columns` is ordered by importance."""
    library, rows = _data_frame_library(), list(csv.DictReader(io.StringIO(text)))
    if columns is None:
        columns = [name for name in default_columns if not rows or any(row.get(name) for row in rows)][:_MAX_COLUMNS]
    is_polars = library.__name__ == "polars"
    table = library.read_csv(io.StringIO(text), **({"infer_schema_length": None} if is_polars else {}))
    if not (isinstance(columns, str) and columns == "all"):
        table = table[[columns] if isinstance(columns, str) else list(columns)]
    if is_polars:
        table = _untruncated_class(library)(table)
    if film:
        table.film = film
    return table


def _untruncated_class(polars):
    """Returns a DataFrame subclass that prints more than polars' 10 rows and 30 characters."""
    limits = {"tbl_rows": 40, "fmt_str_lengths": 60, "tbl_width_chars": 160, "float_precision": 4}

    class DataFrame(polars.DataFrame):
        def __str__(self):
            with polars.Config(**limits):
                return super().__str__()

        def _repr_html_(self, **options):
            with polars.Config(**limits):
                return super()._repr_html_(**options)

        def __reduce__(self):
            return polars.DataFrame, (self.to_dict(),)

    return DataFrame


def _to_python(value):
    """Converts NumPy values, data frame columns and paths to plain Python values."""
    for name in ["tolist", "to_list", "__fspath__"]:
        if hasattr(value, name):
            return getattr(value, name)()
    return value


def _flatten(table, prefix="", lists=False):
    """Yields dotted keys and their values. With `lists`, also descends into lists of tables."""
    for key, value in table.items():
        key = prefix + (key if re.fullmatch("[A-Za-z0-9_-]+" if prefix else "[A-Za-z0-9_.-]+", key) else _to_toml_value(key))
        if lists and isinstance(value, list) and all(isinstance(item, dict) for item in value):
            value = {str(number): item for number, item in enumerate(value)}
        if isinstance(value, dict) and value:
            yield from _flatten(value, f"{key}.", lists)
        else:
            yield key, value


def _to_toml_document(scenario):
    """Formats a scenario as TOML with one key per line, so that errors point at one key."""
    return "".join(f"{key} = {_to_toml_value(value)}\n" for key, value in _flatten(scenario))


def _to_toml_value(value):
    """Formats a value as TOML."""
    value = _to_python(value)
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_to_toml_value(key)} = {_to_toml_value(item)}" for key, item in value.items()) + "}"
    if isinstance(value, (list, tuple, range)):
        return "[" + ", ".join(map(_to_toml_value, value)) + "]"
    return json.dumps(value, ensure_ascii=False)
