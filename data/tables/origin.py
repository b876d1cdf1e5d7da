"""Link encoded examples to the rows of the table that they were made from.

The split into training and held-out data, and the checks for faults such as leaks, need columns that the model does
not get, such as dates and ids.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.content import Contents


@dataclass(frozen=True, eq=False)
class Origin:
    """The table that some examples were made from.

    Attributes:
        contents: the whole table, with its parsed columns by name.
        rows: index of each example's row, int64 [n].
        label: the column with the labels.
        subject: the column with the texts or images, unless the examples are vectors.
    """

    contents: Contents
    rows: NDArray[np.int64]
    label: str = ""
    subject: str = ""

    def at(self, examples: Sequence[int] | NDArray[Any]) -> Origin:
        """Return the origin of some examples, chosen by their indices or by a mask."""
        return replace(self, rows=self.rows[examples])
