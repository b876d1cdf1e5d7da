"""Choose or merge the parts, such as train and test, of a source that is divided already.

A single JSON file can have parts too, such as ``{"train": [...], "test": [...]}``.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np

from fedbus.data.encodings import decode
from fedbus.data.errors import PreparationError
from fedbus.data.examples import Examples
from fedbus.data.formats.json_tables import read_json
from fedbus.data.formats.part_names import TEST, TRAIN, VALIDATION, WHOLE, group_by_part, part_name
from fedbus.data.formats.table_files import MAX_BYTES
from fedbus.data.formats.text_files import Texts
from fedbus.data.images.writing import ImageSource
from fedbus.data.preparing.joined_tables import join_tables
from fedbus.data.preparing.named_arrays import is_label_name
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.table_use import TEXT_COLUMN
from fedbus.data.preparing.text_examples import LabelledTexts
from fedbus.data.tables.label import usual_label
from fedbus.data.tables.marks import is_gap
from fedbus.data.tables.spellings import folded
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note, some_of

Part = list[ImageSource] | Table | Texts | LabelledTexts | Examples
"""Images to prepare, a table, texts to continue or to classify, or the images of an IDX file."""
_TRAINING_KEY = re.compile(r'[Tt]rain\w{0,12}"\s*:\s*[\[{]')
"""Other files need not be parsed twice."""


def choose_parts(source: Path, parts: Mapping[str, Part], options: SourceOptions, note: Note) -> list[Part]:
    """Return the part for training, followed by the test part, or else the validation part, if it has labels.

    `note` receives a sentence on the choice, and one on each part that is not used.
    """
    if len(parts) == 1 or TRAIN not in parts:
        return [merge_parts(source, parts, options)]
    held_out = next(iter(_evaluable(source, parts, options, note)), None)
    if held_out is None:
        return [parts[TRAIN]]
    unused = "; its validation part is not used" if held_out == TEST and VALIDATION in parts else ""
    note(
        f"{source} has its own parts: its training part is for the users, and its {held_out} part is held out{unused}; "
        "--held-out FRACTION merges the parts and divides them anew"
    )
    if isinstance(others := parts.get(WHOLE), list):
        note(f"files outside these parts are not used: {len(others)}, such as {others[0].name}")
    return [parts[TRAIN], parts[held_out]]


def merge_parts(
    source: Path, parts: Mapping[str, Part], options: SourceOptions, note: Note = lambda sentence: None
) -> Part:
    """Return the examples of all parts together. Tables without the labels of the training part are left out."""
    if isinstance(parts.get(TRAIN), Table):
        parts = {name: parts[name] for name in (TRAIN, *_evaluable(source, parts, options, note))}
    first, *others = parts.values()
    if not others:
        return first
    note(f"the parts of {source} are merged; without --held-out, its own part for evaluation is held out")
    if isinstance(first, Table):
        return join_tables(str(source), {name: p for name, p in parts.items() if isinstance(p, Table)}, options)
    if isinstance(first, list):
        images = [image for part in parts.values() if isinstance(part, list) for image in part]
        return sorted(images, key=lambda image: _listing_order(image.name))
    if isinstance(first, LabelledTexts):
        texts = [part for part in parts.values() if isinstance(part, LabelledTexts)]
        rows = [row for part in texts for row in zip(part.texts, part.labels, part.users, part.rows, strict=True)]
        return LabelledTexts(*zip(*rows, strict=True))
    if isinstance(first, Examples):
        arrays = [part for part in parts.values() if isinstance(part, Examples)]
        if len({part.form for part in arrays}) > 1:
            raise PreparationError(f"the parts of {source} have images of different sizes")
        entries = [entry for part in arrays for entry in part.entries]
        return replace(first, values=np.concatenate([part.values for part in arrays]), entries=entries)
    return dict(sorted(item for part in parts.values() if isinstance(part, Mapping) for item in part.items()))


def _listing_order(name: str) -> tuple[list[str], str]:
    """Return the key that sorts images as `files_below` does, so that a seed chooses the same ones with any parts."""
    *folders, file = name.split("/")
    return folders, file


def _evaluable(source: Path, parts: Mapping[str, Part], options: SourceOptions, note: Note) -> list[str]:
    """Return the parts with which a model can be evaluated. Competitions publish their test part without labels."""
    lacks = {name: _describe_lack(parts[TRAIN], parts[name], options) for name in (TEST, VALIDATION) if name in parts}
    for name, lack in lacks.items():
        if lack:
            note(f"the {name} part of {source} is not used, because it has no {lack}")
    return [name for name, lack in lacks.items() if not lack]


def _describe_lack(training: Part, other: Part, options: SourceOptions) -> str:
    """Return what a part lacks for an evaluation, or an empty text."""
    if isinstance(training, list) and isinstance(other, list):
        known, found = ({folded(image.label) for image in part if image.label} for part in (training, other))
        return "folders for the classes" if known and known.isdisjoint(found) else ""
    if isinstance(training, Table) and isinstance(other, Table):
        training = training.naming(options.column_names)
        other = other.naming(training.columns)
        label = options.label or training.label or usual_label(training.columns) or ""
        if label in other.columns and other.columns[label].ndim == 1:
            found = set(filter(None, other.texts(label, "--label")))
            # Competitions also hide the labels behind a mark.
            is_mark = len(found) == 1 and all(is_gap(text) or text.startswith("-") for text in found)
            if not found or (is_mark and found.isdisjoint(training.texts(label, "--label"))):
                return "labels"
        needed = [label] if label in training.columns else list(training.columns)
        missing = [name for name in needed if name not in (*other.columns, training.user, *options.without)]
        return f"column {missing[0]}" if missing else ""
    return ""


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
    return [{TEXT_COLUMN: row[text], "label": row[1 - text]} for row in rows]
