"""Compare the value labels of SPSS, Stata and SAS with what the analyst takes the codes to mean."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from fedbus.data.questions.column import AskedColumn, OpenQuestion
from fedbus.data.tables.label_meanings import ALIVE, meaning_of
from fedbus.data.tables.outcome_words import may_name_opposite_of_event, names_opposite_of_event
from fedbus.data.tables.schema import YesNoColumn
from fedbus.data.tables.single_cells import cells_of, names_listed
from fedbus.data.tables.table import as_text
from fedbus.data.tables.value_labels import ValueLabel, label_key


class UsedLabel(NamedTuple):
    """A label that some rows have, and the value as which these are read."""

    label: ValueLabel
    value: float
    persons: int

    @property
    def text(self) -> str:
        """The label without its code."""
        return self.label.full_name.rpartition(" (")[0]


def questions(column: AskedColumn) -> Iterator[OpenQuestion]:
    """Yield the questions about a column with value labels."""
    labels = column.table.value_labels.get(column.declared.name)
    if labels is None:
        return
    used = _used(column)
    if contradicting := [use.label.full_name for use in read_by_code(column) if _contradicts(use, column)]:
        yield OpenQuestion("labels", contradicting)
    is_measurement = not (labels.are_categories or names_listed(column.declared))
    if is_measurement and not column.answers.has_range and (apart := _apart_from_measurements(used, column)):
        yield OpenQuestion("labelled_number", apart)


def all_labels(column: AskedColumn) -> tuple[ValueLabel, ...]:
    """Return the value labels of a column, also those that no row has."""
    return column.table.value_labels[column.declared.name].labels


def _used(column: AskedColumn) -> list[UsedLabel]:
    labels = column.table.value_labels.get(column.declared.name)
    if labels is None or column.values.ndim > 1:
        return []
    cells = cells_of(column.table, column.declared.name)
    levels = len(names_listed(column.declared)) or np.inf
    is_filled = cells.codes >= 0
    persons = column.persons[is_filled].counts(cells.codes[is_filled], len(cells.values))
    used = []
    for index, label in enumerate(map(labels.find, cells.values)):
        if label and (value := float(column.values[cells.first_row(index)])) < levels:
            used.append(UsedLabel(label, value, int(persons[index])))
    return used


def read_by_code(column: AskedColumn) -> list[UsedLabel]:
    """Return the labels that the declaration does not list, so that their rows are read by their codes."""
    listed = {*map(label_key, names_listed(column.declared))}
    return [use for use in _used(column) if listed.isdisjoint([label_key(use.text), label_key(use.label.full_name)])]


def _contradicts(use: UsedLabel, column: AskedColumn) -> bool:
    """Return whether the analyst has given a code's label to another code only, or takes survival for an event."""
    is_yes = isinstance(column.declared, YesNoColumn) and use.value == 1 and not column.answers.names
    if is_yes and meaning_of(use.text) == ALIVE:
        name = column.declared.name
        return not (names_opposite_of_event(name) or may_name_opposite_of_event(name))
    named_so = [value for value, name in column.answers.names.items() if meaning_of(name) == meaning_of(use.text)]
    return use.persons >= column.fewest and bool(named_so) and use.value not in named_so


def _apart_from_measurements(used: list[UsedLabel], column: AskedColumn) -> list[str]:
    """Return the labelled numbers that lie apart from the others, unless they name the two ends of a scale."""
    labelled = [use.value for use in used]
    measured = column.values[~np.isnan(column.values) & ~np.isin(column.values, labelled)]
    if not len(measured):
        return []
    lowest = measured.min()
    highest = measured.max()
    ends = [label.number for label in all_labels(column)]
    numbers = [number for number in ends if number is not None]
    if min(numbers, default=np.inf) < lowest and max(numbers) > highest:
        return []
    apart = [use for use in used if not lowest - 1 <= use.value <= highest + 1]
    return [use.label.full_name for use in apart if as_text(use.value) not in re.findall(r"[\d.]+", use.text)]
