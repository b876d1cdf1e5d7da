"""Draw the runs of an experiment for print: curves with bands over the seeds, or a bar for each user.

A figure has the width of one or two columns of a paper, so that its text keeps its 8 points. Each method has its own
colour, line style and marker, so that it is also found in grey.
"""

from __future__ import annotations

import contextlib
import io
import math
import os
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import matplotlib.style
import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.ticker import MaxNLocator

from fedbus.agents.core.schemas.criterion import CRITERIA
from fedbus.agents.runtime.run_control.run_file import RunFileError
from fedbus.agents.tools.experiments.measures import COSTS, FINAL, USERS, RunMeasure
from fedbus.agents.tools.experiments.plotted import Method, PlotError, Plotted
from fedbus.agents.tools.experiments.scores import MAX_USERS, RunScores, common_metric, values_of
from fedbus.agents.tools.experiments.shown import choose_measure, seconds_note
from fedbus.bus.process.files import write_atomically
from fedbus.data.plots import drawable, without_glyph_warnings
from fedbus.data.wording import first_of, short

Style = dict[str, Any]
_COLOURS = ("#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#332288", "#56b4e9", "#882255")
"""Colours that colour-blind readers can tell apart, from the palettes of Okabe and Ito and of Paul Tol."""
_BARS = "#9ecae9"
_LINES = ("-", (0, (4, 1.5)), (0, (1, 1)), (0, (5, 1.5, 1, 1.5)))
_MARKERS = "os^DvP<*"
MAX_CURVES, MAX_BASELINES, MAX_PANELS, MAX_BARS = len(_COLOURS), len(_LINES), 9, 12
"""Most federated methods, central baselines and panels of curves, and most panels of bars, that fit on a page."""
_NAMED_BARS = 27
"""Most bars whose names fit side by side into one column."""
_WIDTHS = (3.3, 6.9)
"""Inches of one and of two columns."""
_PER_INCH, _LINE_INCHES = 15, 0.135
"""Characters that fit into an inch, and the height of a line of text."""
_METADATA: dict[str, dict[str, None]] = {"pdf": {"CreationDate": None}, "svg": {"Date": None}, "png": {}}
"""The formats, with the metadata that would differ each time."""
_STYLE = {
    **dict.fromkeys(("font.size", "axes.titlesize", "figure.labelsize"), 8),
    **dict.fromkeys(("axes.spines.top", "axes.spines.right", "legend.frameon", "axes.formatter.useoffset"), False),
    "axes.grid": True,
    "axes.axisbelow": True,
    "grid.color": "0.92",
    "lines.linewidth": 1.2,
    "lines.markersize": 4,
    "pdf.fonttype": 42,
    "savefig.dpi": 300,
    "svg.hashsalt": "fedbus",
}


@contextlib.contextmanager
def _styled() -> Iterator[None]:
    with matplotlib.style.context(["default", _STYLE]), without_glyph_warnings():
        yield


class PrintFigure(Figure):
    """A figure that embeds its fonts as TrueType, whatever the settings of matplotlib are when it is saved."""

    def savefig(self, *arguments: Any, **options: Any) -> None:
        """Save the figure, like ``Figure.savefig``."""
        with _styled():
            super().savefig(*arguments, **options)

    def _repr_svg_(self) -> str:
        return as_bytes(self, "svg").decode()


def format_of(path: Path) -> str:
    """Return the format that a file's name asks for. Raise PlotError if there is no such format."""
    if (name := path.suffix.lower().removeprefix(".")) not in _METADATA:
        raise PlotError(f"{path.name} names no format of figures", hint="end the name with .pdf, .svg or .png")
    return name


def as_bytes(figure: Figure, format_: str) -> bytes:
    """Return the figure as a file. The same runs give the same bytes."""
    stream = io.BytesIO()
    figure.savefig(stream, format=format_, metadata=_METADATA[format_])
    return stream.getvalue()


def draw(
    plotted: Plotted,
    path: str | os.PathLike[str] | None = None,
    *,
    metric: str = "accuracy",
    x: str = "rounds",
    only: Sequence[str] = (),
) -> Figure:
    """Return the figure, and write it to ``path`` if there is one.

    Args:
        metric: a score such as ``recall:fraud`` for curves, or ``users`` for bars.
        x: the cost on the horizontal axis of curves.
        only: the names of the methods and panels to show, or parts of them between commas. Default: all.

    Raises:
        FedbusError: an argument is unknown, the runs lack the metric, or the figure would be too full.
    """
    scores = f"use {', '.join(CRITERIA)}, one class as in recall:fraud, or users for the accuracy of each user"
    try:
        measure = RunMeasure.parse(metric)
    except RunFileError:
        raise PlotError(f"a figure cannot show {metric!r}", hint=scores) from None
    if measure.kind not in ("final", "users"):
        raise PlotError(f"{metric} is one number for each run", hint=scores)
    if x not in COSTS:
        raise PlotError(f"the horizontal axis cannot show {x!r}", hint=f"use {', '.join(COSTS)}")
    panels = _selected(plotted.panels, [only] if isinstance(only, str) else only)
    with _styled():
        if measure != USERS:
            figure = _curves(panels, measure, x, plotted.repeats)
        else:
            figure = _fold_bars(panels[""]) if plotted.repeats == "folds" else _bars(panels)
    if path is not None:
        content = as_bytes(figure, format_of(Path(path)))
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        write_atomically(Path(path), content)
    return figure


def _selected(panels: Mapping[str, Sequence[Method]], only: Sequence[str]) -> dict[str, list[Method]]:
    """Return the wanted panels with their wanted methods that have runs. A baseline stays unless others are named."""
    everything = [method for methods in panels.values() for method in methods if method.runs]
    if not everything:
        raise PlotError("no run has finished yet", hint="wait for the experiment")
    groups = [[*panels], *([each.name for each in everything if _is_central(each) == kind] for kind in (False, True))]

    def matching(names: Sequence[str], wanted: Sequence[str]) -> set[str]:
        return {name for name in names if {name, *name.split(", ")} & {*wanted}}

    known = [*dict.fromkeys(name for group in groups for name in group if name)]
    if unknown := [name for name in only if not matching(known, [name])]:
        raise PlotError(f"no curve or panel is called {unknown[0]!r}", hint=f"there are: {first_of(known, 12, '; ')}")
    titles, federated, central = (matching(group, only) or {*group} for group in groups)
    chosen = {title: [m for m in panels[title] if m.runs and m.name in federated | central] for title in panels}
    return {title: methods for title, methods in chosen.items() if methods and title in titles}


def _is_central(method: Method) -> bool:
    return method.runs[0].is_central


def _check_count(names: Sequence[str], most: int, things: str) -> None:
    if len(names) > most:
        raise PlotError(
            f"the figure would have {len(names)} {things}, and the limit is {most}",
            hint=f"choose some with --only NAME: {first_of(names, 12, '; ')}",
        )


def _styles(methods: Sequence[Method]) -> dict[str, Style]:
    """Return the style of each method by its name. Baselines are black and have no markers."""
    federated, central = ([*{each.name: 0 for each in methods if _is_central(each) == kind}] for kind in (False, True))
    _check_count(federated, MAX_CURVES, "curves")
    _check_count(central, MAX_BASELINES, "baselines")
    styles = {
        name: {"color": _COLOURS[at], "linestyle": _LINES[at % len(_LINES)], "marker": _MARKERS[at]}
        for at, name in enumerate(federated)
    }
    return styles | {name: {"color": "k", "linestyle": _LINES[at], "linewidth": 0.8} for at, name in enumerate(central)}


def _curves(panels: Mapping[str, Sequence[Method]], measure: RunMeasure, x: str, repeats: str) -> Figure:
    methods = [method for own in panels.values() for method in own]
    runs = [run for method in methods for run in method.runs]
    choose_measure([measure], [method.runs for method in methods], lambda warning: None)
    _check_count([*panels], MAX_PANELS, "panels")
    styles, metric = _styles(methods), common_metric(runs)
    notes = [_spread_note(methods, repeats, "Lines", "Bands")]
    if any(len({run.rounds for run in method.runs}) > 1 for method in methods):
        notes.append("A mean ends when its first run stops. Thin lines follow the other runs, each to its ×.")
    if x != "rounds" and any(run.is_central for run in runs):
        notes.append("Central training sends nothing: its line is its last value.")
    if x == "seconds":
        notes.append(f"{seconds_note(runs).capitalize()}.")
    if any(run.has_personal for run in runs):
        notes.append("The curves are those of the shared model.")
    x_label = {"rounds": "round", "megabytes": "megabytes, up and down"}.get(x, x)
    y_label = measure.heading(metric).removeprefix("final ")
    figure, grid = _layout([*panels], (x_label, y_label), styles, notes, height=1.9)
    for axes, own in zip(grid, panels.values(), strict=True):
        for at, method in enumerate(own):
            known = [run for run in method.runs if measure.criterion in run.curves]
            ys = [run.curves[measure.criterion] * measure.unit(metric).factor for run in known]
            if _is_central(method) and x != "rounds":
                _draw_level(axes, [y[-1] for y in ys], styles[method.name])
            else:
                _draw_runs(axes, [run.costs[x] for run in known], ys, styles[method.name], at / len(own))
        axes.xaxis.set_major_locator(MaxNLocator("auto", integer=x == "rounds", steps=[1, 2, 5, 10]))
    if measure.criterion.is_more_better:
        # A band can reach beyond the possible values. R² has no lower limit.
        (low, high), most = grid[0].get_ylim(), measure.unit(metric).factor
        grid[0].set_ylim(max(low, -0.02 * most) if most > 1 else low, min(high, 1.02 * most))
    return figure


def _draw_runs(axes: Axes, xs: Sequence[Any], ys: Sequence[Any], style: Style, phase: float) -> None:
    """Draw mean and band over the rounds that all runs have, and the further rounds of each single run.

    Args:
        phase: from 0 to 1. It shifts the markers, so that those of equal curves do not cover each other.
    """
    shared, colour = min(map(len, ys)), style["color"]
    x, y = (np.array([values[:shared] for values in runs]) for runs in (xs, ys))
    step = math.ceil(shared / 6)
    axes.plot(x.mean(0), y.mean(0), markevery=(int(phase * step), step), **style)
    if len(ys) > 1:
        low, high = (y.mean(0) + sign * y.std(0, ddof=1) for sign in (-1, 1))
        axes.fill_between(x.mean(0), low, high, color=colour, alpha=0.15, linewidth=0)
    if any(len(values) > shared for values in ys):
        for own_x, own_y in zip(xs, ys, strict=True):
            thin: Style = {**style, "linewidth": 0.5, "marker": "x", "markevery": [-1], "markeredgewidth": 0.7}
            axes.plot(own_x[shared - 1 :], own_y[shared - 1 :], **thin)


def _draw_level(axes: Axes, values: Sequence[float], style: Style) -> None:
    mean = float(np.mean(values))
    axes.axhline(mean, **style)
    if len(values) > 1:
        deviation = float(np.std(values, ddof=1))
        axes.axhspan(mean - deviation, mean + deviation, color=style["color"], alpha=0.15, linewidth=0)


def _fold_bars(methods: Sequence[Method]) -> Figure:
    """Draw a bar for each fold of a cross-validation, from the worst to the best, and mark its baseline."""
    if any(run.of(FINAL) is None for each in methods for run in each.runs):
        raise PlotError("bars need an accuracy, and the runs report none", hint="use --metric loss")
    runs = sorted((run for each in methods if not _is_central(each) for run in each.runs), key=lambda run: run.final)
    if not runs or not all(run.fold for run in runs):
        raise PlotError("the folder has no results of named folds", hint="run fedbus cross-validate again")
    metric, places = common_metric(runs), {run.fold: at for at, run in enumerate(runs, 1)}
    factor, baselines = FINAL.unit(metric).factor, [*filter(_is_central, methods)]
    style: Style = {"color": "k", "linestyle": "", "marker": "_"}
    half = "one half of " * runs[0].is_on_half(FINAL)
    notes = [f"Each bar is the last model of one fold, on {half}the examples of the users that it holds out."]
    labels = ("held-out users, from worst to best", FINAL.heading(metric).removeprefix("final "))
    figure, (axes,) = _layout([""], labels, {each.name: style for each in baselines}, notes, height=2.1)
    axes.bar(range(1, len(runs) + 1), [factor * run.final for run in runs], color=_BARS)
    for each in baselines:
        known = [run for run in each.runs if run.fold in places]
        axes.plot([places[run.fold] for run in known], [factor * run.final for run in known], **style)
    if len(places) <= _NAMED_BARS:
        axes.set_xticks([*places.values()], [drawable(short(name, 20)) for name in places], rotation=90, fontsize=7)
    axes.grid(axis="x", visible=False)
    axes.set_xlim(0.4, len(runs) + 0.6)
    return figure


def _bars(panels: Mapping[str, Sequence[Method]]) -> Figure:
    """Draw a panel for each federated method, with its users from the worst to the best."""
    cells: dict[str, tuple[Method, list[Method]]] = {}
    for title, own in panels.items():
        baselines = [method for method in own if _is_central(method) and _has_users(method)]
        for method in (method for method in own if not _is_central(method)):
            if not _has_users(method):
                raise PlotError(
                    f"{method.name} has no accuracy for each user",
                    hint=f"bars need classes and at most {MAX_USERS:,} users; personal models also need held_back",
                )
            cells[", ".join(filter(None, (method.name, title)))] = method, baselines
    if not cells:
        raise PlotError("a central run has no users", hint="add a federated run")
    _check_count([*cells], MAX_BARS, "panels")
    methods = [method for method, _ in cells.values()]
    styles = _styles([each for _, baselines in cells.values() for each in baselines])
    sources = {
        "the examples held back from each user"
        if values_of(method.runs, USERS)
        else "the held-out examples, weighted by each user's classes"
        for method in methods
    }
    notes = [f"Measured on {' or on '.join(sorted(sources))}.", _spread_note(methods, "seeds", "Bars", "Whiskers")]
    labels = ("users, from worst to best", "accuracy (%)")
    figure, grid = _layout([*cells], labels, styles, notes, height=1.3, across=len(panels))
    for axes, (method, baselines) in zip(grid, cells.values(), strict=True):
        values = _by_rank(method.runs)
        ranks, is_few = np.arange(1, values.shape[1] + 1), values.shape[1] <= 30
        axes.bar(ranks, values.mean(0), 0.8 if is_few else 1, color=_BARS, edgecolor=_BARS, linewidth=0.3)
        if len(values) > 1:
            deviation = values.std(0, ddof=1)
            width = min(0.8, 40 / len(ranks))
            axes.vlines(ranks, values.mean(0) - deviation, values.mean(0) + deviation, _COLOURS[0], linewidth=width)
        for baseline in baselines:
            central = _by_rank(baseline.runs).mean(0)
            axes.stairs(
                central, np.linspace(0.5, len(ranks) + 0.5, len(central) + 1), baseline=None, **styles[baseline.name]
            )
        axes.set(ylim=(0, 102), xlim=(0.4, len(ranks) + 0.6))
        axes.grid(axis="x", visible=False)
        axes.xaxis.set_major_locator(MaxNLocator("auto", integer=True, steps=[1, 2, 5, 10]))
    return figure


def _has_users(method: Method) -> bool:
    return all(run.by_user for run in method.runs)


def _by_rank(runs: Sequence[RunScores]) -> Any:
    """Return the accuracies in percent, [runs, users], each run's in ascending order. Another seed has other users."""
    ranks = np.linspace(0, 1, max(len(run.by_user) for run in runs))
    return 100 * np.array([np.quantile(run.by_user, ranks) for run in runs])


def _spread_note(methods: Sequence[Method], repeats: str, means: str, spreads: str) -> str:
    counts = sorted({len(method.runs) for method in methods})
    if counts == [1]:
        return f"One {repeats.removesuffix('s')}."
    count = f"{counts[0]} to {counts[-1]}" if len(counts) > 1 else counts[0]
    return f"{means}: mean of {count} {repeats}. {spreads}: ±\N{NO-BREAK SPACE}one standard deviation."


def _layout(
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
        height: inches of a panel.
        across: if it is 2 or 3, the panels are in that many columns, and fill one column after the other.
    """
    count = len(titles)
    is_by_column = across in (2, 3) and count % across == 0
    columns = across if is_by_column else 2 if count == 4 else min(count, 3)
    rows, width = math.ceil(count / columns), _WIDTHS[columns > 1]
    names = [_wrapped(name, min(width - 0.7, 2.7)) for name in styles]
    longest = max((len(line) for name in names for line in name.splitlines()), default=0)
    legend_columns = max(1, min(len(names), int(width / (longest / _PER_INCH + 0.6))))
    legend_lines = max(
        (sum(name.count("\n") + 1.4 for name in part) for part in np.array_split(np.array(names), legend_columns)),
        default=0,
    )
    shown = [_wrapped(title, (width - 0.5) / columns) for title in titles]
    note = textwrap.fill(" ".join(notes), int(width * _PER_INCH))
    lines = legend_lines + rows * max(len(title.splitlines()) for title in shown) + note.count("\n") + 4
    figure = PrintFigure(figsize=(width, rows * height + lines * _LINE_INCHES), layout="constrained")
    cells = figure.subplots(rows, columns, sharey=True, squeeze=False)
    grid: list[Axes] = list((cells.T if is_by_column else cells).flat)
    for axes in grid[count:]:
        axes.remove()
    for axes, title in zip(grid, shown, strict=False):
        axes.set_title(title)
    for axes in cells[:, 0]:
        axes.set_ylabel(_wrapped(labels[1], height))
    for axes in grid[:count] if rows == 1 else cells[-1] if is_by_column else grid[count - columns : count]:
        axes.set_xlabel(labels[0])
    if styles:
        handles = [Line2D([], [], **style) for style in styles.values()]
        figure.legend(handles, names, loc="outside upper center", ncols=legend_columns, handlelength=3, columnspacing=1)
    # The layout leaves room for supxlabel, but not for a free text.
    figure.supxlabel(note, x=0.01, ha="left", color="0.25")
    return figure, grid[:count]


def _wrapped(text: str, inches: float) -> str:
    """Return a user's text on lines of this width, for matplotlib to draw literally."""
    return "\n".join(map(drawable, textwrap.wrap(short(text, 120), int(inches * _PER_INCH))))
