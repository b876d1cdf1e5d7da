"""Draw the confusion matrices of two models side by side, as an SVG."""

from __future__ import annotations

import io
from collections.abc import Sequence
from typing import Any

import matplotlib
import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from numpy.typing import NDArray

from fedbus.data.matplotlib_text import drawable, without_glyph_warnings
from fedbus.reports.content import Confusion
from fedbus.reports.text.classes import most_frequent, shown_name

INK = "#1f2733"
_SMALLEST_WRITTEN = 0.005
"""A smaller share would be written as 0 %, so its cell stays empty."""
_DARK_SHARE = 0.55
"""Cells with a larger share are so dark that their text is white."""
_STYLE: dict[Any, Any] = {
    "font.size": 10,
    "font.family": "sans-serif",
    "text.color": INK,
    "axes.labelcolor": INK,
    "xtick.color": INK,
    "ytick.color": INK,
    # Without a fixed salt, the ids in the SVG would differ each time.
    "svg.hashsalt": "fedbus",
}


def confusion_matrices(
    confusion: Confusion,
    names: Sequence[str],
    titles: tuple[str, str] = ("base model", "newest model"),
    axes_labels: tuple[str, str] = ("true class", "predicted class"),
) -> str:
    """Return an SVG with the confusion matrices of two models. Each row is a true class and sums to 100 %.

    The most frequent classes have a row and a column. If other classes were predicted, a last column sums them up.
    """
    base = np.asarray(confusion.base, np.int64)
    final = np.asarray(confusion.final, np.int64)
    shown = most_frequent(base.sum(axis=1).tolist())
    columns = [_short(names[index]) for index in shown]
    matrices = [_shares(counts, shown) for counts in (base, final)]
    if any(matrix[:, -1].any() for matrix in matrices):
        columns.append("others")
    true_label, predicted_label = axes_labels
    with matplotlib.rc_context(_STYLE):
        # The side of a matrix in inches: room for the labels and for each class, within fixed limits.
        side = min(6.6, max(3.8, 1.9 + 0.3 * len(shown)))
        figure = Figure(figsize=(2 * side, side + 0.6), layout="constrained")
        both = figure.subplots(1, 2, sharey=True)
        for axes, matrix, title in zip(both, matrices, titles, strict=True):
            _draw_matrix(axes, matrix[:, : len(columns)], columns)
            axes.set_title(_short(title), fontweight="bold", pad=8)
            axes.set_xlabel(predicted_label)
        both[0].set_ylabel(true_label)
        return _svg(figure)


def _shares(counts: NDArray[np.int64], shown: Sequence[int]) -> NDArray[np.float64]:
    """Return a row for each shown class, with the shares of its examples that were predicted as each shown class.

    The last column has the share that was predicted as any other class.
    """
    shares = counts[shown] / counts[shown].sum(axis=1, keepdims=True)
    others = np.delete(shares, shown, axis=1).sum(axis=1, keepdims=True)
    return np.hstack([shares[:, shown], others])


def _draw_matrix(axes: Axes, shares: NDArray[np.float64], columns: Sequence[str]) -> None:
    axes.imshow(shares, cmap="Blues", vmin=0.0, vmax=1.0)
    for row, column in np.argwhere(shares > _SMALLEST_WRITTEN):
        color = "white" if shares[row, column] > _DARK_SHARE else INK
        axes.text(column, row, f"{100 * shares[row, column]:.0f}", ha="center", va="center", color=color, fontsize=8)
    axes.set_xticks(range(len(columns)), columns, rotation=45, ha="right", rotation_mode="anchor", fontsize=9)
    axes.set_yticks(range(len(shares)), columns[: len(shares)], fontsize=9)
    axes.tick_params(length=0)
    for spine in axes.spines.values():
        spine.set_visible(False)


def _short(name: str) -> str:
    """Shorten a user's text for a label, and let matplotlib draw it literally."""
    return drawable(shown_name(name), longest=22)


def _svg(figure: Figure) -> str:
    stream = io.StringIO()
    with without_glyph_warnings():
        figure.savefig(
            stream,
            format="svg",
            transparent=True,
            bbox_inches="tight",
            pad_inches=0.04,
            metadata={"Date": None, "Creator": None},
        )
    return stream.getvalue()
