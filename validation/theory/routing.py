"""Fleets whose load balancers do not compare queue lengths. Times are in mean service times."""

import itertools
import math

import numpy as np
from numerics import QUANTILES, average_over, find_percentiles, find_root, round_to_digits, solve_chain
from queues import erlang_b

# The speeds of the servers of `weighted_split`.
SPEEDS = np.array([2, 1, 1, 0.5])


def tabulate_pool():
    """n servers with c workers and no queue. If a request gets any free worker, they act as one M/G/nc/nc server."""
    for servers, workers in (4, 1), (4, 4), (10, 10), (50, 2):
        for load in 0.7, 0.9, 1.0, 1.2:
            offered = load * servers * workers
            blocking = erlang_b(servers * workers, offered)
            yield {
                "case_id": f"pool-n{servers}-c{workers}-u{load}",
                "n": servers,
                "c": workers,
                "a": offered,
                "blocking": blocking,
                "total_active": offered * (1 - blocking),
                "mean_sojourn": 1,
            }


def tabulate_ordered_hunt():
    """A request goes to the first server with a free worker, so the first i servers act as one M/G/ic/ic server.

    Servers are numbered from 1, and the row with server 0 describes the whole fleet.
    """
    for servers, workers, offered in (4, 2, 5), (8, 4, 20), (10, 1, 7):
        prefix = f"hunt-n{servers}-c{workers}-a{offered}"
        fleet = {"n": servers, "c": workers, "a": offered}

        for server in range(1, servers + 1):
            share = erlang_b((server - 1) * workers, offered) - erlang_b(server * workers, offered)
            yield {
                "case_id": f"{prefix}-s{server}",
                **fleet,
                "server": server,
                "mean_active": offered * share,
                "share_of_offered": share,
            }
        yield {"case_id": f"{prefix}-all", **fleet, "server": 0, "blocking": erlang_b(servers * workers, offered)}


def solve_round_robin(servers, load):
    """Returns the mean sojourn time at a server that gets every n-th request, which is a G/M/1 queue."""

    def transform(argument):
        """The Laplace transform of the time between two arrivals: Erlang, or constant in an infinite fleet."""
        if servers == math.inf:
            return math.exp(-argument / load)
        return (1 + argument / (servers * load)) ** -servers

    # The probability of waiting solves p = transform(1 - p). The other solution, 1, lies outside the interval.
    p_wait = find_root(lambda p: transform(1 - p) - p, 0, (1 + load) / 2)
    return 1 / (1 - p_wait)


def tabulate_round_robin():
    """One load balancer cycles over n servers with one worker each. The sojourn time is exponential."""
    for servers in 1, 2, 4, 8, 64, math.inf:
        for load in 0.5, 0.7, 0.8, 0.9, 0.95:
            mean_sojourn = solve_round_robin(servers, load)
            yield {
                "case_id": f"rr-n{servers}-r{load}",
                "n": servers,
                "rho": load,
                "mean_wait": mean_sojourn - 1,
                "mean_sojourn": mean_sojourn,
                **{column: -math.log(1 - quantile) * mean_sojourn for column, quantile in QUANTILES.items()},
            }


def solve_weighted_split(rate, weights):
    """Returns the columns of `weighted_split` for one split. Each server is an M/M/1 queue."""
    spare_rates = SPEEDS - rate * weights
    return {
        **{f"weight{server}": weight for server, weight in enumerate(weights, start=1)},
        "mean_sojourn": np.sum(weights / spare_rates),
        "max_utilization": np.max(rate * weights / SPEEDS),
        **find_percentiles(lambda time: weights @ np.exp(-spare_rates * time), QUANTILES),
    }


def tabulate_weighted_split():
    """A random split over servers of unequal speed, either by their speed or with the lowest mean sojourn time."""
    for load in 0.5, 0.7, 0.9:
        rate = load * SPEEDS.sum()

        # The best split divides the spare capacity in proportion to the square roots of the speeds.
        spare_rates = (SPEEDS.sum() - rate) * np.sqrt(SPEEDS) / np.sqrt(SPEEDS).sum()
        splits = {"proportional": SPEEDS / SPEEDS.sum(), "sqrt-optimal": (SPEEDS - spare_rates) / rate}

        for name, weights in splits.items():
            yield {
                "case_id": f"split-{name}-l{load}",
                "load": load,
                "lam_total": rate,
                **solve_weighted_split(rate, weights),
            }


def solve_redundancy(servers, copies, load):
    """Returns the mean sojourn time by the formula of Gardner et al. 2017, "Redundancy-d"."""
    mean_sojourn = 0
    for count in range(copies, servers + 1):
        service_rate = servers * math.comb(servers - 1, copies - 1) / math.comb(count - 1, copies - 1)
        mean_sojourn += 1 / (service_rate - servers * load)
    return mean_sojourn


def solve_redundancy_chain(servers, copies, load, max_requests):
    """Returns the same mean from a Markov chain. A state lists the servers of each request, oldest request first."""
    subsets = list(itertools.combinations(range(servers), copies))

    def list_transitions(requests):
        if len(requests) < max_requests:
            for subset in subsets:
                yield (*requests, subset), servers * load / len(subsets)

        for position, subset in enumerate(requests):
            older = requests[:position]
            serving = set(subset).difference(*older)
            if serving:
                yield older + requests[position + 1 :], len(serving)

    return average_over(solve_chain((), list_transitions), len) / (servers * load)


def tabulate_redundancy():
    """Each request goes to d of n servers, and the first response cancels the other copies."""
    # The chain is too large for the fleet of the table, so it checks the formula on small fleets with little load.
    for servers, copies, load, max_requests in (3, 2, 0.1, 6), (4, 2, 0.04, 4), (4, 3, 0.08, 5):
        from_chain = solve_redundancy_chain(servers, copies, load, max_requests)
        assert math.isclose(from_chain, solve_redundancy(servers, copies, load), rel_tol=1e-4)

    servers = 10
    for copies, load in (2, 0.2), (2, 0.5), (3, 0.5), (4, 0.5), (10, 0.5), (2, 0.9):
        yield {
            "case_id": f"redundancy-d{copies}-l{load}",
            "n": servers,
            "d": copies,
            "lam": load,
            "mean_sojourn": solve_redundancy(servers, copies, load),
        }


def tabulate_random_subsets():
    """Each load balancer connects to a random subset of the servers (Site Reliability Engineering, chapter 20).

    The connections of one server are binomial. Their maximum over all servers, divided by their mean, is estimated
    from random draws.
    """
    balancers = servers = 300
    draws = 1000
    rng = np.random.default_rng(1)

    for size in 30, 90:
        is_connected = np.tile(np.arange(servers) < size, (balancers, 1))
        mean_connections = balancers * size / servers
        maxima = [rng.permuted(is_connected, axis=1).sum(axis=0).max() / mean_connections for _ in range(draws)]

        yield {
            "case_id": f"subsets-size{size}",
            "size": size,
            "connections_cv": round_to_digits(math.sqrt((1 - size / servers) / mean_connections), 6),
            "connections_max": round_to_digits(np.mean(maxima), 5),
            "connections_max_se": round_to_digits(np.std(maxima) / math.sqrt(draws), 2),
        }
