"""Represent a regression target by a limited number of levels.

Datasets and events store each label as the index of a class. So levels are stored as classes whose names are the
numbers.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.content import MANY_CLASSES, Content

MAX_LEVELS = 1_000
"""Maximum number of levels of a regression target. The steps between them are far smaller than a model's error."""
_MOSTLY_DISTINCT = 0.8
"""A label with few distinct numbers is a regression target if they exceed this share of the rows, which only happens in
a short table. Classes would recur even there."""
_ROWS_PER_CLASS = 10
"""Fewest rows that an average class is expected to have. Numbers that recur less often are a regression target."""


def is_continuous(content: Content) -> bool:
    """Return whether a numeric label is a regression target to estimate, rather than a set of classes.

    Evidence: its numbers seldom recur, or it has many and some are fractions.
    Limits: it misses whole amounts that recur often, such as ages in a long table. `checks/amounts.py` warns of those.
    """
    if content.kind != "number" or content.numbers.ndim > 1 or content.filled < _ROWS_PER_CLASS:
        return False
    if content.distinct <= MANY_CLASSES:
        return content.distinct > _MOSTLY_DISTINCT * content.filled
    return content.filled < _ROWS_PER_CLASS * content.distinct or content.has_fractions


def levels_of(targets: NDArray[np.float64]) -> tuple[float, ...]:
    """Return the levels that a dataset distinguishes: the distinct targets, or quantiles if there are too many.

    Levels are rounded to nine significant digits, so that each equals the number in its class name.
    """
    levels = np.unique(targets)
    if len(levels) > MAX_LEVELS:
        levels = np.quantile(targets, np.linspace(0, 1, MAX_LEVELS))
    return tuple(sorted({float(level_name(level)) for level in levels.tolist()}))


def level_name(level: float) -> str:
    """Return the class name of a level."""
    return f"{level:.9g}"


def nearest_levels(targets: NDArray[np.float64], levels: Sequence[float]) -> list[str]:
    """Return the name of the level nearest to each target. The levels ascend, and a tie goes to the lower one."""
    values = np.array(levels)
    # Find the two levels around each target, or the outermost two. With a single level, both indices become 0.
    above = np.searchsorted(values, targets).clip(1, max(1, len(values) - 1))
    below = above - 1
    above = above.clip(max=len(values) - 1)
    nearest = np.where(targets - values[below] <= values[above] - targets, below, above)
    names = [level_name(level) for level in levels]
    return [names[index] for index in nearest.tolist()]
