"""Writes the oracle tables that gen_public.py does not cover. Usage: python gen_more.py"""
import bisect, csv, heapq, itertools, math, os, random, statistics

import numpy as np
from scipy import optimize, sparse
from scipy.sparse import linalg

here = os.path.dirname(os.path.abspath(__file__))


def write(name, columns, rows):
    with open(os.path.join(here, name), "w", newline="") as f:
        w = csv.writer(f, lineterminator="\n")
        w.writerow(columns)
        w.writerows([["" if x is None else x for x in row] for row in rows])


def erlang_c(c, a):
    b = 1.0
    for k in range(1, c + 1):
        b = a * b / (k + a * b)
    return b / (1 - a / c * (1 - b))


# Processor sharing: c slots shared by all requests, none gets more than one slot. The queue is symmetric
# (Kelly 1979), so the number in the system has the distribution of M/M/c for every distribution of service times.
rows = []
for c in (1, 4):
    for rho in (0.5, 0.7, 0.8, 0.9):
        a = rho * c
        t = 1 + erlang_c(c, a) / (c - a)
        rows.append([f"ps-c{c}-r{rho}", c, rho, f"{a:.12g}", f"{t:.12g}", f"{a * t:.12g}", rho])
write("processor_sharing.csv", ["case_id", "c", "rho", "lam", "mean_sojourn", "mean_in_system", "utilization"], rows)

# M/M/1 with the service models of tables.toml. Each list holds the mean and standard deviation of
# the sojourn time, the fraction of requests refused, and the fraction of time paused.
rho = 0.6
wait = rho / (1 - rho)
# Last in, first out (Kleinrock 1976, 3.4): the mean square of the wait is 1 / (1 - rho) times that of first in, first out.
square = 2 * rho / (1 - rho) ** 3 + 2 * wait + 2
lifo = [1 + wait, math.sqrt(square - (1 + wait) ** 2), None, None]
# The server stops at rate f for exponential times of mean 1 / r (White and Christie 1958).
f, r, load = 0.1, 0.5, 0.5
u = (f + r) / r
pauses = [(u + f * load / r ** 2) / (1 - load * u) + f / (r * (f + r)), None, None, f / (f + r)]
# Service time grows by 15% per request above 2, and the server holds 10: a birth-death chain.
weights = [1.0]
for n in range(1, 11):
    weights.append(weights[-1] * rho * (1 + 0.15 * max(n - 2, 0)))
full = weights[10] / sum(weights)
mean_number = sum(n * x for n, x in enumerate(weights)) / sum(weights)
slowdown = [mean_number / (rho * (1 - full)), None, full, None]
# Requests leave after waiting for 3 mean service times (Barrer 1957).
e = math.exp(-3 * (1 - 0.9))
timeout = [None, None, (1 - 0.9) * 0.9 * e / (1 - 0.9 ** 2 * e), None]
rows = [["server-lifo", rho] + lifo, ["server-pauses", load] + pauses, ["server-noisy-neighbour", load] + pauses,
        ["server-load-slowdown", rho] + slowdown, ["server-queue-timeout", 0.9] + timeout]
write("service_models.csv", ["case_id", "rho", "mean_sojourn", "sd_sojourn", "refused", "share_away"],
      [[f"{x:.12g}" if isinstance(x, float) else x for x in row] for row in rows])

# Stale load data in a fleet of 100, from an independent simulation in C with 4 seeds. One run has a
# standard deviation below 1%, so the error is 0.5% plus rounding. Policies sample two, three or ten
# servers with replacement, or `all`. The cases with 100 load balancers add the requests that each
# has sent since the last report, which has little effect.
curves = [(t, d, x) for t, sojourns in {
    0.1: (2.69, 2.13, 1.55), 0.5: (2.83, 2.35, 2.82), 1: (2.98, 2.60, 4.02), 2: (3.26, 3.07, 6.09),
    5: (4.02, 4.32, 12.1), 10: (5.11, 6.26, 23.4), 20: (7.05, 9.91, None), 50: (12.4, 20.8, None),
}.items() for d, x in zip((2, 3, "all"), sojourns) if x]
rows = [(f"curve-d{d}-T{t:g}", 1, d, t, 0.9, x) for t, d, x in curves]
rows += [(f"board-d10-T{t:g}", 1, 10, t, 0.9, x)
         for t, x in {0.1: 1.57, 0.5: 2.21, 1: 3.00, 2: 4.49, 5: 8.66, 10: 15.4}.items()]
for lam, name, t, x in ((0.5, "d2", 1, 1.44), (0.5, "d2", 5, 1.81), (0.5, "all", 1, 1.38), (0.5, "all", 5, 2.10),
                        (0.95, "d2", 1, 3.80), (0.95, "d2", 5, 5.06), (0.95, "all", 1, 7.37), (0.95, "all", 5, 28.6)):
    rows.append((f"board-{name}-T{t}-l{lam}", 1, name.lstrip("d"), t, lam, x))
for name, t, x in (("all", 1, 3.97), ("all", 5, 12.0), ("d2", 5, 4.01), ("d2", 20, 7.03)):
    rows.append((f"board-{name}-T{t}-own-m100", 100, name.lstrip("d"), t, 0.9, x))


def error(x):
    return f"{((0.005 * x) ** 2 + (0.1 if x >= 10 else 0.01) ** 2 / 12) ** 0.5:.3g}"


write("stale_curves.csv", ["case_id", "nodes", "d", "T", "lam", "mean_sojourn", "mean_sojourn_se"],
      [(name, nodes, d, f"{t:g}", lam, x, error(x)) for name, nodes, d, t, lam, x in rows])


def continuous_updates(d, oldest, seed, n=100, lam=0.9, warmup=500, end=3000):
    """Mean sojourn time in the continuous update model of Mitzenmacher (2000).

    Each request sees all queue lengths as they were a time ago that is uniform on (0, oldest).
    """
    rng = random.Random(seed)
    times, boards, free, ends = [-oldest], [bytes(n)], [0.0] * n, []
    lengths, now, total, count = bytearray(n), 0.0, 0.0, 0
    while (now := now + rng.expovariate(lam * n)) < end:
        while ends and ends[0][0] <= now:
            at, server = heapq.heappop(ends)
            lengths[server] -= 1
            times.append(at)
            boards.append(bytes(lengths))
        board = boards[bisect.bisect(times, now - oldest * rng.random()) - 1]
        if d == "all":
            shortest = min(board)
            server = rng.choice([i for i in range(n) if board[i] == shortest])
        else:
            server = min(rng.sample(range(n), d), key=board.__getitem__)
        free[server] = max(free[server], now) + rng.expovariate(1)
        heapq.heappush(ends, (free[server], server))
        lengths[server] += 1
        times.append(now)
        boards.append(bytes(lengths))
        if now > warmup:
            total, count = total + free[server] - now, count + 1
    return total / count


# Load balancers that poll at independent phases approach that model as their number grows.
rows = []
for d, t in itertools.product((2, "all"), (1, 5)):
    means = [continuous_updates(d, t, seed) for seed in range(6)]
    error_of_mean = statistics.stdev(means) / len(means) ** 0.5
    rows.append((f"polls-d{d}-T{t}", 200 * t, d, t, 0.9, f"{statistics.mean(means):.4g}", f"{error_of_mean:.2g}"))
write("stale_polls.csv", ["case_id", "nodes", "d", "T", "lam", "mean_sojourn", "mean_sojourn_se"], rows)

# Linkerd 2016: the fraction of requests served within 1 s in an independent simulation, and its
# tolerance.
write("linkerd.csv", ["case_id", "name", "within_1s", "within_1s_range"],
      [(f"linkerd-{name}", name, share, tolerance) for name, share, tolerance in
       (("round_robin", 0.9545, 0.0005), ("two_choices", 0.9949, 0.0005), ("peak_ewma", 0.9992, 0.0003))])


def stationary_mean(start, transitions, value):
    """Returns the mean of `value(state)` in a Markov chain. `transitions(state)` yields (next state, rate)."""
    states, index, entries = [start], {start: 0}, []
    for source, state in enumerate(states):
        for target, rate in transitions(state):
            if index.setdefault(target, len(states)) == len(states):
                states.append(target)
            entries += [(rate, index[target], source), (-rate, source, source)]
    rates, *positions = zip(*entries)
    generator = sparse.csr_matrix((rates, positions))
    # The weight of the first state is fixed at 1.
    weights, failure = linalg.gmres(generator[1:, 1:], -generator[1:, 0].toarray(), rtol=1e-12, restart=200)
    assert not failure
    return np.average([value(state) for state in states], weights=[1, *weights])


def redundancy(n, d, lam):
    """The mean sojourn time if each request goes to d of n servers, and the first response cancels the other copies."""
    return sum(1 / (n * math.comb(n - 1, d - 1) / math.comb(i - 1, d - 1) - n * lam) for i in range(d, n + 1))


def redundancy_by_chain(n, d, lam, most):
    """The same from the Markov chain whose state lists the servers of up to `most` requests, oldest first."""
    subsets = list(itertools.combinations(range(n), d))

    def transitions(state):
        if len(state) < most:
            yield from ((state + (subset,), n * lam / len(subsets)) for subset in subsets)
        for i, subset in enumerate(state):
            yield state[:i] + state[i + 1:], len(set(subset).difference(*state[:i]))

    return stationary_mean((), transitions, len) / (n * lam)


for n, d, lam, most in (3, 2, 0.25, 9), (4, 2, 0.1, 6), (4, 3, 0.15, 7):
    assert abs(redundancy_by_chain(n, d, lam, most) / redundancy(n, d, lam) - 1) < 1e-4
write("redundancy.csv", ["case_id", "n", "d", "lam", "mean_sojourn"],
      [(f"redundancy-d{d}-l{lam}", 10, d, lam, f"{redundancy(10, d, lam):.12g}")
       for d, lam in ((2, 0.2), (2, 0.5), (3, 0.5), (4, 0.5), (10, 0.5), (2, 0.9))])


def shortest_queue_sharing(lam, phases, most):
    """The mean sojourn time at two processor-sharing servers with up to `most` requests each. Ties are random.

    A phase of the service time is (probability of starting in it, rate, next phase or None).
    """
    def moved(server, leaves, enters):
        return tuple(count - (phase == leaves) + (phase == enters) for phase, count in enumerate(server))

    def transitions(state):
        for server, other in state, state[::-1]:
            load = sum(server)
            for phase, (start, rate, following) in enumerate(phases):
                if load <= sum(other) and load < most:
                    yield tuple(sorted((moved(server, None, phase), other))), start * lam * (1 + (load < sum(other)))
                if server[phase]:
                    yield tuple(sorted((moved(server, phase, following), other))), rate * server[phase] / load

    return stationary_mean(((0,) * len(phases),) * 2, transitions, lambda state: sum(map(sum, state))) / (2 * lam)


# Two phases with balanced means, and a coefficient of variation of 3.
p = (1 + math.sqrt(8 / 10)) / 2
laws = {"exponential": [(1, 1, None)], "erlang": [(1, 2, 1), (0, 2, None)],
        "hyperexponential": [(p, 2 * p, None), (1 - p, 2 * (1 - p), None)]}
write("shortest_queue_sharing.csv", ["case_id", "law", "lam", "mean_sojourn"],
      [(f"jsq-ps-{law}-l{lam}", law, lam, f"{shortest_queue_sharing(lam, laws[law], most):.6g}")
       for law, lam, most in [*((law, 0.5, 14) for law in laws), ("exponential", 0.9, 90)]])

# 300 clients each connect to `size` of 300 servers. The connections of a server are binomial.
rows, generator = [], np.random.default_rng(1)
for size in 30, 90:
    subsets = np.tile(np.arange(300) < size, (300, 1))
    highest = [generator.permuted(subsets, axis=1).sum(0).max() / size for _ in range(1000)]
    rows.append((f"subsets-size{size}", size, f"{math.sqrt((1 - size / 300) / size):.6g}",
                 f"{np.mean(highest):.4f}", f"{np.std(highest) / math.sqrt(len(highest)):.4f}"))
write("random_subsets.csv", ["case_id", "size", "connections_cv", "connections_max", "connections_max_se"], rows)


def mmc_sojourn(c, rho):
    """Returns the mean and the p99 of the sojourn time in an M/M/c queue."""
    waits, rate = erlang_c(c, c * rho), c * (1 - rho)
    tail = lambda t: (1 - waits) * math.exp(-t) + waits * (rate * math.exp(-t) - math.exp(-rate * t)) / (rate - 1)
    return 1 + waits / rate, optimize.brentq(lambda t: tail(t) - 0.01, 0, 1e4)


# The coverage of confidence intervals. `random` makes independent M/M/c queues, and `least_connections`
# joins the shortest queue. Latencies include the default round trip of 1 ms.
with open(os.path.join(here, "small_fleets.csv")) as f:
    shortest = {row["case_id"]: (float(row["mean_sojourn"]), float(row["sojourn_p99"])) for row in csv.DictReader(f)}
rows = []
for row in [
    ("random", 10, 1, 0.7, 10, 20, 2, 150), ("random", 10, 1, 0.7, 60, 20, 2, 150), ("random", 4, 12, 0.7, 60, 20, 2, 100),
    ("random", 4, 12, 0.95, 60, 20, 2, 100), ("random", 10, 1, 0.95, 10, 20, 2, 150),
    ("random", 10, 1, 0.95, 60, 300, 2, 70), ("random", 10, 1, 0.95, 60, 20, 2, 150),
    ("least_connections", 4, 1, 0.7, 1000, 2000, 200, 150), ("least_connections", 3, 1, 0.9, 1000, 500, 50, 150),
    ("least_connections", 3, 1, 0.9, 1000, 2000, 200, 150), ("least_connections", 3, 1, 0.9, 1000, 10000, 1000, 150),
]:
    policy, n, c, rho, service_ms = row[:5]
    exact = mmc_sojourn(c, rho) if policy == "random" else shortest[f"small-jsq-n{n}-l{rho}"]
    rows.append([*row, *(f"{service_ms * x + 1:.6g}" for x in exact)])
write("coverage.csv", "policy servers concurrency load service_ms duration_s warmup_s seeds mean_ms p99_ms".split(), rows)
