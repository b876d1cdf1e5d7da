"""Read the rows of a new table with the schema of the training. The table needs no label."""

from __future__ import annotations

from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from pydantic import ValidationError

from fedbus.bus.schemas.problems import describe_error
from fedbus.data.dataset import SCHEMA_NAME
from fedbus.data.errors import PreparationError, TableError
from fedbus.data.formats.table_files import read_table
from fedbus.data.tables.content import Contents
from fedbus.data.tables.encode import encode, fillings_of, positions_of
from fedbus.data.tables.notation import Notation, find_notation
from fedbus.data.tables.recoding import without_codes
from fedbus.data.tables.schema import CategoryColumn, SchemaFile, TableSchema
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note
from fedbus.tools.analysis.prediction.examples import Example, NewExamples, PredictionError, table_rows
from fedbus.tools.analysis.prediction.model_files import EXPORT_AGAIN, beside

_LIKE_TRAINING = "correct the table, so that it has the columns of the training data, and cells like theirs"


def new_rows(source: Path, graph: Path, note: Note, *, keeps_missing: bool) -> NewExamples:
    """Return the rows for the exported model ``graph``. With ``keeps_missing``, missing numbers reach it as NaN."""
    schema = _schema_in(beside(graph, SCHEMA_NAME))
    if source.is_dir():
        raise PredictionError(f"the model takes the rows of a table, but {source} is a folder", hint="name the table")
    try:
        table = read_table(source).naming(column.name for column in schema.columns)
        values = _values_of(table, schema, note)
    except (PreparationError, TableError) as error:
        # The readers advise options of `fedbus data prepare`.
        if "--" in error.hint:
            error.hint = "save the table as UTF-8" if "--encoding" in error.hint else _LIKE_TRAINING
        raise
    is_usable = _is_usable(values, schema)
    if not keeps_missing:
        values = np.where(np.isnan(values), fillings_of(schema), values)
    names = schema.value_names

    def example_of(number: int, row: NDArray[np.float32], has_value: bool) -> Example:
        if not has_value:
            return Example(str(number), problem="it has no number and no known word")
        is_missing = np.isnan(row)
        if not is_missing.any():
            return Example(str(number), row)
        return Example(
            str(number), row if keeps_missing else None, f"no value in the column {names[is_missing.argmax()]}"
        )

    numbers = table.row_numbers.tolist()
    return table_rows(numbers, map(example_of, numbers, values, is_usable))


def _schema_in(path: Path) -> TableSchema:
    try:
        return SchemaFile.model_validate_json(path.read_bytes()).table
    except ValidationError as error:
        raise PredictionError(f"{path} is damaged: {describe_error(error)}", hint=EXPORT_AGAIN) from None


def _values_of(table: Table, schema: TableSchema, note: Note) -> NDArray[np.float32]:
    """Return the rows as float32 [n, values], with NaN for missing numbers."""
    names = [column.name for column in schema.columns if column.name in table.columns]
    notation = find_notation(table, names, usual=Notation(schema.decimal, schema.day_first))
    codes = {column.name: column.gap_codes for column in schema.columns if column.type == "number"}
    table = without_codes(Contents(table, notation), codes)
    values, notes = encode(table, schema.columns, Contents(table, notation), known=False)
    for sentence in (*table.notes, *notes):
        note(sentence)
    return values


def _is_usable(values: NDArray[np.float32], schema: TableSchema) -> NDArray[np.bool]:
    """Return for each row whether it says anything, unlike a row of units or a footnote, which filling would hide."""
    if all(isinstance(column, CategoryColumn) for column in schema.columns):
        return np.asarray(values.any(axis=1))
    is_usable = np.zeros(len(values), bool)
    for column, span in positions_of(schema.columns):
        cells = values[:, span]
        # The last position of a category stands for all unknown words.
        is_known = cells[:, :-1] == 1 if isinstance(column, CategoryColumn) else ~np.isnan(cells)
        is_usable |= is_known.any(axis=1)
    return is_usable
