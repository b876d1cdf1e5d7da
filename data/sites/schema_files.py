"""Read a `schema.json` as the description of a dataset whose examples are elsewhere."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from fedbus.bus.schemas.problems import describe_error
from fedbus.data.dataset import DatasetManifest, load_dataset
from fedbus.data.encodings import read_short_text, read_text
from fedbus.data.errors import PreparationError, reading
from fedbus.data.example_schema import ExampleSchema
from fedbus.data.tables.label import level_name
from fedbus.data.tables.schema import SPREAD, CategoryColumn, ClassLabel, NumberColumn, Scaling, SchemaFile, names_of
from fedbus.data.tokens import BYTES

_HINT = "correct it, or write it with fedbus site schema"


def read_schema(path: Path) -> tuple[DatasetManifest, ExampleSchema | None]:
    """Return a manifest without examples, and the schema itself unless it is a table's. Raise PreparationError."""
    with reading(path, PreparationError, OSError, UnicodeError, hint=_HINT):
        text = read_text(path)
    try:
        if re.search(r'"kind"\s*:', text):
            schema = ExampleSchema.model_validate_json(text)
            vocabulary = len(BYTES) if schema.kind == "texts" else None
            fields = dict[str, Any](
                classes=schema.classes, image=schema.image, tokens=schema.tokens, vocabulary=vocabulary
            )
        else:
            schema, fields = None, _table_fields(SchemaFile.model_validate_json(text))
        return DatasetManifest(name="suggested", licence="unknown", notice="", **fields), schema
    except ValueError as error:
        reason = _describe(error) if isinstance(error, ValidationError) else error
        raise PreparationError(f"{path} is not a schema: {reason}", hint=_HINT) from error


def _describe(error: ValidationError) -> str:
    """Return the first error. Name the line of a syntax error, because people edit this file."""
    if error.error_count() == 1 and (only := error.errors()[0])["type"] == "json_invalid":
        return f"it is not JSON: {only['ctx']['error']}"
    return describe_error(error)


def is_schema(path: Path) -> bool:
    """Return whether a file looks like a schema, and not like data or a list of class names."""
    return re.match(r'(?s)\s*\{.*"(classes|levels)"\s*:', read_short_text(path, 1 << 26)) is not None


def described_by(path: Path) -> DatasetManifest:
    """Return the manifest of a dataset folder, or that of a schema."""
    return read_schema(path)[0] if is_schema(path) else load_dataset(path, verify=False).manifest


def _table_fields(file: SchemaFile) -> dict[str, Any]:
    """Complete a schema that may have been edited, so that no site scales or fills by its own rows, or drops any."""
    label, names, given = file.label, file.value_names, file.scaling or Scaling(mean=(), deviation=())
    classes = label.classes if isinstance(label, ClassLabel) else tuple(map(level_name, label.levels))
    if len(classes) < 2 or not names or label.name in (column.name for column in file.columns):
        raise ValueError("it needs a column, and a label with two classes that is not among its columns")
    # A column that was renamed or added has only its range.
    numbers = [column for column in file.columns if isinstance(column, NumberColumn)]
    known = {it.name: ((it.low + it.high) / 2, abs(it.high - it.low) / (2 * SPREAD) or 1) for it in numbers}
    known |= dict(zip(given.columns or names, zip(given.mean, given.deviation, strict=True), strict=False))
    mean, deviation = zip(*(known.get(name, (0.0, 1.0)) for name in names), strict=True)
    columns = tuple(
        column
        if isinstance(column, CategoryColumn) or column.gap is not None
        else column.model_copy(update={"gap": known.get(names_of(column)[0], (0.0,))[0]})
        for column in file.columns
    )
    # The columns that are left out would tell each site what the others have.
    table = file.table.model_copy(update={"columns": columns, "left_out": ()})
    # fedbus writes null for values that stay as they are. A schema that was written by hand lacks the field.
    is_scaled = file.scaling or "scaling" not in file.model_fields_set
    scaling = Scaling(mean=mean, deviation=deviation, columns=names) if is_scaled else None
    return {"classes": classes, "values": len(names), "table": table, "scaling": scaling}
