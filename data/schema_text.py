"""Parse the text of a `schema.json` that was edited by hand, and name the line or the column of a mistake."""

from __future__ import annotations

import json
from collections import Counter
from difflib import get_close_matches
from pathlib import Path
from typing import Any

import numpy as np
from pydantic import BaseModel, ValidationError
from pydantic_core import from_json

from fedbus.bus.schemas.problems import describe_error
from fedbus.data.example_schema import ExampleSchema
from fedbus.data.tables.schema import (
    SCHEMA_FORMAT,
    CategoryColumn,
    ClassLabel,
    ContinuousLabel,
    DateColumn,
    NumberColumn,
    SchemaFile,
    YesNoColumn,
)
from fedbus.data.wording import quoted

Entries = dict[str, type[BaseModel]]
_COLUMNS: Entries = {"number": NumberColumn, "yes-no": YesNoColumn, "date": DateColumn, "category": CategoryColumn}
_LABELS: Entries = {"classes": ClassLabel, "quantity": ContinuousLabel}
_LISTS_OF_NAMES = ("categories", "classes")


def parse_schema(text: str, path: Path) -> SchemaFile | ExampleSchema:
    """Return the schema of a table, or of images or texts. Raise as `parse_table_schema`."""
    fields = _fields_in(text, path)
    if "kind" not in fields:
        return _table_schema(fields)
    # Only the file has a number. Runs store the schema without one.
    if fields.get("version") == SCHEMA_FORMAT.number:
        del fields["version"]
    return ExampleSchema.model_validate_json(json.dumps(fields))


def parse_table_schema(text: str, path: Path) -> SchemaFile:
    """Return the schema of a table. Raise ValueError if it has a mistake, and LaterFormatError if it is too new."""
    return _table_schema(_fields_in(text, path))


def _fields_in(text: str, path: Path) -> dict[str, Any]:
    try:
        # This parser words its errors better than Python's, and limits the depth.
        from_json(text)
    except ValueError as error:
        raise ValueError(f"it is not JSON: {error}") from None
    fields = json.loads(text, object_pairs_hook=_without_repeated_keys)
    if not isinstance(fields, dict):
        raise ValueError("it is not an object with fields")
    if isinstance(version := fields.get("version"), int):
        SCHEMA_FORMAT.refuse_later(version, path)
    return fields


def _table_schema(fields: dict[str, Any]) -> SchemaFile:
    _check_keys(fields, SchemaFile)
    if isinstance(fields.get("columns"), list):
        fields["columns"] = [_entry(entry, _COLUMNS, "column") for entry in fields["columns"]]
    if "label" in fields:
        fields["label"] = _entry(fields["label"], _LABELS, "label")
    return SchemaFile.model_validate(fields)


def _without_repeated_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Return a JSON object. Parsers would silently take the last of two equal keys."""
    fields = dict(pairs)
    if len(fields) < len(pairs):
        ((key, _),) = Counter(key for key, _ in pairs).most_common(1)
        subject = f"the entry of {quoted(fields['name'])}" if "name" in fields else "it"
        raise ValueError(f"{subject} has the field {quoted(key)} twice")
    return fields


def _entry(fields: object, entries: Entries, role: str) -> BaseModel:
    """Return a column or the label. Raise ValueError with its name."""
    if not isinstance(fields, dict):
        raise ValueError(f'the {role} {quoted(fields)} must be an object such as {{"type": ..., "name": ...}}')
    location = f"the {role} {quoted(fields['name'])}" if "name" in fields else f"a {role}"
    model = entries.get(str(fields.get("type")))
    if model is None:
        raise ValueError(f'{location} needs a "type", which is one of {", ".join(entries)}')
    try:
        _check_keys(fields, model)
        names = {key: _names(fields[key], key) for key in _LISTS_OF_NAMES if isinstance(fields.get(key), list)}
        for key in fields.keys() & {"first", "last"}:
            _check_day(key, fields[key])
        return model.model_validate(fields | names)
    except ValueError as error:
        reason = describe_error(error) if isinstance(error, ValidationError) else error
        raise ValueError(f"{location}: {reason}") from None


def _check_keys(fields: dict[str, Any], model: type[BaseModel]) -> None:
    """Raise ValueError for an unknown field, with the one that was probably meant."""
    for key in fields:
        if key not in model.model_fields:
            close = get_close_matches(key.lower(), model.model_fields, n=1)
            advice = f'did you mean "{close[0]}"?' if close else f"there are {', '.join(model.model_fields)}"
            raise ValueError(f"there is no field {quoted(key)}; {advice}")


def _check_day(key: str, day: object) -> None:
    try:
        is_plain = str(np.datetime64(str(day), "D")) == day
    except ValueError:
        is_plain = False
    if not is_plain:
        raise ValueError(f'"{key}" must be a day in the form 2020-12-31')


def _names(items: list[Any], key: str) -> list[Any]:
    """Return categories or classes, of which numbers need no quotes. Raise ValueError if one is there twice."""
    names = [str(item) if type(item) in (int, float) else item for item in items]
    for name, count in Counter(map(str, names)).items():
        if count > 1:
            raise ValueError(f"it has {quoted(name)} twice in {key}")
    return names
