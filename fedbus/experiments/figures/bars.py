"""Draw how evenly a model serves its users, as bars from the worst accuracy to the best (``--metric users``).

Central baselines are drawn in black over the bars.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import MaxNLocator

from fedbus.data.matplotlib_text import drawable
from fedbus.data.wording import short
from fedbus.experiments.figures.layout import COLOURS, Style, check_count, empty_figure, spread_note, styles_of
from fedbus.experiments.figures.plotted import Method, PlotError
from fedbus.experiments.scores.measures import FINAL, USERS
from fedbus.experiments.scores.reading import MAX_USERS
from fedbus.experiments.scores.run_scores import RunScores, common_metric, values_of

_BAR_COLOUR = "#9ecae9"
MAX_BARS = 12
"""Most panels of bars that fit on a page."""
_SPACED_BARS = 30
"""Most bars that get gaps between them. It is a judgement: more bars would become thin stripes."""
_NAMED_BARS = 27
"""Most bars whose names fit side by side into one column."""


def draw_fold_bars(methods: Sequence[Method]) -> Figure:
    """Draw a bar for each fold of a cross-validation, from the worst to the best, and mark its baseline."""
    if any(run.of(FINAL) is None for method in methods for run in method.runs):
        raise PlotError("bars need an accuracy, and the runs report none", hint="use --metric loss")
    federated = [method for method in methods if not method.is_central]
    baselines = [method for method in methods if method.is_central]
    runs = [run for method in federated for run in method.runs]
    runs.sort(key=lambda run: run.final)
    if not runs or not all(run.fold for run in runs):
        raise PlotError("the folder has no results of named folds", hint="run fedbus cross-validate again")
    metric = common_metric(runs)
    factor = FINAL.unit(metric).factor
    positions = {run.fold: position for position, run in enumerate(runs, 1)}
    style: Style = {"color": "k", "linestyle": "", "marker": "_"}
    half = "the test split of " if runs[0].is_on_half(FINAL) else ""
    notes = [f"Each bar is the last model of one fold, on {half}the examples of the users that it holds out."]
    labels = ("held-out users, from worst to best", FINAL.heading(metric).removeprefix("final "))
    legend = {baseline.name: style for baseline in baselines}
    figure, (axes,) = empty_figure(titles=[""], labels=labels, styles=legend, notes=notes, height=2.1)
    axes.bar(range(1, len(runs) + 1), [factor * run.final for run in runs], color=_BAR_COLOUR)
    for baseline in baselines:
        marked = [run for run in baseline.runs if run.fold in positions]
        axes.plot([positions[run.fold] for run in marked], [factor * run.final for run in marked], **style)
    if len(positions) <= _NAMED_BARS:
        axes.set_xticks(
            [*positions.values()], [drawable(short(name, 20)) for name in positions], rotation=90, fontsize=7
        )
    axes.grid(axis="x", visible=False)
    axes.set_xlim(0.4, len(runs) + 0.6)
    return figure


class _UserPanel(NamedTuple):
    """A federated method, and the central baselines that are drawn over its bars."""

    method: Method
    baselines: list[Method]


def draw_user_bars(groups: Mapping[str, Sequence[Method]]) -> Figure:
    """Draw a panel for each federated method, with its users from the worst to the best.

    ``groups`` has lists of methods by title. The baselines of a group are drawn over each of its federated methods.
    """
    panels = _user_panels(groups)
    if not panels:
        raise PlotError("a central run has no users", hint="add a federated run")
    check_count([*panels], MAX_BARS, "panels")
    methods = [panel.method for panel in panels.values()]
    styles = styles_of([baseline for panel in panels.values() for baseline in panel.baselines])
    sources = set(map(_measured_on, methods))
    notes = [f"Measured on {' or on '.join(sorted(sources))}.", spread_note(methods, "seeds", "Bars", "Whiskers")]
    labels = ("users, from worst to best", "accuracy (%)")
    figure, grid = empty_figure([*panels], labels, styles, notes, height=1.3, across=len(groups))
    for axes, panel in zip(grid, panels.values(), strict=True):
        _draw_users(axes, panel, styles)
    return figure


def _user_panels(groups: Mapping[str, Sequence[Method]]) -> dict[str, _UserPanel]:
    """Give each federated method a panel of its own, and return these by title."""
    panels = {}
    for title, methods in groups.items():
        central = [method for method in methods if method.is_central]
        baselines = list(filter(_has_users, central))
        for method in methods:
            if method.is_central:
                continue
            if not _has_users(method):
                raise PlotError(
                    f"{method.name} has no accuracy for each user",
                    hint=f"bars need classes and at most {MAX_USERS:,} users; personal models also need held_back",
                )
            full_title = ", ".join(filter(None, (method.name, title)))
            panels[full_title] = _UserPanel(method, baselines)
    return panels


def _measured_on(method: Method) -> str:
    """Return for the caption how the accuracy of each user was measured."""
    if values_of(method.runs, USERS):
        return "each user's local test set"
    return "the test examples, weighted by each user's classes"


def _draw_users(axes: Axes, panel: _UserPanel, styles: Mapping[str, Style]) -> None:
    values = _by_rank(panel.method.runs)
    seeds, users = values.shape
    ranks = np.arange(1, users + 1)
    mean = values.mean(0)
    bar_width = 0.8 if users <= _SPACED_BARS else 1
    axes.bar(ranks, mean, bar_width, color=_BAR_COLOUR, edgecolor=_BAR_COLOUR, linewidth=0.3)
    if seeds > 1:
        deviation = values.std(0, ddof=1)
        # In points. With more than 50 users, the whiskers get thinner like the bars.
        whisker_width = min(0.8, 40 / users)
        axes.vlines(ranks, mean - deviation, mean + deviation, COLOURS[0], linewidth=whisker_width)
    for baseline in panel.baselines:
        central = _by_rank(baseline.runs).mean(0)
        edges = np.linspace(0.5, users + 0.5, len(central) + 1)
        axes.stairs(central, edges, baseline=None, **styles[baseline.name])
    # The bars stand at 1 to ``users``. The limits leave a small margin around them, and above 100 %.
    axes.set(ylim=(0, 102), xlim=(0.4, users + 0.6))
    axes.grid(axis="x", visible=False)
    axes.xaxis.set_major_locator(MaxNLocator("auto", integer=True, steps=[1, 2, 5, 10]))


def _has_users(method: Method) -> bool:
    return all(run.by_user for run in method.runs)


def _by_rank(runs: Sequence[RunScores]) -> Any:
    """Return the accuracies in percent, [runs, users], each run's in ascending order.

    Each seed gives the users other examples, so runs are compared by rank and not by name. Quantiles stretch a run with
    fewer users to the same length.
    """
    ranks = np.linspace(0, 1, max(len(run.by_user) for run in runs))
    return 100 * np.array([np.quantile(run.by_user, ranks) for run in runs])
