"""Read a `schema.json` as the description of a dataset whose examples are elsewhere.

In a run at sites, such as hospitals, the server has no data, only the sites' common schema. Turning that into a dataset
manifest without examples lets it build a model and start a run in the usual way.

A schema describes a table (`SchemaFile`), or images or texts (`ExampleSchema`). Only the second has a key "kind".
A table's label has classes, or for a regression *levels*: the numbers to which it is rounded, which serve as classes.

Each column of a table becomes one or more numeric inputs of the model, its *values*, which `names_of` lists. A category
has several, and a number has `width`. The `scaling` has a mean and a deviation for each value. A column's `gap` is the
number that replaces its empty cells.
"""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import MAX_CLASSES
from fedbus.data.dataset import DatasetManifest, load_dataset
from fedbus.data.encodings import MAX_DESCRIPTION_BYTES, read_limited_text, read_short_text
from fedbus.data.errors import PreparationError, reading
from fedbus.data.example_schema import ExampleSchema
from fedbus.data.tables.levels import level_name
from fedbus.data.tables.schema import (
    SPREAD,
    CategoryColumn,
    ClassLabel,
    Column,
    NumberColumn,
    Scaling,
    SchemaFile,
    names_of,
)
from fedbus.data.tables.size_limits import HARMLESS_LENGTH
from fedbus.data.tokens import BYTES

_HINT = "correct it, or write it with fedbus site schema"
_UNSCALED = 0.0, 1.0
"""The mean and the deviation that leave a value as it is."""


def read_schema(path: Path) -> tuple[DatasetManifest, ExampleSchema | None]:
    """Return a manifest without examples, and the schema of images or texts. A table's schema is in the manifest.

    Raises PreparationError if the file cannot be read or is invalid.
    """
    with reading(path, PreparationError, OSError, ValueError, hint=_HINT):
        text = read_limited_text(path)
    try:
        if re.search(r'"kind"\s*:', text):
            schema = ExampleSchema.model_validate_json(text)
            return _manifest(_example_fields(schema)), schema
        return _manifest(_table_fields(SchemaFile.model_validate_json(text))), None
    except ValueError as error:
        reason = _describe(error) if isinstance(error, ValidationError) else error
        raise PreparationError(f"{path} is not a schema: {reason}", hint=_HINT) from error


def _manifest(fields: dict[str, Any]) -> DatasetManifest:
    return DatasetManifest(name="suggested", licence="unknown", notice="", **fields)


def _describe(error: ValidationError) -> str:
    """Return the first error. Name the line of a syntax error, because people edit this file."""
    first = error.errors()[0]
    if error.error_count() == 1 and first["type"] == "json_invalid":
        return f"it is not JSON: {first['ctx']['error']}"
    return describe_error(error)


def is_schema(path: Path) -> bool:
    """Return whether a file looks like a schema, and not like data or a list of class names."""
    return re.match(r'(?s)\s*\{.*"(classes|levels)"\s*:', read_short_text(path, MAX_DESCRIPTION_BYTES)) is not None


def described_by(path: Path) -> DatasetManifest:
    """Return the manifest of a dataset folder, or that of a schema."""
    # `is_schema` does not read an oversized file. Pass it to `read_schema`, whose error explains the problem.
    is_too_large = path.is_file() and path.stat().st_size > MAX_DESCRIPTION_BYTES
    if is_too_large or is_schema(path):
        manifest, _ = read_schema(path)
        return manifest
    return load_dataset(path, verify=False).manifest


def _example_fields(schema: ExampleSchema) -> dict[str, Any]:
    """Return the manifest's fields for images or texts. The tokens of texts to classify are their bytes."""
    vocabulary = len(BYTES) if schema.kind == "texts" else None
    return {"classes": schema.classes, "image": schema.image, "tokens": schema.tokens, "vocabulary": vocabulary}


def _table_fields(file: SchemaFile) -> dict[str, Any]:
    """Return the manifest's fields for a table, and complete what a schema that was edited by hand may lack.

    Each column gets a scaling and a value for its empty cells. Otherwise, each site would derive them from its own
    rows, or skip incomplete rows, and the sites would not encode their data alike.
    """
    label = file.label
    classes = label.classes if isinstance(label, ClassLabel) else tuple(map(level_name, label.levels))
    _check_table(file, len(classes))
    names = file.value_names
    scales = _known_scales(file)
    columns = tuple(_with_gap(column, scales) for column in file.columns)
    # All sites receive this schema. The list of unused columns would reveal to each what the others record.
    table = file.table.model_copy(update={"columns": columns, "left_out": ()})
    # "scaling": null turns standardisation off. If the field is absent, as in a handwritten schema, it is derived.
    scaling = None
    if file.scaling or "scaling" not in file.model_fields_set:
        mean, deviation = zip(*(scales.get(name, _UNSCALED) for name in names), strict=True)
        scaling = Scaling(mean=mean, deviation=deviation, columns=names)
    return {"classes": classes, "values": len(names), "table": table, "scaling": scaling}


def _check_table(file: SchemaFile, classes: int) -> None:
    """Raise ValueError if no run can have this schema. Check its size before anything of that size is built."""
    names = Counter(column.name for column in file.columns)
    if classes < 2 or not names or file.label.name in names:
        raise ValueError("it needs a column, and a label with two classes that is not among its columns")
    # In survival data, the event is the column that says whether the time in the label is censored.
    if file.event and file.event in (*names, file.label.name):
        raise ValueError(f"its event {file.event!r} is also its label or one of its columns")
    if classes > MAX_CLASSES:
        raise ValueError(f"its label has {classes:,} classes or levels; the maximum is {MAX_CLASSES:,}")
    repeated = [name for name, count in names.items() if count > 1]
    if repeated:
        raise ValueError(f"it has the column {repeated[0]!r} more than once")
    values = sum(column.width if isinstance(column, NumberColumn) else len(names_of(column)) for column in file.columns)
    if values > HARMLESS_LENGTH:
        raise ValueError(f"its examples have {values:,} values; the maximum is {HARMLESS_LENGTH:,}")


def _known_scales(file: SchemaFile) -> dict[str, tuple[float, float]]:
    """Return the mean and the deviation of each input by name.

    The stored scaling lacks a column that was renamed or added by hand. Its scale then follows from its range, which
    is taken to reach `SPREAD` deviations to each side of the mean.
    """
    scales = {}
    for column in file.columns:
        if isinstance(column, NumberColumn):
            deviation = abs(column.high - column.low) / (2 * SPREAD) or 1
            scales[column.name] = (column.low + column.high) / 2, deviation
    if (scaling := file.scaling) is not None:
        stored_scales = zip(scaling.mean, scaling.deviation, strict=True)
        scales.update(zip(scaling.columns or file.value_names, stored_scales, strict=False))
    return scales


def _with_gap(column: Column, scales: dict[str, tuple[float, float]]) -> Column:
    """Give a column its mean as the value for empty cells, unless it has such a value or needs none."""
    if isinstance(column, CategoryColumn) or column.gap is not None:
        return column
    mean, _ = scales.get(names_of(column)[0], _UNSCALED)
    return column.model_copy(update={"gap": mean})
