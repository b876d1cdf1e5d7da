"""Decide what the cells of a baseline table show of their counts, percentages and means."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats, Integers
from fedbus.agents.core.learning.small_cells import are_small, is_nearly_constant
from fedbus.statistics.studies.descriptions.alternatives import with_alternatives
from fedbus.statistics.studies.descriptions.moments import Moments
from fedbus.statistics.studies.results.descriptions import BaselineCell

Cells = tuple[BaselineCell, ...]
_SMALL = BaselineCell(rows=None, is_small=True)
_HIDDEN = BaselineCell(rows=None)
_PERCENT_DECIMALS = (1, 0)
_STEPS_IN_DEVIATION = 3
"""Rounding keeps at least this many steps in a standard deviation, so that a mean stays useful."""


class BaselineCells:
    """Gives the lines of a table, each with a cell for every group and one for all rows.

    A small group shows nothing. The total minus the other groups would describe the small groups together. So these
    are protected as one more *column*, or the total is hidden if they are too few for that.
    """

    def __init__(self, sizes: Integers, minimum: int) -> None:
        self._sizes = sizes
        self._minimum = minimum
        is_small = are_small(sizes, minimum)
        self._shown = np.flatnonzero(~is_small).tolist()
        self._columns = [[group] for group in self._shown]
        small = sizes[is_small]
        sizes_stay_open = len(small) < small.sum() < len(small) * (minimum - 1)
        are_pooled = small.sum() >= minimum and sizes_stay_open
        if are_pooled:
            self._columns.append(np.flatnonzero(is_small).tolist())
        self._has_total = are_pooled or not is_small.any()

    def of_sizes(self) -> Cells:
        """Return the line with each group's rows."""
        sizes = [*self._sizes[self._shown], self._sizes.sum()]
        return self._line([BaselineCell(rows=size) for size in sizes])

    def of_factor(self, counts: Integers) -> list[Cells]:
        """Return the lines for counts [line, group], of which the last has the missing values."""
        tables = self._tables(counts)
        *levels, missing = tables.transpose(1, 2, 0)
        filled = tables[:, :-1].sum(axis=1).T
        lines = [list(map(self._with_percent, level, filled, strict=True)) for level in levels]
        lines.append(list(map(self._count, missing)))
        return list(map(self._line, lines))

    def of_number(self, groups: Sequence[Moments], unusual: Integers) -> list[Cells]:
        """Return the line of the means, and that of the missing values.

        Args:
            unusual: each group's rows that differ from the most frequent value at their site.
        """
        rows = np.array([group.rows for group in groups])
        filled, missing = self._tables(np.array([rows, self._sizes - rows])).transpose(1, 2, 0)
        columns = [Moments.pooled([groups[group] for group in column]) for column in self._columns]
        unusual = self._by_column(unusual)
        cells = list(map(self._count, filled))
        withheld = []
        for index, moments in enumerate(columns):
            if filled[index].min() >= self._minimum and self._is_safe(moments, unusual[index]):
                cells[index] = _with_mean(cells[index], [moments], is_exact=cells[index].rows is not None)
            elif moments.rows:
                withheld.append(index)
        # The mean of all rows gives that of the withheld columns together.
        rest = Moments.pooled([columns[index] for index in withheld])
        is_rest_safe = not withheld or (len(withheld) > 1 and self._is_safe(rest, int(unusual[withheld].sum())))
        if is_rest_safe and filled[-1].min() >= self._minimum:
            totals = [_reweighted(columns, rows) for rows in filled[:-1].T]
            cells[-1] = _with_mean(cells[-1], totals, is_exact=len(totals) == 1)
        return [self._line(cells), self._line(list(map(self._count, missing)))]

    def _by_column(self, counts: Integers) -> Integers:
        return np.array([counts[column].sum() for column in self._columns], np.int64)

    def _tables(self, counts: Integers) -> Integers:
        return with_alternatives(np.array(list(map(self._by_column, counts))), self._minimum)

    def _line(self, cells: Sequence[BaselineCell]) -> Cells:
        """Turn the cells of the columns and their total into those of the groups and all rows."""
        shown = dict(zip(self._shown, cells, strict=False))
        groups = (shown.get(group, _SMALL) for group in range(len(self._sizes)))
        return *groups, cells[-1] if self._has_total else _HIDDEN

    def _count(self, counts: Integers) -> BaselineCell:
        """Return what a cell's counts in all tables have in common."""
        if (counts == counts[0]).all():
            return BaselineCell(rows=counts[0])
        return _SMALL if are_small(counts, self._minimum).all() else _HIDDEN

    def _with_percent(self, counts: Integers, filled: Integers) -> BaselineCell:
        cell = self._count(counts)
        if are_small(counts, self._minimum).any() or not filled.all():
            return cell
        percents = 100 * counts / filled
        if (percents == percents[0]).all():
            return cell.model_copy(update={"percent": float(percents[0])})
        return _with_rounded(cell, _PERCENT_DECIMALS, percent=percents)

    def _is_safe(self, moments: Moments, unusual: int) -> bool:
        """Return whether a mean has enough rows, and does not reveal the count of a rare value."""
        rows = moments.rows
        # Only 0 and 1 have this variance. Sites whose own rows are all alike cannot see that one of them is rare.
        ones = round(rows * moments.mean)
        if rows > 1 and math.isclose(moments.variance * rows * (rows - 1), ones * (rows - ones)):
            unusual = min(ones, rows - ones)
        return rows >= self._minimum and not is_nearly_constant(rows, unusual, self._minimum)


def _reweighted(columns: Sequence[Moments], rows: Integers) -> Moments:
    """Return the moments of all rows, if the columns had other numbers of rows."""
    return Moments.pooled([column._replace(rows=int(count)) for column, count in zip(columns, rows, strict=True)])


def _with_mean(cell: BaselineCell, versions: Sequence[Moments], *, is_exact: bool) -> BaselineCell:
    """Add the mean and the deviation, as far as the true moments and those of the alternatives agree."""
    truth = versions[0]
    if is_exact or not truth.variance:
        return cell.model_copy(update={"mean": truth.mean, "deviation": truth.deviation if truth.rows > 1 else None})
    # The digits of a mean of whole numbers show its denominator. So drop those that one usual row could change.
    wanted = math.floor(-math.log10(truth.deviation / truth.rows))
    fewest = math.ceil(-math.log10(truth.deviation / _STEPS_IN_DEVIATION))
    first = max(wanted, fewest)
    # One more decimal helps if the versions lie close together, but on both sides of a limit of rounding.
    choices = [*range(first, fewest - 1, -1), first + 1]
    means, deviations = np.array([(version.mean, version.deviation) for version in versions]).T
    return _with_rounded(cell, choices, mean=means, deviation=deviations)


def _with_rounded(cell: BaselineCell, choices: Iterable[int], **fields: Floats) -> BaselineCell:
    """Add fields with the first choice of decimals at which all versions of each are equal, if there is one."""
    for decimals in choices:
        rounded = np.round(list(fields.values()), decimals)
        if (rounded == rounded[:, :1]).all():
            values = dict(zip(fields, rounded[:, 0].tolist(), strict=True))
            return cell.model_copy(update={**values, "decimals": decimals})
    return cell
