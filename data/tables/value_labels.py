"""Keep both the code and the label of a cell from SPSS, Stata or SAS, so that a schema can name either.

No name belongs to two different cells. So a schema can divide the rows no further than the cells themselves do, and
cannot hide a rare cell under the name of a frequent one.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import cached_property
from typing import NamedTuple

from fedbus.data.tables.spellings import folded, plain_label, without_stop


def label_key(name: object) -> str:
    """Return a key that is equal for all spellings of a code or a label."""
    return folded(without_stop(plain_label(str(name))))


class ValueLabel(NamedTuple):
    """The meaning of one code.

    Attributes:
        cell: what the table has in its place.
        word: the cell that it is among categories.
        full_name: the label with the code, as in "refused (999)".
        names: the label, and then the code, unless they are ambiguous.
        number: its value among numbers, if it has one.
        answer: 1 if it means yes, and 0 if it means no.
    """

    cell: str | float
    word: str
    full_name: str
    names: tuple[str, ...]
    number: float | None
    answer: float | None

    @property
    def keys(self) -> list[str]:
        """The keys of all its names, the most telling first."""
        return [*map(label_key, (self.full_name, *self.names))]


@dataclass(frozen=True)
class ValueLabels:
    """The value labels of a column, which has either categories or numbers."""

    labels: tuple[ValueLabel, ...]
    are_categories: bool

    @cached_property
    def _by_key(self) -> dict[str, ValueLabel]:
        return {key: label for label in self.labels for key in label.keys}

    def find(self, name: object) -> ValueLabel | None:
        """Return the meaning of a cell, a code or a label."""
        return self._by_key.get(label_key(name))

    def cell_of(self, name: str | float) -> str | float:
        """Return what the table has for a code or a label."""
        label = self.find(name)
        return label.cell if label else name

    def freeing(self, new_cells: Iterable[str]) -> ValueLabels:
        """Drop the meanings of codes that become cells themselves, so that these count as they are written."""
        taken = {self.find(cell) for cell in new_cells if label_key(self.cell_of(cell)) != label_key(cell)}
        return replace(self, labels=tuple(label for label in self.labels if label not in taken))
