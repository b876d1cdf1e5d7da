"""Read the rows of a new table with the schema of the training. The table needs no label."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from pydantic import ValidationError

from fedbus.bus.schemas.problems import describe_error
from fedbus.data.dataset import SCHEMA_NAME
from fedbus.data.errors import PreparationError, TableError
from fedbus.data.formats.table_files import read_table
from fedbus.data.preparing.table_vectors import Encoded, encode
from fedbus.data.tables.encode import fillings_of, positions_of
from fedbus.data.tables.imputed_values import with_gaps
from fedbus.data.tables.notation import Notation, find_notation
from fedbus.data.tables.schema import SCHEMA_FORMAT, CategoryColumn, NumberColumn, Scaling, SchemaFile, TableSchema
from fedbus.data.tables.single_cells import read_column
from fedbus.data.tables.table import Table, as_text
from fedbus.data.wording import Note, some_of
from fedbus.models.prediction.examples import Example, NewExamples, PredictionError, table_rows
from fedbus.models.prediction.model_files import EXPORT_AGAIN, beside
from fedbus.models.prediction.new_values import Numbers, are_absurd, new_codes, other_recording, other_words

_LIKE_TRAINING = "correct the table, so that it has the columns of the training data, and cells like theirs"
_IF_RIGHT = f'if it is right, add "accept": ["differences"] to the column in {SCHEMA_NAME} of the exported model'


def new_rows(source: Path, graph: Path, note: Note, *, keeps_missing: bool) -> NewExamples:
    """Return the rows for the exported model ``graph``. With ``keeps_missing``, missing numbers reach it as NaN."""
    schema, scaling = _schema_in(beside(graph, SCHEMA_NAME))
    if source.is_dir():
        raise PredictionError(f"the model takes the rows of a table, but {source} is a folder", hint="name the table")
    try:
        table = read_table(source).naming(column.name for column in schema.columns)
        names = [column.name for column in schema.columns if column.name in table.columns]
        notation = find_notation(table, names, usual=Notation(schema.decimal, schema.day_first))
        values, is_usable = _values_of(table, schema, notation, note)
    except (PreparationError, TableError) as error:
        # The readers advise options of `fedbus data prepare`.
        if "--" in error.hint:
            error.hint = "save the table as UTF-8" if "--encoding" in error.hint else _LIKE_TRAINING
        raise
    findings = [*_other_numbers(schema, scaling, values[is_usable]), *_other_categories(table, schema, notation)]
    if any(findings):
        raise PredictionError(f"{source}: {'; '.join(filter(None, findings))}", hint=f"convert it; {_IF_RIGHT}")
    problems = _absurd_values(schema, values)
    problems[~is_usable] = "it has no number and no known word"
    if not keeps_missing:
        values = np.where(np.isnan(values), fillings_of(schema), values)
    value_names = schema.value_names

    def example_of(number: int, row: NDArray[np.float32], problem: str) -> Example:
        if problem:
            return Example(str(number), problem=problem)
        is_missing = np.isnan(row)
        if not is_missing.any():
            return Example(str(number), row)
        # An exact regression has no answer for such a row.
        return Example(str(number), row, f"no value in the column {value_names[is_missing.argmax()]}")

    numbers = table.row_numbers.tolist()
    return table_rows(numbers, map(example_of, numbers, values, problems, strict=True))


def _schema_in(path: Path) -> tuple[TableSchema, Scaling | None]:
    try:
        file = SchemaFile.model_validate_json(path.read_bytes())
    except ValidationError as error:
        SCHEMA_FORMAT.refuse_later_json(path.read_bytes(), path)
        raise PredictionError(f"{path} is damaged: {describe_error(error)}", hint=EXPORT_AGAIN) from None
    return with_gaps(file.table, file.scaling), file.scaling


def _values_of(
    table: Table, schema: TableSchema, notation: Notation, note: Note
) -> tuple[NDArray[np.float32], NDArray[np.bool]]:
    """Return the rows as float32 [n, values], with NaN for missing numbers, and which of them deserve an answer."""
    encoded = encode(table, schema.columns, notation, known=False)
    if codes := _new_codes(schema, encoded):
        columns = [*schema.columns]
        for index, column in enumerate(columns):
            if isinstance(column, NumberColumn) and column.name in codes:
                columns[index] = column.model_copy(update={"gap_codes": column.gap_codes + codes[column.name]})
        encoded = encode(table, columns, notation, known=False)
        cells = [f"{name}={code:g}" for name, found in codes.items() for code in found]
        note(f"read as missing values: {some_of(cells, 20)}")
    for sentence in (*table.notes, *encoded.notes):
        note(sentence)
    # Imputation would hide a row of units or a footnote, which has cells, but none that fits.
    is_usable = encoded.has_fitting_cell | ~encoded.has_other_cell
    without_value = np.flatnonzero(~encoded.has_fitting_cell)
    is_usable[without_value] &= _have_any_cell(table.at(without_value))
    return encoded.values, is_usable


def _number_columns(schema: TableSchema, values: NDArray[np.float32]) -> Iterator[tuple[NumberColumn, int, Numbers]]:
    """Yield each column of single numbers, with its position and its values."""
    for column, span in positions_of(schema.columns):
        if isinstance(column, NumberColumn) and column.width == 1:
            yield column, span.start, values[:, span.start].astype(np.float64)


def _new_codes(schema: TableSchema, encoded: Encoded) -> dict[str, tuple[float, ...]]:
    codes = {}
    for column, _, numbers in _number_columns(schema, encoded.values):
        if found := new_codes(column, numbers[~np.isnan(numbers)]):
            codes[column.name] = found
    return codes


def _other_numbers(schema: TableSchema, scaling: Scaling | None, values: NDArray[np.float32]) -> Iterator[str]:
    for column, position, numbers in _number_columns(schema, values):
        scale = (scaling.mean[position], scaling.deviation[position]) if scaling else None
        yield other_recording(column, numbers[~np.isnan(numbers)], scale)


def _other_categories(table: Table, schema: TableSchema, notation: Notation) -> Iterator[str]:
    for column in schema.columns:
        if isinstance(column, CategoryColumn):
            yield other_words(column, read_column(column, table, notation))


def _absurd_values(schema: TableSchema, values: NDArray[np.float32]) -> NDArray[np.object_]:
    """Return a sentence for each row that has an absurd number, and an empty text for each other one."""
    problems = np.full(len(values), "", object)
    for column, _, numbers in _number_columns(schema, values):
        usual = f"about {column.low:.4g} to {column.high:.4g}"
        problems[are_absurd(column, numbers)] = f"{column.name} is far from the training's {usual}; {_IF_RIGHT}"
    return problems


def _have_any_cell(table: Table) -> NDArray[np.bool]:
    """Return which rows are not blank. A mark such as NA counts, and so does an id."""
    has_cell = np.zeros(len(table), bool)
    for cells in table.columns.values():
        has_cell |= np.array([as_text(cell) is not None for cell in cells.tolist()], bool)
    return has_cell
