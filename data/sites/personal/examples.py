"""Find personal values among the classes of photos, and among the classes and categories of prepared data."""

from __future__ import annotations

from collections import Counter

import numpy as np

from fedbus.data.examples import Examples
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.sites.personal.columns import Personal, kind_of_values
from fedbus.data.tables.encode import positions_of
from fedbus.data.tables.schema import CategoryColumn, ClassLabel

LABEL = "label"
"""The column by which summaries, `--map` and `--allow` name the classes of photos and of prepared texts."""


def personal_columns(data: list[ImageSource] | Examples) -> dict[str, Personal]:
    """Return the kind of each personal column. Only values that examples have count, whatever else a schema lists."""
    kinds = {name: kind_of_values(name, values) for name, values in _words_by_column(data).items()}
    return {name: kind for name, kind in kinds.items() if kind}


def _words_by_column(data: list[ImageSource] | Examples) -> dict[str, Counter[str]]:
    entries = data if isinstance(data, list) else data.entries
    classes = Counter(entry.label for entry in entries if entry.label)
    if isinstance(data, list) or data.table is None:
        return {LABEL: classes}
    words = {data.table.label.name: classes} if isinstance(data.table.label, ClassLabel) else {}
    for column, positions in positions_of(data.table.columns):
        if isinstance(column, CategoryColumn):
            one_hot = data.values[:, positions.start : positions.stop]
            if data.scaling is not None:
                one_hot = one_hot * np.array(data.scaling.deviation)[positions] + np.array(data.scaling.mean)[positions]
            rows = np.count_nonzero(one_hot > 0.5, axis=0).tolist()
            # Further positions stand for "other" and for missing values. The plus drops categories without rows.
            words[column.name] = +Counter(dict(zip(column.categories, rows, strict=False)))
    return words
