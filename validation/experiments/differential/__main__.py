"""Compares lbsim with real HAProxy, NGINX and Envoy on random scenarios. README.md describes the method."""

import argparse
import shlex
import shutil
import signal
import sys
from pathlib import Path

from .agreement import REPLICATIONS
from .configure import configure_proxy
from .draw import draw_scenario
from .recorder import record_runs
from .replay import compare_scenarios, print_comparison, print_report
from .storage import read_scenarios, write_scenarios
from .translate import translate_scenario

DIRECTORY = Path(__file__).resolve().parent
RELEASE_BUILD = DIRECTORY.parents[2] / "target/release/lbsim"
# A third run follows if only one of these agrees.
MIN_REAL_RUNS = 2


def record(arguments):
    if arguments.jobs < 1:
        sys.exit("error: --jobs must be at least 1")

    path = arguments.file
    scenarios = read_scenarios(path) if path.exists() else {}
    for seed in arguments.seeds:
        scenario = draw_scenario(seed)
        scenarios.setdefault(f"{scenario.program}-{seed}", scenario)
    if not scenarios:
        sys.exit(f"error: {path} has no scenarios. Draw some with --seeds")
    write_scenarios(path, scenarios)

    missing = []
    for runs in range(MIN_REAL_RUNS):
        missing += [name for name, scenario in scenarios.items() if len(scenario.runs) <= runs]
    record_runs(path, scenarios, missing, arguments.jobs)

    comparisons = compare_scenarios(arguments.lbsim, scenarios)
    tied = [name for name, comparison in comparisons.items() if comparison.is_tied()]
    record_runs(path, scenarios, tied, arguments.jobs)
    print_report(path, comparisons)


def replay(arguments):
    problems, replayed = [], 0
    for path in arguments.files or sorted(DIRECTORY.glob("*.toml")):
        scenarios = read_scenarios(path)
        if arguments.quick:
            scenarios = {name: scenario for name, scenario in scenarios.items() if scenario.always}
        if not scenarios:
            continue

        comparisons = compare_scenarios(arguments.lbsim, scenarios)
        print_report(path, comparisons)
        replayed += len(comparisons)
        for name, comparison in comparisons.items():
            problems += [f"error: {path.name}: {name} {problem}" for problem in comparison.find_wrong_marks()]

    if not replayed:
        sys.exit("error: there is no scenario to replay")
    if problems:
        sys.exit("\n".join(problems))


def show(arguments):
    name, scenarios = arguments.name, read_scenarios(arguments.file)
    if name not in scenarios:
        sys.exit(f"error: {arguments.file} has no scenario {name}. Use the name of one of its tables")

    scenario = scenarios[name]
    print(configure_proxy(scenario))
    print(f"lbsim run {shlex.join(translate_scenario(scenario))} --replications={REPLICATIONS}\n")
    if scenario.runs:
        print_comparison(name, compare_scenarios(arguments.lbsim, {name: scenario})[name])


def parse_seeds(text: str) -> range:
    first, _, last = text.partition("-")
    if not (first.isdigit() and last.isdigit() and int(first) <= int(last)):
        raise argparse.ArgumentTypeError("expected the first and the last seed, such as 3001-3030")
    return range(int(first), int(last) + 1)


def parse_arguments():
    parser = argparse.ArgumentParser(prog="python3 -m differential", description=__doc__)
    parser.add_argument("--lbsim", default=str(RELEASE_BUILD), help="the program to test (default: the release build)")
    commands = parser.add_subparsers(required=True)

    command = commands.add_parser("record", help="run scenarios on the real proxies, and print the share that agrees")
    command.add_argument("file", type=Path, help="stores the scenarios and their runs. Only missing runs are made")
    command.add_argument("--seeds", type=parse_seeds, default=[], metavar="FIRST-LAST", help="draw these scenarios")
    command.add_argument("--jobs", type=int, default=20, help="the number of runs at a time (default: %(default)s)")
    command.set_defaults(run=record)

    command = commands.add_parser("replay", help="compare lbsim with stored runs, and fail if a mark is wrong")
    command.add_argument("files", type=Path, nargs="*", help="default: all stored scenarios")
    command.add_argument("--quick", action="store_true", help="replay only the scenarios with `always = true`")
    command.set_defaults(run=replay)

    command = commands.add_parser("show", help="print a scenario's configuration, lbsim command and results")
    command.add_argument("file", type=Path)
    command.add_argument("name")
    command.set_defaults(run=show)
    return parser.parse_args()


def main():
    arguments = parse_arguments()
    if not shutil.which(arguments.lbsim):
        sys.exit(f"error: cannot find {arguments.lbsim}. Run `cargo build --release`, or set --lbsim")

    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Unwinding kills the started programs.
    try:
        arguments.run(arguments)
    except KeyboardInterrupt:
        sys.exit("Stopped. All finished real runs are saved.")


if __name__ == "__main__":
    main()
