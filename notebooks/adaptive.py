# ---
# jupyter:
#   kernelspec:
#     name: python3
#     display_name: Python 3
#     language: python
# ---

# %% [markdown]
# # Can routing adapt to heartbeats without herding?
#
# `lowest_latency` sends each request to the available server below capacity with the lowest reported latency.
# `adaptive` has the same order of criteria and uses the same heartbeats. [docs/explanation/adaptive.md](../docs/explanation/adaptive.md)
# describes its rules. This notebook measures them with the four sweeps `data/sweeps/adaptive-*.toml`.
#
# A *cell* is one fleet with one node count and one heartbeat interval. The *p99 ratio* of a policy is its p99 divided
# by the lowest p99 of eight established policies in that cell. All policies of a cell get the same requests.
# Intervals are 95% confidence intervals over replications.

# %%
import tomllib
from pathlib import Path

import altair as alt
import lbsim
import polars as pl
from IPython.display import display

import charts

pl.Config.set_tbl_rows(60)
pl.Config.set_float_precision(2)
CELL = ["fleet", "nodes", "interval_ms"]
P99 = "latency_ms_p99"


def with_cell(table):
    """Adds the columns of `CELL`. The first group of servers gives a fleet its name."""
    return table.with_columns(
        fleet=pl.col("servers").str.extract(r'name = "?([\w-]+)'),
        nodes=pl.col("nodes.count"),
        interval_ms=charts.in_ms("heartbeat.interval"),
    )


def read(sweep):
    """The points of a sweep, and the paired differences of the other policies to `adaptive`."""
    folder = Path(f"../out/adaptive-{sweep}")
    lbsim.sweep(folder.name, out=folder)
    paired = pl.read_csv(folder / "paired.csv", infer_schema_length=None)
    return with_cell(charts.points(folder)), with_cell(paired)


def against_best(points, paired):
    """The p99 ratio of `adaptive` in each cell. Its interval is that of the paired difference to the best policy."""
    established = points.filter(pl.col("policy") != "adaptive").sort(P99)
    best = established.group_by(CELL, maintain_order=True).first().select(*CELL, "policy", best_ms=P99)
    cells = best.join(paired, on=[*CELL, "policy"])
    ratio = lambda end: 1 - pl.col(f"{P99}_diff{end}") / pl.col("best_ms")
    columns = {"ratio": ratio(""), "low": ratio("_ci_high"), "high": ratio("_ci_low")}
    return cells.select(*CELL, "best_ms", best="policy", **columns).sort(CELL)


def summary(points, cells):
    """The worst p99 ratio of each policy, and the geometric mean."""
    ratios = points.join(cells.select(*CELL, "best_ms"), on=CELL).with_columns(ratio=pl.col(P99) / pl.col("best_ms"))
    ratio = pl.col("ratio")
    return ratios.group_by("policy").agg(worst=ratio.max(), geometric_mean=ratio.log().mean().exp()).sort("worst")


def ratio_chart(cells, title):
    """A row for each fleet and node count, and a point with its interval for each heartbeat interval."""
    data = cells.with_columns(
        row=pl.format("{}, nodes: {}", "fleet", "nodes"),
        heartbeat=pl.format("{} ms", pl.col("interval_ms").cast(pl.Int64)),
    )
    order = data.sort("interval_ms")["heartbeat"].unique(maintain_order=True).to_list()
    base = alt.Chart(data).encode(
        y=alt.Y("row:N", sort=None, title=None, axis=alt.Axis(labelLimit=260)),
        yOffset=alt.YOffset("heartbeat:N", sort=order),
        color=alt.Color("heartbeat:N", scale=charts.scale_of("color", order), title="heartbeat interval"),
    )
    x = {"title": "p99 of adaptive / p99 of the best established policy", "scale": alt.Scale(domain=[0, 1.5])}
    bars = base.mark_rule(clip=True).encode(x=alt.X("low:Q", **x), x2="high:Q")
    shape = alt.Shape("heartbeat:N", scale=charts.scale_of("shape", order), title="heartbeat interval")
    dots = base.mark_point(filled=True, size=40, opacity=1).encode(x=alt.X("ratio:Q", **x), shape=shape)
    parity = alt.Chart(pl.DataFrame({"ratio": [1.0]})).mark_rule(color="#333").encode(x=alt.X("ratio:Q", **x))
    return (parity + bars + dots).properties(width=480, height=22 * data["row"].n_unique(), title=title)


# %% [markdown]
# ## Why `lowest_latency` herds
#
# A single node counts its own requests, so it sees the best server fill up and moves on. With many nodes, each one
# sees only its own share. All of them send to the server that looked best until its next heartbeat arrives.
# The fleet below has 60 identical servers at 85% load, so there is nothing to gain by preferring any of them.

# %%
grid, grid_paired = read("grid")
SHOWN = ["lowest_latency", "two_choices", "round_robin", "adaptive"]
uniform = grid.filter(pl.col("fleet") == "uniform", pl.col("policy").is_in(SHOWN)).with_columns(series="policy")


def against_nodes(interval_ms):
    x = alt.X("nodes:Q", title="nodes", scale=charts.log_scale(uniform["nodes"]), axis=alt.Axis(values=[1, 8, 64]))
    data = uniform.filter(pl.col("interval_ms") == interval_ms)
    chart = charts.curves(data, x, P99, SHOWN, title="p99 [ms]", scale=charts.log_scale(uniform[P99]))
    return chart.properties(width=190, height=220, title=f"heartbeat every {interval_ms} ms")


herding = alt.hconcat(*map(against_nodes, [2, 20, 200]))
herding.save("../docs/figures/adaptive-herding.svg")
herding

# %%
def p99(policy, nodes, interval_ms):
    return uniform.filter(policy=policy, nodes=nodes, interval_ms=interval_ms)[P99].item()


assert p99("lowest_latency", 1, 200) <= p99("adaptive", 1, 200)
assert p99("lowest_latency", 64, 200) > 10 * p99("round_robin", 64, 200)
assert p99("two_choices", 64, 200) > 2 * p99("round_robin", 64, 200)
assert all(p99("adaptive", n, ms) < p99("round_robin", n, ms) for n in (1, 8, 64) for ms in (2, 20, 200))
# The share of the requests of one heartbeat interval that the busiest server gets. An equal share is 0.017.
uniform.filter(nodes=64, interval_ms=20).select("policy", "herd_index", "herd_index_ci_low", "herd_index_ci_high")

# %% [markdown]
# ## Against the best established policy
#
# Points left of the line are cells in which `adaptive` has the lowest p99. Its constants were chosen on these fleets.

# %%
grid_cells = against_best(grid, grid_paired)
ratio_chart(grid_cells, "Fleets used for tuning")

# %%
summary(grid, grid_cells)

# %% [markdown]
# The held-out fleets were written down before tuning, and simulated only after it. In `large-and-small` the established
# policies get no weights, although servers differ in size. `adaptive` reads the size from heartbeats.

# %%
held_out, held_out_paired = read("held-out")
held_out_cells = against_best(held_out, held_out_paired)
figure = ratio_chart(held_out_cells, "Held-out fleets")
figure.save("../docs/figures/adaptive-held-out.svg")
figure

# %%
summary(held_out, held_out_cells)

# %%
for points, cells, worst in ((grid, grid_cells, 1.05), (held_out, held_out_cells, 1.08)):
    assert cells["ratio"].max() < worst and cells["high"].max() < 1.15
    assert summary(points, cells).filter(pl.col("policy") != "adaptive")["worst"].min() > 1.8
    assert points.filter(policy="adaptive")["success_rate"].min() == 1

# %% [markdown]
# ## What each rule contributes
#
# Each row turns off one rule, and shows the cell in which that raises the p99 most.

# %%
ablation, ablation_paired = read("ablation")
complete = ablation.filter(pl.col("policy") == "adaptive").select(*CELL, complete_ms=P99)
factor = lambda end: 1 + pl.col(f"{P99}_diff{end}") / pl.col("complete_ms")
effects = ablation_paired.join(complete, on=CELL).select(
    "policy", *CELL, factor=factor(""), low=factor("_ci_low"), high=factor("_ci_high")
)
largest = effects.sort("factor", descending=True).group_by("policy", maintain_order=True).first()
largest

# %% [markdown]
# Counting failures is about errors, not latency. In the fleet `fast-errors`, a tenth of the servers fail every request
# for five of the six measured seconds, so `round_robin` would have an error rate of 8.3%.

# %%
errors = ablation.filter(pl.col("fleet") == "fast-errors", pl.col("policy").is_in(["adaptive", "no_count_failures"]))
percent = lambda column: 100 * (1 - pl.col(column))
errors = errors.select(
    "policy", "nodes", "interval_ms",
    error_percent=percent("success_rate"), low=percent("success_rate_ci_high"), high=percent("success_rate_ci_low"),
)
errors

# %%
lower_bound = dict(largest.select("policy", "low").iter_rows())
assert lower_bound["no_response_times"] > 100 and lower_bound["no_age_reports"] > 8
assert lower_bound["no_reuse_responders"] > 2 and lower_bound["no_prefer_fast"] > 1.3
assert lower_bound["no_noise"] < 1.1  # The smallest effect while the other rules are on.
assert errors.filter(policy="adaptive")["high"].max() < 2
assert errors.filter(policy="no_count_failures", nodes=1)["low"].min() > 2 * 8.3

# %% [markdown]
# ## Error rates in the example scenarios
#
# Every scenario in `data/scenarios` that has faults runs with five replications. The table shows the error rates, in percent, of
# those with any errors. `adaptive` is above the confidence interval of `round_robin` only in `connections-last`.

# %%
def error_rates(sample):
    settings = {"replications": 5, "expect": {}, "policy": ["round_robin", "adaptive"]}
    rows = lbsim.run(sample, settings, out=f"../out/adaptive-faults/{sample}", columns="all")
    robin, adaptive = (rows.filter(pl.col("policy") == policy).row(0, named=True) for policy in settings["policy"])
    return {
        "sample": sample,
        "round_robin": 100 * (1 - robin["success_rate"]),
        "round_robin_low": 100 * (1 - robin["success_rate_ci_high"]),
        "round_robin_high": 100 * (1 - robin["success_rate_ci_low"]),
        "adaptive": 100 * (1 - adaptive["success_rate"]),
        "adaptive_low": 100 * (1 - adaptive["success_rate_ci_high"]),
        "adaptive_high": 100 * (1 - adaptive["success_rate_ci_low"]),
    }


scenarios = {path.stem: tomllib.loads(path.read_text()) for path in sorted(Path("../data/scenarios").glob("*.toml"))}
faults = pl.DataFrame(error_rates(name) for name, keys in scenarios.items() if "faults" in keys or "chaos" in keys)
with pl.Config(float_precision=3):
    display(faults.filter(pl.max_horizontal("round_robin", "adaptive") > 0))

# %%
assert faults.filter(pl.col("adaptive") > pl.col("round_robin_high"))["sample"].to_list() == ["connections-last"]
assert faults.filter(sample="fast-errors")["adaptive"].item() < 0.5

# %% [markdown]
# ## Where it loses
#
# * With constant service times and few nodes, `round_robin` is almost a perfect schedule.
# * With one or two nodes, local counts are almost complete. Policies that scan all servers then find spare capacity that
#   the four candidates of `adaptive` miss.

# %%
limits, limits_paired = read("limits")
limits_cells = against_best(limits, limits_paired)
ratio_chart(limits_cells, "Hard fleets")

# %%
all_cells = pl.concat([grid_cells, held_out_cells, limits_cells])
all_cells.filter(pl.col("ratio") > 1.03).sort("ratio", descending=True)

# %%
assert all_cells.filter(pl.col("ratio") > 1.1)["fleet"].unique().to_list() == ["constant-service"]
assert all_cells.filter(pl.col("low") > 1)["nodes"].max() <= 8
assert all_cells["ratio"].max() < 1.35
