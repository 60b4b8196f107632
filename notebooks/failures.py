# ---
# jupyter:
#   kernelspec:
#     name: python3
#     display_name: Python 3
#     language: python
# ---

# %% [markdown]
# # What happens during a failure, and how long does it last?
#
# This notebook plots the file `timeseries.csv` that `lbsim run --out` writes, for two scenarios:
#
# * `data/scenarios/servers-crash.toml`: 20 of 100 servers hang from 6 s to 11 s. They do not reset
#   their connections. Servers send a heartbeat every 100 ms, and a load balancer (node) marks a server
#   as failed after 350 ms without one.
# * `data/scenarios/node-crash.toml`: one of five nodes is down from 4 s to 8 s. Its clients fail over
#   to the other nodes after 500 ms.
#
# Assertions check the conclusions.

# %%
import altair as alt
import lbsim
import polars as pl

import charts

servers, is_sample = charts.folder("servers-crash", "LBSIM_SERVERS_CRASH", lbsim.run, {"replications": 1})
nodes, is_node_sample = charts.folder("node-crash", "LBSIM_NODE_CRASH", lbsim.run, {"replications": 1})
is_sample = is_sample and is_node_sample
crash = pl.read_csv(servers / "timeseries.csv", infer_schema_length=None).filter(pl.col("replication") == 0)
order = crash["policy"].unique(maintain_order=True).to_list()
DOWN, UP = 6.0, 11.0


def over_time(data, column, title, unit, down, up, **y):
    """Plots one line per policy, and shades the period of the fault."""
    x = alt.X("time_s:Q", title="time [s]", scale=alt.Scale(nice=False))
    field = alt.Chart(pl.DataFrame({"from": [down], "to": [up]})).mark_rect(color="#ddd", opacity=0.6)
    series = data.with_columns(series="policy")
    names = data["policy"].unique(maintain_order=True).to_list()
    lines = alt.Chart(series).mark_line(strokeWidth=1.5, clip=True)
    legend = None if len(names) == 1 else alt.Legend(symbolSize=300, columnPadding=36, symbolStrokeWidth=2)
    lines = lines.encode(
        x=x,
        y=alt.Y(f"{column}:Q", title=unit, **y),
        color=alt.Color("series:N", scale=charts.scale_of("color", names), title=None, legend=legend),
        strokeDash=alt.StrokeDash(
            "series:N", scale=charts.scale_of("strokeDash", names), title=None, legend=legend
        ),
    )
    field = field.encode(x=alt.X("from:Q", title="time [s]"), x2="to:Q")
    return (field + lines).properties(width=620, height=130, title=title)


# %% [markdown]
# ## Servers hang: time to detection
#
# The chart shows the fraction of servers that the nodes consider available. During the gray period,
# 20% of the servers are down.

# %%
over_time(
    crash,
    "view_available_share",
    "Servers considered available",
    "fraction",
    DOWN,
    UP,
    axis=alt.Axis(format="%"),
    scale=alt.Scale(domain=[0.75, 1.02], nice=False),
)

# %%
runs = pl.read_csv(servers / "runs.csv", infer_schema_length=None)
runs.select("policy", "detection_ms_mean", "detection_ms_max", "recovery_ms_mean", "recovery_ms_max", "timed_out", "rejected")

# %% [markdown]
# Detection takes 300 ms on average and at most 350 ms, with every policy. That is the failure timeout
# minus the age of the last heartbeat. A recovered server is noticed with its first heartbeat, after
# 50 ms on average.

# %%
if is_sample:
    assert runs["detection_ms_mean"].is_between(280, 320).all()
    assert (runs["detection_ms_max"] <= 351).all()
    assert runs["recovery_ms_mean"].is_between(30, 70).all()
    seen = crash.filter(pl.col("time_s").is_between(DOWN + 0.5, UP - 0.1))["view_available_share"]
    assert (seen == 0.8).all()
    after = crash.filter(pl.col("time_s") > UP + 0.2)["view_available_share"]
    assert (after == 1.0).all()

# %% [markdown]
# ## Servers hang: effect on requests
#
# The first chart counts the unsuccessful requests in each 200 ms interval. A request to a hung server
# fails 500 ms after it was sent, when the client times out.

# %%
bad = crash.with_columns(bad=pl.sum_horizontal("rejected", "full", "refused", "timed_out", "failed", "lost"))
alt.vconcat(
    over_time(bad, "bad", "Unsuccessful requests", "requests", DOWN, UP, scale=alt.Scale(type="symlog")),
    over_time(crash, "latency_ms_p99", "p99 latency", "ms", DOWN, UP, scale=alt.Scale(zero=False)),
    over_time(crash, "waiting", "Requests waiting at servers", "requests", DOWN, UP),
)

# %% [markdown]
# * `random` sends 20% of its requests to hung servers until it detects the failure.
# * `two_choices` has less than half as many timeouts. In-flight requests accumulate on a hung server,
#   so it soon looks busy. This count reveals the failure before the missing heartbeats do.
# * `lowest_latency` has the fewest timeouts, for the same reason. But it rejects requests for as long as
#   the servers are down, because the remaining servers often all appear full.
# * All policies return to normal about half a second after the servers recover.

# %%
if is_sample:
    timed_out = dict(runs.select("policy", "timed_out").iter_rows())
    rejected = dict(runs.select("policy", "rejected").iter_rows())
    assert timed_out["two_choices"] < 0.5 * timed_out["random"]
    assert timed_out["lowest_latency"] < 0.5 * timed_out["two_choices"]
    assert rejected["lowest_latency"] > 5 * timed_out["random"] and rejected["random"] == 0
    recovered = bad.filter(pl.col("time_s").is_between(UP + 0.6, 19))
    assert recovered["bad"].sum() < 1e-3 * recovered["arrived"].sum()
    p99 = crash.group_by("policy", late=pl.col("time_s") > UP + 0.6).agg(pl.col("latency_ms_p99").mean())
    before = crash.filter(pl.col("time_s").is_between(2, DOWN - 0.1)).group_by("policy").agg(
        pl.col("latency_ms_p99").mean().alias("before")
    )
    both = p99.filter("late").join(before, on="policy")
    assert ((both["latency_ms_p99"] / both["before"] - 1).abs() < 0.1).all()

# %% [markdown]
# ## A load balancer crashes
#
# The other four nodes keep routing. The crashed node loses its in-flight requests, and those that it
# receives in the 500 ms before its clients fail over. The membership protocol informs the other nodes.
# The last chart shows how many nodes they consider alive.

# %%
node = pl.read_csv(nodes / "timeseries.csv", infer_schema_length=None).filter(pl.col("replication") == 0)
NODE_DOWN, NODE_UP = 4.0, 8.0
alt.vconcat(
    over_time(node, "lost", "Requests lost", "requests", NODE_DOWN, NODE_UP),
    over_time(node, "latency_ms_p99", "p99 latency", "ms", NODE_DOWN, NODE_UP, scale=alt.Scale(domain=[0, 100])),
    over_time(node, "members_known", "Nodes considered alive, mean over the running nodes", "nodes", NODE_DOWN, NODE_UP, scale=alt.Scale(domain=[3.8, 5.1])),
)

# %%
if is_sample:
    lost = node.filter(pl.col("lost") > 0)["time_s"]
    assert NODE_DOWN - 0.2 < lost.min() and lost.max() < NODE_DOWN + 0.5
    knows = node.filter(pl.col("time_s").is_between(NODE_DOWN + 1, NODE_UP - 0.2))["members_known"]
    assert (knows == 4).all()
    again = node.filter(pl.col("time_s") > NODE_UP + 1)["members_known"]
    assert (again == 5).all()
