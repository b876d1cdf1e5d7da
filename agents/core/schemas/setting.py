"""Declare a setting of a run.

A setting is one field of ``RunConfig`` or of a class in it::

    max_staleness: int = setting(10, "Reject updates that are more models old.", ge=0, le=10_000)

Its command-line option, its field in the dashboard's form, its key in run files (TOML) and Python, and its row in the
reference all follow from this line.
"""

from __future__ import annotations

from collections.abc import Mapping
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
        group: the heading under which it is listed. Default: that of the nested class (TOML table) that contains it.
        name: the name in run files and Python. Default: that of the field, which events contain and cannot change.
        option: by default the name with hyphens, as in ``--max-staleness``.
        metavar: the form of the option's value in the help.
        label: the label in the form. Default: the name with spaces.
        first_screen: position among the main fields of the form, from 1. With 0, it is an advanced setting.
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
            setting. A run is identified by the digest of its settings as JSON, which must not change for earlier runs.
        details: ``LIMITS``, and attributes of ``Declaration``.
    """
    limits = {name: details.pop(name) for name in LIMITS if name in details}
    declaration = Declaration(help=help, **details)
    description = f"{help} Default: {declaration.default_text}." if declaration.default_text else help
    for written, stored in declaration.spellings.items():
        if stored:
            description += f" Events have {stored} for {written}."

    def is_default(value: object) -> bool:
        return bool(value == default)

    can_be_omitted = not always_stored and default is not ...
    info = Field(default, description=description, exclude_if=is_default if can_be_omitted else None, **limits)
    info.metadata.append(declaration)
    return info
