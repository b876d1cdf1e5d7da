"""Make a table of a file, with its numbers as people typed them, its dates and its value labels."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import TableError, importing
from fedbus.data.formats.statistical.dates import is_time_in_milliseconds
from fedbus.data.formats.statistical.kinds import PORTABLE, FileKind, statistical_kind
from fedbus.data.formats.statistical.labels import with_labels
from fedbus.data.formats.statistical.loading import Loaded, load
from fedbus.data.formats.typed_tables import read_with_child
from fedbus.data.tables.table import Table
from fedbus.data.tables.value_labels import ValueLabels
from fedbus.data.wording import some_of, summarised

Floats = NDArray[np.float64]
_DOUBLE_BYTES = 8
_SIGN_AND_EXPONENT_BITS = 12
_PORTABLE_BITS = 48
"""Reliable bits of a number in a portable file, which has 11 digits in base 30."""


def read_statistical(path: Path, *, encoding: str | None = None) -> Table:
    """Return the table of a file. Raise TableError if it cannot be read, and SourceMissingError without pyreadstat."""
    hint = "check that the file was copied completely; or save it again, or as CSV"
    with importing("pyreadstat", "reading files of SPSS, Stata and SAS"):
        return read_with_child(partial(_load_table, encoding=encoding), path, "pyreadstat", "pandas", hint=hint)


def _load_table(path: Path, encoding: str | None) -> Table:
    kind = statistical_kind(path)
    if kind is None:
        raise TableError(f"{path} changed while it was read", hint="try again")
    loaded = load(path, kind, encoding)
    columns = {}
    value_labels = {}
    for name in loaded.frame.columns:
        columns[name], labels = _column(loaded, name, kind)
        if labels:
            value_labels[name] = labels
    table = Table(str(path), columns, value_labels=value_labels, notes=loaded.notes)
    return table.noting(*summarised([*_measurement_notes(table)], "columns of numbers have some value labels"))


def _column(loaded: Loaded, name: str, kind: FileKind) -> tuple[NDArray[Any], ValueLabels | None]:
    metadata = loaded.metadata
    stored_as = metadata.readstat_variable_types[name]
    labels = loaded.labels.get(name, {})
    if stored_as == "string":
        texts = loaded.frame[name].to_numpy(object, na_value="")
        labels = {code: label for code, label in labels.items() if isinstance(code, str) and code}
        return with_labels(texts, labels) if labels else (texts, None)

    numbers = loaded.frame[name].to_numpy(np.float64, copy=True)
    labels = {float(code): label for code, label in labels.items() if not _is_missing(code)}
    display = metadata.original_variable_types[name] or ""
    if is_time_in_milliseconds(display):
        return numbers / 1_000, None
    if calendar := kind.calendar_of(display):
        # A date with a label, such as "still alive", is a placeholder.
        return calendar.dates(np.where(np.isin(numbers, [*labels]), np.inf, numbers)), None

    stored_bytes = metadata.variable_storage_width[name]
    if stored_as == "float":
        numbers = _as_typed(numbers, lambda number: float(str(np.float32(number))))
    elif kind is PORTABLE:
        numbers = _as_typed(numbers, partial(_rounded, bits=_PORTABLE_BITS))
    elif kind.program == "SAS" and stored_bytes < _DOUBLE_BYTES:
        numbers = _as_typed(numbers, partial(_rounded, bits=8 * stored_bytes - _SIGN_AND_EXPONENT_BITS))
    return with_labels(numbers, labels) if labels else (numbers, None)


def _is_missing(code: str | float) -> bool:
    """Return whether the code of a number is NaN, or a letter as in Stata's `.a`."""
    return isinstance(code, str) or not math.isfinite(code)


def _as_typed(numbers: Floats, restore: Callable[[float], float]) -> Floats:
    """Restore fractions that a file keeps with few bits. Otherwise 36.6 is 36.599998, and fails the test `>= 36.6`."""
    distinct, rows = np.unique(numbers, return_inverse=True)
    return np.array([number if number.is_integer() else restore(number) for number in distinct.tolist()])[rows]


def _rounded(number: float, bits: int) -> float:
    """Return the short decimal that agrees with a number in this many bits, or else the number itself."""
    digits = max(1, int((bits - 1) * math.log10(2)))
    short = float(f"{number:.{digits}g}")
    return short if math.isclose(short, number, rel_tol=2.0**-bits) else number


def _measurement_notes(table: Table) -> Iterator[str]:
    """Say how the labelled cells among numbers were read."""
    for name, labels in table.value_labels.items():
        if labels.are_categories:
            continue
        cells = set(table.columns[name].tolist())
        used = [label for label in labels.labels if label.cell in cells]
        amounts = [label.full_name for label in used if label.number is not None]
        if amounts:
            yield f"{name} has labelled values that count as numbers: {some_of(amounts)}"
        others = [label.full_name for label in used if label.number is None]
        if others:
            yield f"{name} has labelled values that do not count as numbers: {some_of(others)}; --gap-code empties them"
