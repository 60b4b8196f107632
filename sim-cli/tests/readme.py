"""Runs the installation commands and the Python code of the README, the tutorial and the Python guide.

`cargo xtask wheel-test` starts this test in an empty virtual environment, and its later tests use the
package that the guide installs there. With `LBSIM_UPDATE=1`, the test redraws the tutorial's figure.
all/docs/readme.rs checks the `lbsim` commands and their output.
"""

import contextlib
import functools
import importlib
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from unittest import mock

ROOT = Path(__file__).resolve().parents[2]
README = (ROOT / "README.md").read_text(encoding="utf-8")
TUTORIAL = (ROOT / "docs/tutorial/first-sweep.md").read_text(encoding="utf-8")
GUIDE = (ROOT / "docs/guides/python.md").read_text(encoding="utf-8")
FIGURE = ROOT / "docs/figures/tutorial.svg"
CONSTRAINTS = Path(__file__).resolve().with_name("constraints.txt")
# Options that make each point of a sweep take milliseconds.
SHORT = {"duration": "100ms", "warmup": "0s", "replications": 1}


def find_command(page, pattern):
    """Returns the words of the only command on a page that starts with a regular expression."""
    [command] = re.findall(rf"(?m)^\$ ({pattern}.*)", page)
    return shlex.split(command)


def find_blocks(page, language):
    """Returns the code blocks of a page in one language."""
    return re.findall(f"```{language}\n(.*?)```", page, re.DOTALL)


def run(command, directory=None):
    subprocess.run(command, cwd=directory, stdout=subprocess.DEVNULL, check=True)


def install_program():
    """Installs lbsim below the current directory, and puts it first on the PATH."""
    command = find_command(README, "cargo install")
    assert command == find_command(TUTORIAL, "cargo install")

    run([*command, "--root", Path.cwd()], ROOT)
    assert Path("bin/lbsim").exists()
    os.environ["PATH"] = f"{Path('bin').resolve()}{os.pathsep}{os.environ['PATH']}"


def install_packages(page):
    """Runs the pip command of a page in this virtual environment."""
    command = find_command(page, "pip install")

    # uv installs the libraries much faster than pip, which then only has to build lbsim.
    libraries = [name for name in command[2:] if not name.startswith(".")]
    run(
        [
            "uv",
            "pip",
            "install",
            "--quiet",
            "--python",
            sys.executable,
            "--constraint",
            CONSTRAINTS.as_uri(),
            *libraries,
        ]
    )
    run([sys.executable, "-m", *command, "--build-constraint", CONSTRAINTS], ROOT)
    importlib.invalidate_caches()


def read_labels(figure):
    """Returns the descriptions of the axes and the values in an SVG file. Unlike the layout, they do not depend on fonts."""
    return re.findall('aria-label="(.*?)"', figure.read_text(encoding="utf-8"))


def check_tutorial():
    run(find_command(TUTORIAL, "lbsim new"))
    [scenario] = find_blocks(TUTORIAL, "toml")
    assert Path("shop.toml").read_text(encoding="utf-8").endswith(scenario), "the tutorial misquotes shop.toml"

    run(find_command(TUTORIAL, "lbsim .* --out"))
    [plot] = find_blocks(TUTORIAL, "python")
    exec(plot, {})

    drawn = Path("out/shop/p99.svg")
    if "LBSIM_UPDATE" in os.environ:
        shutil.copy(drawn, FIGURE)
    assert any("round_robin" in label for label in read_labels(drawn)), "the plot is empty"
    assert read_labels(drawn) == read_labels(FIGURE), f"{FIGURE} is stale. Run `LBSIM_UPDATE=1 cargo xtask wheel-test`."


def check_guide():
    # The guide's command has only just installed this module.
    import lbsim

    plot, *_ = find_blocks(GUIDE, "python")
    with mock.patch("lbsim.sweep", functools.partial(lbsim.sweep, **SHORT)):
        exec(plot, {})
    assert any("lowest_latency" in label for label in read_labels(Path("p99.svg"))), "the plot is empty"


def main():
    install_program()

    # The tutorial comes first, because it must work without the guide's further packages.
    install_packages(TUTORIAL)
    check_tutorial()

    install_packages(GUIDE)
    check_guide()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        main()
