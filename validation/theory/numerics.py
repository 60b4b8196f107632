"""Numerical methods that several tables share. Times are in mean service times."""

import numpy as np
from scipy import optimize, sparse, special

# A probability below this counts as 0.
NEGLIGIBLE = 1e-15
# A model that cuts off its queues must reach the longest queue with a lower probability than this.
MAX_TRUNCATED = 2e-9

# The quantile that each column stands for.
QUANTILES = {"sojourn_p50": 0.5, "sojourn_p90": 0.9, "sojourn_p99": 0.99, "sojourn_p999": 0.999}
UP_TO_P99 = ["sojourn_p50", "sojourn_p90", "sojourn_p99"]

# This is longer than any percentile in the tables.
LONGEST_SOJOURN = 10_000


def find_root(function, low, high):
    """Returns the point between `low` and `high` at which `function` changes its sign, to full precision."""
    return optimize.brentq(function, low, high, xtol=1e-15)


def find_percentiles(tail, columns):
    """Returns the percentile for each of `columns`. `tail(time)` is the probability that a sojourn exceeds `time`."""

    def invert(quantile):
        return find_root(lambda time: tail(time) - (1 - quantile), 0, LONGEST_SOJOURN)

    return {column: invert(QUANTILES[column]) for column in columns}


def find_fifo_percentiles(found, columns):
    """Returns percentiles of the sojourn time at a FIFO server with one worker and exponential service times.

    `found[k]` is the probability that a request finds k others at its server. Its sojourn is then the sum of k + 1
    service times, which has an Erlang distribution.
    """
    services = np.arange(len(found)) + 1
    return find_percentiles(lambda time: found @ special.gammaincc(services, time), columns)


def solve_chain(start, list_transitions):
    """Returns the stationary distribution of a continuous-time Markov chain, as a dictionary of states.

    `list_transitions(state)` yields pairs of a next state and its rate. The chain has all states that `start` leads to.
    """
    states = [start]
    index_of = {start: 0}
    entries = []
    for source, state in enumerate(states):
        for target, rate in list_transitions(state):
            if target not in index_of:
                index_of[target] = len(states)
                states.append(target)
            entries.append((rate, index_of[target], source))
            entries.append((-rate, source, source))

    rates, rows, columns = zip(*entries)
    flows = sparse.csc_array((rates, (rows, columns)), dtype=float)

    # The balance equations determine the weights only up to a factor, so the first state gets the weight 1.
    # Most transitions have a reverse, and the ordering for such matrices is much faster than the default.
    others = sparse.linalg.spsolve(flows[1:, 1:], -flows[1:, 0].toarray(), permc_spec="MMD_AT_PLUS_A")
    weights = np.array([1, *others])
    return dict(zip(states, weights / weights.sum()))


def average_over(distribution, measure):
    """Returns the mean of `measure(state)` for a result of `solve_chain`."""
    return sum(probability * measure(state) for state, probability in distribution.items())


def round_to_digits(value, digits):
    """Rounds a value that has fewer correct digits than the 12 that a table can store."""
    return float(f"{value:.{digits}g}")
