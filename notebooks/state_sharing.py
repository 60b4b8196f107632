# ---
# jupyter:
#   kernelspec:
#     name: python3
#     display_name: Python 3
#     language: python
# ---

# %% [markdown]
# # How should load balancers share server state?
#
# This notebook generates the figure and the tables of [Design trade-offs](../docs/explanation/consistency.md)
# from `lbsim sweep state-sharing` and `lbsim sweep failover`. That page describes the designs and
# discusses the results. The assertions below check its claims.

# %%
import altair as alt
import polars as pl

import charts

PAGE = "../docs/explanation/consistency.md"

sweep, is_sample = charts.folder("state-sharing")
fanout, gossips = pl.col("heartbeat.fanout"), pl.col("gossip.interval") != "1000h"
points = charts.points(sweep).with_columns(
    nodes="nodes.count",
    interval_ms=charts.in_ms("heartbeat.interval"),
    series=pl.coalesce(
        pl.when(condition).then(pl.lit(design))
        for design, condition in {
            "Oracle": pl.col("view.oracle"),
            "Random selection": pl.col("policy") == "random",
            "Local counts": pl.col("policy_params").str.contains("signal=own"),
            "Broadcast, adaptive": pl.col("policy") == "adaptive",
            "Broadcast": fanout == "all",
            "Subsets, 1 home": fanout == "{ home = 1 }",
            "Subsets, 2 homes": fanout == "{ home = 2 }",
            "Full gossip": gossips & (pl.col("gossip.payload") == "full"),
            "Delta gossip": gossips,
            "One random node": ~gossips,
        }.items()
    ),
)
BASELINES = ["Oracle", "Local counts", "Random selection"]


def point(design, interval_ms=100, nodes=8):
    """The results of a design. The baselines were run at the default interval only."""
    return points.filter(series=design, interval_ms=interval_ms, nodes=nodes).row(0, named=True)


def p99(*arguments, **keywords):
    return point(*arguments, **keywords)["latency_ms_p99"]


def traffic(*arguments, **keywords):
    return point(*arguments, **keywords)["control_bytes_per_s"]


def p99_text(row):
    return f"{row['latency_ms_p99']:.1f} ± {row['latency_ms_p99_ci_high'] - row['latency_ms_p99']:.1f}"


# %% [markdown]
# ## Latency and control traffic
#
# There are 8 load balancers. Along each curve, from left to right, the heartbeat interval is 100,
# 50, 20, 10 and 5 ms. Bands are 95% confidence intervals. Horizontal lines are the baselines.

# %%
plotted = ["Broadcast", "Broadcast, adaptive", "One random node", "Delta gossip", "Subsets, 2 homes", "Subsets, 1 home"]
designs = points.filter(pl.col("series").is_in(plotted), nodes=8)
x = alt.X(
    "control_bytes_per_s:Q",
    title="control traffic of the fleet (bytes/s)",
    scale=charts.log_scale(designs["control_bytes_per_s"]),
    axis=alt.Axis(format="~s", values=[1e5, 3e5, 1e6, 3e6, 1e7]),
)
y = {"title": "p99 latency (ms)", "scale": alt.Scale(domain=[45, 80])}
baselines = alt.Chart(points.filter(pl.col("series").is_in(BASELINES), nodes=8)).encode(y=alt.Y("latency_ms_p99:Q", **y))
figure = alt.layer(
    baselines.mark_rule(color="#888"),
    baselines.mark_text(align="left", dx=6, color="#555").encode(x=alt.value(520), text="series:N"),
    charts.curves(designs, x, "latency_ms_p99", plotted, **y),
).properties(width=520, height=340)
figure

# %%
if is_sample:
    assert (points["success_rate"] == 1).all()
    # A stale view that all nodes share is worse than no view.
    assert min(p99("Broadcast"), p99("Delta gossip")) > p99("Random selection") + 4
    assert p99("One random node") < p99("Broadcast") - 15
    ages = [point(design)["view_age_ms_p50"] for design in ("One random node", "Broadcast")]
    assert 9 < ages[0] / ages[1] < 11
    # Broadcast beats local counts up to one service time, and the oracle is about 3 ms better.
    assert p99("Broadcast", 10) < p99("Local counts") < p99("Broadcast", 20)
    assert 2.5 < p99("Local counts") - p99("Oracle") < 3.5
    assert abs(p99("Subsets, 1 home") - p99("Oracle")) < 1
    assert p99("Broadcast, adaptive") < p99("Broadcast", 10) - 1
    # Local counts get worse with more nodes. Broadcast does not, but its traffic grows.
    assert p99("Local counts", nodes=128) > p99("Local counts") + 10
    assert abs(p99("Broadcast", 10, 128) - p99("Broadcast", 10)) < 1
    assert 0.8 < traffic("Delta gossip", 10, 128) / traffic("Broadcast", 10, 128) < 1
    packets = [point(design, 10, 128)["control_messages_per_s"] for design in ("Broadcast", "Delta gossip")]
    assert 25 < packets[0] / packets[1] < 28
    # Deltas save most when heartbeats are rare.
    assert traffic("Delta gossip") < 0.2 * traffic("Full gossip")
    assert 0.6 < traffic("Delta gossip", 10) / traffic("Full gossip", 10) < 0.7

    def design_row(design, interval_ms=100):
        row, is_baseline = point(design, interval_ms), design in BASELINES
        return {
            "Design": design,
            "Heartbeat interval": "n/a" if is_baseline else f"{interval_ms} ms",
            "Median view age (ms)": "n/a" if is_baseline else f"{row['view_age_ms_p50']:.0f}",
            "p99 (ms)": p99_text(row),
            "Control traffic (MB/s)": "n/a" if is_baseline else f"{row['control_bytes_per_s'] / 1e6:.2f}",
        }

    def nodes_row(nodes, design):
        is_baseline = design in BASELINES
        row = point(design, 100 if is_baseline else 10, nodes)
        return {
            "Design": design,
            "Nodes": str(nodes),
            "p99 (ms)": p99_text(row),
            "Control traffic (MB/s)": "n/a" if is_baseline else f"{row['control_bytes_per_s'] / 1e6:.1f}",
            "Packets per second": "n/a" if is_baseline else f"{round(row['control_messages_per_s'], -2):,.0f}",
        }

    listed = [*plotted[:4], "Full gossip", *plotted[4:]]
    rows = [design_row(design, interval_ms) for interval_ms in (100, 10) for design in listed]
    charts.update_table(PAGE, "designs", [*map(design_row, BASELINES), *rows])
    rows = [nodes_row(nodes, design) for design in ("Local counts", "Broadcast", "Delta gossip") for nodes in (8, 32, 128)]
    charts.update_table(PAGE, "nodes", rows)
    figure.save("../docs/figures/trade-offs.svg")

# %% [markdown]
# ## A load balancer crashes
#
# One of five load balancers is down for four seconds. Clients keep sending requests to it for the
# failover delay.

# %%
sweep, is_sample = charts.folder("failover", variable="LBSIM_FAILOVER")
crashes = charts.points(sweep).with_columns(delay_ms=charts.in_ms("nodes.failover_delay"))
crashes.select("delay_ms", "lost", "success_rate", "latency_ms_p99")

# %%
if is_sample:
    # The node gets a fifth of 4,800 req/s.
    lost_per_s = (crashes["lost"][-1] - crashes["lost"][0]) / (crashes["delay_ms"][-1] / 1000)
    assert abs(lost_per_s / 960 - 1) < 0.03
    assert crashes["latency_ms_p99"].max() - crashes["latency_ms_p99"].min() < 1.5
    rows = [
        {
            "Failover delay": f"{row['delay_ms']:,.0f} ms",
            "Lost requests": f"{row['lost']:,.0f}",
            "Error rate": f"{1 - row['success_rate']:.2%}",
            "p99 (ms)": p99_text(row),
        }
        for row in crashes.iter_rows(named=True)
    ]
    charts.update_table(PAGE, "failover", rows)
