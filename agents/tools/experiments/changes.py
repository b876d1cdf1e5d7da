"""Read changes to the settings of a run from a text such as ``proximal=0.1 epochs=2``."""

from __future__ import annotations

import re
import shlex
from difflib import get_close_matches
from typing import Any, get_origin

from fedbus.agents.core.schemas.setting import parse_setting
from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.agents.runtime.run_control.run_file import RunFileError
from fedbus.agents.tools.experiments.planned_run import DEVICES

_QUOTED = r""""[^"]*"|'[^']*'"""
_WORD = re.compile(rf"""(?:\[(?:[^\]"']|{_QUOTED})*\]|{_QUOTED}|\\.|[^\s"'])+""")
"""A word, with its quotes. A list can have spaces."""


def changes_of(text: str) -> dict[str, Any]:
    """Return the settings in a text. Values with spaces are quoted.

    Raises:
        RunFileError: a part is not ``NAME=VALUE``, or no setting has this name.
    """
    if _WORD.sub("", text).strip():
        raise RunFileError(f"{text!r} cannot be read: a quote is not closed", hint="close the quotes")
    changes = {}
    for word in _WORD.findall(text):
        try:
            # The quotes within a list belong to its JSON.
            name, value = parse_setting(
                word if word.partition("=")[2].startswith("[") else _without_quotes(word), as_json=True
            )
        except ValueError:
            raise RunFileError(f"{word!r} is not NAME=VALUE", hint='write changes as "proximal=0.1 epochs=2"') from None
        name = _full_name(name)
        if f"{name}.fraction" in all_settings() and isinstance(value, int | float):
            # A number stands for the table's fraction, as for the options --stragglers and --quorum.
            name = f"{name}.fraction"
        is_list = name in all_settings() and get_origin(all_settings()[name].value_type) is tuple
        changes[name] = [value] if is_list and isinstance(value, str) else value
    return changes


def _full_name(name: str) -> str:
    """Return the dotted name of a setting, such as ``training.proximal`` for ``proximal``.

    Names with a dot stay as they are. The name of an option works too. If several tables have a name, the first counts.

    Raises:
        RunFileError: no setting has this name.
    """
    name = name.replace("-", "_")
    if "." in name:
        return name
    names = {DEVICES: DEVICES}
    settings = [each for each in all_settings().values() if each.option or each.table in ("", "training")]
    for each in settings:
        names.setdefault(each.name, each.key)
    others = {each.option[2:].replace("-", "_"): each.key for each in settings if each.option}
    others |= {each.field_name: each.path for each in settings}
    if name not in names and name not in others:
        near = get_close_matches(name, names, n=1)
        suggestion = f"did you mean {near[0]}? " if near else ""
        raise RunFileError(f"a run has no setting {name}", hint=f"{suggestion}there are {', '.join(names)}")
    return names.get(name) or others[name]


def _without_quotes(text: str) -> str:
    try:
        return "".join(shlex.split(text))
    except ValueError as error:
        raise RunFileError(f"{text!r} cannot be read: {error}", hint="close the quotes") from None
