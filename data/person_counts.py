"""Count the persons behind rows. Every minimum of a site compares such a count."""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.spellings import words_of
from fedbus.data.wording import number_of

Indices = NDArray[np.int64]
Selection = NDArray[Any] | slice
"""Some rows: a mask, their indices, or a slice."""
UNKNOWN = -1
"""The index of the person of a row without an id."""
LEAST_FILLED = 0.25
"""A column that is filled in fewer rows names only some of the persons, such as donors."""
_PERSON_WITH_NUMBER = re.compile(r"(pat(ient)?|pt|p|sub(j|ject)?|s|participant|person|user|speaker|writer) ?\d.*")
_HARMLESS_SHARE = 0.01
"""Share of further rows that cannot change a standard error by more than half a percent."""


@dataclass(frozen=True, eq=False)
class Persons:
    """The person of each row. Without `indices`, each row is a person, however many rows there are.

    A row without an id may belong to any of the known persons, so it adds none. Only if such rows are too many for
    that do they raise a count.

    Attributes:
        indices: a number from 0 for each row's person, or `UNKNOWN`, [n].
        column: the column that names the persons, for the site's operator.
        most_rows: the most rows that one person may have.
    """

    indices: Indices | None = None
    column: str = ""
    most_rows: int = 1

    @property
    def recur(self) -> bool:
        """Whether a person may have several rows."""
        return self.indices is not None

    @property
    def noun(self) -> str:
        """What the counts are of, in the plural."""
        return "persons" if self.recur else "rows"

    def in_words(self, count: int) -> str:
        """Return a count as a text such as "8 persons" or "1 row"."""
        return number_of(count, self.noun)

    def __getitem__(self, rows: Selection) -> Persons:
        return self if self.indices is None else replace(self, indices=self.indices[rows])

    def count(self, rows: NDArray[Any]) -> int:
        """Return the number of persons in some rows, which are chosen by a mask or by their distinct indices."""
        if self.indices is None:
            return int(np.count_nonzero(rows)) if rows.dtype == bool else len(rows)
        return self._count_of(self.indices[rows])

    def total(self, rows: int) -> int:
        """Return the number of all persons, given that of all rows."""
        return rows if self.indices is None else self._count_of(self.indices)

    def counts(self, codes: NDArray[np.integer[Any]], length: int = 0) -> Indices:
        """Return the number of persons with each code, as `np.bincount` does for rows. Each row has a code from 0.

        A person can have several codes, so these counts must not be added up.
        """
        if self.indices is None:
            return np.bincount(codes, minlength=length)
        length = max(length, int(codes.max(initial=-1)) + 1)
        is_known = self.indices != UNKNOWN
        pairs = np.sort(self.indices[is_known] * length + codes[is_known])
        is_first = np.diff(pairs, prepend=-1) > 0
        known = np.bincount(pairs[is_first] % max(length, 1), minlength=length)
        unknown_rows = np.bincount(codes[~is_known], minlength=length)
        return np.maximum(known, np.ceil(unknown_rows / self.most_rows).astype(np.int64))

    def end_of_group(self, start: int, minimum: int) -> int:
        """Return where the rows from `start` have `minimum` persons. If they never do, that is beyond the last row."""
        if self.indices is None:
            return start + minimum
        indices, unknown_rows = self._for_groups
        limit = len(indices) + 1
        if len(unknown_rows):
            deciding = int(unknown_rows.searchsorted(start)) + (minimum - 1) * self.most_rows
            limit = int(unknown_rows[deciding]) + 1 if deciding < len(unknown_rows) else limit
        seen = {UNKNOWN}
        end = start
        while end < limit and (lacking := minimum + 1 - len(seen)):
            seen.update(indices[end : end + lacking])
            end += lacking
        return min(end, limit)

    def owners(self) -> Indices:
        """Return `indices` for sums by person. The rows without an id go to as few further persons as possible."""
        assert self.indices is not None
        is_unknown = self.indices == UNKNOWN
        if not is_unknown.any():
            return self.indices
        further = self.indices.max() + 1 + (is_unknown.cumsum() - 1) // self.most_rows
        return np.where(is_unknown, further, self.indices)

    def spread_over(self, rows: int) -> Persons:
        """Return persons for this many rows without an id, whose count is at most the present one."""
        if self.indices is None:
            return self
        most_rows = math.ceil(max(1, rows) / max(1, self._count_of(self.indices)))
        return Persons(np.full(rows, UNKNOWN), self.column, most_rows)

    @cached_property
    def _for_groups(self) -> tuple[list[int], Indices]:
        assert self.indices is not None
        return self.indices.tolist(), np.flatnonzero(self.indices == UNKNOWN)

    def _count_of(self, indices: Indices) -> int:
        rows_of_each = np.bincount(indices - UNKNOWN, minlength=1)
        unknown_rows = int(rows_of_each[0])
        return max(int(np.count_nonzero(rows_of_each[1:])), math.ceil(unknown_rows / self.most_rows))


EACH_ROW = Persons()
"""The persons of data with one row for each, or without a column of persons."""


def persons_of_codes(codes: Indices, column: str) -> Persons:
    """Return the persons of rows that have a number from 0 for each id, or `UNKNOWN`. At least one has an id."""
    is_known = codes != UNKNOWN
    rows_of_each = np.bincount(codes[is_known])
    if rows_of_each.max() == 1:
        return EACH_ROW
    filled = float(is_known.mean())
    if filled < LEAST_FILLED:
        own_indices = len(rows_of_each) + np.arange(len(is_known))
        return Persons(np.where(is_known, codes, own_indices), column, int(rows_of_each.max()))
    # Each person lacks the id in about the same share of rows.
    return Persons(codes, column, math.ceil(rows_of_each.max() / filled))


def are_named_like_persons(users: Collection[Any]) -> bool:
    """Return whether there are users, and all have names such as `patient_3` or `S07`, unlike `clinic_3`."""
    return len(users) > 0 and all(_PERSON_WITH_NUMBER.fullmatch(words_of(str(name))) for name in users)


def joined_persons(parts: Sequence[Persons]) -> Persons:
    """Return the persons of several parts of the same data, one part after the other."""
    indices = [part.indices for part in parts if part.indices is not None]
    return replace(parts[0], indices=np.concatenate(indices)) if indices else EACH_ROW


def has_many_repeats(rows: int, persons: int) -> bool:
    """Return whether this many rows of this many persons make intervals too narrow."""
    return rows - persons > _HARMLESS_SHARE * rows
