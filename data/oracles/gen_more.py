"""Writes the oracle tables that gen_public.py does not cover. Usage: python gen_more.py"""
import csv, math, os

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

# Linkerd 2016: the fraction of requests served within 1 s in an independent simulation, and its
# tolerance.
write("linkerd.csv", ["case_id", "name", "within_1s", "within_1s_range"],
      [(f"linkerd-{name}", name, share, tolerance) for name, share, tolerance in
       (("round_robin", 0.9545, 0.0005), ("two_choices", 0.9949, 0.0005), ("peak_ewma", 0.9992, 0.0003))])
