"""Draw the runs of an experiment for print, for ``fedbus plot`` and the ``plot`` methods of results."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path

from matplotlib.figure import Figure

from fedbus.agents.core.schemas.criterion import CRITERIA
from fedbus.bus.process.outputs import Output
from fedbus.data.wording import first_of
from fedbus.experiments.figures.bars import draw_fold_bars, draw_user_bars
from fedbus.experiments.figures.curves import draw_curves
from fedbus.experiments.figures.layout import FORMAT_METADATA, as_bytes, print_style
from fedbus.experiments.figures.plotted import Method, PlotError, Plotted
from fedbus.experiments.scores.measures import COSTS, USERS, RunMeasure
from fedbus.requests.parsing import RunFileError

FIGURES = Output("figure")


def format_of(path: Path) -> str:
    """Return the format that a file's name asks for. Raise PlotError if there is no such format."""
    name = path.suffix.lower().removeprefix(".")
    if name not in FORMAT_METADATA:
        raise PlotError(f"{path.name} names no format of figures", hint="end the name with .pdf, .svg or .png")
    return name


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
    # A plain score such as "accuracy" has the kind "final". Other kinds, such as "best" or "seconds", have no curve.
    if measure.kind not in ("final", "users"):
        raise PlotError(f"{metric} is one number for each run", hint=scores)
    if x not in COSTS:
        raise PlotError(f"the horizontal axis cannot show {x!r}", hint=f"use {', '.join(COSTS)}")
    panels = _selected(plotted.panels, [only] if isinstance(only, str) else only)
    with print_style():
        if measure != USERS:
            figure = draw_curves(panels, measure, x, plotted.repeats)
        elif plotted.repeats == "folds":
            # A cross-validation has a single panel, whose title is empty.
            figure = draw_fold_bars(panels[""])
        else:
            figure = draw_user_bars(panels)
    if path is not None:
        content = as_bytes(figure, format_of(Path(path)))
        FIGURES.write(Path(path), content)
    return figure


def _selected(panels: Mapping[str, Sequence[Method]], only: Sequence[str]) -> dict[str, list[Method]]:
    """Return the wanted panels with their wanted methods that have runs.

    ``only`` narrows three groups separately: the panels, the federated methods and the central baselines. If it names
    no member of a group, the whole group stays.
    """
    all_methods = [method for methods in panels.values() for method in methods]
    finished = [method for method in all_methods if method.runs]
    if not finished:
        raise PlotError("no run has finished yet", hint="wait for the experiment")
    titles = list(panels)
    federated = [method.name for method in finished if not method.is_central]
    central = [method.name for method in finished if method.is_central]
    names = [name for name in dict.fromkeys(titles + federated + central) if name]
    for wanted in only:
        if not _matching(names, [wanted]):
            raise PlotError(f"no curve or panel is called {wanted!r}", hint=f"there are: {first_of(names, 12, '; ')}")

    shown_names = _narrowed(federated, only) + _narrowed(central, only)
    selected = {}
    for title in _narrowed(titles, only):
        with_runs = [method for method in panels[title] if method.runs]
        shown = [method for method in with_runs if method.name in shown_names]
        if shown:
            selected[title] = shown
    return selected


def _matching(names: list[str], wanted: Sequence[str]) -> list[str]:
    """Return the names that are wanted as a whole, or by one of their parts between commas."""
    return [name for name in names if not {name, *name.split(", ")}.isdisjoint(wanted)]


def _narrowed(names: list[str], wanted: Sequence[str]) -> list[str]:
    """Return the wanted names, or all names if none of them is wanted."""
    return _matching(names, wanted) or names
