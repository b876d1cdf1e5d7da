"""Choose the two columns of a table from which a model learns, if the model is known to classify texts.

This accepts texts that are too short for `table_use.py` to recognise, and finds the labels by the model's classes.
"""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.data.errors import TableError
from fedbus.data.preparing.table_use import TEXT_COLUMN
from fedbus.data.tables.label import usual_label
from fedbus.data.tables.table import Table
from fedbus.data.tables.useless_columns import has_sentences

TWO_COLUMNS = "keep two columns, and call them text and label in the first row"
_PHRASE_WORDS = 3
"""Fewest words of a short text. Most dates, codes and names have fewer."""


def text_and_label(table: Table, classes: Sequence[str]) -> tuple[str, str]:
    """Return the names of the column with the texts and of that with the labels, or raise TableError if it is unclear.

    The label is a column with a usual name such as "target", or the one that the file's format declares
    (`table.label`), or the only one that contains any of the model's `classes`, or else the other of two columns.
    """
    label = usual_label(table.columns) or table.label or _column_of_classes(table, classes)
    text = column_of_texts(table, [name for name in table.columns if name != label])
    if label is None and text is not None and len(table.columns) == 2:
        (label,) = table.columns.keys() - {text}
    if text is None or label is None:
        lacking = "labels" if label is None else "texts"
        raise TableError(
            f"{table.source} does not show which column has the {lacking}; it has {table.names}", hint=TWO_COLUMNS
        )
    return text, label


def _column_of_classes(table: Table, classes: Sequence[str]) -> str | None:
    """Return the only column in which one of the classes occurs, if there is one."""
    class_names = {name.casefold() for name in classes}
    return _only([name for name in table.columns if class_names & _distinct(table, name)])


def column_of_texts(table: Table, names: Sequence[str]) -> str | None:
    """Return the column called "text", or else the first with sentences, or else the only one with varied words."""
    for name in names:
        if name.casefold() == TEXT_COLUMN:
            return name
    with_sentences = [name for name in names if has_sentences(table.cells(name))]
    if with_sentences:
        return with_sentences[0]
    with_words = [name for name in names if _has_varied_words(table, name, 1)]
    if column := _only(with_words):
        return column
    # Several columns may have varied words, such as names beside short texts. Prefer the one with whole phrases.
    return _only([name for name in with_words if _has_varied_words(table, name, _PHRASE_WORDS)])


def _has_varied_words(table: Table, name: str, fewest: int) -> bool:
    """Return whether most rows of a column differ, and have letters and at least this many words."""
    long_enough = [cell for cell in _distinct(table, name) if len(cell.split()) >= fewest]
    phrases = [cell for cell in long_enough if any(map(str.isalpha, cell))]
    return len(phrases) > len(table) / 2


def _distinct(table: Table, name: str) -> set[str]:
    return {cell.strip().casefold() for cell in table.columns[name] if isinstance(cell, str)}


def _only(names: Sequence[str]) -> str | None:
    return names[0] if len(names) == 1 else None
