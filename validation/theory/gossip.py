"""How fast gossip spreads a message from one node to all N nodes, if any node can contact any other.

In a round of *push*, each informed node sends the message to `fanout` different random nodes. In a round of *pull*,
each uninformed node asks that many nodes. All contacts of a round use the state at its start, so the number of
informed nodes is a Markov chain.
"""

import functools
import math

import numpy as np
from numerics import NEGLIGIBLE
from scipy import stats

# The mode, the fanout and the number of nodes of each cluster, and its rounds in `gossip_spread`. A round is listed if
# the probability that all nodes are informed lies between 0.002 and 0.998, where a simulation can measure it. The
# earliest rounds are listed too, for their fraction of informed nodes.
ROUNDS_BY_CLUSTER = {
    ("push", 1, 2): [1],
    ("pull", 1, 2): [1],
    ("push", 1, 8): range(1, 11),
    ("push", 2, 8): range(1, 6),
    ("push", 3, 8): range(1, 4),
    ("pull", 1, 8): range(2, 10),
    ("pull", 2, 8): range(2, 5),
    ("pull", 3, 8): range(1, 4),
    ("push", 1, 64): [*range(1, 7), *range(9, 17)],
    ("push", 2, 64): [*range(1, 4), *range(5, 9)],
    ("push", 3, 64): range(1, 7),
    ("pull", 1, 64): [1, 2, *range(6, 15)],
    ("pull", 2, 64): [1, *range(4, 9)],
    ("pull", 3, 64): [1, 4, 5],
    ("push", 1, 1000): [*range(1, 13), *range(16, 24)],
    ("push", 2, 1000): [*range(1, 8), *range(9, 13)],
    ("push", 3, 1000): [*range(1, 6), *range(7, 10)],
    ("pull", 1, 1000): [*range(1, 8), *range(11, 19)],
    ("pull", 2, 1000): [*range(1, 6), *range(7, 12)],
    ("pull", 3, 1000): [*range(1, 5), *range(6, 9)],
}


def build_pull_transitions(fanout, nodes):
    """Returns the matrix whose entry (i, j) is the probability that a round of pull takes i informed nodes to j."""
    counts = np.arange(nodes + 1)
    informed = counts[:, None]
    asks_in_vain = stats.hypergeom.pmf(0, nodes - 1, np.minimum(informed, nodes - 1), fanout)
    return stats.binom.pmf(counts - informed, nodes - informed, 1 - asks_in_vain)


def build_push_transitions(fanout, nodes):
    """Returns the matrix whose entry (i, j) is the probability that a round of push takes i informed nodes to j."""
    # Entry [k][j] is the probability that one sender informs k more nodes if j are already informed.
    uninformed = np.minimum(nodes - np.arange(nodes + 1), nodes - 1)
    informs = [stats.hypergeom.pmf(count, nodes - 1, uninformed, fanout) for count in range(fanout + 1)]

    # The senders take turns. The k-th sender exists only in the rounds that start with at least k informed nodes.
    transitions = np.eye(nodes + 1)
    for sender in range(1, nodes + 1):
        before = transitions[sender:, sender:]
        after = before * informs[0][sender:]
        for count in range(1, fanout + 1):
            after[:, count:] += before[:, :-count] * informs[count][sender:-count]
        before[:] = after
    return transitions


@functools.cache
def spread_message(mode, fanout, nodes):
    """Returns the matrix whose entry (r, i) is the probability that i nodes are informed after r rounds."""
    build_transitions = {"push": build_push_transitions, "pull": build_pull_transitions}[mode]
    transitions = build_transitions(fanout, nodes)

    one_informed = np.eye(nodes + 1)[1]
    distributions = [one_informed]
    while distributions[-1][:-1].sum() > NEGLIGIBLE:
        distributions.append(distributions[-1] @ transitions)
    return np.array(distributions)


def tabulate_gossip_rounds():
    """The number of rounds until all nodes are informed."""
    for mode, fanout, nodes in ROUNDS_BY_CLUSTER:
        p_unfinished = spread_message(mode, fanout, nodes)[:, :-1].sum(axis=1)
        rounds = np.arange(len(p_unfinished))
        mean = p_unfinished.sum()
        mean_square = (2 * rounds + 1) @ p_unfinished

        yield {
            "case_id": f"gossip-{mode}-f{fanout}-N{nodes}",
            "mode": mode,
            "fanout": fanout,
            "N": nodes,
            "mean_rounds": mean,
            "sd_rounds": math.sqrt(mean_square - mean**2),
        }


def tabulate_gossip_spread():
    """The mean fraction of informed nodes after a round, and the probability that all nodes are informed."""
    for (mode, fanout, nodes), rounds in ROUNDS_BY_CLUSTER.items():
        for round_number in rounds:
            distribution = spread_message(mode, fanout, nodes)[round_number]
            p_all_informed = distribution[-1]
            yield {
                "case_id": f"gossip-{mode}-f{fanout}-N{nodes}-t{round_number}",
                "mode": mode,
                "fanout": fanout,
                "N": nodes,
                "round": round_number,
                "mean_fraction": distribution @ np.arange(nodes + 1) / nodes,
                "p_all_informed": p_all_informed if p_all_informed > NEGLIGIBLE else 0,
            }


def tabulate_gossip_clocks():
    """Gossip without rounds: each node contacts one random node at Poisson times, once per unit of time on average.

    The time until all nodes are informed is a sum of exponential times, one for each number of informed nodes. With
    push-pull, a contact passes the message in either direction.
    """
    for nodes in 2, 8, 64:
        for mode, directions in ("push", 1), ("push-pull", 2):
            informed = np.arange(1, nodes)
            mean_steps = (nodes - 1) / (directions * informed * (nodes - informed))
            yield {
                "case_id": f"agossip-{mode}-N{nodes}",
                "mode": mode,
                "N": nodes,
                "mean_time": mean_steps.sum(),
                "sd_time": math.sqrt(np.sum(mean_steps**2)),
            }
