"""Define the network that fedbus suggests for tables, and the fixed features that it derives from a row.

The network takes encoded rows, in which numbers are standardised and missing values are imputed. The features are
computed inside its graph, so code that encodes rows needs no special case for this model. docs/measurements/sites.md
has the network's measured results.
"""

from __future__ import annotations

import torch
from torch import nn

from fedbus.data.tables.encode import positions_of
from fedbus.data.tables.imputed_values import IMPUTED_TOLERANCE, flagged_values
from fedbus.data.tables.schema import DateColumn, NumberColumn, Scaling, TableSchema

HIDDEN_WIDTH = 64
"""Width of the hidden layer. Twice as many units are hardly better, and double the size of an update."""
KNOTS = (-1.5, -1.0, -0.5, 0.0, 0.5, 1.0, 1.5)
"""Centres of a number's bins, after asinh. The outer ones are 2.1 deviations from the mean, and include the tails."""
KNOT_DISTANCE = KNOTS[1] - KNOTS[0]


class TableFeatures(nn.Module):
    """Fixed features of the encoded rows of a table, from [n, values] to [n, width], in three parts.

    1. The asinh of each value. It hardly changes usual values, and keeps extreme ones from dominating a step.
    2. For each value that some rows lack, a flag for whether it is missing, which often tells much about the label.
       A missing value is recognised by the number that fills it, the column's mean, which a measurement rarely equals.
    3. With `has_bins`, overlapping triangular bins of each number. A weighted sum of them is a piecewise linear curve,
       which a hidden layer alone would take many more steps to learn.

    Attributes:
        flagged: the positions in a row of the values that get a flag.
        gaps: the imputed value at each of these positions. Stored graphs contain this name.
        binned: the positions of the values that get bins.
    """

    flagged: torch.Tensor
    gaps: torch.Tensor
    binned: torch.Tensor
    knots: torch.Tensor

    def __init__(self, table: TableSchema, scaling: Scaling | None, *, has_bins: bool) -> None:
        super().__init__()
        imputed_at = flagged_values(table, scaling)
        binned = number_positions(table) if has_bins else []
        self.width = len(table.value_names) + len(imputed_at) + len(binned) * len(KNOTS)
        # The schema determines these tensors, so they are no weights of the model.
        self.register_buffer("flagged", torch.tensor([*imputed_at], dtype=torch.int64), persistent=False)
        self.register_buffer("gaps", torch.tensor([*imputed_at.values()], dtype=torch.float32), persistent=False)
        self.register_buffer("binned", torch.tensor(binned, dtype=torch.int64), persistent=False)
        self.register_buffer("knots", torch.tensor(KNOTS), persistent=False)

    def forward(self, values: torch.Tensor) -> torch.Tensor:
        """Return the features."""
        compressed = values.asinh()
        parts = [compressed]
        if len(self.flagged):
            from_imputed = (values.index_select(1, self.flagged) - self.gaps).abs()
            parts.append((from_imputed < IMPUTED_TOLERANCE).float())
        if len(self.binned):
            numbers = compressed.index_select(1, self.binned).clamp(KNOTS[0], KNOTS[-1])
            from_knots = (numbers.unsqueeze(2) - self.knots).abs()
            parts.append((1 - from_knots / KNOT_DISTANCE).relu().flatten(1))
        return torch.cat(parts, dim=1)

    def extra_repr(self) -> str:
        """Return the features of one row `x` as a Python expression, for people who export only the weights."""
        imputed_at = [*zip(self.flagged.tolist(), self.gaps.tolist(), strict=True)]
        flags = f"[float(abs(x[i] - gap) < {IMPUTED_TOLERANCE}) for i, gap in {imputed_at}]"
        number = f"min(max(asinh(x[i]), {KNOTS[0]}), {KNOTS[-1]})"
        bins = (
            f"[max(0, 1 - abs({number} - knot) / {KNOT_DISTANCE}) for i in {self.binned.tolist()} for knot in {KNOTS}]"
        )
        return f"[asinh(value) for value in x] + {flags} + {bins}"


class TableNetwork(nn.Sequential):
    """A network with one hidden layer on the features of a table, from rows [n, values] to outputs [n, outputs]."""

    def __init__(self, features: TableFeatures, outputs: int) -> None:
        super().__init__(features, nn.Linear(features.width, HIDDEN_WIDTH), nn.GELU(), nn.Linear(HIDDEN_WIDTH, outputs))


def number_positions(table: TableSchema) -> list[int]:
    """Return the positions of the numbers and dates among the values of a row."""
    return [
        position
        for column, span in positions_of(table.columns)
        if isinstance(column, NumberColumn | DateColumn)
        for position in range(span.start, span.stop)
    ]
