"""Read a JSON file that has its own parts, such as ``{"train": [...], "test": [...]}``, as one table for each."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

from fedbus.data.encodings import decode
from fedbus.data.files import some_of
from fedbus.data.named_arrays import is_label_name
from fedbus.data.part_names import TRAIN, WHOLE, group_by_part, part_name
from fedbus.data.source_options import Note, SourceOptions
from fedbus.data.table_use import TEXT
from fedbus.data.tables.files import MAX_BYTES
from fedbus.data.tables.json_tables import read_json
from fedbus.data.tables.table import Table

_TRAINING_KEY = re.compile(r'[Tt]rain\w{0,12}"\s*:\s*[\[{]')
"""Other files need not be parsed twice."""


def read_json_parts(file: Path, options: SourceOptions, note: Note) -> dict[str, Table]:
    """Return the table of each part. The result is empty for other files, also for those that cannot be read.

    Lists such as ``oos_train`` and ``oos_test`` are added to their parts if their rows have the same form.

    Raises TableError if a part is not a table.
    """
    try:
        if file.suffix.lower() != ".json" or not file.is_file() or file.stat().st_size > MAX_BYTES:
            return {}
        text, guess = decode(file.read_bytes(), options.encoding)
        content = json.loads(text) if _TRAINING_KEY.search(text) else None
    except (OSError, ValueError, LookupError, RecursionError):
        return {}
    if not isinstance(content, dict):
        return {}
    groups = group_by_part(key for key, value in content.items() if _form(value))
    unused = groups.pop(WHOLE, [])
    main = {part: key for part, keys in groups.items() for key in keys if not part_name(key).words}
    if TRAIN not in main or any(is_label_name(key) and part_name(key).part for key in content):
        return {}
    trained = {part_name(key).words for key in groups[TRAIN]}
    evaluated = {part_name(key).words for part, keys in groups.items() if part != TRAIN for key in keys}
    tables = {}
    for part, keys in sorted(groups.items(), key=lambda item: item[0] != TRAIN):
        rows = content[main[part]] if part in main else None
        for key in keys:
            if key == main.get(part):
                continue
            is_alike = isinstance(rows, list) and _form(content[key]) == _form(rows)
            if is_alike and part_name(key).words in trained & evaluated:
                rows = rows + content[key]
                note(f"the {part} part also has the {len(content[key]):,} rows of {key}")
            else:
                unused.append(key)
        if rows is not None:
            tables[part] = read_json(str(file), json.dumps(_named(rows)))
    if unused:
        note(f"further entries of {file.name} that are not used: {some_of(unused)}")
    if guess:
        note(f"{file.name} {guess}")
    return tables


def _form(value: Any) -> object:
    """Return the length or the names of the first row, or the names of the columns. Other values have no form."""
    match value:
        case [[*cells], *_]:
            return len(cells)
        case [{**record}, *_]:
            return set(record)
        case {**columns} if all(isinstance(column, list | dict) for column in columns.values()):
            return list(columns)
    return None


def _named(rows: Any) -> Any:
    """Return pairs of a text and a label, in either order, as records. Return other rows as they are."""
    if not (isinstance(rows, list) and all(isinstance(row, list) and len(row) == 2 for row in rows)):
        return rows
    blanks = [
        [cell.count(" ") if isinstance(cell, str) else 0 for cell in column] for column in zip(*rows, strict=True)
    ]
    text = int(sum(blanks[1]) > sum(blanks[0]))
    if 2 * blanks[text].count(0) > len(rows) or any(
        is_label_name(str(cell)) for cell in rows[0] if " " not in str(cell)
    ):
        return rows
    return [{TEXT: row[text], "label": row[1 - text]} for row in rows]
