"""Fleets with a known latency, on which the selftest checks lbsim's confidence intervals."""

from typing import NamedTuple

from numerics import round_to_digits
from queues import solve_mmc
from shortest_queue import solve_small_fleet

# The default round trip of lbsim, which is part of every latency.
ROUND_TRIP_MS = 1


class Experiment(NamedTuple):
    """A fleet with exponential service times, and how long and how often the selftest simulates it.

    Without a duration and a warm-up, lbsim lengthens the runs until their result has settled.
    """

    policy: str
    servers: int
    concurrency: int
    load: float
    service_ms: int
    duration_s: int | None
    warmup_s: int | None
    seeds: int


EXPERIMENTS = [
    Experiment("random", 10, 1, load=0.7, service_ms=10, duration_s=20, warmup_s=2, seeds=150),
    Experiment("random", 10, 1, load=0.7, service_ms=60, duration_s=20, warmup_s=2, seeds=150),
    Experiment("random", 4, 12, load=0.7, service_ms=60, duration_s=20, warmup_s=2, seeds=100),
    Experiment("random", 4, 12, load=0.95, service_ms=60, duration_s=20, warmup_s=2, seeds=100),
    Experiment("random", 10, 1, load=0.95, service_ms=10, duration_s=20, warmup_s=2, seeds=150),
    Experiment("random", 10, 1, load=0.95, service_ms=60, duration_s=300, warmup_s=2, seeds=70),
    Experiment("random", 10, 1, load=0.95, service_ms=60, duration_s=20, warmup_s=2, seeds=150),
    Experiment("least_connections", 4, 1, load=0.7, service_ms=1000, duration_s=2000, warmup_s=200, seeds=150),
    Experiment("least_connections", 3, 1, load=0.9, service_ms=1000, duration_s=500, warmup_s=50, seeds=150),
    Experiment("least_connections", 3, 1, load=0.9, service_ms=1000, duration_s=2000, warmup_s=200, seeds=150),
    Experiment("least_connections", 3, 1, load=0.9, service_ms=1000, duration_s=10000, warmup_s=1000, seeds=150),
    Experiment("random", 10, 1, load=0.7, service_ms=60, duration_s=None, warmup_s=None, seeds=100),
    Experiment("random", 8, 4, load=0.8, service_ms=100, duration_s=None, warmup_s=None, seeds=100),
    Experiment("least_connections", 3, 1, load=0.9, service_ms=1000, duration_s=None, warmup_s=None, seeds=100),
]


def tabulate_coverage():
    """The mean and the p99 in ms. `random` makes each server an M/M/c queue, and `least_connections` is `jsq`."""
    for experiment in EXPERIMENTS:
        if experiment.policy == "random":
            known = solve_mmc(experiment.concurrency, experiment.load)
        else:
            known = solve_small_fleet("jsq", experiment.servers, experiment.load)

        yield {
            **{name: value for name, value in experiment._asdict().items() if value is not None},
            "mean_ms": round_to_digits(known["mean_sojourn"] * experiment.service_ms + ROUND_TRIP_MS, 6),
            "p99_ms": round_to_digits(known["sojourn_p99"] * experiment.service_ms + ROUND_TRIP_MS, 6),
        }
