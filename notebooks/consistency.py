# ---
# jupyter:
#   kernelspec:
#     name: python3
#     display_name: Python 3
#     language: python
# ---

# %% [markdown]
# # Do more consistent views lower latency?
#
# A *view* is what one load balancer (node) knows about the servers. The sweep
# `data/sweeps/gossip-cost.toml` compares designs to keep the views up to date. It has 100 servers at 80%
# utilization, 8 nodes, and the policy `two_choices`.
#
# | Parameter | Values |
# |---|---|
# | Heartbeat interval | 10, 30 or 100 ms. The mean service time is 10 ms. |
# | Receivers of a heartbeat | All nodes, or one random node |
# | Gossip interval, if one node receives the heartbeat | 10, 30 or 100 ms, or no gossip |
# | Peers per gossip round | 1, 2 or 4 |
# | Gossip mode | Push, pull or both |
#
# Assertions check the conclusions. To plot other results, set `LBSIM_SWEEP` to their directory.

# %%
import altair as alt
import polars as pl

import charts

folder, is_sample = charts.folder("gossip-cost")
points = charts.points(folder).with_columns(
    heartbeat=pl.col("heartbeat.interval"),
    design=pl.when(pl.col("heartbeat.fanout") == "all")
    .then(pl.lit("all nodes"))
    .when(pl.col("gossip.interval") == "1000h")
    .then(pl.lit("one node, no gossip"))
    .otherwise(pl.lit("one node, gossip")),
)
random_point = points.filter(pl.col("policy") == "random")
views = points.filter(pl.col("policy") == "two_choices")
beats = views["heartbeat"].unique(maintain_order=True).to_list()
designs = ["all nodes", "one node, no gossip", "one node, gossip"]
# The shades go from dark to light, so that they also differ in grayscale.
shades = alt.Scale(domain=beats, range=["#0b2d52", "#3f8fc9", "#eda13a"])
right = alt.Legend(orient="right", symbolOpacity=1)
print(f"{len(views)} designs, {views['replications'].min()} replications each")


# %%
def against(x, metric, title, extra=()):
    """Plots one point per design, with its 95% confidence interval."""
    base = alt.Chart(views).encode(
        x=x,
        color=alt.Color("heartbeat:N", scale=shades, title="heartbeat interval", legend=right),
    )
    bars = base.mark_rule(strokeWidth=1.2).encode(
        y=alt.Y(f"{metric}_ci_low:Q", title=title, scale=alt.Scale(zero=False, nice=False, padding=8)),
        y2=f"{metric}_ci_high:Q",
    )
    marks = base.mark_point(filled=True, size=75, opacity=0.9).encode(
        y=alt.Y(f"{metric}:Q", title=title),
        shape=alt.Shape("design:N", scale=charts.scale_of("shape", designs), title="heartbeat receivers", legend=right),
    )
    return alt.layer(bars, marks, *extra).properties(width=520, height=260)


bytes_axis = alt.X(
    "control_bytes_per_s:Q",
    title="control traffic of the whole fleet [bytes/s]",
    scale=charts.log_scale(views["control_bytes_per_s"]),
    axis=alt.Axis(format="~s", values=[1e5, 2e5, 5e5, 1e6, 2e6, 5e6, 1e7]),
)
random_line = (
    alt.Chart(random_point)
    .mark_rule(strokeDash=[4, 3], color="#333")
    .encode(y=alt.Y("latency_ms_p99:Q", title="p99 [ms]"))
)
label = random_line.mark_text(align="right", dy=-7, text="random selection").encode(x=alt.value(515))

# %% [markdown]
# ## Latency and control traffic
#
# Control traffic is the total size of all heartbeats and gossip messages. Bars are 95% confidence
# intervals.
#
# * With a heartbeat every 10 ms, more control traffic lowers the p99.
# * With a heartbeat every 100 ms, it *raises* the p99. Gossip gives all nodes the same stale data, so
#   they overload the same servers. Nearly every gossip setting is worse than random selection.
# * At 100 ms, the cheapest design has a lower p99 than any gossip setting. It sends each heartbeat to
#   one node and has no gossip. Views are ten times older, but the nodes make different errors.

# %%
against(bytes_axis, "latency_ms_p99", "p99 [ms]", (random_line, label))

# %%
if is_sample:
    by = {
        (r["heartbeat.interval"], r["design"], r["gossip.interval"], r["gossip.mode"], r["gossip.fanout"]): r
        for r in views.iter_rows(named=True)
    }
    random_p99, random_high = random_point["latency_ms_p99"].item(), random_point["latency_ms_p99_ci_high"].item()

    def of(beat, design):
        return views.filter((pl.col("heartbeat.interval") == beat) & (pl.col("design") == design))

    fresh = by["10ms", "one node, gossip", "10ms", "push_pull", 4]
    bare = of("10ms", "one node, no gossip")
    assert fresh["latency_ms_p99_ci_high"] < bare["latency_ms_p99_ci_low"].item()
    assert of("10ms", "all nodes")["latency_ms_p99_ci_high"].item() < fresh["latency_ms_p99_ci_low"]
    old = of("100ms", "one node, gossip")
    assert old["latency_ms_p99"].min() > of("100ms", "one node, no gossip")["latency_ms_p99"].item() + 5
    assert (old["latency_ms_p99"] > random_p99).sum() >= len(old) - 1
    assert (old["latency_ms_p99_ci_low"] > random_high).mean() > 0.75
    assert of("100ms", "all nodes")["latency_ms_p99_ci_low"].item() > random_high

# %% [markdown]
# ## View error and control traffic
#
# The view error is the mean difference between a node's estimate of a server's load and the true
# load. More control traffic reduces it only if heartbeats are frequent.

# %%
against(bytes_axis, "view_error_mean", "view error [requests]")

# %% [markdown]
# ## View error predicts latency better than view age does
#
# Plotted against the view error, the p99 of all designs follows one curve. Plotted against the view
# age, it does not: an older view can give a lower p99.

# %%
error_axis = alt.X(
    "view_error_mean:Q", title="view error [requests]", scale=alt.Scale(zero=False, padding=8)
)
age_axis = alt.X(
    "view_age_ms_p50:Q",
    title="median view age [ms]",
    scale=charts.log_scale(views["view_age_ms_p50"]),
    axis=alt.Axis(values=[5, 10, 20, 50, 100, 200, 500], format="d"),
)
alt.vconcat(
    against(error_axis, "latency_ms_p99", "p99 [ms]").properties(height=200),
    against(age_axis, "latency_ms_p99", "p99 [ms]").properties(height=200),
)

# %%
ranks = views.select(pl.col("latency_ms_p99", "view_error_mean", "view_age_ms_p50").rank())
with_error = ranks.select(pl.corr("latency_ms_p99", "view_error_mean")).item()
with_age = ranks.select(pl.corr("latency_ms_p99", "view_age_ms_p50")).item()
print(f"rank correlation of the p99 with the view error: {with_error:.3f}, with the view age: {with_age:.3f}")
if is_sample:
    assert with_error > 0.98
    assert with_age < 0.85

# %% [markdown]
# ## The most efficient designs
#
# The table lists each design that has a lower p99 than all cheaper ones. Few of them use gossip. For the
# same traffic, direct heartbeats give fresher views. Gossip has other advantages: it needs fewer
# packets, and a server does not have to know every node.

# %%
front = (
    views.sort("control_bytes_per_s")
    .filter(pl.col("latency_ms_p99") < pl.col("latency_ms_p99").cum_min().shift(1).fill_null(float("inf")))
    .select(
        "heartbeat",
        "design",
        pl.when(pl.col("design") == "one node, gossip").then("gossip.interval").alias("gossip interval"),
        (pl.col("control_bytes_per_s") / 1e6).round(2).alias("MB/s"),
        (pl.col("control_messages_per_s") / 1e3).round(1).alias("packets/s [thousands]"),
        pl.col("latency_ms_p99").round(1).alias("p99 [ms]"),
    )
)
front

# %%
if is_sample:
    assert front["design"][0] == "one node, no gossip" and front["design"][-1] == "all nodes"
    assert (front["design"] == "one node, gossip").sum() <= 4
