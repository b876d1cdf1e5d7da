"""Read the field "Classes" of the dashboard's forms: lines such as ``billing: invoices``, or names with commas."""

from __future__ import annotations

import json
import re

from fedbus.data.class_descriptions import classes_in_json
from fedbus.data.errors import ClassNamesError

_BEFORE_DESCRIPTION = re.compile(r":(?:\s|$)|\N{FULLWIDTH COLON}|\t")
"""Separates a class from its description. A colon needs a space after it, so that ``16:9`` stays one name. A tab comes
from pasting two columns of a spreadsheet."""
_COMMA = re.compile(r"[,\N{FULLWIDTH COMMA}\N{IDEOGRAPHIC COMMA}]")


def described(typed: str) -> list[tuple[str, str]]:
    """Return each class with its description, which may be empty."""
    text = typed.strip()
    lines = text.splitlines()
    if len(lines) == 1 and not _BEFORE_DESCRIPTION.search(text):
        lines = _COMMA.split(text)
    rows = (_BEFORE_DESCRIPTION.split(line.strip(), maxsplit=1) for line in lines if line.strip())
    return [(name.strip(" ,"), "".join(description).strip()) for name, *description in rows]


def classes_option(typed: str) -> str:
    """Return the value of ``--classes``: names with commas where that loses nothing, and else JSON."""
    classes = dict(described(typed))
    if any(classes.values()) or any("," in name for name in classes):
        return json.dumps(classes, ensure_ascii=False)
    return ",".join(classes)


def problem_of_classes(typed: str, *, reads_descriptions: bool) -> str:
    """Return what is wrong with the entered classes, or an empty text."""
    rows = described(typed)
    classes = dict(rows)
    if len(classes) < len(rows):
        return "the list has a class twice; remove one of them"
    if len(classes) < 2:
        return "enter at least two classes, one on each line"
    if any(classes.values()) and not reads_descriptions:
        return "a model for photos cannot use descriptions; enter only the names"
    if all(name.isdecimal() for name in classes):
        return "name the classes with words, such as “1 star”"
    try:
        classes_in_json(json.dumps(classes), "the list")
    except ClassNamesError as error:
        return error.message
    return ""
