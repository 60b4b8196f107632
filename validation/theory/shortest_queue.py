"""Fleets whose load balancer knows the current queue lengths. Times are in mean service times.

A queue length includes the request in service, and `load` is the arrival rate per server.
"""

import functools
import math
from typing import NamedTuple

import numpy as np
from numerics import (
    MAX_TRUNCATED,
    NEGLIGIBLE,
    UP_TO_P99,
    average_over,
    find_fifo_percentiles,
    find_root,
    round_to_digits,
    solve_chain,
)
from scipy import linalg

# For each policy, number of servers and load of `small_fleets`, the length at which its chain drops arrivals.
LONGEST_QUEUES = {
    ("jsq", 2, 0.5): 40,
    ("jsq", 3, 0.5): 30,
    ("jsq2-with", 3, 0.5): 30,
    ("jsq2-without", 3, 0.5): 30,
    ("jsq", 2, 0.7): 60,
    ("jsq", 3, 0.7): 40,
    ("jsq2-with", 3, 0.7): 40,
    ("jsq2-without", 3, 0.7): 40,
    ("jsq", 2, 0.9): 150,
    ("jsq", 3, 0.9): 66,
    ("jsq", 4, 0.7): 18,
    ("jiq", 2, 0.5): 45,
    ("jiq", 2, 0.7): 75,
    ("jiq", 2, 0.8): 110,
}


def solve_supermarket(load, choices):
    """Returns an array whose entry k is the fraction of servers with at least k requests in an infinite fleet."""
    at_least = [1]
    while at_least[-1] > NEGLIGIBLE:
        at_least.append(load * at_least[-1] ** choices)
    return np.array(at_least)


def compute_size_coefficient(load, choices, with_replacement):
    """Returns the coefficient c for which the mean sojourn time of n servers exceeds its limit by about c / n.

    This is the refined mean field approximation of Gast and Van Houdt 2017.
    """
    if choices == 1:
        return 0

    # The variables are the fractions from k = 1. Each grows by `arrivals` and shrinks by `departures`.
    at_least = solve_supermarket(load, choices)[1:]
    arrivals = -load * np.diff(at_least**choices, prepend=1)
    departures = -np.diff(at_least, append=0)

    slope = load * choices * at_least ** (choices - 1)
    jacobian = np.diag(slope[:-1], k=-1) - np.diag(slope + 1) + np.eye(len(at_least), k=1)
    covariance = linalg.solve_continuous_lyapunov(jacobian, -np.diag(arrivals + departures))

    # Fluctuations bias the arrival rates, because these are not linear in the fractions. So do distinct choices.
    pairs = math.comb(choices, 2)
    bias = load * pairs * at_least ** (choices - 2) * np.diag(covariance)
    if not with_replacement:
        bias -= load * pairs * at_least ** (choices - 1) * (1 - at_least)

    shifts = linalg.solve(jacobian, np.diff(bias, prepend=0))
    return shifts.sum() / load


def tabulate_supermarket():
    """The shortest of d random queues in an infinite fleet (Mitzenmacher 2001; Vvedenskaya et al. 1996)."""
    for load in 0.5, 0.7, 0.8, 0.9, 0.95:
        for choices in 1, 2, 3, 5:
            at_least = solve_supermarket(load, choices)
            mean_queue = at_least[1:].sum()
            found = -np.diff(at_least**choices)

            yield {
                "case_id": f"sm-d{choices}-l{load}",
                "d": choices,
                "lam": load,
                "mean_sojourn": mean_queue / load,
                "mean_queue": mean_queue,
                **find_fifo_percentiles(found, UP_TO_P99),
                "coef_1_over_n_with_repl": compute_size_coefficient(load, choices, with_replacement=True),
                "coef_1_over_n_without_repl": compute_size_coefficient(load, choices, with_replacement=False),
            }


def list_choices(policy, lengths):
    """Returns pairs of a server and the probability that `policy` selects it. `lengths` is in ascending order."""
    count = len(lengths)
    servers = range(count)
    match policy:
        case "jsq":  # the shortest of all queues
            return [(0, 1)]
        case "jsq2-with":  # the shorter of two random queues, which may be the same
            return [(server, (2 * (count - server) - 1) / count**2) for server in servers]
        case "jsq2-without":  # the shorter of two different random queues
            return [(server, (count - server - 1) / math.comb(count, 2)) for server in servers]
        case "jiq":  # an idle server if there is one, or else a random server
            return [(0, 1)] if lengths[0] == 0 else [(server, 1 / count) for server in servers]


def change_length(lengths, server, change):
    changed = list(lengths)
    changed[server] += change
    return tuple(sorted(changed))


@functools.cache
def solve_small_fleet(policy, servers, load):
    """Returns the columns of `small_fleets` that describe one fleet. A state is the sorted queue lengths."""
    longest = LONGEST_QUEUES[policy, servers, load]

    def list_transitions(lengths):
        for server, probability in list_choices(policy, lengths):
            if lengths[server] < longest:
                yield change_length(lengths, server, +1), servers * load * probability
        for server in range(servers):
            if lengths[server] > 0:
                yield change_length(lengths, server, -1), 1

    distribution = solve_chain((0,) * servers, list_transitions)
    assert average_over(distribution, lambda lengths: longest in lengths) < MAX_TRUNCATED

    found = np.zeros(longest + 1)
    for lengths, share_of_time in distribution.items():
        for server, probability in list_choices(policy, lengths):
            found[lengths[server]] += share_of_time * probability

    mean_queue = average_over(distribution, sum) / servers
    return {
        "mean_sojourn": mean_queue / load,
        "mean_queue": mean_queue,
        "p_wait": found[1:].sum(),
        **find_fifo_percentiles(found, UP_TO_P99),
    }


def tabulate_small_fleets():
    """Two to four FIFO servers with one worker each, from the Markov chain of their queue lengths."""
    for policy, servers, load in LONGEST_QUEUES:
        yield {
            "case_id": f"small-{policy}-n{servers}-l{load}",
            "policy": policy,
            "n": servers,
            "lam": load,
            **solve_small_fleet(policy, servers, load),
        }


class Phase(NamedTuple):
    """An exponential part of a service time."""

    # The probability that a request starts in this phase.
    start: float
    rate: float
    # The index of the phase that follows, or `None` if the request is then finished.
    following: int | None = None


def list_hyperexponential_phases(cv):
    """Returns two alternative phases that contribute equally to the mean, and have this coefficient of variation."""
    p_short = (1 + math.sqrt((cv**2 - 1) / (cv**2 + 1))) / 2
    return [Phase(start, rate=2 * start) for start in (p_short, 1 - p_short)]


def move_request(counts, leaves, enters):
    """Returns a server's requests per phase after one has changed its phase. `None` stands for outside the server."""
    return tuple(count - (phase == leaves) + (phase == enters) for phase, count in enumerate(counts))


def solve_sharing_pair(load, phases, longest):
    """Returns the mean sojourn time at two servers. A state is the sorted pair of their requests per phase."""

    def list_changes(counts, other_length):
        """Yields the next states of one server, and their rates."""
        length = sum(counts)
        arrival_rate = load if length == other_length else 2 * load
        for index, phase in enumerate(phases):
            if length <= other_length and length < longest:
                yield move_request(counts, None, index), phase.start * arrival_rate
            if counts[index] > 0:
                yield move_request(counts, index, phase.following), phase.rate * counts[index] / length

    def list_transitions(pair):
        for counts, other in pair, reversed(pair):
            for changed, rate in list_changes(counts, sum(other)):
                yield tuple(sorted([changed, other])), rate

    empty = (0,) * len(phases)
    distribution = solve_chain((empty, empty), list_transitions)
    return average_over(distribution, lambda pair: sum(pair[0] + pair[1])) / (2 * load)


def tabulate_shortest_queue_sharing():
    """The shorter queue of two servers with processor sharing, from the Markov chain of their phases.

    The mean barely depends on the distribution of the service times (Gupta et al. 2007).
    """
    phases_by_law = {
        "exponential": [Phase(start=1, rate=1)],
        "erlang": [Phase(start=1, rate=2, following=1), Phase(start=0, rate=2)],
        "hyperexponential": list_hyperexponential_phases(cv=3),
    }
    cases = [("exponential", 0.5, 14), ("erlang", 0.5, 14), ("hyperexponential", 0.5, 14), ("exponential", 0.9, 90)]

    for law, load, longest in cases:
        yield {
            "case_id": f"jsq-ps-{law}-l{load}",
            "law": law,
            "lam": load,
            "mean_sojourn": round_to_digits(solve_sharing_pair(load, phases_by_law[law], longest), 6),
        }


def solve_idle_queue(load, servers_per_balancer):
    """Returns the rate at which a server gets requests from load balancers that know no idle server."""

    def compute_p_empty(random_rate):
        """The list of a load balancer is a birth-death chain. Returns the probability that the list is empty."""
        join_rate = servers_per_balancer * load * (1 - random_rate)
        weights = [1]
        while weights[-1] > NEGLIGIBLE:
            # A server leaves the list if this load balancer selects it, or if a random request reaches it.
            leave_rate = servers_per_balancer * load + len(weights) * random_rate
            weights.append(weights[-1] * join_rate / leave_rate)
        return 1 / sum(weights)

    # Without any random requests, the list would have no stationary distribution, so the search starts above 0.
    return find_root(lambda random_rate: load * compute_p_empty(random_rate) - random_rate, 0.001, load)


def tabulate_idle_queue():
    """Join-Idle-Queue in an infinite fleet (Lu et al. 2011), with servers that withdraw when they get a request.

    An idle server joins the list of one random load balancer. A load balancer with an empty list selects at random.
    Only those requests can wait, and a single load balancer always knows an idle server.
    """
    for servers_per_balancer in 2, 5, 10, "single":
        for load in 0.5, 0.7, 0.9:
            random_rate = 0 if servers_per_balancer == "single" else solve_idle_queue(load, servers_per_balancer)
            mean_sojourn = 1 / (1 - random_rate)
            yield {
                "case_id": f"jiq-r{servers_per_balancer}-l{load}",
                "servers_per_dispatcher": servers_per_balancer,
                "lam": load,
                "mean_sojourn": mean_sojourn,
                "mean_queue": load * mean_sojourn,
            }
