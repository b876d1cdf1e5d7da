"""Read a JSON file that contains the parts of a dataset, such as ``{"train": [...], "test": [...]}``.

A part's main entry is the one whose key names nothing but the part. Keys with further words may add rows to it, such as
``oos_train`` with out-of-scope examples.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from fedbus.data.encodings import decode
from fedbus.data.formats.json_tables import read_json
from fedbus.data.formats.part_names import TRAIN, WHOLE, group_by_part, part_name
from fedbus.data.formats.table_files import MAX_BYTES
from fedbus.data.preparing.named_arrays import is_label_name
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.table_use import TEXT_COLUMN
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note, some_of

_TRAINING_KEY = re.compile(r'[Tt]rain\w{0,12}"\s*:\s*[\[{]')
"""Finds the key of a training part in the raw text, so that files without one need not be parsed twice."""


def read_json_parts(file: Path, options: SourceOptions, note: Note) -> dict[str, Table]:
    """Return the table of each part. The result is empty for other files, also for those that cannot be read.

    Lists such as ``oos_train`` and ``oos_test`` are added to their parts if their rows have the same form.

    Raises TableError if a part is not a table.
    """
    try:
        if file.suffix.lower() != ".json" or not file.is_file() or file.stat().st_size > MAX_BYTES:
            return {}
        text, encoding_note = decode(file.read_bytes(), options.encoding)
        content = json.loads(text) if _TRAINING_KEY.search(text) else None
    except OSError, ValueError, LookupError, RecursionError:
        return {}
    if not isinstance(content, dict):
        return {}

    groups = group_by_part(key for key, value in content.items() if _form(value))
    unused = groups.pop(WHOLE, [])
    main_keys = _main_keys(groups)
    # With keys such as train_labels, an entry is not a whole table, so this reader does not apply.
    has_separate_labels = any(is_label_name(key) and part_name(key).part != WHOLE for key in content)
    if TRAIN not in main_keys or has_separate_labels:
        return {}

    evaluation_parts = [part for part in groups if part != TRAIN]
    training_words = {part_name(key).words for key in groups[TRAIN]}
    evaluation_words = {part_name(key).words for part in evaluation_parts for key in groups[part]}
    # oos_train is added only if there is also oos_test or oos_val, and the other way round.
    words_on_both_sides = training_words & evaluation_words
    tables = {}
    for part in (TRAIN, *evaluation_parts):
        if part not in main_keys:
            unused += groups[part]
            continue
        rows = content[main_keys[part]]
        for key in groups[part]:
            if key == main_keys[part]:
                continue
            is_alike = isinstance(rows, list) and _form(content[key]) == _form(rows)
            if is_alike and part_name(key).words in words_on_both_sides:
                rows = rows + content[key]
                note(f"the {part} part also has the {len(content[key]):,} rows of {key}")
            else:
                unused.append(key)
        tables[part] = read_json(str(file), json.dumps(_pairs_as_records(rows)))
    if unused:
        note(f"further entries of {file.name} that are not used: {some_of(unused)}")
    if encoding_note:
        note(f"{file.name} {encoding_note}")
    return tables


def _main_keys(groups: Mapping[str, Sequence[str]]) -> dict[str, str]:
    """Return the key of the main entry of each part that has one."""
    main_keys = {}
    for part, keys in groups.items():
        for key in keys:
            if not part_name(key).words:
                main_keys[part] = key
    return main_keys


def _form(value: Any) -> object:
    """Return a signature of an entry's columns, which is equal for lists of rows that can be joined.

    It is the width for rows that are lists, the keys for rows that are objects, and the names for an object of columns.
    An entry that is not a table gives `None`.
    """
    match value:
        case [[*cells], *_]:
            return len(cells)
        case [{**record}, *_]:
            return set(record)
        case {**columns} if all(isinstance(column, list | dict) for column in columns.values()):
            return list(columns)
    return None


def _pairs_as_records(rows: Any) -> Any:
    """Return pairs of a text and a label, in either order, as records. Return other rows as they are."""
    if not isinstance(rows, list):
        return rows
    if not all(isinstance(row, list) and len(row) == 2 for row in rows):
        return rows
    # The texts are the column with more blanks.
    blanks = [_count_blanks(column) for column in zip(*rows, strict=True)]
    text_index = 1 if sum(blanks[1]) > sum(blanks[0]) else 0
    are_mostly_single_words = 2 * blanks[text_index].count(0) > len(rows)
    has_header = any(is_label_name(cell) for cell in map(str, rows[0]) if " " not in cell)
    if are_mostly_single_words or has_header:
        return rows
    label_index = 1 - text_index
    return [{TEXT_COLUMN: row[text_index], "label": row[label_index]} for row in rows]


def _count_blanks(cells: Sequence[Any]) -> list[int]:
    return [cell.count(" ") if isinstance(cell, str) else 0 for cell in cells]
