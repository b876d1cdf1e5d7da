"""Reword the notes and errors of an upload, so that they name the form's fields instead of the terminal's options.

The form adds each field that a text names in quotes (``browser_client/src/dashboard/data/option_fields.ts``).
"""

from __future__ import annotations

import re
import shlex

from fedbus.agents.core.schemas.spelling import as_labels
from fedbus.data.phrases import IGNORES_USERS, OTHER_COLUMNS, SEE_HELP
from fedbus.data.preparing.options import Preparation, options_of

FIELD_LABELS = {
    "label": "Predicted column",
    "predict": "Predict as",
    "user": "Column with users",
    "split": "Test set",
    "latest": "Test on the latest by",
    "text": "Column with texts",
    "column": "Input columns",
    "without": "Leave out",
    "gap_code": "Codes for missing values",
    "classes_from": "Classes",
    "decimal": "Decimal sign",
    "dates": "Order of dates",
    "last_year": "Latest year",
    "encoding": "Encoding",
    "read_as": "Read as",
    "label_marks": "Labels such as NA",
    "sheet": "Sheet",
    "tokens": "Tokens per example",
    "stride": "Tokens between examples",
    "speaker": "Pattern of users",
}
"""The label of each of the ``SourceOptions`` that an upload can have."""
FIELD_CHOICES = {
    "split": {"by-user": "whole users", "within-users": "examples of every user"},
    "predict": {"classes": "classes", "quantity": "a number"},
    "classes_from": {
        "1": "the outer folders",
        "2": "the folders in them",
        "3": "one level deeper",
        "1+2": "the outer folders with those in them",
    },
    "dates": {"day-first": "day first: 31/12/2024", "month-first": "month first: 12/31/2024"},
    "read_as": {"table": "a table", "text": "texts to continue"},
    "label_marks": {"class": "a class", "gap": "missing"},
}
"""The texts of the values of the fields that are menus."""

_NAMES_BY_FLAG = {option.flag: name for name, option in options_of(Preparation).items()}
_WORD = r"(?:'[^']*'|\"[^\"]*\"|[^\s'\"])+"
"""A value that is quoted for a shell."""
_WITHOUT = rf"--without {_WORD}"
_FLAG = r"(?<![\w'\"-])--[a-z]+(?:-[a-z]+)*"
_MENTION = re.compile(rf"(?P<flag>{_FLAG})(?: (?P<to>to )?(?P<next>[\w+-]+))?")
_ARGUMENT = rf"{_FLAG} (?!(?:and|or|with) ){_WORD}"
_SETTING = re.compile(rf"\b(?:add|use) (?P<arguments>{_ARGUMENT}(?: {_ARGUMENT})*)")
_HELD_OUT = r"--held-out 0\.\d+$"
"""The end of a finding's advice to divide the examples anew, which its button in the form does."""
_PLACEHOLDERS = ("COLUMN", "LEVEL", "NAME")
_OTHER_COMMAND = re.compile(r"\bfedbus (?:data duplicates|artifacts build)\b")
"""A command for which the form has no field. Its options stay."""
_ONLY_IN_TERMINAL = re.compile(r"\bfedbus data prepare\b|--user-pattern ''")
"""An empty field stands for the default, so the form cannot give an empty pattern."""
_CARD = "under “Columns”"


def for_form(text: str, *, has_columns: bool = False) -> str:
    """Return a note, a hint or a finding's advice for the form, without the clauses that only a terminal can follow.

    With ``has_columns``, the page lists a table's columns with a checkbox for each.
    """
    text = re.sub(rf"({_ARGUMENT}) {_HELD_OUT}", r"\1", text)
    text = re.sub(rf"with {_HELD_OUT}", "with “Apply”", text)
    text = text.replace(SEE_HELP, "press “Undo all choices”")
    if has_columns:
        text = _for_checkboxes(text)
    for_fields = "; ".join(filter(None, map(_with_fields, text.split("; "))))
    if text and not for_fields:
        return f"the form cannot do this, but fedbus data prepare can: {text}"
    return as_labels(for_fields)


def _for_checkboxes(text: str) -> str:
    text = re.sub(r"with --without$", _CARD, text)
    text = re.sub(rf"add ({_WITHOUT}(?: {_WITHOUT})*)$", _untick, text)
    text = text.replace(OTHER_COLUMNS, f"tick them {_CARD} to use them")
    # The column of the users has a field of its own.
    return re.sub(rf"; {_WITHOUT} {re.escape(IGNORES_USERS)}$", "", text)


def _untick(options: re.Match[str]) -> str:
    names = shlex.split(options[1])[1::2]
    return f"untick {', '.join(names)} {_CARD}"


def _with_fields(clause: str) -> str:
    """Return a clause with the labels of fields for its options, or "" if it has one that the form lacks."""
    if _OTHER_COMMAND.search(clause):
        return clause
    names = [_NAMES_BY_FLAG[flag] for flag in re.findall(_FLAG, clause) if flag in _NAMES_BY_FLAG]
    if _ONLY_IN_TERMINAL.search(clause) or not FIELD_LABELS.keys() >= set(names):
        return ""
    if not names:
        return clause
    clause = re.sub(r" to the command|, (?:once|repeated) for each", "", clause)
    clause = _SETTING.sub(_setting, clause)
    clause = re.sub(rf"({_ARGUMENT}) (?={_FLAG})", r"\1 and ", clause)
    return _MENTION.sub(_field_with_value, clause)


def _setting(advice: re.Match[str]) -> str:
    """Turn "add --user id" into "set --user to id"."""
    arguments = re.findall(rf"({_FLAG}) ({_WORD})", advice["arguments"])
    return "set " + " and ".join(f"{flag} to {value}" for flag, value in arguments)


def _field_with_value(mention: re.Match[str]) -> str:
    """Return a field's label with the word after its option, which is the text of a choice if the field is a menu."""
    name = _NAMES_BY_FLAG.get(mention["flag"])
    if name is None:
        return mention[0]
    label = f"“{FIELD_LABELS[name]}”"
    if mention["next"] in _PLACEHOLDERS:
        return label
    if choice := FIELD_CHOICES.get(name, {}).get(mention["next"]):
        return f"{label} to “{choice}”" if mention["to"] else f"{label} ({choice})"
    return label + mention[0].removeprefix(mention["flag"])
