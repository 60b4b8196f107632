"""Executes every notebook on the recorded results. It simulates nothing.

    python3 notebooks/execute.py [--write]

It fails if an assertion fails, or if a stored text or table differs. With `--write`, it stores the new output instead,
and updates the figures and tables of the docs.

A cell with the tag `figure:NAME` becomes `docs/figures/NAME.svg`. A cell with the tag `table:PAGE:NAME` replaces
the table after `<!-- table: NAME -->` in `docs/PAGE.md`. `--write` also writes `checksums.txt`, from which
`xtask/tests/notebooks.rs` detects stale output without Python.

A figure or a table must mark the points whose runs are too short. To find those that show such a point, each notebook
runs a second time, with other values for these points.

The script installs the packages of `requirements.lock` into `target/notebooks-venv`.
"""

import argparse
import base64
import colorsys
import copy
import doctest
import hashlib
import io
import json
import os
import re
import subprocess
import sys
import venv
from pathlib import Path

DIRECTORY = Path(__file__).resolve().parent
ROOT = DIRECTORY.parent
ENVIRONMENT = ROOT / "target/notebooks-venv"
# The files that the stored output depends on.
INPUTS = [
    "notebooks/*.ipynb",
    "notebooks/charts.py",
    "notebooks/colors.toml",
    "notebooks/results.py",
    "validation/theory/*/stale_*.csv",
    "data/results/*/*.csv",
    "data/fleets/*.csv",
    "data/scalability/criterion.csv",
    "data/scalability/scale.csv",
    "data/scalability/machine.json",
]
# Runs before each notebook. It makes the renderer `png`, which the notebooks enable, add an SVG image for the docs.
PRELUDE = """
import altair as alt

alt.renderers.enable("png")

def add_svg(spec, render_png=alt.renderers.get(), **options):
    images, metadata = render_png(spec, **options)
    return images | alt.utils.mimebundle.spec_to_mimebundle(spec, "svg", "vega-lite"), metadata

alt.renderers.register("png", add_svg)
"""
# Runs before the second execution. It halves the results of all points whose runs are too short, however a notebook reads them.
HALVE_SHORT_POINTS = """
from pathlib import Path

import altair as alt
import polars as pl
import polars.selectors as cs

def read_halved(path, read_csv=pl.read_csv, **options):
    table, points = read_csv(path, **options), Path(path).with_name("points.csv")
    if "too_short" in table.columns:
        is_short = pl.col("too_short")
    elif "point" in table.columns and points.exists():
        is_short = pl.col("point").is_in(read_csv(points, columns=["point", "too_short"]).filter("too_short")["point"].to_list())
    else:
        return table
    estimates = [column.removesuffix("_ci_low") for column in table.columns if column.endswith("_ci_low")]
    results = cs.float() & (cs.by_name(estimates) | cs.matches("_ci_|latency|p99"))
    return table.with_columns(results * pl.when(is_short).then(0.5).otherwise(1.0))

pl.read_csv = read_halved
alt.renderers.register("png", lambda spec, **options: alt.utils.mimebundle.spec_to_mimebundle(spec, "svg", "vega-lite"))
"""
# A cell that starts with this has the assertions on the recorded results.
CHECKS = "# Checks the conclusions"


def enter_environment():
    """Restarts this script in a virtual environment with the packages of the lock file."""
    if Path(sys.prefix).resolve() == ENVIRONMENT.resolve():
        return
    python = ENVIRONMENT / ("Scripts/python.exe" if os.name == "nt" else "bin/python")
    lock, installed = DIRECTORY / "requirements.lock", ENVIRONMENT / "installed.lock"
    if not installed.exists() or installed.read_bytes() != lock.read_bytes():
        print(f"Installing the packages of {lock.name} into {ENVIRONMENT.relative_to(ROOT)}", flush=True)
        venv.create(ENVIRONMENT, clear=True, with_pip=True)
        subprocess.run(
            [python, "-m", "pip", "install", "-q", "--no-compile", "--require-hashes", "-r", lock], check=True
        )
        installed.write_bytes(lock.read_bytes())
    sys.exit(subprocess.run([python, *sys.argv]).returncode)


def execute(notebook, prelude):
    """Replaces the output of a notebook, after running the code `prelude`. Raises `CellExecutionError` if a cell fails."""
    import nbformat
    from nbclient import NotebookClient

    kernel = notebook.metadata.kernelspec
    notebook.cells.insert(0, nbformat.v4.new_code_cell(prelude))
    # The kernel would warn that its connection on loopback is not encrypted.
    options = {"extra_arguments": ["--log-level=ERROR"], "record_timing": False, "coalesce_streams": True}
    NotebookClient(notebook, resources={"metadata": {"path": DIRECTORY}}, **options).execute()
    del notebook.cells[0]
    # The kernel adds its version, which differs between machines.
    notebook.metadata = {"kernelspec": kernel, "language_info": {"name": "python"}}
    for cell in code_cells(notebook):
        cell.execution_count -= 1
        for output in cell.outputs:
            if output.output_type == "execute_result":
                output.execution_count = cell.execution_count
            if "image/png" in output.get("data", {}):
                output.data["image/png"] = compress(output.data["image/png"])


def compress(png):
    """Returns a smaller PNG image with the same pixels. Both are in Base64."""
    from PIL import Image

    compressed = io.BytesIO()
    Image.open(io.BytesIO(base64.b64decode(png))).convert("RGB").save(compressed, "PNG", optimize=True)
    return base64.b64encode(compressed.getvalue()).decode()


def dark_color(color):
    """Returns the color that replaces a CSS color on a dark page. It has the same hue, and reverses the order of lightness."""
    from PIL import ImageColor

    hue, lightness, saturation = colorsys.rgb_to_hls(*(part / 255 for part in ImageColor.getrgb(color)[:3]))
    # Lines and text have a lightness of up to 0.6, and stay above 0.55. White becomes almost black.
    lightness = 0.92 - 0.6 * lightness if lightness <= 0.6 else 0.56 - 1.18 * (lightness - 0.6)
    return "#" + "".join(f"{round(255 * part):02x}" for part in colorsys.hls_to_rgb(hue, lightness, 0.8 * saturation))


def with_dark_theme(svg):
    """Adds a style sheet that replaces every color of an SVG image if the reader prefers dark pages."""
    colors = sorted(set(re.findall(r' (fill|stroke|stop-color)="(?!none|transparent|url)([^"]+)"', svg)))
    rules = "".join(f'[{name}="{color}"]{{{name}:{dark_color(color)}}}' for name, color in colors)
    return svg.replace(">", f"><style>@media(prefers-color-scheme:dark){{{rules}}}</style>", 1)


def code_cells(notebook):
    return [cell for cell in notebook["cells"] if cell["cell_type"] == "code"]


def text_output(notebook):
    """Returns what each cell printed, and its tables. Images depend on the installed fonts."""
    return [
        [output.get("text") or output.get("data", {}).get("text/markdown") for output in cell.outputs]
        for cell in code_cells(notebook)
    ]


def list_exhibits(cell):
    """Returns the figures of a cell as SVG, and its tables as Markdown."""
    bundles = [output.get("data", {}) for output in cell.outputs]
    exhibits = [data[kind] for data in bundles for kind in ("image/svg+xml", "text/markdown") if kind in data]
    # The IDs of clip paths depend on how many images the kernel has rendered.
    return [re.sub(r"clip\d+", "clip", exhibit) for exhibit in exhibits]


def lacks_mark(exhibit, halved):
    r"""Returns whether a figure, or a row of a table, shows a point that is too short without its mark.

    `halved` is the same exhibit after `HALVE_SHORT_POINTS`. A table of statistics may count such points in a column `Too short`.

    >>> [lacks_mark(figure, "<svg>1") for figure in ("<svg>1", "<svg>2", "<svg>2 not settled")]
    [False, True, False]
    >>> [lacks_mark(table, "| 1 ~ |\n| 3 |") for table in ("| 2 ~ |\n| 3 |", "| 2 ~ |\n| 6 |", "| Too short |\n| 6 |")]
    [False, True, False]
    """
    if exhibit.startswith("<svg"):
        return exhibit != halved and "not settled" not in exhibit
    changed_rows = set(exhibit.splitlines()) - set(halved.splitlines())
    return "| Too short |" not in exhibit and any("~" not in row for row in changed_rows)


def find_unmarked(notebook):
    """Returns the numbers of the cells of an executed notebook that show a point that is too short without its mark."""
    second = copy.deepcopy(notebook)
    for cell in code_cells(second):
        if cell.source.startswith(CHECKS):
            cell.source = "pass"
    execute(second, HALVE_SHORT_POINTS)
    pairs = zip(code_cells(notebook), code_cells(second))
    return [
        cell.execution_count
        for cell, halved in pairs
        if any(map(lacks_mark, list_exhibits(cell), list_exhibits(halved)))
    ]


def extract_docs(notebook, files):
    """Moves the tagged figures and tables of an executed notebook into `files`, a dictionary from path to text."""
    for cell in code_cells(notebook):
        for tag in cell.metadata.get("tags", []):
            match tag.split(":"):
                case ["figure", name]:
                    files[ROOT / f"docs/figures/{name}.svg"] = (
                        with_dark_theme(cell.outputs[-1].data["image/svg+xml"]) + "\n"
                    )
                case ["table", page, name]:
                    path, start = ROOT / f"docs/{page}.md", f"<!-- table: {name} -->\n"
                    before, is_marked, rest = (files.get(path) or path.read_text(encoding="utf-8")).partition(start)
                    if not is_marked:
                        sys.exit(
                            f"docs/{page}.md has no line `{start.strip()}`. Add it, or remove the tag `{tag}` from its cell."
                        )
                    files[path] = (
                        f"{before}{start}\n{cell.outputs[-1].data['text/markdown']}\n{rest[rest.index('<!-- end -->') :]}"
                    )
        for output in cell.outputs:
            output.get("data", {}).pop("image/svg+xml", None)


def checksum(path):
    """Returns the SHA-256 of a text file. That of a notebook covers only its code, so its prose can be edited."""
    text = path.read_text(encoding="utf-8")
    if path.suffix == ".ipynb":
        text = "".join("".join(cell["source"]) + "\n" for cell in code_cells(json.loads(text)))
    return hashlib.sha256(text.encode()).hexdigest()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--write", action="store_true")
    arguments = parser.parse_args()
    enter_environment()
    import nbformat
    from nbclient.exceptions import CellExecutionError

    if doctest.testmod().failed:
        sys.exit("The examples in execute.py failed.")
    files, failed = {}, []
    for path in sorted(DIRECTORY.glob("[!.]*.ipynb")):
        print(path.name, flush=True)
        notebook = nbformat.read(path, as_version=4)
        stored = text_output(notebook)
        try:
            if not any("RESULTS = None" in cell.source for cell in code_cells(notebook)):
                sys.exit(f"{path.name} must read the recorded results. Set `RESULTS = None` in it.")
            execute(notebook, PRELUDE)
            unmarked = find_unmarked(notebook)
        except CellExecutionError as error:
            print(error)
            failed.append(path.name)
            continue
        if unmarked:
            print(
                f"The cells {unmarked} show points whose runs are too short. Lengthen the runs, or use `charts.marked`."
            )
            failed.append(path.name)
        if not arguments.write and text_output(notebook) != stored:
            print("The stored output is stale. Run `cargo xtask figures`.")
            failed.append(path.name)
        extract_docs(notebook, files)
        files[path] = nbformat.writes(notebook) + "\n"
    if failed:
        sys.exit(f"Failed: {', '.join(failed)}. No file was changed.")
    if arguments.write:
        for path, text in files.items():
            path.write_text(text, encoding="utf-8", newline="\n")
        inputs = [path for pattern in INPUTS for path in ROOT.glob(pattern) if not path.name.startswith(".")]
        paths = inputs + [path for path in files if path.suffix == ".svg"]
        checksums = [f"{checksum(path)}  {path.relative_to(ROOT).as_posix()}\n" for path in sorted(paths)]
        (DIRECTORY / "checksums.txt").write_text("".join(checksums), newline="\n")


main()
