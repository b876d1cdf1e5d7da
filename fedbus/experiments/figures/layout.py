"""Give the figures of experiments their look for print: size, fonts, colours, legend and notes.

A figure has the width of one or two columns of a paper, so that its text keeps its 8 points. Each method has its own
colour, line style and marker, so that it can also be recognised in grey.
"""

from __future__ import annotations

import contextlib
import io
import math
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import matplotlib.style
import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.lines import Line2D

from fedbus.data.matplotlib_text import drawable, without_glyph_warnings
from fedbus.data.wording import first_of, short
from fedbus.experiments.figures.plotted import Method, PlotError

Style = dict[str, Any]
COLOURS = ("#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#332288", "#56b4e9", "#882255")
"""Colours that colour-blind readers can tell apart, from the palettes of Okabe and Ito and of Paul Tol."""
_LINES = ("-", (0, (4, 1.5)), (0, (1, 1)), (0, (5, 1.5, 1, 1.5)))
"""Solid, dashed, dotted and dash-dotted lines, in matplotlib's notation."""
_MARKERS = "os^DvP<*"
MAX_CURVES = len(COLOURS)
MAX_BASELINES = len(_LINES)
_ONE_COLUMN_INCHES = 3.3
_TWO_COLUMNS_INCHES = 6.9
_CHARACTERS_PER_INCH = 15
_LINE_INCHES = 0.135
"""The height of a line of text."""
FORMAT_METADATA: dict[str, dict[str, None]] = {"pdf": {"CreationDate": None}, "svg": {"Date": None}, "png": {}}
"""The formats, with the metadata that would differ each time."""
_STYLE = {
    **dict.fromkeys(("font.size", "axes.titlesize", "figure.labelsize"), 8),
    **dict.fromkeys(("axes.spines.top", "axes.spines.right", "legend.frameon", "axes.formatter.useoffset"), False),
    "axes.grid": True,
    "axes.axisbelow": True,
    "grid.color": "0.92",
    "lines.linewidth": 1.2,
    "lines.markersize": 4,
    # Type 42 embeds the fonts as TrueType.
    "pdf.fonttype": 42,
    "savefig.dpi": 300,
    # Without a fixed salt, the ids in an SVG would differ each time.
    "svg.hashsalt": "fedbus",
}


@contextlib.contextmanager
def print_style() -> Iterator[None]:
    """Use the style for print within the block, whatever the user's settings of matplotlib are."""
    with matplotlib.style.context(["default", _STYLE]), without_glyph_warnings():
        yield


class PrintFigure(Figure):
    """A figure that embeds its fonts as TrueType, whatever the settings of matplotlib are when it is saved."""

    def savefig(self, *arguments: Any, **options: Any) -> None:
        """Save the figure, like ``Figure.savefig``."""
        with print_style():
            super().savefig(*arguments, **options)

    def _repr_svg_(self) -> str:
        """Return the SVG with which a notebook displays the figure."""
        return as_bytes(self, "svg").decode()


def as_bytes(figure: Figure, format_: str) -> bytes:
    """Return the figure as a file. The same runs give the same bytes."""
    stream = io.BytesIO()
    figure.savefig(stream, format=format_, metadata=FORMAT_METADATA[format_])
    return stream.getvalue()


def check_count(names: Sequence[str], most: int, things: str) -> None:
    """Raise PlotError if a figure would have too many of these things, such as "curves"."""
    if len(names) > most:
        raise PlotError(
            f"the figure would have {len(names)} {things}, and the limit is {most}",
            hint=f"choose some with --only NAME: {first_of(names, 12, '; ')}",
        )


def styles_of(methods: Sequence[Method]) -> dict[str, Style]:
    """Return each method's style by name. Central baselines are black without markers."""
    federated = list(dict.fromkeys(method.name for method in methods if not method.is_central))
    central = list(dict.fromkeys(method.name for method in methods if method.is_central))
    check_count(federated, MAX_CURVES, "curves")
    check_count(central, MAX_BASELINES, "baselines")
    styles: dict[str, Style] = {}
    for index, name in enumerate(federated):
        styles[name] = {"color": COLOURS[index], "linestyle": _LINES[index % len(_LINES)], "marker": _MARKERS[index]}
    for index, name in enumerate(central):
        styles[name] = {"color": "k", "linestyle": _LINES[index], "linewidth": 0.8}
    return styles


def spread_note(methods: Sequence[Method], repeats: str, means: str, spreads: str) -> str:
    """Return a note such as "Lines: mean of 5 seeds. Bands: ± one standard deviation.".

    In this example, ``repeats`` is "seeds", ``means`` is "Lines", and ``spreads`` is "Bands".
    """
    counts = sorted({len(method.runs) for method in methods})
    if counts == [1]:
        return f"One {repeats.removesuffix('s')}."
    count = f"{counts[0]} to {counts[-1]}" if len(counts) > 1 else counts[0]
    return f"{means}: mean of {count} {repeats}. {spreads}: ±\N{NO-BREAK SPACE}one standard deviation."


def empty_figure(
    titles: Sequence[str],
    labels: tuple[str, str],
    styles: Mapping[str, Style],
    notes: Sequence[str],
    *,
    height: float,
    across: int = 1,
) -> tuple[Figure, list[Axes]]:
    """Return a figure with the legend above its panels and the notes below them, and the panels in order.

    Args:
        labels: those of the horizontal and of the vertical axis.
        height: inches of a panel.
        across: if it is 2 or 3, the panels are in that many columns, and fill one column after the other.
    """
    count = len(titles)
    is_by_column = across in (2, 3) and count % across == 0
    columns = across if is_by_column else _columns_for(count)
    rows = math.ceil(count / columns)
    width = _TWO_COLUMNS_INCHES if columns > 1 else _ONE_COLUMN_INCHES

    # The figure grows by the lines of its texts, so that the panels keep their height.
    legend = _legend(list(styles), width)
    margin_inches = 0.5
    title_inches = (width - margin_inches) / columns
    shown = [_wrapped(title, title_inches) for title in titles]
    title_lines = rows * max(len(title.splitlines()) for title in shown)
    note = textwrap.fill(" ".join(notes), int(width * _CHARACTERS_PER_INCH))
    # The note's first line, the ticks, the label of the axis, and padding.
    fixed_lines = 4
    lines = legend.lines + title_lines + note.count("\n") + fixed_lines
    figure = PrintFigure(figsize=(width, rows * height + lines * _LINE_INCHES), layout="constrained")

    cells = figure.subplots(rows, columns, sharey=True, squeeze=False)
    grid: list[Axes] = list((cells.T if is_by_column else cells).flat)
    for axes in grid[count:]:
        axes.remove()
    for axes, title in zip(grid, shown, strict=False):
        axes.set_title(title)

    x_label, y_label = labels
    for axes in cells[:, 0]:
        axes.set_ylabel(_wrapped(y_label, height))
    lowest_panels = cells[-1] if is_by_column else grid[count - columns : count]
    for axes in lowest_panels:
        axes.set_xlabel(x_label)
    if styles:
        handles = [Line2D([], [], **style) for style in styles.values()]
        figure.legend(
            handles, legend.names, loc="outside upper center", ncols=legend.columns, handlelength=3, columnspacing=1
        )
    # The layout leaves room for supxlabel, but not for a free text.
    figure.supxlabel(note, x=0.01, ha="left", color="0.25")
    return figure, grid[:count]


def _columns_for(panels: int) -> int:
    """Return up to three columns. Four panels form a square."""
    return 2 if panels == 4 else min(panels, 3)


class _Legend(NamedTuple):
    """The wrapped names of a legend, its number of columns, and its estimated height in lines of text."""

    names: list[str]
    columns: int
    lines: float


def _legend(names: Sequence[str], width: float) -> _Legend:
    """Arrange the names in as many columns as fit into ``width`` inches."""
    # A name leaves room for its handle, the sample of its line. The upper limit lets two columns fit a wide figure.
    name_inches = min(width - 0.7, 2.7)
    handle_inches = 0.6
    line_with_spacing = 1.4
    wrapped = [_wrapped(name, name_inches) for name in names]
    longest = max((len(line) for name in wrapped for line in name.splitlines()), default=0)
    column_inches = longest / _CHARACTERS_PER_INCH + handle_inches
    columns = max(1, min(len(wrapped), int(width / column_inches)))
    heights = []
    for column in np.array_split(np.array(wrapped), columns):
        heights.append(sum(name.count("\n") + line_with_spacing for name in column))
    return _Legend(wrapped, columns, max(heights))


def _wrapped(text: str, inches: float) -> str:
    """Return a user's text on lines of this width, for matplotlib to draw literally."""
    return "\n".join(map(drawable, textwrap.wrap(short(text, 120), int(inches * _CHARACTERS_PER_INCH))))
