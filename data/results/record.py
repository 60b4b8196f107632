"""Simulates the results in this directory again. `recordings.toml` has the command of each.

    python3 data/results/record.py [NAME...]

Without names, it replaces all recorded files.

It needs only Python's standard library. After an interruption, the same command resumes.
"""

import argparse
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

DIRECTORY = Path(__file__).resolve().parent
ROOT = DIRECTORY.parent.parent


def main():
    recordings = tomllib.loads((DIRECTORY / "recordings.toml").read_text(encoding="utf-8"))
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NAME")
    parser.add_argument("--lbsim", metavar="PROGRAM", help="use this binary instead of a release build")
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.names if name not in recordings]:
        parser.error(f"no recording is called {unknown[0]}. Choose from: {', '.join(recordings)}")
    program = [Path(arguments.lbsim).resolve()] if arguments.lbsim else "cargo run --release --quiet --".split()

    for name in arguments.names or recordings:
        command, out = recordings[name]["command"], ROOT / "target/recordings" / name
        print(f"$ {command}", flush=True)
        if subprocess.run(
            [*program, *command.split()[1:], "--out", out], cwd=ROOT, stdout=subprocess.DEVNULL
        ).returncode:
            sys.exit(f"`{command}` failed.")
        for file in recordings[name]["files"]:
            (DIRECTORY / name).mkdir(exist_ok=True)
            shutil.copyfile(out / file, DIRECTORY / name / file)
        # The journal of a finished recording must not stand in for the next simulation.
        shutil.rmtree(out)


main()
