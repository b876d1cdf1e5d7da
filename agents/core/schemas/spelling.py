"""Rewrite the settings that a message names as command-line options, or as the labels of the dashboard's form.

Errors and notices name a setting by its key in backticks, with or without a value: "use `training.train_on=all`".
Users of run files and Python programs write these keys, so they get the text unchanged. Messages that are stored in
events, such as the reason of a failure, use the spelling with options.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Container

from fedbus.agents.core.schemas.setting_list import Setting, settings_with_options

MENTION = re.compile(r"`([a-z_.]+)(?:=([^`]*))?`")


def as_options(text: str, available: Container[str] | None = None) -> str:
    """Return a message for a command: "use --train-on all".

    ``available`` holds the options that the command has, or is None for all. Any other setting keeps its key.
    """

    def option_of(setting: Setting) -> str:
        is_available = available is None or setting.option in available
        return setting.option if is_available else ""

    return _respelled(text, option_of)


def as_labels(text: str) -> str:
    """Return a message for the dashboard's form: "use “Train on” all"."""
    return _respelled(text, lambda setting: setting.option if setting.why_no_form else f"“{setting.label}”")


def _respelled(text: str, name_of: Callable[[Setting], str]) -> str:
    """Replace each mention of a setting. One stays as it is if ``name_of`` returns an empty text."""
    settings = {setting.key: setting for setting in settings_with_options()}

    def spell(mention: re.Match[str]) -> str:
        key, value = mention.groups()
        if key.startswith("strategy_settings."):
            # This mention is the setting "strategy_settings" with a value such as "classes=10".
            key, _, value = mention[0].strip("`").partition(".")
        name = name_of(settings[key]) if key in settings else ""
        if not name:
            return mention[0]
        if value is None or settings[key].value_type is bool:
            # A boolean setting is a flag or a checkbox, which takes no value.
            return name
        return f"{name} {value}"

    return MENTION.sub(spell, text)
