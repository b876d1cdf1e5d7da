"""Draw the learning curves of an experiment: for each method, the mean of its runs with a band for their spread.

The band is one standard deviation on each side.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import MaxNLocator

from fedbus.experiments.figures.layout import Style, check_count, empty_figure, spread_note, styles_of
from fedbus.experiments.figures.plotted import Method
from fedbus.experiments.scores.captions import seconds_note
from fedbus.experiments.scores.measures import RunMeasure
from fedbus.experiments.scores.run_scores import RunScores, common_metric
from fedbus.experiments.scores.shown import choose_measure

MAX_PANELS = 9
"""Most panels of curves that fit on a page."""
_MARKERS_PER_CURVE = 6
_MARGIN = 0.02
"""Room beyond the possible values of a score, as a share of their range."""


def draw_curves(panels: Mapping[str, Sequence[Method]], measure: RunMeasure, x: str, repeats: str) -> Figure:
    """Return a figure with a curve for each method. Raise FedbusError if one lacks the measure, or they are too many.

    Args:
        panels: the methods in each subplot, by its title.
        measure: its ``criterion`` is the score on the vertical axis, such as the accuracy or the loss.
        x: the cost on the horizontal axis: "rounds", "megabytes" or "seconds".
        repeats: what the runs of a method differ in: "seeds" or "folds".
    """
    methods = [method for panel in panels.values() for method in panel]
    runs = [run for method in methods for run in method.runs]
    # This only checks that each method has the measure.
    choose_measure([measure], [method.runs for method in methods], lambda warning: None)
    check_count([*panels], MAX_PANELS, "panels")
    styles = styles_of(methods)
    metric = common_metric(runs)
    factor = measure.unit(metric).factor
    notes = [spread_note(methods, repeats, "Lines", "Bands"), *_curve_notes(methods, runs, x)]
    x_label = {"rounds": "round", "megabytes": "megabytes, up and down"}.get(x, x)
    # The heading is made for tables, as in "final accuracy (%)", but a curve shows all rounds.
    y_label = measure.heading(metric).removeprefix("final ")
    figure, grid = empty_figure([*panels], (x_label, y_label), styles, notes, height=1.9)
    for axes, panel in zip(grid, panels.values(), strict=True):
        for index, method in enumerate(panel):
            measured = [run for run in method.runs if measure.criterion in run.curves]
            ys = [run.curves[measure.criterion] * factor for run in measured]
            if method.is_central and x != "rounds":
                # A central run has no megabytes or seconds, so its final score is drawn as a horizontal line.
                _draw_level(axes, [y[-1] for y in ys], styles[method.name])
            else:
                xs = [run.costs[x] for run in measured]
                _draw_runs(axes, xs, ys, styles[method.name], phase=index / len(panel))
        axes.xaxis.set_major_locator(MaxNLocator("auto", integer=x == "rounds", steps=[1, 2, 5, 10]))
    if measure.criterion.is_more_better:
        # Unlike a loss, such a score is at most 1, or 100 %. All panels share the vertical axis of the first one.
        _limit_to_possible(grid[0], highest=factor)
    return figure


def _limit_to_possible(axes: Axes, highest: int) -> None:
    """Cut off bands that reach beyond the possible values: 0 to 100 for a percentage, and up to 1 for R²."""
    low, high = axes.get_ylim()
    is_percentage = highest > 1
    if is_percentage:
        low = max(low, -_MARGIN * highest)
    axes.set_ylim(low, min(high, (1 + _MARGIN) * highest))


def _curve_notes(methods: Sequence[Method], runs: Sequence[RunScores], x: str) -> list[str]:
    """Return the sentences that explain the figure's special cases, such as runs of different lengths."""
    notes = []
    if any(len({run.rounds for run in method.runs}) > 1 for method in methods):
        notes.append("A mean ends when its first run stops. Thin lines follow the other runs, each to its ×.")
    if x != "rounds" and any(run.is_central for run in runs):
        notes.append("Central training sends nothing: its line is its last value.")
    if x == "seconds":
        notes.append(f"{seconds_note(runs).capitalize()}.")
    if any(run.has_personal for run in runs):
        notes.append("The curves are those of the shared model.")
    return notes


def _draw_runs(axes: Axes, xs: Sequence[Any], ys: Sequence[Any], style: Style, phase: float) -> None:
    """Draw mean and band over the rounds that all runs have, and the further rounds of each single run.

    Args:
        xs, ys: for each run, an array with its cost and one with its score, by round.
        phase: from 0 to 1. It shifts the markers, so that those of equal curves do not cover each other.
    """
    common_length = min(map(len, ys))
    mean_x = np.array([values[:common_length] for values in xs]).mean(0)
    y = np.array([values[:common_length] for values in ys])
    mean_y = y.mean(0)
    step = math.ceil(common_length / _MARKERS_PER_CURVE)
    axes.plot(mean_x, mean_y, markevery=(int(phase * step), step), **style)
    if len(ys) > 1:
        deviation = y.std(0, ddof=1)
        axes.fill_between(mean_x, mean_y - deviation, mean_y + deviation, color=style["color"], alpha=0.15, linewidth=0)
    if any(len(values) > common_length for values in ys):
        for run_x, run_y in zip(xs, ys, strict=True):
            thin: Style = {**style, "linewidth": 0.5, "marker": "x", "markevery": [-1], "markeredgewidth": 0.7}
            axes.plot(run_x[common_length - 1 :], run_y[common_length - 1 :], **thin)


def _draw_level(axes: Axes, values: Sequence[float], style: Style) -> None:
    """Draw the mean and the band of some values as a horizontal line."""
    mean = float(np.mean(values))
    axes.axhline(mean, **style)
    if len(values) > 1:
        deviation = float(np.std(values, ddof=1))
        axes.axhspan(mean - deviation, mean + deviation, color=style["color"], alpha=0.15, linewidth=0)
