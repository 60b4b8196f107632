"""Figures and tables for the notebooks: one color per policy, plain axis titles, and labeled lines and bars."""

import math
import re
import tomllib
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

import altair as alt
import polars as pl
from IPython.display import Markdown

# The figures that lbsim draws have the same colors.
PALETTE = tomllib.loads(Path(__file__).with_name("colors.toml").read_text(encoding="utf-8"))
COLORS = PALETTE["named"]
SPARE_COLORS = PALETTE["spare"]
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
    "interval_ratio": "heartbeat interval / mean service time",
    "nodes": "load balancers",
    "peak_balancer_cores": "cores of the busiest load balancer",
    "time_s": "time (s)",
    "us_per_request": "time per request (µs)",
    "view_age_ms_p50": "median view age (ms)",
    "view_error_mean": "view error (requests)",
}
# The columns that hold a fraction, which an axis shows as a percentage.
FRACTIONS = re.compile(r"herd_index|(success|error|duplicate|failed)_rate$|(_share|utilization|hit_ratio)$")
# An axis is logarithmic if its largest value is more than this many times its smallest.
LOG_SPAN = 5
# The width and the height of a figure with one panel, and of one of several panels, in pixels.
FIGURE_SIZE = (520, 260)
PANEL_SIZE = (230, 170)
# Two panels that are wider than this do not fit side by side, in pixels.
MAX_PANEL_WIDTH = 300
# The height of a bar or a box with its margin, in pixels.
ROW_HEIGHT = 22
# An x-axis with at most this many values has a tick at each.
MAX_TICKS = 10
# The width of a line, and that of the first of nested lines, in pixels.
LINE_WIDTH = 2
NESTED_WIDTH = 4.2
# A line with more samples than this has no dots.
MAX_DOTS = 50
# In a text, this sign follows a value whose runs are too short, as on lbsim's screen.
SHORT_SIGN = "~"
SHORT_LABEL = "not settled"
# This sign precedes a value that is censored.
CENSORED_SIGN = ">"
SIGNS = {CENSORED_SIGN: "the true value may be higher", SHORT_SIGN: SHORT_LABEL}
# The marks of a point and their shapes.
MARKS = {"over 1% errors": "M-1-1L1 1M1-1L-1 1", "may grow": "triangle-up", SHORT_LABEL: "circle"}
# The size of the label of a line, and its distance from the line, in pixels.
LABEL_HEIGHT = 14
LETTER_WIDTH = 6.5
LABEL_GAP = 15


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

    def encode(self, channel, column, **options):
        """Returns the Altair encoding of `column` on this axis. `channel` is `alt.X` or `alt.Y`."""
        ticks = self.ticks
        if ticks is None and self.is_log:
            span = self.high / self.low
            steps = (1, 1.5, 2, 3, 5, 7) if span < 20 else (1, 2, 5) if span < 300 else (1,)
            ticks = [step * 10**power for power in range(-6, 13) for step in steps]
        number_format = "~%" if self.is_fraction else "~s" if self.high > 1e5 else ",~f"
        placement = {"tickCount": 6} if ticks is None else {"values": ticks}
        return channel(
            f"{column}:Q",
            title=self.title,
            scale=alt.Scale(
                type="log" if self.is_log else "linear", domain=[self.low, self.high], nice=False, zero=False
            ),
            axis=alt.Axis(format=number_format, labelOverlap="greedy", labelFlush=False, **placement, **options),
        )


def line_styles(names):
    """Returns the color and the dash pattern of each line.

    The first line of a policy or a design has its color. The part of a name before a comma says which that is.
    """
    styles = {}
    unused_colors = dict(COLORS)
    spares_used = 0
    for name in names:
        policy = name.removesuffix(f" {SHORT_SIGN}").split(",")[0]
        if policy in unused_colors:
            styles[name] = unused_colors.pop(policy), DASHES[0]
        else:
            rounds, index = divmod(spares_used, len(SPARE_COLORS))
            styles[name] = SPARE_COLORS[index], DASHES[rounds % len(DASHES)]
            spares_used += 1
    return styles


def heights_between(points, left, right):
    """Returns the height of the curve through `points` at each pixel from `left` to `right` that it covers."""
    return [
        y0 + (y1 - y0) * (x - x0) / (x1 - x0)
        for (x0, y0), (x1, y1) in zip(points, points[1:])
        for x in range(math.ceil(max(left, x0)), math.ceil(min(right, x1)))
    ]


@dataclass
class Label:
    """The name of a curve, and the position at which that text starts, in pixels."""

    name: str
    left: float
    height: float

    @property
    def right(self):
        return self.left + LETTER_WIDTH * len(self.name)


def place_label(name, curves):
    """Returns the label of one of the `curves`, which has the points of each curve by name, in pixels.

    The label follows the end of its curve. If another curve passes there, the label is above the end instead.
    """
    x, y = curves[name][-1]
    length = LETTER_WIDTH * len(name)
    crossings = [height for other in curves.values() for height in heights_between(other, x + LABEL_GAP, x + length)]
    is_crossed = any(abs(height - y) < LABEL_HEIGHT / 2 for height in crossings)

    if is_crossed and x > length:
        top = max([y, *heights_between(curves[name], x - length, x)])
        return Label(name, x - length, top + LABEL_HEIGHT * 0.8)
    return Label(name, x + LABEL_GAP, y)


def place_labels(curves):
    """Returns a label for each of the `curves`, from the lowest to the highest. No two labels overlap."""
    labels = sorted((place_label(name, curves) for name in curves), key=lambda label: label.height)
    stacked_pairs = [
        (below, above)
        for index, above in enumerate(labels)
        for below in labels[:index]
        if below.left < above.right and above.left < below.right
    ]

    # Each round pushes overlapping pairs apart. A stack of n labels settles in about n² rounds.
    for _ in range(4 * len(labels) ** 2):
        for below, above in stacked_pairs:
            overlap = max(0, LABEL_HEIGHT - (above.height - below.height))
            below.height = max(0, below.height - overlap / 2)
            above.height += overlap / 2
    return labels


def find_marks(points, metric):
    """Returns an expression for the list of the `MARKS` of each point.

    A mark needs its column of `points.csv` in `points`. Only a figure of the latency marks errors.
    """
    checks = {"error_rate": pl.col("error_rate") > 0.01, "success_rate": pl.col("success_rate") < 0.99}
    errors = [check for column, check in checks.items() if column in points.columns and metric.startswith("latency")]
    applies = [
        pl.any_horizontal(pl.lit(False), *errors),
        pl.col("verdict") == "backlogged" if "verdict" in points.columns else pl.lit(False),
        pl.col("too_short") if "too_short" in points.columns else pl.lit(False),
    ]
    return pl.concat_list(
        pl.when(condition).then(pl.lit(mark)) for mark, condition in zip(MARKS, applies)
    ).list.drop_nulls()


def marked(text, point):
    """Returns the text for a value of a row of `points.csv`, with `SHORT_SIGN` if the runs are too short."""
    return f"{text} {SHORT_SIGN}" if point["too_short"] else text


def mark_column(data, column):
    """Applies `marked` to a column of texts."""
    return data.with_columns(
        pl.Series(column, [marked(row[column], row) for row in data.iter_rows(named=True)], pl.String)
    )


def with_note(chart, *lines):
    """Returns a chart with lines of small text below it."""
    note = alt.Title(
        list(lines), orient="bottom", fontSize=11, fontWeight="normal", color="#444", offset=12, lineHeight=15
    )
    return alt.vconcat(chart, title=note)


def with_signs_explained(chart, texts):
    """Explains below a chart each of the `SIGNS` that occurs in its `texts`."""
    notes = [f"{sign} {meaning}" for sign, meaning in SIGNS.items() if any(sign in text for text in texts)]
    return with_note(chart, *notes) if notes else chart


def select_rows(data, x, y, by, panel):
    """Returns the rows that a `Plot` draws, with the columns `name`, `panel`, `marks`, `x`, `y`, `low` and `high`.

    `x`, `y` and `by` are columns of `data`, and `panel` is an expression.
    Without a confidence interval, `low` and `high` equal `y`.
    """
    has_interval = f"{y}_ci_low" in data.columns
    columns = {
        "x": x,
        "y": y,
        "low": f"{y}_ci_low" if has_interval else y,
        "high": f"{y}_ci_high" if has_interval else y,
    }
    numbers = {name: pl.col(column).cast(pl.Float64) for name, column in columns.items()}
    return data.select(name=by, panel=panel, marks=find_marks(data, y), **numbers).drop_nulls(["x", "y"])


@dataclass
class Plot:
    """What the panels of a figure share. Each `draw` method returns layers of one panel, whose rows are `part`.

    `rows` has the result of `select_rows` for all panels. The other fields are described in `lines`.
    """

    x_axis: Axis
    y_axis: Axis
    width: int
    height: int
    rows: pl.DataFrame
    references: dict = field(default_factory=dict)
    is_nested: bool = False

    @cached_property
    def styles(self):
        return line_styles([*self.rows["name"].unique(maintain_order=True), *self.references])

    @cached_property
    def colors(self):
        return [color for color, _ in self.styles.values()]

    @cached_property
    def line_widths(self):
        return [max(1, NESTED_WIDTH - index) if self.is_nested else LINE_WIDTH for index in range(len(self.styles))]

    def encode_by_name(self, channel, values):
        """Returns the encoding that gives each name in `styles` the corresponding one of `values`."""
        return channel("name:N", scale=alt.Scale(type="ordinal", domain=list(self.styles), range=values), legend=None)

    def start_layer(self, part):
        """Returns a chart that has the position and the color of each row, but no mark yet."""
        color = self.encode_by_name(alt.Color, self.colors)
        return alt.Chart(part).encode(x=self.x_axis.encode(alt.X, "x"), y=self.y_axis.encode(alt.Y, "y"), color=color)

    def draw_period(self, start, end):
        period = alt.Chart(pl.DataFrame({"x": [start], "end": [end]}))
        return period.mark_rect(color=GRAY, opacity=0.18).encode(x=self.x_axis.encode(alt.X, "x"), x2="end:Q")

    def draw_references(self):
        if not self.references:
            return []
        levels = pl.DataFrame({"name": list(self.references), "y": list(map(float, self.references.values()))})
        return [self.start_layer(levels).mark_rule(strokeDash=[3, 3]).encode(x=alt.value(0), x2=alt.value(self.width))]

    def draw_bands(self, part):
        visible = part.with_columns(pl.col("low", "high").clip(self.y_axis.low, self.y_axis.high))
        return self.start_layer(visible).mark_area(opacity=0.2).encode(y=self.y_axis.encode(alt.Y, "low"), y2="high:Q")

    def draw_lines(self, part):
        dashes = self.encode_by_name(alt.StrokeDash, [dash for _, dash in self.styles.values()])
        widths = self.encode_by_name(alt.StrokeWidth, self.line_widths)
        return self.start_layer(part).mark_line(clip=True).encode(strokeDash=dashes, strokeWidth=widths)

    def draw_dots(self, part):
        areas = self.encode_by_name(alt.Size, [2 * (2 + width) ** 2 for width in self.line_widths])
        return self.start_layer(part).mark_circle(opacity=1, clip=True).encode(size=areas)

    def draw_scatter(self, part, has_legend):
        """Draws a symbol per row, whose color and shape show its name."""
        legend = alt.Legend(title=None) if has_legend else None
        color = alt.Color("name:N", scale=alt.Scale(domain=list(self.styles), range=self.colors), legend=legend)
        shape = alt.Shape("name:N", scale=alt.Scale(domain=list(self.styles)), legend=legend)
        return self.start_layer(part).mark_point(filled=True, size=60, opacity=0.85).encode(color=color, shape=shape)

    def draw_marks(self, part):
        """Draws the `MARKS` of the rows, and a legend of those that occur in any panel."""
        marks = part.filter(pl.col("marks").list.len() > 0).explode("marks")
        if marks.is_empty():
            return []
        shapes = {mark: shape for mark, shape in MARKS.items() if self.rows["marks"].list.contains(mark).any()}
        scale = alt.Scale(domain=list(shapes), range=list(shapes.values()))
        shape = alt.Shape("marks:N", title=None, scale=scale, legend=alt.Legend(orient="bottom"))
        return [self.start_layer(marks).mark_point(size=170, opacity=1).encode(shape=shape)]

    def to_pixels(self, x, y):
        return self.x_axis.position_of(x) * self.width, self.y_axis.position_of(y) * self.height

    def draw_labels(self, part):
        """Writes the name of each line and each reference at its end."""
        curves = {name: [self.to_pixels(self.rows["x"].max(), level)] for name, level in self.references.items()}
        for name, x, y in part.sort("x", maintain_order=True).select("name", "x", "y").rows():
            curves.setdefault(name, []).append(self.to_pixels(x, y))

        labels = pl.DataFrame(
            {
                "name": label.name,
                "x": self.x_axis.value_at(label.left / self.width),
                "y": self.y_axis.value_at(label.height / self.height),
            }
            for label in place_labels(curves)
        )
        return self.start_layer(labels).mark_text(align="left", fontSize=12).encode(text="name:N")

    def draw_line_panel(self, part, shade, has_labels):
        """Returns a whole panel of `lines`. Its layers are listed from back to front."""
        layers = [self.draw_period(*shade)] if shade else []
        layers += [*self.draw_references(), self.draw_bands(part), self.draw_lines(part)]
        if not shade and self.rows["x"].n_unique() <= MAX_DOTS:
            layers.append(self.draw_dots(part))
        layers += self.draw_marks(part)
        if has_labels:
            layers.append(self.draw_labels(part))

        return alt.layer(*layers).properties(width=self.width, height=self.height, title=part["panel"][0])


def lines(
    data,
    x,
    y,
    by="policy",
    *,
    panel=None,
    x_axis={},
    y_axis={},
    references={},
    shade=None,
    is_nested=False,
    title="",
    size=None,
):
    """Plots the column `y` against the column `x`, with one labeled line per value of the column `by`.

    If `data` has the columns `{y}_ci_low` and `{y}_ci_high`, a band spans them.
    Rows of `points.csv` get the `MARKS` that apply.

    panel:           A column of titles. Each gets a panel, and all panels have the same axes.
    x_axis, y_axis:  Fields of `Axis` that replace the automatic ones.
    references:      The heights of horizontal lines, by label.
    shade:           The start and the end of a period on the x-axis. The lines then have no dots.
    is_nested:       Whether each line is thinner than the one before, so that lines that coincide stay visible.
    title:           The title of a figure without `panel`.
    size:            The width and the height of a panel, in pixels. Wide panels are stacked.
    """
    rows = select_rows(data, x, y, by, pl.col(panel) if panel else pl.lit(title))
    if rows.is_empty():
        return Markdown(f"These results have no {title_of(y)} to plot.")

    x_values = sorted(rows["x"].unique())
    x_ticks = x_values if len(x_values) <= MAX_TICKS else None
    width, height = size or (PANEL_SIZE if panel else FIGURE_SIZE)
    plot = Plot(
        x_axis=Axis.fit(x, x_values, margin=0.02, **{"ticks": x_ticks} | x_axis),
        y_axis=Axis.fit(y, [*rows["y"], *references.values()], **y_axis),
        width=width,
        height=height,
        rows=rows,
        references=references,
        is_nested=is_nested,
    )

    # If each panel has only one line, its title already names that line.
    has_labels = by != panel
    parts = rows.partition_by("panel", maintain_order=True)
    panels = [plot.draw_line_panel(part, shade, has_labels) for part in parts]
    if not panel:
        return panels[0]
    return alt.concat(*panels, columns=1 if width > MAX_PANEL_WIDTH else 2)


def scatter(data, x, y, by, *, panel):
    """Plots the column `y` against the column `x`, with one dot per row.

    Each value of the column `by` gets a color and a shape, and each value of the column `panel` gets a panel.
    Rows of `points.csv` get the `MARKS` that apply.
    """
    rows = select_rows(data, x, y, by, pl.col(panel))
    if rows.is_empty():
        return Markdown(f"These results have no {title_of(y)} to plot.")

    plot = Plot(Axis.fit(x, rows["x"]), Axis.fit(y, rows["y"]), *PANEL_SIZE, rows)
    parts = rows.partition_by("panel", maintain_order=True)
    panels = []
    for part in parts:
        layers = alt.layer(plot.draw_scatter(part, has_legend=part is parts[-1]), *plot.draw_marks(part))
        layers = layers.resolve_scale(color="independent", shape="independent")
        panels.append(layers.properties(width=plot.width, height=plot.height, title=part["panel"][0]))
    return alt.concat(*panels)


def format_value(point, column, template):
    """Formats a value of a row of `points.csv`, with the `SIGNS` that apply.

    A positive value that `template` would round to zero reads like "< 0.01%".
    """
    text = template.format(point[column])
    if point.get(f"{column}_censored"):
        text = f"{CENSORED_SIGN} {text}"
    elif point[column] > 0 and text == template.format(0):
        text = "< " + "1".join(text.rsplit("0", 1))
    return marked(text, point) if "too_short" in point else text


def encode_names():
    """Returns the encoding of a y-axis with one row per value of the column `name`, in the order of the data."""
    axis = alt.Axis(ticks=False, domain=False, labelPadding=6, labelLimit=200)
    return alt.Y("name:N", sort=None, title=None, axis=axis)


def bars(data, value, by="policy", *, panel=None, template="{:.2%}", title="", width=230):
    """Plots the column `value`, with one bar per value of the column `by`.

    Each value of the column `panel` gets a panel, whose title ends in that value. All panels have the same scale.
    `template` formats the number beside each bar, and `width` is that of a panel, in pixels.
    """
    data = data.drop_nulls(value)
    if data.is_empty():
        return Markdown(f"These results have no {title_of(value)} to plot.")

    texts = pl.Series([format_value(point, value, template) for point in data.iter_rows(named=True)])
    heading = pl.format("{}: {}", pl.lit(title), panel) if panel else pl.lit(title)
    rows = data.select(name=by, value=value, text=texts, panel=heading)
    # The longest bar leaves room for its number.
    end = (rows["value"].max() or 1) * width / (width - LETTER_WIDTH * texts.str.len_chars().max())
    horizontal = alt.X("value:Q", axis=None, scale=alt.Scale(domain=[0, end], nice=False))
    color = alt.Color("name:N", scale=color_scale(rows["name"]), legend=None)

    panels = []
    for part in rows.partition_by("panel", maintain_order=True):
        base = alt.Chart(part).encode(x=horizontal, y=encode_names())
        layers = base.mark_bar().encode(color=color) + base.mark_text(align="left", dx=4).encode(text="text:N")
        panels.append(layers.properties(width=width, height=ROW_HEIGHT * len(part), title=part["panel"][0]))
    return with_signs_explained(alt.hconcat(*panels), texts)


def dots(data, value, *, panel, template):
    """Plots the column `value` on a logarithmic axis, with one dot per policy.

    Use it instead of `bars` if the longest bar would make the others invisible.
    Each value of the column `panel` gets a panel, and all panels have the same axis.
    `template` formats the number beside each dot.
    """
    data = data.filter(pl.col(value) > 0)
    if data.is_empty():
        return Markdown(f"These results have no {title_of(value)} to plot.")

    texts = pl.Series([format_value(point, value, template) for point in data.iter_rows(named=True)])
    rows = data.select(name="policy", value=value, text=texts, panel=panel)
    axis = Axis.fit(value, rows["value"], is_log=True, title=f"{title_of(value)}, logarithmic")
    # The last dot leaves room for its number.
    width = MAX_PANEL_WIDTH
    axis.high = axis.value_at(width / (width - LETTER_WIDTH * texts.str.len_chars().max()))
    color = alt.Color("name:N", scale=color_scale(rows["name"]), legend=None)

    panels = []
    for part in rows.partition_by("panel", maintain_order=True):
        base = alt.Chart(part).encode(x=axis.encode(alt.X, "value"), y=encode_names())
        circles = base.mark_circle(size=90, opacity=1).encode(color=color)
        layers = circles + base.mark_text(align="left", dx=9).encode(text="text:N")
        panels.append(layers.properties(width=width, height=ROW_HEIGHT * len(part), title=part["panel"][0]))
    return with_signs_explained(alt.hconcat(*panels), texts)


def boxes(data, value, by, axis):
    """Plots the distribution of the column `value` on an `Axis`, with one row per value of the column `by`.

    A bar spans the middle half of the values, with a mark at the median.
    A line spans all of them, as far as the axis reaches.
    """
    values = pl.col(value).clip(axis.low, axis.high)
    quantiles = {"low": 0, "q1": 0.25, "median": 0.5, "q3": 0.75, "high": 1}
    rows = data.group_by(name=by, maintain_order=True).agg(
        **{name: values.quantile(q, "linear") for name, q in quantiles.items()}
    )

    base = alt.Chart(rows).encode(y=encode_names())
    color = alt.Color("name:N", scale=color_scale(rows["name"]), legend=None)
    chart = alt.layer(
        base.mark_rule().encode(x=axis.encode(alt.X, "low"), x2="high:Q", color=color),
        base.mark_bar(size=11).encode(x=axis.encode(alt.X, "q1"), x2="q3:Q", color=color),
        base.mark_tick(color="black", size=16, thickness=1.5, opacity=1).encode(x=axis.encode(alt.X, "median")),
    ).properties(width=FIGURE_SIZE[0], height=ROW_HEIGHT * len(rows))
    return with_note(chart, f"{data['too_short'].sum()} of the {len(data):,} runs have not settled.")


def beside(*figures):
    """Returns the figures in a row, each with its own colors. A figure without data is left out."""
    drawn = [figure for figure in figures if not isinstance(figure, Markdown)]
    if not drawn:
        return figures[0]
    return alt.hconcat(*drawn).resolve_scale(
        color="independent", size="independent", strokeDash="independent", strokeWidth="independent"
    )


def with_interval(row, metric):
    """Formats a metric of a point with its confidence interval, such as "48.2 ± 0.4".

    One replication gives no interval.
    """
    mean, high = row[metric], row[f"{metric}_ci_high"]
    return marked(f"{mean:.1f}" if high is None else f"{mean:.1f} ± {high - mean:.1f}", row)


def table(rows):
    """Returns a Markdown table for a data frame, or for a list of dictionaries from heading to value.

    A column is aligned right if its last cell starts with a number or is missing.
    If a cell is `marked`, a line below the table explains the sign.
    """
    rows = rows.to_dicts() if isinstance(rows, pl.DataFrame) else rows
    if not rows:
        return Markdown("These results have no rows for this table.")
    cells = [["n/a" if value is None else str(value) for value in row.values()] for row in rows]
    alignment = ["--:" if re.match(r"([<>] )?[-+]?\d|n/a", text) else "---" for text in cells[-1]]
    legend = f"\n`{SHORT_SIGN}` {SHORT_LABEL}\n" if any(SHORT_SIGN in text for line in cells for text in line) else ""
    return Markdown("".join(f"| {' | '.join(line)} |\n" for line in [rows[0].keys(), alignment, *cells]) + legend)
