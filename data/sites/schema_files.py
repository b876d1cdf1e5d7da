"""Write and read the `schema.json` that an analyst edits, as the description of a dataset whose examples are elsewhere.

In a run at sites, the server has no data. Turning the schema into a dataset manifest without examples lets it build a
model and start a run in the usual way.

Only the schema of images or texts has a key "kind".
"""

from __future__ import annotations

import json
import re
from collections import Counter
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import MAX_CLASSES
from fedbus.data.dataset import DatasetManifest, load_dataset
from fedbus.data.encodings import MAX_DESCRIPTION_BYTES, decode_utf_8, read_limited, read_short_text
from fedbus.data.errors import PreparationError, reading
from fedbus.data.example_schema import ExampleSchema
from fedbus.data.schema_text import parse_schema
from fedbus.data.tables.levels import level_name
from fedbus.data.tables.schema import (
    SCHEMA_FORMAT,
    SPREAD,
    CategoryColumn,
    ClassLabel,
    Column,
    DateColumn,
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
_DAYS_OF_A_YEAR = 365.0


def editable_json(schema: SchemaFile | ExampleSchema) -> bytes:
    """Return the content of `schema.json`, with one line for each column, so that deleting a line removes it."""
    lines = []
    for key, value in {"version": SCHEMA_FORMAT.number, **schema.model_dump(mode="json")}.items():
        text = json.dumps(value, ensure_ascii=False)
        if key in ("columns", "left_out") and value:
            entries = ",\n  ".join(json.dumps(entry, ensure_ascii=False) for entry in value)
            text = f"[\n  {entries}\n ]"
        lines.append(f' "{key}": {text}')
    return ("{\n" + ",\n".join(lines) + "\n}\n").encode()


def read_schema(path: Path) -> tuple[DatasetManifest, ExampleSchema | None]:
    """Return a manifest without examples, and the schema of images or texts. A table's schema is in the manifest.

    Raises PreparationError if the file cannot be read or is invalid.
    """
    with reading(path, PreparationError, OSError, ValueError, hint=_HINT):
        text = decode_utf_8(read_limited(path))
    try:
        schema = parse_schema(text, path)
        if isinstance(schema, ExampleSchema):
            return _manifest(_example_fields(schema)), schema
        return _manifest(_table_fields(schema)), None
    except ValueError as error:
        reason = describe_error(error) if isinstance(error, ValidationError) else error
        raise PreparationError(f"{path} is not a schema: {reason}", hint=_HINT) from error


def _manifest(fields: dict[str, Any]) -> DatasetManifest:
    return DatasetManifest(name="suggested", licence="unknown", notice="", **fields)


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
    columns = tuple(_with_imputation(_in_its_century(column), scales) for column in file.columns)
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
    if not names:
        raise ValueError('its "columns" are empty')
    if classes < 2:
        raise ValueError("its label needs at least two classes or levels")
    if file.label.name in names:
        raise ValueError(f"its label {file.label.name!r} is also one of its columns")
    for role, outcome in file.further_outcomes.items():
        if outcome.name in (*names, file.label.name):
            raise ValueError(f"its {role} {outcome.name!r} is also its label or one of its columns")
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

    The stored scaling lacks a column that was renamed or added by hand, and leaves one unscaled that had another type.
    Its scale then follows from its range, which is taken to reach `SPREAD` deviations to each side of the mean.
    """
    scales = {}
    for column in file.columns:
        if isinstance(column, NumberColumn):
            deviation = abs(column.high - column.low) / (2 * SPREAD) or 1
            scales[column.name] = (column.low + column.high) / 2, deviation
        elif isinstance(column, DateColumn):
            scales[column.name] = column.gap or 0.0, _DAYS_OF_A_YEAR
    if (scaling := file.scaling) is not None:
        stored_scales = zip(scaling.mean, scaling.deviation, strict=True)
        stored = dict(zip(scaling.columns or file.value_names, stored_scales, strict=False))
        scales |= {name: scale for name, scale in stored.items() if scale != _UNSCALED}
    return scales


def _in_its_century(column: Column) -> Column:
    """Move a `first` day back that lies after `last`. Summaries take two-digit years for 1969 to 2068."""
    if not isinstance(column, DateColumn) or not column.last or len(column.first) != len(column.last):
        return column
    if column.first <= column.last:
        return column
    year = int(column.first[:4]) - 100
    day = column.first[5:].replace("02-29", "02-28")
    return column.model_copy(update={"first": f"{year:04}-{day}"})


def _with_imputation(column: Column, scales: dict[str, tuple[float, float]]) -> Column:
    """Give a column its mean as the value for empty cells, unless it has such a value or needs none."""
    if isinstance(column, CategoryColumn) or column.gap is not None:
        return column
    mean, _ = scales.get(names_of(column)[0], _UNSCALED)
    return column.model_copy(update={"gap": mean})
