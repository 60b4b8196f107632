# ---
# jupyter:
#   kernelspec:
#     name: python3
#     display_name: Python 3
#     language: python
# ---

# %% [markdown]
# # Which zone routing rule copes best with a zone outage?
#
# `lbsim sweep zones` simulates 24 servers in the zones a, b and c. Half of the requests enter in zone a.
# Zone c fails at peak traffic. [The guide to zones](../docs/guides/zones.md) describes the rules.
#
# Assertions check the conclusions.

# %%
import altair as alt
import polars as pl

import charts

sweep, is_sample = charts.folder("zones")
points = pl.read_csv(sweep / "points.csv", infer_schema_length=None).with_columns(
    rule=pl.when(pl.col("zones").str.contains("shares")).then(pl.lit("shares")).otherwise(pl.col("zones")),
    lost=1 - pl.col("success_rate"),
)


def bars(metric, title, color):
    """Plots one labeled bar per rule."""
    room_for_text = alt.Scale(domain=[0, 1.2 * points[metric].max()])
    place = alt.Chart(points).encode(
        x=alt.X(f"{metric}:Q", title=None, axis=None, scale=room_for_text),
        y=alt.Y("rule:N", sort=None, title=None, axis=alt.Axis(ticks=False, domain=False)),
    )
    text = place.mark_text(align="left", dx=4).encode(text=alt.Text(f"{metric}:Q", format=".1%"))
    return (place.mark_bar(color=color) + text).properties(width=230, height=170, title=title)


figure = bars("lost", "error rate", "#e45756") | bars("cross_zone_share", "requests that cross zones", "#4c78a8")
figure

# %% [markdown]
# * **Rules that consider only health have the most errors.** `own` and `failover` keep every request in
#   the zone where it enters. The servers there are overloaded, but still healthy.
# * **`proportional` has about the same error rate as `all`**, with a third of the cross-zone traffic.

# %%
if is_sample:
    at = {rule: (lost, crosses) for rule, lost, crosses in points.select("rule", "lost", "cross_zone_share").iter_rows()}
    assert min(at["own"][0], at["failover"][0]) > 2 * max(lost for rule, (lost, _) in at.items() if rule not in ("own", "failover"))
    assert abs(at["proportional"][0] - at["all"][0]) < 2e-3
    assert at["proportional"][1] < 0.35 * at["all"][1]
    figure.save("../docs/figures/zones.svg")
