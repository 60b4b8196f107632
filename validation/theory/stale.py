"""Fleets whose load balancers see old queue lengths. Times are in mean service times.

The models are those of Mitzenmacher 2000, "How useful is old information?". Each server has one worker and exponential
service times, and `load` is the arrival rate per server. A queue length includes the request in service.
"""

import bisect
import heapq
import math
import random
import statistics

import numpy as np
from numerics import MAX_TRUNCATED, NEGLIGIBLE, UP_TO_P99, find_fifo_percentiles, round_to_digits
from scipy import optimize, stats

# The search for the steady state ends when an update changes no probability by more than this.
CONVERGED = 1e-14

# The fleet and the length of a simulation of `stale_polls`.
POLLED_SERVERS = 100
POLLED_LOAD = 0.9
WARMUP = 500
DURATION = 3000


def compute_arrival_rates(posted, load, choices):
    """Returns the arrival rate of a server for each length that it can have posted. `posted` is their distribution."""
    if choices == math.inf:
        rates = np.zeros_like(posted)
        rates[0] = load / posted[0]
        return rates

    # This sum equals (at_least^d - longer^d) / posted, but it stays accurate if `posted` is tiny.
    at_least = np.cumsum(posted[::-1])[::-1]
    longer = at_least - posted
    return load * sum(at_least ** (choices - 1 - power) * longer**power for power in range(choices))


def advance_queues(posted, load, choices, interval):
    """Returns the distribution of the lengths at the next update, and of those that requests find until then.

    Between two updates, each server is an M/M/1 queue. The method is uniformization: all queues take steps at the
    times of one Poisson process, and each step is an arrival, a departure or nothing.
    """
    rates = compute_arrival_rates(posted, load, choices)
    step_rate = rates.max() + 1
    mean_steps = step_rate * interval
    steps = np.arange(stats.poisson.isf(NEGLIGIBLE, mean_steps) + 1)

    # Entry (i, j) is the fraction of servers that have posted the length i, and now have the length j.
    queues = np.diag(posted)
    lengths_by_step = []
    found_by_step = []
    for _ in steps:
        lengths_by_step.append(queues.sum(axis=0))
        found_by_step.append(rates @ queues)
        net_growth = (queues[:, :-1] * rates[:, None] - queues[:, 1:]) / step_rate
        queues[:, :-1] -= net_growth
        queues[:, 1:] += net_growth

    at_update = stats.poisson.pmf(steps, mean_steps) @ lengths_by_step
    found = stats.poisson.sf(steps, mean_steps) @ found_by_step
    return at_update / at_update.sum(), found / found.sum()


def find_steady_state(load, choices, interval):
    """Returns the distribution of the posted lengths that an update leaves unchanged."""

    def compute_change(posted):
        at_update, _ = advance_queues(posted, load, choices, interval)
        return at_update - posted

    # Rare updates make longer queues. `solve_stale_board` checks that this many lengths are enough.
    posted = np.zeros(round(30 + 25 * math.sqrt(interval)))
    posted[:2] = 1 - load, load

    # Updates alone converge slowly, but they give Newton's method a start that is close enough.
    for _ in range(10):
        posted += compute_change(posted)
    return optimize.newton_krylov(compute_change, posted, f_tol=CONVERGED, maxiter=50)


def measure_persistence(steady, load, choices, interval):
    """Returns the fraction of a small deviation from the steady state that is left after 40 updates."""
    disturbed = 0.98 * steady
    disturbed[1] += 0.02

    posted = disturbed
    for _ in range(40):
        posted, _ = advance_queues(posted, load, choices, interval)
    return np.abs(posted - steady).sum() / np.abs(disturbed - steady).sum()


def solve_stale_board(load, choices, interval):
    """Returns the columns of `stale_board` that describe one fleet."""
    steady = find_steady_state(load, choices, interval)
    _, found = advance_queues(steady, load, choices, interval)
    assert found[-1] < MAX_TRUNCATED

    mean_sojourn = found @ np.arange(len(found)) + 1
    return {
        "mean_sojourn": mean_sojourn,
        "mean_queue": load * mean_sojourn,
        "persistence": round(measure_persistence(steady, load, choices, interval), 2),
        **find_fifo_percentiles(found, UP_TO_P99),
    }


def tabulate_stale_board():
    """Periodic updates in an infinite fleet: every T, each server posts its queue length on a board.

    A request goes to the shortest posted queue among d random servers, or among all if d is infinite. The steady state
    is the same whether the servers post simultaneously or at their own times.
    """
    intervals_by_load = {
        0.9: {2: [0.1, 0.5, 1, 2, 5, 10, 20, 50], math.inf: [0.5, 1, 2, 5]},
        0.7: {2: [1, 5, 20], math.inf: [0.5, 1, 2]},
    }
    for load, intervals_by_choices in intervals_by_load.items():
        # With one choice, the board does not matter, and each server is an M/M/1 queue.
        yield {
            "case_id": f"stale-d1-T1-l{load}",
            "d": 1,
            "T": "any",
            "lam": load,
            "mean_sojourn": 1 / (1 - load),
            "mean_queue": load / (1 - load),
        }

        for choices, intervals in intervals_by_choices.items():
            for interval in intervals:
                yield {
                    "case_id": f"stale-d{choices}-T{interval}-l{load}",
                    "d": choices,
                    "T": interval,
                    "lam": load,
                    **solve_stale_board(load, choices, interval),
                }


class QueueHistory:
    """The queue lengths of all servers at every time so far."""

    def __init__(self):
        self.lengths = bytearray(POLLED_SERVERS)
        self.times = [-math.inf]
        self.snapshots = [bytes(self.lengths)]

    def change_length(self, time, server, change):
        self.lengths[server] += change
        self.times.append(time)
        self.snapshots.append(bytes(self.lengths))

    def look_up(self, time):
        return self.snapshots[bisect.bisect(self.times, time) - 1]


def select_server(lengths, choices, rng):
    """Returns the server with the shortest queue among `choices` random servers, or among "all". Ties are random."""
    if choices == "all":
        shortest = min(lengths)
        return rng.choice([server for server, length in enumerate(lengths) if length == shortest])
    return min(rng.sample(range(len(lengths)), choices), key=lambda server: lengths[server])


def simulate_continuous_updates(choices, max_age, seed):
    """Returns the mean sojourn time of one simulation."""
    rng = random.Random(seed)
    history = QueueHistory()
    free_at = [0] * POLLED_SERVERS
    departures = []
    sojourns = []

    now = 0
    while (now := now + rng.expovariate(POLLED_LOAD * POLLED_SERVERS)) < DURATION:
        while departures and departures[0][0] <= now:
            time, server = heapq.heappop(departures)
            history.change_length(time, server, -1)

        server = select_server(history.look_up(now - max_age * rng.random()), choices, rng)
        history.change_length(now, server, +1)
        free_at[server] = max(free_at[server], now) + rng.expovariate(1)
        heapq.heappush(departures, (free_at[server], server))

        if now > WARMUP:
            sojourns.append(free_at[server] - now)
    return statistics.fmean(sojourns)


def tabulate_stale_polls():
    """Continuous updates, by simulation: each request sees the queue lengths of a random time within the last T."""
    for choices in 2, "all":
        for max_age in 1, 5:
            means = [simulate_continuous_updates(choices, max_age, seed) for seed in range(6)]
            yield {
                "case_id": f"polls-d{choices}-T{max_age}",
                # lbsim approximates the model with so many load balancers that each rarely uses a poll twice.
                "nodes": 200 * max_age,
                "d": choices,
                "T": max_age,
                "lam": POLLED_LOAD,
                "mean_sojourn": round_to_digits(statistics.mean(means), 4),
                "mean_sojourn_se": round_to_digits(stats.sem(means), 2),
            }
