"""One server with Poisson arrivals. Times are in mean service times.

Unless a function names another source, its formulas are in Kleinrock, "Queueing Systems", volume 1 (1975).
"""

import math

import numpy as np
from numerics import QUANTILES, find_fifo_percentiles, find_percentiles
from scipy import special


def erlang_b(workers, offered):
    """Returns the probability that all workers are busy if nothing waits. `offered` is the load in Erlangs."""
    blocking = 1.0
    for count in range(1, workers + 1):
        blocking = offered * blocking / (count + offered * blocking)
    return blocking


def solve_mmc(workers, load):
    """Returns the columns of `mmc` that describe the M/M/c queue. `load` is the offered load per worker."""
    rate = workers * load
    blocking = erlang_b(workers, rate)
    p_wait = blocking / (1 - load * (1 - blocking))

    # If a request waits, its wait is exponential with this rate.
    drain_rate = workers - rate
    mean_wait = p_wait / drain_rate

    def tail(time):
        # The service time alone exceeds `time`, or else only its sum with the wait does. `exprel` also covers the case
        # that both have the same rate.
        slower_rate = min(drain_rate, 1)
        only_with_wait = time * math.exp(-slower_rate * time) * special.exprel(-abs(drain_rate - 1) * time)
        return math.exp(-time) + p_wait * only_with_wait

    return {
        "p_wait": p_wait,
        "mean_wait": mean_wait,
        "mean_sojourn": mean_wait + 1,
        "mean_queue_waiting": rate * mean_wait,
        "mean_in_system": rate * (mean_wait + 1),
        **find_percentiles(tail, QUANTILES),
    }


def tabulate_mmc():
    """M/M/c: a FIFO server with c workers, exponential service times and an unlimited queue."""
    for workers in 1, 2, 4, 16, 64:
        for load in 0.5, 0.7, 0.8, 0.9, 0.95:
            yield {
                "case_id": f"mmc-c{workers}-r{load}",
                "c": workers,
                "rho": load,
                "lam": workers * load,
                **solve_mmc(workers, load),
            }


def tabulate_erlang_b():
    """M/G/c/c: a server rejects a request if all its workers are busy. Only the mean service time matters."""
    offered_by_workers = {1: [0.2, 0.5, 1, 2], 4: [1, 2, 4, 6], 10: [4, 7, 10, 15], 100: [80, 90, 100, 120]}
    for workers, offered_loads in offered_by_workers.items():
        for offered in offered_loads:
            blocking = erlang_b(workers, offered)
            mean_active = offered * (1 - blocking)
            yield {
                "case_id": f"erlb-c{workers}-a{offered}",
                "c": workers,
                "a": offered,
                "blocking": blocking,
                "mean_active": mean_active,
                "utilization": mean_active / workers,
                "mean_sojourn": 1,
            }


def tabulate_mm1k():
    """M/M/1/K: a server with one worker holds at most K requests, including the one in service."""
    for capacity in 2, 5, 10, 50:
        for load in 0.5, 0.9, 1.0, 1.5:
            lengths = np.arange(capacity + 1)
            probabilities = load**lengths / np.sum(load**lengths)
            blocking = probabilities[-1]
            throughput = load * (1 - blocking)
            mean_in_system = probabilities @ lengths
            found_by_admitted = probabilities[:-1] / (1 - blocking)

            yield {
                "case_id": f"mm1k-K{capacity}-r{load}",
                "K": capacity,
                "rho": load,
                "blocking": blocking,
                "mean_in_system": mean_in_system,
                "mean_sojourn": mean_in_system / throughput,
                "utilization": throughput,
                "throughput": throughput,
                **find_fifo_percentiles(found_by_admitted, ["sojourn_p90", "sojourn_p99"]),
            }


def list_service_distributions():
    """Yields the label, the family, and the second and third moment of each distribution of `mg1`. Each mean is 1."""
    yield "deterministic", "deterministic", 1, 1
    for shape in 2, 4:
        yield f"erlang-k={shape}", "erlang", (shape + 1) / shape, (shape + 1) * (shape + 2) / shape**2
    yield "uniform", "uniform", 4 / 3, 2
    for cv in 0.5, 1, 2:
        yield f"lognormal-cv={cv}", "lognormal", 1 + cv**2, (1 + cv**2) ** 3

    # Each of the two phases contributes half of the mean.
    cv = 2
    yield f"hyperexponential-cv={cv}", "hyperexponential", 1 + cv**2, 3 * cv**2 * (1 + cv**2)


def tabulate_mg1():
    """M/G/1: a FIFO server with one worker and any service times, by the formulas of Pollaczek and Khinchine."""
    for label, family, second_moment, third_moment in list_service_distributions():
        for load in 0.5, 0.8, 0.9:
            mean_wait = load * second_moment / (2 * (1 - load))
            wait_variance = mean_wait**2 + load * third_moment / (3 * (1 - load))
            service_variance = second_moment - 1

            yield {
                "case_id": f"mg1-{label}-r{load}",
                "service": family,
                "rho": load,
                "scv": service_variance,
                "p_wait": load,
                "mean_wait": mean_wait,
                "mean_sojourn": mean_wait + 1,
                "mean_in_system": load * (mean_wait + 1),
                "sd_sojourn": math.sqrt(wait_variance + service_variance),
            }


def tabulate_processor_sharing():
    """M/G/c with processor sharing: all requests share c processors, and each uses at most one.

    The number of requests is distributed as in M/M/c, whatever the service times are (Kelly 1979, symmetric queues).
    """
    for processors in 1, 4:
        for load in 0.5, 0.7, 0.8, 0.9:
            mmc = solve_mmc(processors, load)
            yield {
                "case_id": f"ps-c{processors}-r{load}",
                "c": processors,
                "rho": load,
                "lam": processors * load,
                "mean_sojourn": mmc["mean_sojourn"],
                "mean_in_system": mmc["mean_in_system"],
                "utilization": load,
            }


def solve_lifo(load):
    """The newest request is served next (Kleinrock 1976, section 3.4)."""
    # The mean wait is that of FIFO, but its mean square is larger by the factor 1 / (1 - load).
    mean_wait = load / (1 - load)
    mean_square_wait = 2 * load / (1 - load) ** 3
    wait_variance = mean_square_wait - mean_wait**2
    return {"rho": load, "mean_sojourn": mean_wait + 1, "sd_sojourn": math.sqrt(wait_variance + 1)}


def solve_pauses(load, mean_running, mean_pause):
    """The server runs and pauses in turn, for exponential times (White and Christie 1958)."""
    share_away = mean_pause / (mean_running + mean_pause)
    service_with_pauses = 1 / (1 - share_away)
    mean_if_running = (service_with_pauses + load * mean_pause**2 / mean_running) / (1 - load * service_with_pauses)
    return {"rho": load, "mean_sojourn": mean_if_running + share_away * mean_pause, "share_away": share_away}


def solve_slowdown(load, knee, slope, capacity):
    """Service takes longer by `slope` for each request above `knee`, and the server holds `capacity` requests."""
    weights = [1]
    for length in range(1, capacity + 1):
        weights.append(weights[-1] * load * (1 + slope * max(length - knee, 0)))

    refused = weights[-1] / sum(weights)
    mean_in_system = np.average(range(capacity + 1), weights=weights)
    return {"rho": load, "mean_sojourn": mean_in_system / (load * (1 - refused)), "refused": refused}


def solve_queue_timeout(load, timeout):
    """A request leaves after it has waited for `timeout` (Barrer 1957)."""
    decay = math.exp(-timeout * (1 - load))
    return {"rho": load, "refused": (1 - load) * load * decay / (1 - load**2 * decay)}


def tabulate_service_models():
    """M/M/1 with other rules of service. `tables.toml` repeats the parameters in each scenario."""
    yield {"case_id": "server-lifo", **solve_lifo(load=0.6)}

    # A neighbor that stalls the server has the same effect as a pause.
    pauses = solve_pauses(load=0.5, mean_running=10, mean_pause=2)
    yield {"case_id": "server-pauses", **pauses}
    yield {"case_id": "server-noisy-neighbour", **pauses}

    yield {"case_id": "server-load-slowdown", **solve_slowdown(load=0.6, knee=2, slope=0.15, capacity=10)}
    yield {"case_id": "server-queue-timeout", **solve_queue_timeout(load=0.9, timeout=3)}
