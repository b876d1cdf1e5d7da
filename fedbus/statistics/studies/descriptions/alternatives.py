"""Find other tables that a reader must not be able to tell from the true one.

An *alternative* has the true size of each group, but another value in a small cell. The result shows only what the
truth and all its alternatives have in common, so no hidden count follows from it. An alternative adds and removes one
row by turns along a cycle of cells, and the cheapest cycle hides the fewest further cells.
"""

from __future__ import annotations

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats, Integers
from fedbus.agents.core.learning.small_cells import are_small
from fedbus.statistics.studies.expressions import Mask

_COST_IF_HIDDEN = 0.001
"""Hiding a further cell costs 1, and a hidden one has just enough cost to keep cycles short."""
_COST_OF_SIZE = 0.1
"""The extra cost of the largest count, so that readers keep the frequent levels."""
_COST_OF_CROSSING = 100.0
"""A cell that is small in only some tables cannot be printed as "< 10", so that is the last resort."""


def with_alternatives(counts: Integers, minimum: int) -> Integers:
    """Return the true table and then its alternatives [table, line, column], with the totals as the last column.

    Args:
        counts: the rows of one variable [line, group], with at least two lines.
    """
    truth = np.column_stack([counts, counts.sum(axis=1)])
    is_small = are_small(truth, minimum)
    varies = np.zeros_like(is_small)
    # A line stays consistent if one group gains a row, and either another group loses one or the total gains one.
    gain = np.append(np.ones(counts.shape[1], np.int64), -1)
    tables = [truth]
    for line, column in np.argwhere(is_small):
        if varies[line, column]:
            continue
        up, down = (_costs(truth, truth + change, varies, minimum) for change in (gain, -gain))
        cost, cycle = _cheapest_cycle(up, down, line, column)
        reverse_cost, reverse = _cheapest_cycle(down, up, line, column)
        is_reverse_better = reverse_cost < cost - _COST_IF_HIDDEN
        change = gain * (-reverse if is_reverse_better else cycle)
        varies |= change != 0
        tables.append(truth + change)
    return np.array(tables)


def _costs(truth: Integers, changed: Integers, varies: Mask, minimum: int) -> Floats:
    """Return what readers lose if each cell has its changed value in an alternative."""
    is_small = are_small(truth, minimum)
    costs: Floats = 1 + _COST_OF_SIZE * truth / truth.max()
    costs[varies] = _COST_IF_HIDDEN
    # These still need an alternative, and one cycle can serve several of them.
    costs[is_small & ~varies] = _COST_IF_HIDDEN / 2
    costs[is_small != are_small(changed, minimum)] += _COST_OF_CROSSING
    # Readers would hardly believe in this alternative, because zeros are printed as a rule.
    costs[changed == 0] += 2 * _COST_OF_CROSSING
    costs[changed < 0] = np.inf
    return costs


def _cheapest_cycle(plus: Floats, minus: Floats, line: int, column: int) -> tuple[float, Integers]:
    """Return the cost and the signs of the cheapest cycle that has +1 in a cell, by Bellman and Ford's method.

    A cell with -1 leads from its column to its line, and one with +1 from its line to its column.
    """
    minus = minus.copy()
    minus[line, column] = np.inf
    to_columns = np.full(plus.shape[1], np.inf)
    to_columns[column] = plus[line, column]
    while True:
        via_columns = to_columns + minus
        via_lines = via_columns.min(axis=1, keepdims=True) + plus
        shorter = np.minimum(to_columns, via_lines.min(axis=0))
        if (shorter == to_columns).all():
            break
        to_columns = shorter
    cost = float(via_columns[line].min())
    signs = np.zeros(plus.shape, np.int64)
    signs[line, column] = 1
    while np.isfinite(cost):
        earlier_column = via_columns[line].argmin()
        signs[line, earlier_column] = -1
        if earlier_column == column:
            break
        line = int(via_lines[:, earlier_column].argmin())
        signs[line, earlier_column] = 1
    return cost, signs
