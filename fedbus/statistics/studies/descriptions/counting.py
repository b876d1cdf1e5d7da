"""Count rows, and check the totals of counts."""

from __future__ import annotations

import math
from collections.abc import Sequence

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats, Integers
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.data.wording import quoted
from fedbus.statistics.studies.expressions import Frame, Mask, values_of
from fedbus.statistics.studies.plan import PlanVariable

ALL_ROWS = "Overall"
"""The name of the group that has all rows."""


def group_names(by: PlanVariable | None) -> tuple[str, ...]:
    """Return the names of the groups. Without ``by``, all rows are one group."""
    return by.levels if by else (ALL_ROWS,)


def group_indices(by: PlanVariable | None, frame: Frame) -> Integers:
    """Return the group of each row. All rows must have one."""
    return values_of(by.expression, frame).astype(np.int64) if by else np.zeros(frame.rows, np.int64)


def group_subsets(by: PlanVariable | None, frame: Frame, is_used: Mask) -> dict[str, Mask]:
    """Return the used rows and those of each group, for ``Part.subsets``."""
    subsets = {"": is_used}
    if by:
        groups = values_of(by.expression, frame)
        for index, name in enumerate(by.levels):
            subsets[f"in group {index + 1} ({quoted(name)})"] = is_used & (groups == index)
    return subsets


def cross_table(indices: Sequence[Integers], shape: tuple[int, ...], persons: Persons = EACH_ROW) -> Integers:
    """Return how many rows have each combination of indices, or how many of their ``persons``."""
    return persons.counts(np.ravel_multi_index(indices, shape), math.prod(shape)).reshape(shape)


def as_counts(total: Floats) -> Integers:
    """Return a total as integers. Raise ValueError if it cannot be one of counts."""
    if (total < 0).any() or (total != np.rint(total)).any():
        raise ValueError("a count is negative or fractional")
    return total.astype(np.int64)
