"""Read the setting `sources.classes`, which names the classes of a pretrained model's new classification head."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.schemas.values import MAX_CLASS_NAME, MAX_CLASSES
from fedbus.data.class_descriptions import DescribedClasses, classes_in_json, read_classes

_FILE_ENDINGS = (".txt", ".csv", ".tsv", ".json")
_HINT = "write `sources.classes=robin,wren`, or name a file with one on each line"


def given_classes(entries: Sequence[str], folder: Path) -> DescribedClasses:
    """Return the classes that the setting's entries name, with their descriptions if there are any.

    Several entries are one name each. A single entry is a file's path relative to ``folder``, a JSON object with a
    description for each name, or a text of names with commas between them.

    Raises:
        FedbusError: there are too few or too many, or a name or a description cannot be used.
    """
    if len(entries) != 1:
        return _listed(entries)
    (text,) = entries
    if os.path.isfile(folder / text):
        return read_classes(folder / text)
    if "," not in text and text.lower().endswith(_FILE_ENDINGS):
        raise WrongUsageError(f"`sources.classes={text}` does not exist", hint=_HINT)
    return classes_in_text(text)


def classes_in_text(text: str) -> DescribedClasses:
    """Return the classes in a JSON object or in names with commas between them, without opening any file."""
    return classes_in_json(text, "`sources.classes`") or _listed(text.split(","))


def _listed(entries: Sequence[str]) -> DescribedClasses:
    """Return classes without descriptions, after checking the names. Two names must differ in more than their case."""
    names = tuple(name.strip() for name in entries if name.strip())
    are_different = len({name.casefold() for name in names}) == len(names)
    if not (are_different and 2 <= len(names) <= MAX_CLASSES and max(map(len, names)) <= MAX_CLASS_NAME):
        raise WrongUsageError(
            f"`sources.classes` takes 2 to {MAX_CLASSES:,} different names of at most {MAX_CLASS_NAME} characters",
            hint=_HINT,
        )
    return DescribedClasses(names)
