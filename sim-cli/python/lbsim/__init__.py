"""lbsim in notebooks and scripts. Each function calls the program; an interrupt ends it.

    import lbsim

    accidents = lbsim.drill("haproxy.cfg", rate=1200, busy=0.45)
    accidents.film()

    fleet = lbsim.fleet("haproxy.cfg", rate=1200, busy=0.45)
    fleet["servers"][0]["count"] = 30
    fleet["policy"]["mine"] = {"lowest": "(active + 1) * latency_ms"}
    lbsim.run(fleet)

A scenario is a file, one of `lbsim list samples`, or a dictionary with the keys of such a file (`lbsim list keys`).
Tables are those of polars, or else of pandas. They have seven columns, unless `columns` is "all" or a list of names.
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

#: The path of the program, for its other commands.
PROGRAM = next(file.locate().resolve() for file in files("lbsim") if file.name in ("lbsim", "lbsim.exe"))

_COLUMNS_MAX = 7
# The first ones that a table has values of are shown.
_OF_RUNS = "policy verdict success_rate first_token_ms_p99 latency_ms_mean latency_ms_p50 latency_ms_p99 utilisation".split()


def drill(*files, settings={}, policy=None, against=None, columns=None, **known):
    """Breaks a fleet in all usual ways. Prints what hurts most and which line helps, and returns a row an accident, the worst first.

    files       a scenario; or access logs and a configuration, with `rate`, `busy` and what else `fleet` takes
    against     the scenario or configuration before a change: rows are what has become better or worse

    Other arguments are those of `run`. Columns:

    objective       `holds`, `breaks`, or `briefly` broken
    failed_share    share of the requests that fail, 0 to 1
    latency_ms_p99  99th percentile of the latency [ms]
    trouble_s       how long the objective is broken [s]

    They end with `_a` for the change that helps most. With `against` they end with `_old` and `_new`, and `fails` says that the
    objective breaks only after the change.
    `table.film()` shows the worst accident, and `table.film(1)` the next one that hurts.
    """
    if len(files) > 1 and isinstance(files[-1], dict):
        *files, settings = files
    options = _options(known) + _changes(settings, policy)
    _library()
    with tempfile.TemporaryDirectory() as folder:
        page, old = Path(folder, "page.html"), Path(folder, "against.toml")
        if isinstance(against, dict):
            old.write_text(_text(against), encoding="utf-8")
            against = old
        options += ["--html", page] if against is None else ["--against", against]
        found = json.loads(_call("drill", files, "--json", *options))
        report = against is None and page.read_text(encoding="utf-8")
    print(found["text"].replace(str(old), "the old scenario").replace("standard input", "the scenario").rstrip())
    guesses = [f"{guess['text']} is a guess: {guess['ask']}\n" for guess in found.get("assumed", []) if guess["ask"]]
    guesses += [f"{guess['text']}: only that is drilled\n" for guess in found.get("assumed", []) if guess["key"] == "policy"]
    print(*guesses, found.get("notes", "").lstrip(), sep="", end="", file=sys.stderr)
    if report:
        sides = lambda row: zip(["", "_a", "_b", "_c"], [row["today"], *row["with"]])
        rows = [{"accident": row["name"], **_figures(sides(row))} for row in found["accidents"]]
        usual = list(rows[0])
    else:
        sides = lambda row: [("_old", row["old"]), ("_new", row["new"])]
        rows = [{"accident": row["name"], "fails": row["fails"], **_figures(sides(row))} for row in found["differences"]]
        usual = ["accident", "fails", "objective_new", *sorted(_names(rows)[2:], key=lambda name: name[:-4])]
    text = io.StringIO()
    writer = csv.DictWriter(text, _names(rows) or usual)
    writer.writeheader()
    writer.writerows(rows)
    return _table(text.getvalue(), dict.fromkeys(usual), columns, report and (lambda number=0: Film(report, number)))


def fleet(*files, **known):
    """A scenario as a dictionary, to change and to give to `drill` or `run`.

    files       access logs and a configuration, as `lbsim import` takes them. The requests of logs go to a file in the present folder
    rate        requests a second, where there is no log
    busy        how busy servers are, 0 to 1; or `slots`: the requests that each works on at once

    Without files it is made of the answers to `lbsim new`: `fleet(servers=40, slots=12, service="60ms", rate=4200)`. All other
    options of these two commands are arguments too, such as `backend` and `policy`.
    """
    if files:
        return Scenario(tomllib.loads(_call("import", files, *_options(known))))
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "fleet.toml")
        _call("new", [file], *_options(known))
        return Scenario(tomllib.loads(file.read_text(encoding="utf-8")))


def run(scenario="quickstart", settings={}, out=None, *, policy=None, columns=None):
    """Simulates a scenario with all its policies: a row a policy. `table.film()` shows the best beside the worst.

    settings    values that replace those of the scenario, by their dotted keys: `{"duration": "30s", "servers.0.count": 20}`
    out         a folder that keeps all tables as CSV files, also what happened when (`timeseries.csv`) and at which server
                (`servers.csv`). The same call goes on where it was stopped, and simulates nothing twice
    policy      a name, a list of names, or a dictionary of names and their keys. What the scenario or a configuration says of a
                policy, such as its timeouts, is for that one alone: a name keeps it, a dictionary replaces it
    columns     "all", or a list of names: `lbsim list metrics` explains them

    Figures are means over replications; `latency_ms_p99_ci_low` and `latency_ms_p99_ci_high` are the ends of the 95 % confidence
    interval. `verdict` is `stable`, or what is wrong: `failing`, `refusing`, `backlogged`, `overloaded`.
    """
    changes = _changes(settings, policy)
    # The dictionary may change before the film is made.
    scenario = tomllib.loads(_text(scenario)) if isinstance(scenario, dict) else scenario

    def film():
        with tempfile.TemporaryDirectory() as folder:
            page = Path(folder, "page.html")
            _call("run", [scenario], "--quiet", "--html", page, *changes)
            return Film(page.read_text(encoding="utf-8"))

    points, _ = _simulate("run", scenario, changes, out)
    return _table(points, _OF_RUNS, columns, film)


def sweep(sweep, settings={}, out=None, *, policy=None, columns=None):
    """Simulates many variants of a scenario: a row a policy and setting, with the keys that vary and the metrics that the sweep
    names. Arguments are those of `run`."""
    points, axes = _simulate("sweep", sweep, _changes(settings, policy), out)
    names = next(csv.reader(io.StringIO(points)))
    metrics = [name for name in names if f"{name}_ci_low" in names]
    usual = dict.fromkeys([*axes, *(name for name in _OF_RUNS if name in names), *metrics])
    return _table(points, usual, columns, None)


class Scenario(dict):
    """A dictionary that shows as a table of its keys."""

    def __repr__(self):
        guessed = {guess["key"]: guess["value"] for guess in self.get("guessed", [])}
        rows = list(_flat({key: value for key, value in self.items() if key != "guessed"}, lists=True))
        width = max((len(key) for key, _ in rows), default=0)
        mark = lambda key, value: "  # a guess" if guessed.get(key) == _plain(value) else ""
        return "\n".join(f"{key:{width}} = {_toml(value)}{mark(key, value)}" for key, value in rows)


class Film:
    """A film of a report, which plays in a notebook. `report` is the whole page, to save and to send."""

    def __init__(self, report, number=0):
        self.report = report
        start, body, end = re.split("</?main>", report, maxsplit=2)
        films = [part for part in re.findall("<section.*?</section>", body, re.DOTALL) if '<script type="text/plain">' in part]
        if number >= max(len(films), 1):
            raise IndexError(f"film({number}): the report has only {len(films)}")
        # Without a film, the report says why.
        self._page = f"{start}<main>{films[number] if films else body}</main>{end}"

    def __repr__(self):
        return "A film for notebooks. Elsewhere write its `report` to a file, and open that in a browser."

    def _repr_html_(self):
        page = html.escape(self._page)
        fit = "new ResizeObserver(([page]) => this.height = page.target.offsetHeight + 1).observe(this.contentDocument.documentElement)"
        return f'<iframe srcdoc="{page}" title="lbsim" width="100%" height="600" style="border: 0" onload="{fit}"></iframe>'


def _simulate(command, file, changes, out):
    """The text of points.csv, and the keys that vary."""
    # Before the simulation, which may take long.
    _library()
    with tempfile.TemporaryDirectory() as unnamed:
        folder = Path(out or unnamed)
        _call(command, [file], "--out", folder, *changes)
        manifest = json.loads((folder / "manifest.json").read_bytes())
        return (folder / "points.csv").read_text(encoding="utf-8"), manifest.get("axes", [])


def _call(command, files, *options):
    """The output of a command. Its notes and its progress are shown, and its error is raised."""
    errors = []
    with tempfile.TemporaryDirectory() as folder:
        given, output = Path(folder, "given"), Path(folder, "output")
        # On standard input, so that files that it names are found from the present folder.
        given.write_text("".join(_text(file) for file in files if isinstance(file, dict)), encoding="utf-8")
        arguments = [PROGRAM, command, *options, "--", *("-" if isinstance(file, dict) else file for file in files)]
        # A program that is killed leaves its temporary files.
        environment = {**os.environ, "TMPDIR": folder, "TMP": folder, "NO_COLOR": "1"}
        with given.open() as stdin, output.open("w") as stdout, subprocess.Popen(
            arguments, stdin=stdin, stdout=stdout, stderr=subprocess.PIPE, encoding="utf-8", env=environment
        ) as program:
            try:
                for line in program.stderr:
                    if errors or line.startswith("error"):
                        errors.append(line)
                    else:
                        print(line, end="", file=sys.stderr, flush=True)
            except BaseException:
                # An interrupt may be for Python alone.
                program.kill()
                raise
        # 1 without an error: results are not what the scenario expects.
        if errors or program.returncode not in (0, 1):
            message = "".join(errors).removeprefix("error: ").rstrip()
            raise RuntimeError(message or f"lbsim ended with {program.returncode}")
        return output.read_text(encoding="utf-8")


def _options(known):
    """Arguments as options of the program."""
    known = {name: _plain(value) for name, value in known.items() if value is not None}
    if "busy" in known:
        busy = known.pop("busy")
        if "slots" in known:
            raise ValueError("give busy or slots, not both")
        if isinstance(busy, str) or not 0 < busy <= 1:
            raise ValueError(f"busy={busy!r}: write a share such as 0.45, or else slots")
        known["slots"] = f"{100 * busy:g}%"
    if isinstance(known.get("rate"), (int, float)):
        known["rate"] = f"{known['rate']}/s"
    option = lambda name, value: f"--{name.replace('_', '-')}" + ("" if value is True else f"={value}")
    each = lambda value: value if isinstance(value, list) else [value]
    return [option(name, one) for name, value in known.items() for one in each(value) if one is not False]


def _changes(settings, policy):
    settings = settings if policy is None else {"policy": policy, **settings}
    return [f"--set={key}={_toml(value)}" for key, value in settings.items()]


def _figures(sides):
    """The figures of an accident, with the ending of each side. The program sorts them by name."""
    order = lambda name: name != "objective"
    return {name + end: side[name] for end, side in sides for name in sorted(side or {}, key=order)}


def _names(rows):
    return list(dict.fromkeys(name for row in rows for name in row))


def _library():
    for name in ["polars", "pandas"]:
        if importlib.util.find_spec(name):
            return importlib.import_module(name)
    raise ImportError("lbsim gives tables of polars or pandas: install one of them")


def _table(text, usual, columns, film):
    """A table of CSV. `usual`: the columns to show, the most important first."""
    library, rows = _library(), list(csv.DictReader(io.StringIO(text)))
    if columns is None:
        columns = [name for name in usual if not rows or any(row.get(name) for row in rows)][:_COLUMNS_MAX]
    is_polars = library.__name__ == "polars"
    table = library.read_csv(io.StringIO(text), **({"infer_schema_length": None} if is_polars else {}))
    if not (isinstance(columns, str) and columns == "all"):
        table = table[[columns] if isinstance(columns, str) else list(columns)]
    if is_polars:
        table = _shown_whole(library)(table)
    if film:
        table.film = film
    return table


def _shown_whole(polars):
    """Polars shows ten rows of a table, and thirty letters of a name."""
    whole = {"tbl_rows": 40, "fmt_str_lengths": 60, "tbl_width_chars": 160, "float_precision": 4}

    class DataFrame(polars.DataFrame):
        def __str__(self):
            with polars.Config(**whole):
                return super().__str__()

        def _repr_html_(self, **options):
            with polars.Config(**whole):
                return super()._repr_html_(**options)

        def __reduce__(self):
            return polars.DataFrame, (self.to_dict(),)

    return DataFrame


def _plain(value):
    """Numbers and arrays of NumPy, columns of tables, and paths as values of Python."""
    for name in ["tolist", "to_list", "__fspath__"]:
        if hasattr(value, name):
            return getattr(value, name)()
    return value


def _flat(table, above="", lists=False):
    """Dotted keys and their values; with `lists` also of the tables in lists."""
    for key, value in table.items():
        key = above + (key if re.fullmatch("[A-Za-z0-9_-]+" if above else "[A-Za-z0-9_.-]+", key) else _toml(key))
        if lists and isinstance(value, list) and all(isinstance(item, dict) for item in value):
            value = {str(number): item for number, item in enumerate(value)}
        if isinstance(value, dict) and value:
            yield from _flat(value, f"{key}.", lists)
        else:
            yield key, value


def _text(scenario):
    """A file of settings. Errors show their line, so each key has one."""
    return "".join(f"{key} = {_toml(value)}\n" for key, value in _flat(scenario))


def _toml(value):
    """A value as in a file of settings."""
    value = _plain(value)
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_toml(key)} = {_toml(item)}" for key, item in value.items()) + "}"
    if isinstance(value, (list, tuple, range)):
        return "[" + ", ".join(map(_toml, value)) + "]"
    return json.dumps(value, ensure_ascii=False)
