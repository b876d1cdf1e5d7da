"""Show how a partition spreads the classes over the users, as a table for the terminal or as a heat map."""

from __future__ import annotations

from collections.abc import Sequence
from typing import IO

import numpy as np
from numpy.typing import NDArray
from rich.table import Table

from fedbus.data.matplotlib_text import drawable, without_glyph_warnings

MAX_COLUMNS = 20
"""Most classes that are shown by name. The heat map applies the same limit to the names of the users.

With more classes, the table has no columns for them, and shows only how many classes each user has.
"""


def counts_table(counts: NDArray[np.int64], users: Sequence[str], classes: Sequence[str]) -> Table:
    """Return a table of int64 [users, classes] counts of examples, with totals."""
    table = Table(box=None, header_style="bold")
    table.add_column("user", no_wrap=True)
    table.add_column("examples", justify="right")
    table.add_column("classes", justify="right")
    shown = len(classes) if len(classes) <= MAX_COLUMNS else 0
    for name in classes[:shown]:
        table.add_column(name, justify="right")
    for user, row in zip([*users, "all"], [*counts, counts.sum(axis=0)], strict=True):
        cells = [str(value) if value else "·" for value in row[:shown].tolist()]
        table.add_row(user, str(row.sum()), str(np.count_nonzero(row)), *cells, end_section=user == "all")
    return table


def draw_counts(
    counts: NDArray[np.int64], users: Sequence[str], classes: Sequence[str], file: IO[bytes], *, title: str
) -> None:
    """Draw int64 [users, classes] counts of examples as a PNG heat map with a row per user and a column per class."""
    from matplotlib.backends.backend_agg import FigureCanvasAgg
    from matplotlib.figure import Figure

    rows, columns = counts.shape
    # The size is in inches: room for the labels, plus some for each column and row, up to a limit.
    figure = Figure(figsize=(min(16, 3 + 0.4 * columns), min(20, 2 + 0.16 * rows)), layout="constrained")
    FigureCanvasAgg(figure)
    axes = figure.add_subplot()
    image = axes.imshow(counts, aspect="auto", cmap="Blues", vmin=0, interpolation="nearest")
    axes.set_title(drawable(title))
    axes.set_ylabel("user")
    axes.set_xlabel("class")
    if columns <= MAX_COLUMNS:
        axes.set_xticks(range(columns), [drawable(name, longest=40) for name in classes], rotation=45, ha="right")
    if rows <= MAX_COLUMNS:
        axes.set_yticks(range(rows), users)
    figure.colorbar(image, label="examples")
    with without_glyph_warnings():
        figure.savefig(file, format="png", dpi=110)
