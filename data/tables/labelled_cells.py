"""Write cells that have value labels as a schema expects them: as its categories, as numbers, or as yes and no."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any

from numpy.typing import NDArray

from fedbus.data.tables.marks import DASHES, MISSING_MARKS, NONE
from fedbus.data.tables.notation import unit_of
from fedbus.data.tables.schema import CategoryColumn, ClassLabel, Column, ContinuousLabel, NumberColumn, YesNoColumn
from fedbus.data.tables.table import Cells, Table, distinct_cells
from fedbus.data.tables.value_labels import ValueLabel, ValueLabels, label_key

Declared = Column | ClassLabel | ContinuousLabel
_Forms = dict[ValueLabel, str | float]


def declared_cells(table: Table, column: Declared) -> Cells | NDArray[Any]:
    """Return `Table.cells`, with labelled cells as the declaration asks for them, and with the marks that it lists."""
    if column.name not in table.value_labels:
        return table.cells_with(column.name, listed_marks(column))
    return _rewritten(table, column.name, lambda labels: _forms(labels, column))


def names_listed(column: Declared) -> tuple[str, ...]:
    """Return the categories or the classes of a column. Other types have none."""
    if isinstance(column, CategoryColumn):
        return column.categories
    return column.classes if isinstance(column, ClassLabel) else ()


def listed_marks(column: Declared) -> frozenset[str]:
    """Return the marks such as `NA` that are categories, in lower case. Beside a listed `-`, `--` is a word too."""
    names = {name.strip().lower() for name in names_listed(column)}
    marks = MISSING_MARKS.intersection(names) - {""}
    return marks | DASHES if marks & DASHES else marks


def compared_cells(table: Table, name: str) -> Cells | NDArray[Any]:
    """Return `Table.cells` in a form that stays the same if a further row turns categories into numbers."""

    def form(label: ValueLabel) -> str:
        # A comparison of rows takes words such as "None" for missing values.
        return f"({label.word})" if label.word.lower() in NONE else label.word

    return _rewritten(table, name, lambda labels: {label: form(label) for label in labels.labels})


def _rewritten(table: Table, name: str, forms_of: Callable[[ValueLabels], _Forms]) -> Cells | NDArray[Any]:
    cells = table.cells(name)
    labels = table.value_labels.get(name)
    if labels is None:
        return cells
    if not isinstance(cells, Cells):
        cells = distinct_cells(cells)
    forms = forms_of(labels)
    values = []
    for cell in cells.values:
        label = labels.find(cell)
        values.append(forms.get(label, label.cell) if label else cell)
    return replace(cells, values=values)


def _forms(labels: ValueLabels, column: Declared) -> _Forms:
    match column:
        case CategoryColumn():
            return _listed(labels, column.categories)
        case ClassLabel():
            return _listed(labels, column.classes)
        case YesNoColumn():
            return {label: label.full_name if label.answer is None else label.answer for label in labels.labels}
        case NumberColumn() | ContinuousLabel():
            return _numbers(labels, column.unit) | _listed(labels, column.gap_codes)
    return {}


def _listed(labels: ValueLabels, names: Iterable[str | float]) -> _Forms:
    """Return the name under which each meaning is listed. If both its label and its code are, the label counts."""
    by_key = {label_key(name): name for name in names}
    forms: _Forms = {}
    for label in labels.labels:
        matches = [by_key[key] for key in label.keys if key in by_key]
        if matches:
            forms[label] = matches[0]
    return forms


def _numbers(labels: ValueLabels, unit: str) -> _Forms:
    """Return the number of each meaning, or else a word that is neither a number nor a mark of a missing value."""
    numbers: _Forms = {}
    for label in labels.labels:
        if unit and labels.are_categories:
            # With 1 = "10 mg", only the label is an amount in this unit.
            numbers[label] = label.cell if unit_of(str(label.cell)) == unit else label.full_name
        else:
            numbers[label] = label.full_name if label.number is None else label.number
    return numbers
