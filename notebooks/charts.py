"""Figures and tables for the notebooks: one color per policy, plain axis titles, and labeled lines."""

import math
import re
import tomllib
from dataclasses import dataclass
from pathlib import Path

import altair as alt
import polars as pl
from IPython.display import Markdown

# The figures that lbsim draws have the same colors.
PALETTE = tomllib.loads(Path(__file__).with_name("colors.toml").read_text(encoding="utf-8"))
COLORS, SPARE_COLORS = PALETTE["named"], PALETTE["spare"]
# For marks that are not the subject of a figure.
GRAY = "#9A9A9A"
# For more lines than there are colors.
DASHES = [[1, 0], [6, 3], [2, 2], [9, 3, 2, 3]]

# Axis titles by column. `title_of` derives the others from the name of the column.
TITLES = {
    "balancers": "load balancers",
    "control_bytes_per_s": "control traffic (bytes/s)",
    "heartbeat_ms": "heartbeat interval (ms)",
    "herd_index": "requests to the most selected server",
    "nodes": "load balancers",
    "ns_per_request": "time per request (ns)",
    "time_s": "time (s)",
    "view_age_ms_p50": "median view age (ms)",
    "view_error_mean": "view error (requests)",
}
# The columns that hold a fraction, which an axis shows as a percentage.
FRACTIONS = re.compile(r"herd_index|(success|error|duplicate|failed)_rate$|(_share|utilization|hit_ratio)$")
# An axis is logarithmic if its largest value is more than this many times its smallest.
LOG_SPAN = 5
BOUND_LABEL = "lower bound"
# The width of a line, and that of the first of nested lines, in pixels.
LINE_WIDTH, NESTED_WIDTH = 2, 4.2
# A line with more samples than this has no dots.
MAX_DOTS = 50
# In a text, this sign follows a value whose runs are too short, as on lbsim's screen.
SHORT_SIGN, SHORT_LABEL = "~", "runs too short"
# The marks of a point and their shapes.
MARKS = {"over 1% errors": "M-1-1L1 1M1-1L-1 1", "still growing": "triangle-up", SHORT_LABEL: "circle"}
# The size of the label of a line, and its distance from the line, in pixels.
LABEL_HEIGHT, LETTER_WIDTH, LABEL_GAP = 14, 6.5, 15


@alt.theme.register("lbsim", enable=True)
def theme():
    text = {"labelFontSize": 11, "titleFontSize": 12, "titleFontWeight": "normal"}
    return alt.theme.ThemeConfig(
        config={
            # Labels are measured in the first font, and the next two have the same widths.
            "font": "Liberation Sans, Arial, Helvetica, sans-serif",
            "aria": False,
            "axis": text | {"gridColor": "#ececec", "domainColor": "#888", "tickColor": "#888"},
            "legend": text | {"symbolOpacity": 1},
            "title": {"fontSize": 13, "anchor": "start", "frame": "group", "fontWeight": 600},
            "view": {"stroke": None},
            "background": "white",
            # The padding leaves room for a reader who has only a wider font.
            "padding": {"left": 18, "right": 28, "top": 8, "bottom": 8},
        }
    )


# JupyterLab shows a stored SVG or interactive chart only after you have run or trusted the notebook.
alt.renderers.enable("png", ppi=108)
# A time series can exceed the default limit of 5,000 rows, which protects only interactive charts.
alt.data_transformers.disable_max_rows()


def title_of(column):
    """Returns the axis title for a column, such as "p99 latency (ms)" for `latency_ms_p99`."""
    if column in TITLES:
        return TITLES[column]
    if match := re.fullmatch(r"(.+)_ms_(\w+)", column):
        statistic = "median" if match[2] == "p50" else re.sub(r"^(p\d\d)(?=\d)", r"\1.", match[2])
        return f"{statistic} {match[1].replace('_', ' ')} (ms)"
    return column.replace("_per_s", " per second").replace("_", " ")


def color_scale(names):
    """Returns the scale that gives each policy or design its color, and other names gray."""
    names = list(dict.fromkeys(names))
    return alt.Scale(domain=names, range=[COLORS.get(name, GRAY) for name in names])


@dataclass
class Axis:
    """The range and the title of an axis. `ticks` are chosen automatically if they are None."""

    title: str
    low: float
    high: float
    is_log: bool = False
    is_fraction: bool = False
    ticks: list | None = None

    @classmethod
    def fit(cls, column, values, margin=0.05, **overrides):
        """Returns an axis for the `values` of a column, with `margin` of their range free at each end."""
        values = [value for value in values if value is not None]
        low, high = min(values), max(values)
        if low == high:
            low, high = low - (abs(low) or 1) / 10, high + (abs(high) or 1) / 10
        axis = cls(title_of(column), low, high, 0 < LOG_SPAN * low < high, bool(FRACTIONS.search(column)))
        axis.low, axis.high = axis.value_at(-margin), axis.value_at(1 + margin)
        return cls(**vars(axis) | overrides)

    def position_of(self, value):
        """Returns where `value` is, from 0 at the low end to 1 at the high end."""
        if self.is_log:
            return math.log(value / self.low) / math.log(self.high / self.low)
        return (value - self.low) / (self.high - self.low)

    def value_at(self, position):
        """The inverse of `position_of`."""
        if self.is_log:
            return self.low * (self.high / self.low) ** position
        return self.low + (self.high - self.low) * position

    def encode(self, channel, field, **options):
        """Returns the Altair encoding of `field` on this axis. `channel` is `alt.X` or `alt.Y`."""
        ticks = self.ticks
        if ticks is None and self.is_log:
            span = self.high / self.low
            steps = (1, 1.5, 2, 3, 5, 7) if span < 20 else (1, 2, 5) if span < 300 else (1,)
            ticks = [step * 10**power for power in range(-6, 13) for step in steps]
        number_format = "~%" if self.is_fraction else "~s" if self.high > 1e5 else ",~f"
        placement = {"tickCount": 6} if ticks is None else {"values": ticks}
        return channel(
            f"{field}:Q",
            title=self.title,
            scale=alt.Scale(type="log" if self.is_log else "linear", domain=[self.low, self.high], nice=False, zero=False),
            axis=alt.Axis(format=number_format, labelOverlap="greedy", labelFlush=False, **placement, **options),
        )


def line_styles(names):
    """Returns the color and the dash pattern of each line.

    The first line of a policy or a design has its color. The part of a name before a comma says which that is.
    """
    styles, unused, spares = {}, dict(COLORS), 0
    for name in names:
        if color := unused.pop(name.removesuffix(f" {SHORT_SIGN}").split(",")[0], None):
            styles[name] = color, DASHES[0]
        else:
            rounds, index = divmod(spares, len(SPARE_COLORS))
            styles[name], spares = (SPARE_COLORS[index], DASHES[rounds % len(DASHES)]), spares + 1
    return styles


def heights_between(points, left, right):
    """Returns the height of the curve through `points` at each pixel from `left` to `right` that it covers."""
    return [
        y0 + (y1 - y0) * (x - x0) / (x1 - x0)
        for (x0, y0), (x1, y1) in zip(points, points[1:])
        for x in range(math.ceil(max(left, x0)), math.ceil(min(right, x1)))
    ]


def place_labels(curves):
    """Returns where the label of each curve starts. `curves` has the points of each, by name. All positions are in pixels.

    A label follows the end of its curve. If another curve passes there, it is above the end instead.
    """
    starts = {}
    for name, points in curves.items():
        (x, y), length = points[-1], LETTER_WIDTH * len(name)
        crossings = [height for other in curves.values() for height in heights_between(other, x + LABEL_GAP, x + length)]
        if x > length and any(abs(height - y) < LABEL_HEIGHT / 2 for height in crossings):
            starts[name] = x - length, max([y, *heights_between(points, x - length, x)]) + LABEL_HEIGHT * 0.8
        else:
            starts[name] = x + LABEL_GAP, y
    names = sorted(starts, key=lambda name: starts[name][1])
    lefts, heights = ([starts[name][index] for name in names] for index in (0, 1))
    rights = [left + LETTER_WIDTH * len(name) for left, name in zip(lefts, names)]
    pairs = [(i, j) for j in range(len(names)) for i in range(j) if lefts[i] < rights[j] and lefts[j] < rights[i]]
    # Each round pushes overlapping pairs apart. A stack of n labels settles in about n² rounds.
    for _ in range(4 * len(names) ** 2):
        for below, above in pairs:
            overlap = max(0, LABEL_HEIGHT - (heights[above] - heights[below]))
            heights[below] = max(0, heights[below] - overlap / 2)
            heights[above] += overlap / 2
    return dict(zip(names, zip(lefts, heights)))


def find_marks(points, metric):
    """Returns an expression for the list of the `MARKS` of each point, as far as `points` has their columns of `points.csv`.

    Only a figure of the latency marks errors.
    """
    checks = {"error_rate": pl.col("error_rate") > 0.01, "success_rate": pl.col("success_rate") < 0.99}
    errors = [check for column, check in checks.items() if column in points.columns and metric.startswith("latency")]
    applies = [
        pl.any_horizontal(pl.lit(False), *errors),
        pl.col("verdict") == "backlogged" if "verdict" in points.columns else pl.lit(False),
        pl.col("too_short") if "too_short" in points.columns else pl.lit(False),
    ]
    return pl.concat_list(pl.when(condition).then(pl.lit(mark)) for mark, condition in zip(MARKS, applies)).list.drop_nulls()


def marked(text, point):
    """Returns the text for a value of a row of `points.csv`, with `SHORT_SIGN` if the runs are too short."""
    return f"{text} {SHORT_SIGN}" if point["too_short"] else text


def mark_column(data, column):
    """Applies `marked` to a column of texts."""
    return data.with_columns(pl.Series(column, [marked(row[column], row) for row in data.iter_rows(named=True)], pl.String))


def with_note(chart, *lines):
    """Returns a chart with lines of small text below it."""
    note = alt.Title(list(lines), orient="bottom", fontSize=11, fontWeight="normal", color="#444", offset=12, lineHeight=15)
    return alt.vconcat(chart, title=note)


def with_sign_explained(chart, points):
    """Explains `SHORT_SIGN` below a chart if one of its `points` has it."""
    return with_note(chart, f"{SHORT_SIGN} {SHORT_LABEL}") if points["too_short"].any() else chart


def lines(data, x, y, by="policy", *, panel=None, x_axis={}, y_axis={}, references={}, bound=None, shade=None, is_nested=False, title="", size=None):
    """Plots the column `y` against the column `x`, with one labeled line per value of the column `by`.

    If `data` has the columns `{y}_ci_low` and `{y}_ci_high`, a band spans them. Rows of `points.csv` get the `MARKS` that apply.

    panel:           A column of titles. Each gets a panel, and all panels have the same axes.
    x_axis, y_axis:  Fields of `Axis` that replace the automatic ones.
    references:      The heights of horizontal lines, by label.
    bound:           A column of lower bounds. A dotted line shows the lowest at each x in each panel.
    shade:           The start and the end of a period on the x-axis. The lines then have no dots.
    is_nested:       Whether each line is thinner than the one before, so that lines that coincide stay visible.
    size:            The width and the height of a panel, in pixels. Wide panels are stacked.
    """
    low, high = (f"{y}_ci_{end}" if f"{y}_ci_low" in data.columns else y for end in ("low", "high"))
    numbers = {name: pl.col(column).cast(pl.Float64) for name, column in dict(x=x, y=y, low=low, high=high).items()}
    numbers["bound"] = (pl.col(bound) if bound else pl.lit(None)).cast(pl.Float64)
    rows = data.select(name=by, panel=pl.col(panel) if panel else pl.lit(title), marks=find_marks(data, y), **numbers).drop_nulls(["x", "y"])
    if rows.is_empty():
        return Markdown(f"These results have no {title_of(y)}.")
    x_values = sorted(rows["x"].unique())
    is_grid = len(x_values) <= 10
    x_axis = Axis.fit(x, x_values, margin=0.02, **{"ticks": x_values if is_grid else None} | x_axis)
    y_axis = Axis.fit(y, [*rows["y"], *rows["bound"], *references.values()], **y_axis)
    width, height = size or ((230, 170) if panel else (520, 280))
    styles = line_styles([*rows["name"].unique(maintain_order=True), *references])
    colors = {BOUND_LABEL: "#777"} | {name: color for name, (color, _) in styles.items()}
    dashes = alt.Scale(domain=list(styles), range=[dash for _, dash in styles.values()])
    color = alt.Color("name:N", scale=alt.Scale(domain=list(colors), range=list(colors.values())), legend=None)
    shapes = {mark: shape for mark, shape in MARKS.items() if rows["marks"].list.contains(mark).any()}
    widths = [max(1, NESTED_WIDTH - index) if is_nested else LINE_WIDTH for index in range(len(styles))]
    widths, areas = (alt.Scale(type="ordinal", domain=list(styles), range=sizes) for sizes in (widths, [2 * (2 + width) ** 2 for width in widths]))
    horizontal, vertical = x_axis.encode(alt.X, "x"), y_axis.encode(alt.Y, "y")

    def draw_panel(part):
        base = alt.Chart(part.with_columns(pl.col("low", "high").clip(y_axis.low, y_axis.high))).encode(x=horizontal, color=color)
        layers = [
            base.mark_area(opacity=0.2).encode(y=y_axis.encode(alt.Y, "low"), y2="high:Q"),
            base.mark_line(clip=True).encode(
                y=vertical,
                strokeDash=alt.StrokeDash("name:N", scale=dashes, legend=None),
                strokeWidth=alt.StrokeWidth("name:N", scale=widths, legend=None),
            ),
        ]
        if shade:
            period = alt.Chart(pl.DataFrame({"x": [shade[0]], "end": [shade[1]]}))
            layers.insert(0, period.mark_rect(color=GRAY, opacity=0.18).encode(x=horizontal, x2="end:Q"))
        elif len(x_values) <= MAX_DOTS:
            layers.append(base.mark_circle(opacity=1, clip=True).encode(y=vertical, size=alt.Size("name:N", scale=areas, legend=None)))
        marks = part.filter(pl.col("marks").list.len() > 0).explode("marks")
        if len(marks):
            shape = alt.Shape("marks:N", title=None, scale=alt.Scale(domain=list(shapes), range=list(shapes.values())), legend=alt.Legend(orient="bottom"))
            layers.append(alt.Chart(marks).mark_point(size=170, opacity=1).encode(x=horizontal, y=vertical, color=color, shape=shape))
        if references:
            levels = pl.DataFrame({"name": list(references), "y": list(map(float, references.values()))})
            layers.insert(0, alt.Chart(levels).mark_rule(strokeDash=[3, 3]).encode(y=vertical, color=color))
        bounds = part.group_by("x").agg(y=pl.col("bound").min()).drop_nulls().sort("x").with_columns(name=pl.lit(BOUND_LABEL))
        if len(bounds):
            layers.insert(0, alt.Chart(bounds).mark_line(strokeWidth=1, strokeDash=[3, 3]).encode(x=horizontal, y=vertical, color=color))
        if by != panel:
            in_pixels = lambda x, y: (x_axis.position_of(x) * width, y_axis.position_of(y) * height)
            curves = {name: [in_pixels(x_values[-1], level)] for name, level in references.items()}
            for name, *point in [*bounds["name", "x", "y"].rows(), *part.sort("x", maintain_order=True)["name", "x", "y"].rows()]:
                curves.setdefault(name, []).append(in_pixels(*point))
            labels = pl.DataFrame(
                {"name": name, "x": x_axis.value_at(left / width), "y": y_axis.value_at(bottom / height)}
                for name, (left, bottom) in place_labels(curves).items()
            )
            layers.append(alt.Chart(labels).mark_text(align="left", fontSize=12).encode(x=horizontal, y=vertical, text="name:N", color=color))
        return alt.layer(*layers).properties(width=width, height=height, title=part["panel"][0])

    panels = [draw_panel(part) for part in rows.partition_by("panel", maintain_order=True)]
    return alt.concat(*panels, columns=1 if width > 300 else 2) if panel else panels[0]


def with_interval(row, metric):
    """Formats a metric of a point with its confidence interval, such as "48.2 ± 0.4". One replication gives no interval."""
    mean, high = row[metric], row[f"{metric}_ci_high"]
    return marked(f"{mean:.1f}" if high is None else f"{mean:.1f} ± {high - mean:.1f}", row)


def table(rows):
    """Returns a Markdown table for a data frame, or for a list of dictionaries from heading to value.

    A column is aligned right if its last cell starts with a number or is missing. If a cell is `marked`, a line below the table explains the sign.
    """
    rows = rows.to_dicts() if isinstance(rows, pl.DataFrame) else rows
    if not rows:
        return Markdown("These results have no rows for this table.")
    cells = [["n/a" if value is None else str(value) for value in row.values()] for row in rows]
    alignment = ["--:" if re.match(r"[-+]?\d|n/a", text) else "---" for text in cells[-1]]
    legend = f"\n`{SHORT_SIGN}` {SHORT_LABEL}\n" if any(SHORT_SIGN in text for line in cells for text in line) else ""
    return Markdown("".join(f"| {' | '.join(line)} |\n" for line in [rows[0].keys(), alignment, *cells]) + legend)
