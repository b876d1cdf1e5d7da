"""Parse a variant of a run for ``fedbus compare``, written as changes to its settings: ``proximal=0.1 epochs=2``.

A setting's *dotted name* includes its table, as in ``training.epochs``.
"""

from __future__ import annotations

import re
import shlex
from difflib import get_close_matches
from typing import Any, get_origin

from fedbus.agents.core.schemas.fits import FITS
from fedbus.agents.core.schemas.name_value import parse_setting
from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.experiments.experiment_run import DEVICES, Speed
from fedbus.requests.parsing import RunFileError

_QUOTED = r""""[^"]*"|'[^']*'"""
_WORD = re.compile(rf"""(?:\[(?:[^\]"']|{_QUOTED})*\]|{_QUOTED}|\\.|[^\s"'])+""")
"""Matches one NAME=VALUE: any sequence of lists in brackets, quoted texts, escaped characters and other characters.
Only a space outside these ends it."""


def changes_of(text: str) -> dict[str, Any]:
    """Return the settings in a text, by their dotted names. Values with spaces must be quoted.

    Raises:
        RunFileError: a part is not ``NAME=VALUE``, or no setting has this name.
    """
    # Apart from spaces, only an unclosed quote can be left over when all words are removed.
    if _WORD.sub("", text).strip():
        raise RunFileError(f"{text!r} cannot be read: a quote is not closed", hint="close the quotes")
    changes = {}
    for word in _WORD.findall(text):
        # The quotes within a list belong to its JSON.
        has_list = word.partition("=")[2].startswith("[")
        try:
            name, value = parse_setting(word if has_list else _without_quotes(word), as_json=True)
        except ValueError:
            raise RunFileError(f"{word!r} is not NAME=VALUE", hint='write changes as "proximal=0.1 epochs=2"') from None
        # The short name `model` is ambiguous. With a value in `FITS`, such as `linear`, it means the statistical model
        # to compute. With any other value, it means the model that labels the examples.
        is_fit = name == "model" and value in FITS
        name = "sources.model" if is_fit else _dotted_name(name)
        if f"{name}.fraction" in all_settings() and isinstance(value, int | float):
            # For example, `quorum=0.8` is short for `quorum.fraction=0.8`, as with the option --quorum.
            name = f"{name}.fraction"
        is_list = name in all_settings() and get_origin(all_settings()[name].value_type) is tuple
        if is_list and isinstance(value, str):
            value = [value]
        changes[name] = value
    return changes


def _dotted_name(name: str) -> str:
    """Return the dotted name of a setting, such as ``training.proximal`` for ``proximal``.

    Names with a dot stay as they are. If several tables have a setting of this name, the first table counts. A setting
    can also be called by the name of its option, or by its name in events.

    Raises:
        RunFileError: no setting has this name.
    """
    name = name.replace("-", "_")
    if "." in name:
        return name
    # An experiment also has options that are no settings of the run: the users' simulated devices, and the fields of
    # ``Speed``, such as ``engine``. These keep their names.
    by_name = {name: name for name in (DEVICES, *Speed._fields)}
    settings = []
    # A setting has two spellings, which can differ. Run files use its ``name``, or with its table its ``key``. Events
    # use its ``field_name``, or with its table its ``path``.
    for setting in all_settings().values():
        # Only settings with a command-line option, at the top level ("") or in the table training have a short name.
        if setting.option or setting.table in ("", "training"):
            settings.append(setting)
            by_name.setdefault(setting.name, setting.key)
    # The names of options (without their "--") and of the fields in events are accepted too, but not suggested.
    by_other_name = {setting.option[2:].replace("-", "_"): setting.key for setting in settings if setting.option}
    by_other_name |= {setting.field_name: setting.path for setting in settings}
    if name not in by_name and name not in by_other_name:
        near = get_close_matches(name, by_name, n=1)
        suggestion = f"did you mean {near[0]}? " if near else ""
        raise RunFileError(
            f"a run has no setting {name}",
            hint=f"{suggestion}for own code, write params.{name}; there are {', '.join(by_name)}",
        )
    return by_name.get(name) or by_other_name[name]


def _without_quotes(text: str) -> str:
    try:
        return "".join(shlex.split(text))
    except ValueError as error:
        raise RunFileError(f"{text!r} cannot be read: {error}", hint="close the quotes") from None
