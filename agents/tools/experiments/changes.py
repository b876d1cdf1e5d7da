"""Read changes to the settings of a run from a text such as ``proximal=0.1 epochs=2``."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Mapping
from difflib import get_close_matches
from typing import Any

from pydantic import BaseModel

from fedbus.agents.core.schemas.run_config import AsynchronousSpec, LabellingSpec, QuorumSpec, RunConfig, TrainingSpec
from fedbus.agents.runtime.run_control.run_file import NAMES, RunFileError
from fedbus.agents.tools.experiments.planned_run import DEVICES

_TABLES: Mapping[str, type[BaseModel]] = {
    "training": TrainingSpec,
    "quorum": QuorumSpec,
    "labelling": LabellingSpec,
    "asynchronous": AsynchronousSpec,
}
_SOURCES = ("artifacts", "data", "held_out", "partition")
_QUOTED = r""""[^"]*"|'[^']*'"""
_WORD = re.compile(rf"""(?:\[(?:[^\]"']|{_QUOTED})*\]|{_QUOTED}|\\.|[^\s"'])+""")
"""A word, with its quotes. A list can have spaces."""
_LISTS = ("training.personal",)
"""Settings that are lists of texts. A single text is a list with one entry."""

_WITH_FRACTION = ("training.stragglers", "quorum")
"""Tables for which a number stands for their ``fraction``, as for the options ``--stragglers`` and ``--quorum``."""


def changes_of(text: str) -> dict[str, Any]:
    """Return the settings in a text. Values with spaces are quoted.

    Raises:
        RunFileError: a part is not ``NAME=VALUE``, or no setting has this name.
    """
    if _WORD.sub("", text).strip():
        raise RunFileError(f"{text!r} cannot be read: a quote is not closed", hint="close the quotes")
    changes = {}
    for word in _WORD.findall(text):
        name, equals, value = word.partition("=")
        if not (name and equals):
            raise RunFileError(f"{word!r} is not NAME=VALUE", hint='write changes as "proximal=0.1 epochs=2"')
        setting, parsed = full_name(name), _value(value)
        if setting in _WITH_FRACTION and isinstance(parsed, int | float):
            setting = f"{setting}.fraction"
        changes[setting] = [parsed] if setting in _LISTS and isinstance(parsed, str) else parsed
    return changes


def full_name(name: str) -> str:
    """Return the dotted name of a setting, such as ``training.proximal`` for ``proximal``.

    Names with a dot stay as they are.

    Raises:
        RunFileError: no setting has this name.
    """
    name = name.replace("-", "_")
    if "." in name:
        return name
    names = _full_names()
    if name not in names:
        near = get_close_matches(name, names, n=1)
        suggestion = f"did you mean {near[0]}? " if near else ""
        raise RunFileError(f"a run has no setting {name}", hint=f"{suggestion}there are {', '.join(names)}")
    return names[name]


def _full_names() -> dict[str, str]:
    """Return the dotted name for each last part. The first table that has a name counts."""
    names = {name: name for name in (*RunConfig.model_fields, *NAMES[""], DEVICES)}
    names |= {name: f"sources.{name}" for name in _SOURCES}
    names["drop_stragglers"] = "training.stragglers.drop"
    for table, schema in _TABLES.items():
        for name in (*schema.model_fields, *NAMES.get(table, {})):
            names.setdefault(name, f"{table}.{name}")
    return names


def _value(text: str) -> Any:
    """Return a number, a list, true, false or null, or else the text itself."""
    try:
        return json.loads(text if text.startswith("[") else _without_quotes(text))
    except (ValueError, RecursionError):
        return _without_quotes(text)


def _without_quotes(text: str) -> str:
    try:
        return "".join(shlex.split(text))
    except ValueError as error:
        raise RunFileError(f"{text!r} cannot be read: {error}", hint="close the quotes") from None
