"""Declare a setting of a run, and parse settings that are written as ``NAME=VALUE``.

A setting is one field of ``RunConfig`` or of a class in it::

    max_staleness: int = setting(10, "Reject updates that are more models old.", ge=0, le=10_000)

Its option, its field in the dashboard's form, its key in run files and Python, and its row in the reference all follow
from this line.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Literal

from pydantic import Field

Group = Literal[
    "Run",
    "Data and model",
    "Own code",
    "Sites",
    "Visitors",
    "Labels",
    "Training",
    "Methods",
    "Aggregation",
    "Quorum",
    "Asynchronous",
    "Privacy",
    "Experiments",
]
"""Headings of settings in the help, the form and the reference, in their order."""
LIMITS = ("gt", "ge", "lt", "le", "min_length", "max_length")
"""Names of pydantic's limits that a setting can have."""


@dataclass(frozen=True, kw_only=True, eq=False)
class Declaration:
    """How a setting is presented to users. Only ``help`` is required.

    Attributes:
        default_text: the default in words, if it depends on the model, the data or other settings.
        group: by default that of the table that contains the setting.
        name: the name in run files and Python. Default: that of the field, which events contain and cannot change.
        option: by default the name with hyphens, as in ``--max-staleness``.
        old_option: an earlier name of the option, which still works.
        metavar: the form of the option's value in the help.
        label: the label in the form. Default: the name with spaces.
        first_screen: position among the main fields of the form, from 1. Others are advanced settings.
        is_main: whether ``--help`` describes the option. ``--help-all`` describes all.
        spellings: values as users write them, and the value that the field has for each.
        labellers: the only sources of labels with which the setting has an effect.
        why_no_option: the reason why only run files and Python have the setting.
        why_no_form: the reason why the form lacks a setting that has an option.
    """

    help: str
    default_text: str = ""
    group: Group | None = None
    name: str = ""
    option: str = ""
    old_option: str = ""
    metavar: str = ""
    label: str = ""
    first_screen: int = 0
    is_main: bool = False
    spellings: Mapping[Any, Any] = field(default_factory=dict)
    labellers: tuple[str, ...] = ()
    why_no_option: str = ""
    why_no_form: str = ""


def setting(default: Any, help: str, *, always_stored: bool = False, **details: Any) -> Any:
    """Return the pydantic field of a setting.

    Args:
        default: ``...`` if there is none.
        help: the meaning, in sentences that suit both an option and a form.
        always_stored: whether events contain the setting even if it has its default. Leave this false for a new
            setting, so that the digests of earlier runs stay the same.
        details: ``LIMITS``, and attributes of ``Declaration``.
    """
    limits = {name: details.pop(name) for name in LIMITS if name in details}
    declaration = Declaration(help=help, **details)
    description = f"{help} Default: {declaration.default_text}." if declaration.default_text else help
    for written, stored in declaration.spellings.items():
        description += f" Events have {stored} for {written}." if stored else ""
    is_omitted = None if always_stored or default is ... else lambda value: value == default
    info = Field(default, description=description, exclude_if=is_omitted, **limits)
    info.metadata.append(declaration)
    return info


def parse_setting(text: str, *, as_json: bool = False) -> tuple[str, Any]:
    """Return the name and the value of ``NAME=VALUE``.

    Numbers, percentages, ``true``, ``false`` and texts in double quotes are converted. Other values stay text.

    Args:
        as_json: convert all JSON values, also lists and ``null``, and nothing else. The value may then be empty.

    Raises:
        ValueError: the text does not have this form.
    """
    name, equals, value = (part.strip() for part in text.partition("="))
    if not (name and equals and (value or as_json)):
        raise ValueError(f"{text.strip()!r} is not a setting")
    with contextlib.suppress(ValueError, RecursionError):
        if isinstance(parsed := json.loads(value), bool | int | float | str) or as_json:
            return name, parsed
    with contextlib.suppress(ValueError):
        if not as_json:
            return name, float(value[:-1]) / 100 if value.endswith("%") else float(value)
    return name, value


def parse_settings(texts: Iterable[str], where: str, *, as_json: bool = False) -> dict[str, Any]:
    """Return the values of several texts by name, as ``parse_setting`` reads them.

    Args:
        where: the option or field that has the texts, for error messages.

    Raises:
        ValueError: a text is not ``NAME=VALUE``, or a name occurs twice.
    """
    settings: dict[str, Any] = {}
    for text in texts:
        try:
            name, value = parse_setting(text, as_json=as_json)
        except ValueError:
            raise ValueError(f"{where} takes NAME=VALUE, not {text!r}") from None
        if name in settings:
            raise ValueError(f"{where} has {name} more than once")
        settings[name] = value
    return settings
