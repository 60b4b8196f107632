"""Executes every notebook, and fails if a cell or an assertion does.

    python3 notebooks/execute.py            # also checks that each .ipynb matches its .py
    python3 notebooks/execute.py --write    # rewrites each .ipynb
    python3 notebooks/execute.py DIR        # plots your own sweep or run into DIR-notebook

Installs lbsim and the packages of requirements.lock into `target/notebooks-venv`. Notebooks simulate any results
that are missing from `out/`.
"""

import base64
import io
import os
import subprocess
import sys
import venv
from pathlib import Path

FOLDER = Path(__file__).resolve().parent
ROOT = FOLDER.parent
ENVIRONMENT = ROOT / "target/notebooks-venv"


def enter_environment():
    """Restarts this script in a virtual environment with the packages of the lock file."""
    if Path(sys.prefix) == ENVIRONMENT:
        return
    python = ENVIRONMENT / ("Scripts/python.exe" if os.name == "nt" else "bin/python")
    lock, installed = FOLDER / "requirements.lock", ENVIRONMENT / "installed.lock"
    if not installed.exists() or installed.read_bytes() != lock.read_bytes():
        venv.create(ENVIRONMENT, clear=True, with_pip=True)
        subprocess.run([python, "-m", "pip", "install", "-q", "--require-hashes", "-r", lock], check=True)
        installed.write_bytes(lock.read_bytes())
    subprocess.run(["cargo", "xtask", "wheel"], cwd=ROOT, check=True)
    latest = ["--no-index", "--find-links", ROOT / "target/wheels", "--force-reinstall", "lbsim"]
    subprocess.run([python, "-m", "pip", "install", "-q", *latest], check=True)
    sys.exit(subprocess.run([python, *sys.argv]).returncode)


def shrink(notebook):
    """Removes progress output, and replaces each figure with a small image."""
    import vl_convert
    from PIL import Image

    for cell in notebook.cells:
        if "outputs" in cell:
            cell.outputs = [output for output in cell.outputs if output.get("name") != "stderr"]
    for output in (output for cell in notebook.cells for output in cell.get("outputs", [])):
        figure = output.get("data", {}).pop("image/svg+xml", None)
        if figure is None:
            continue
        image = Image.open(io.BytesIO(vl_convert.svg_to_png(figure, scale=0.9, ppi=72)))
        small = io.BytesIO()
        image.convert("RGB").quantize(16, Image.Quantize.MAXCOVERAGE, dither=Image.Dither.NONE).save(small, "PNG", optimize=True)
        output.data = {"image/png": base64.b64encode(small.getvalue()).decode()}


def execute(source, to=None, write=False):
    """Executes the notebook defined by `source`. Returns an error message, or None."""
    import jupytext
    import nbformat
    from nbclient import NotebookClient
    from nbclient.exceptions import CellExecutionError

    target = source.with_suffix(".ipynb")
    notebook = jupytext.read(source)
    for number, cell in enumerate(notebook.cells):
        # Random ids would make every saved notebook differ from the one before.
        cell["id"] = f"cell-{number}"
    notebook.metadata = {"kernelspec": {"name": "python3", "display_name": "Python 3", "language": "python"}}
    if not write and not to:
        cells = [
            [(cell.cell_type, cell.source) for cell in one.cells]
            for one in (nbformat.read(target, as_version=4), notebook)
        ]
        if cells[0] != cells[1]:
            return f"{target.name} does not match {source.name}: run execute.py --write"
    client = NotebookClient(
        notebook, timeout=None, record_timing=False, resources={"metadata": {"path": str(FOLDER)}}
    )
    try:
        client.execute()
    except CellExecutionError as error:
        return str(error)
    if write:
        shrink(notebook)
        nbformat.write(notebook, target)
    if to:
        to.mkdir(parents=True, exist_ok=True)
        nbformat.write(notebook, to / target.name)
        outputs = [output.get("data", {}) for cell in notebook.cells for output in cell.get("outputs", [])]
        figures = [output["image/svg+xml"] for output in outputs if "image/svg+xml" in output]
        for number, figure in enumerate(figures, start=1):
            (to / f"{source.stem}-{number}.svg").write_text(figure)
        print(f"the notebook and its figures are in {to}")
    return None


def main():
    enter_environment()
    if sys.argv[1:] and sys.argv[1] != "--write":
        results = Path(sys.argv[1]).resolve()
        if not (results / "points.csv").exists():
            sys.exit(f"{results} has no points.csv, so it is not a finished run or sweep")
        # Only a run has a time series.
        is_run = (results / "timeseries.csv").exists()
        name, variable = ("reading_a_run", "LBSIM_RUN") if is_run else ("reading_a_sweep", "LBSIM_SWEEP")
        os.environ[variable] = str(results)
        sys.exit(execute(FOLDER / f"{name}.py", to=Path(f"{results}-notebook")))
    wrong = 0
    # Modules that notebooks import have no jupytext header.
    for source in sorted(FOLDER.glob("*.py")):
        if source.read_text().startswith("# ---\n"):
            print(source.name, end=": ", flush=True)
            fault = execute(source, write="--write" in sys.argv)
            wrong += fault is not None
            print(fault or "ok")
    sys.exit(wrong > 0)


main()
