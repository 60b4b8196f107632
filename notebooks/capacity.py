# ---
# jupyter:
#   kernelspec:
#     name: python3
#     display_name: Python 3
#     language: python
# ---

# %% [markdown]
# # How many servers do I need?
#
# The sweep `data/sweeps/capacity-planning.toml` looks for the smallest fleet that serves 26,600 req/s
# with a p99 of at most 60 ms. It tries 75 to 150 servers with four policies. Every fifth server is 25%
# slower, and the heartbeat interval is twice the mean service time.
#
# Assertions check the conclusions. To plot other results, set `LBSIM_SWEEP` to their directory.

# %%
import altair as alt
import polars as pl

import charts

GOAL_MS = 60.0
folder, is_sample = charts.folder("capacity-planning")
points = charts.points(folder).with_columns(servers=pl.col("servers.0.count") + pl.col("servers.1.count"))
x = alt.X(
    "servers:Q",
    title="servers",
    scale=alt.Scale(zero=False, nice=False, padding=8),
    axis=alt.Axis(values=sorted(points["servers"].unique()), labelOverlap=True),
)
goal = alt.Chart(pl.DataFrame({"goal": [GOAL_MS]})).mark_rule(strokeDash=[4, 3]).encode(y="goal:Q")
scale = alt.Scale(type="log", domain=[48, 400], nice=False)
chart = charts.curves(points, x, "latency_ms_p99", title="p99 [ms]", scale=scale)
(chart + goal).properties(width=620, height=300)

# %% [markdown]
# The dashed line is the p99 target. Curves that leave the top of the chart have no steady state.
# `random` and `round_robin` send the same traffic to every server, which overloads the slower ones.
#
# ## Result
#
# The table shows the smallest fleet for which the whole 95% confidence interval of the p99 is below
# the target.

# %%
good = points.with_columns(met=pl.col("latency_ms_p99_ci_high") <= GOAL_MS)
smallest = good.group_by("series", maintain_order=True).agg(
    servers=pl.col("servers").filter(pl.col("met")).min(),
    lowest_p99=pl.col("latency_ms_p99").min().round(1),
)
smallest.sort("servers", nulls_last=True)

# %% [markdown]
# `two_choices` needs 80 servers, which then run at 88% utilization. `round_robin` needs 105, and
# `random` needs 130. `lowest_latency` misses the target at every size. Its p99 is caused by herding,
# which more servers do not reduce.

# %%
if is_sample:
    found = dict(smallest.select("series", "servers").iter_rows())
    assert found == {"two_choices": 80, "round_robin": 105, "random": 130, "lowest_latency": None}
    # Every larger fleet meets the target too.
    for _, rows in good.sort("servers").group_by("series"):
        assert rows["met"].to_list() == sorted(rows["met"].to_list())
    level = points.filter(pl.col("series") == "lowest_latency").sort("servers")["latency_ms_p99"]
    assert level[-1] > GOAL_MS and level[-1] > 0.97 * level[5]
