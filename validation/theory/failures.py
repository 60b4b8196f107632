"""Servers that crash, and how fast others notice."""

import math

from numerics import find_root


def solve_false_suspicions(timeout, loss):
    """Returns the columns of `detector` for a server that stays up."""
    # A false suspicion starts if a heartbeat arrives and this many in a row are then lost.
    losses = math.floor(timeout)
    rate = (1 - loss) * loss**losses
    mean_duration = 1 / (1 - loss) - (timeout - losses)

    return {
        "false_suspicions_per_s": rate,
        "frac_time_suspected": rate * mean_duration,
        "mean_false_suspicion_s": mean_duration if loss > 0 else "",
    }


def solve_detection(timeout, loss):
    """Returns the columns of `detector` for a server that crashes at a random time.

    The detection takes the timeout minus the age of the newest heartbeat. If the server was already suspected, that
    time is negative, and only `detect_mean_clipped_s` counts it as 0.
    """

    def p_older(age):
        """The age is a uniform part of a second, plus one second for each lost heartbeat since the newest."""
        seconds, part = divmod(age, 1)
        return loss**seconds * (1 - (1 - loss) * part)

    def find_detection_quantile(quantile):
        return timeout - find_root(lambda age: p_older(age) - quantile, 0, 100)

    mean_age = 0.5 + loss / (1 - loss)

    # The mean of min(age, timeout) is the integral of `p_older`, which is linear within each second.
    mean_limited_age = 0
    for start in range(math.ceil(timeout)):
        end = min(start + 1, timeout)
        mean_limited_age += (end - start) * p_older((start + end) / 2)

    return {
        "mean_age_s": mean_age,
        "detect_mean_s": timeout - mean_age,
        "detect_mean_clipped_s": timeout - mean_limited_age,
        "p_already_suspected": p_older(timeout),
        **{f"detect_p{percent}_s": find_detection_quantile(percent / 100) for percent in (10, 50, 90, 99)},
    }


def tabulate_detector():
    """A server sends a heartbeat every second, and each is lost with the probability `loss`. Times are in seconds.

    A load balancer suspects the server while the newest heartbeat is older than the timeout. No timeout is a whole
    number, so no heartbeat arrives exactly at its end.
    """
    for timeout in 1.5, 2.5, 3.5, 5.5:
        for loss in 0, 0.01, 0.05, 0.1, 0.2, 0.3:
            yield {
                "case_id": f"hb-To{timeout}-p{loss}",
                "timeout": timeout,
                "loss": loss,
                **solve_false_suspicions(timeout, loss),
                **solve_detection(timeout, loss),
            }


def tabulate_first_suspicion():
    """SWIM (Das et al. 2002): the number of periods until one crashed member among N is first probed.

    In each period, every other member probes one random member, so that number is geometric.
    """
    for members in 2, 8, 64:
        others = members - 1
        p_probed = 1 - (1 - 1 / others) ** others
        yield {
            "case_id": f"swim-N{members}",
            "N": members,
            "p_probe_per_period": p_probed,
            "mean_periods": 1 / p_probed,
        }


def tabulate_availability():
    """n independent servers are up and down for exponential times. Times are in mean service times.

    An admitted request succeeds if it ends before the next crash. The suffixes `exp` and `det` stand for exponential
    and constant service times.
    """
    for servers in 2, 4, 16:
        for mean_up_time, mean_down_time in (100, 10), (50, 50):
            availability = mean_up_time / (mean_up_time + mean_down_time)
            crash_rate = 1 / mean_up_time
            yield {
                "case_id": f"avail-n{servers}-{mean_up_time}-{mean_down_time}",
                "n": servers,
                "mttf": mean_up_time,
                "mttr": mean_down_time,
                "availability": availability,
                "mean_up": servers * availability,
                "p_all_down": (1 - availability) ** servers,
                "success_given_admitted_exp": 1 / (1 + crash_rate),
                "success_given_admitted_det": math.exp(-crash_rate),
                "latency_success_exp": 1 / (1 + crash_rate),
            }
