"""Compare the value labels of SPSS, Stata and SAS with what the analyst takes the codes to mean."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import accumulate
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.schemas.fits import MAX_CODED_LABELS, CodedLabels
from fedbus.data.sites.outcome_words import may_name_opposite_of_event, names_opposite_of_event
from fedbus.data.sites.single_cells import cells_of, names_listed
from fedbus.data.tables.label_meanings import ALIVE, digest_of, meaning_of
from fedbus.data.tables.schema import YesNoColumn
from fedbus.data.tables.table import as_text
from fedbus.data.tables.value_labels import ValueLabel, label_key
from fedbus.statistics.fits.description import LONGEST_NAME
from fedbus.tools.sites.learner import SiteRun, SiteSetup
from fedbus.tools.sites.questions.column import AskedColumn, OpenQuestion

_MOST_BYTES = 20_000
"""Room for about 200 columns with four labels each. A join has 64 KiB, also for its remarks."""


class _Used(NamedTuple):
    """A label that some rows have, and the value as which these are read."""

    label: ValueLabel
    value: float
    persons: int

    @property
    def text(self) -> str:
        return self.label.full_name.rpartition(" (")[0]


def questions(column: AskedColumn) -> Iterator[OpenQuestion]:
    """Yield the questions about a column with value labels."""
    labels = column.table.value_labels.get(column.declared.name)
    if labels is None:
        return
    used = _used(column)
    if contradicting := [use.label.full_name for use in _read_by_code(column) if _contradicts(use, column)]:
        yield OpenQuestion("labels", contradicting)
    is_measurement = not (labels.are_categories or names_listed(column.declared))
    if is_measurement and not column.answers.has_range and (apart := _apart_from_measurements(used, column)):
        yield OpenQuestion("labelled_number", apart)


def coded_labels(column: AskedColumn, setup: SiteSetup, run: SiteRun) -> list[CodedLabels]:
    """Return what the coordinator needs to find a label that another site gives another code. Rare ones stay here."""
    min_count = 1 if run.has_approved_small_cells else setup.min_count
    used = [use for use in _read_by_code(column) if use.persons >= min_count]
    # With a shared minimum, a label that is left out would show which cell is small here.
    if used and setup.shares_min_count_in(run.started.config) and len(used) < len(_all_labels(column)):
        return []
    uses = Counter(meaning_of(use.text) for use in used)
    values = {digest_of(use.text): use.value for use in used[:MAX_CODED_LABELS] if uses[meaning_of(use.text)] == 1}
    return [CodedLabels(column=column.declared.name[:LONGEST_NAME], values=values)] if values else []


def fitting_a_join(labels: Iterable[CodedLabels]) -> tuple[CodedLabels, ...]:
    """Return as many columns as a join has room for. Those with few labels come first, so that most are compared."""
    by_size = sorted(labels, key=lambda column: len(column.values))[:MAX_CODED_LABELS]
    totals = accumulate(len(column.model_dump_json().encode()) for column in by_size)
    return tuple(column for column, total in zip(by_size, totals, strict=True) if total <= _MOST_BYTES)


def _all_labels(column: AskedColumn) -> tuple[ValueLabel, ...]:
    return column.table.value_labels[column.declared.name].labels


def _used(column: AskedColumn) -> list[_Used]:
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
            used.append(_Used(label, value, int(persons[index])))
    return used


def _read_by_code(column: AskedColumn) -> list[_Used]:
    """Return the labels that the declaration does not list, so that their rows are read by their codes."""
    listed = {*map(label_key, names_listed(column.declared))}
    return [use for use in _used(column) if listed.isdisjoint([label_key(use.text), label_key(use.label.full_name)])]


def _contradicts(use: _Used, column: AskedColumn) -> bool:
    """Return whether the analyst has given a code's label to another code only, or takes survival for an event."""
    is_yes = isinstance(column.declared, YesNoColumn) and use.value == 1 and not column.answers.names
    if is_yes and meaning_of(use.text) == ALIVE:
        name = column.declared.name
        return not (names_opposite_of_event(name) or may_name_opposite_of_event(name))
    named_so = [value for value, name in column.answers.names.items() if meaning_of(name) == meaning_of(use.text)]
    return use.persons >= column.fewest and bool(named_so) and use.value not in named_so


def _apart_from_measurements(used: list[_Used], column: AskedColumn) -> list[str]:
    """Return the labelled numbers that lie apart from the others, unless they name the two ends of a scale."""
    labelled = [use.value for use in used]
    measured = column.values[~np.isnan(column.values) & ~np.isin(column.values, labelled)]
    if not len(measured):
        return []
    lowest = measured.min()
    highest = measured.max()
    ends = [label.number for label in _all_labels(column)]
    numbers = [number for number in ends if number is not None]
    if min(numbers, default=np.inf) < lowest and max(numbers) > highest:
        return []
    apart = [use for use in used if not lowest - 1 <= use.value <= highest + 1]
    return [use.label.full_name for use in apart if as_text(use.value) not in re.findall(r"[\d.]+", use.text)]
