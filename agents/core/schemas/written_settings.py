"""Express a ``RunConfig``, or its validation error, with the names and values that users write."""

from __future__ import annotations

from typing import Any

from pydantic import ValidationError

from fedbus.agents.core.schemas.setting_list import all_settings, settings_in
from fedbus.agents.core.schemas.setting_tables import Settings
from fedbus.bus.schemas.problems import describe_error


def describe_settings_error(error: ValidationError) -> str:
    """Return the first error of a ``RunConfig`` with the key and the values that run files and Python use."""
    text = describe_error(error)
    path, _, problem = text.partition(": ")
    if (wrong := all_settings().get(path)) is None:
        return text
    if wrong.spellings and wrong.choices:
        problem = f"it must be {' or '.join(wrong.choices)}"
    elif wrong.is_table and error.errors()[0]["type"] == "model_type":
        problem = f"it is a table of settings, such as {settings_in(path)[0].key}"
    return f"{wrong.key}: {problem}"


def file_names(content: Settings, table: str = "") -> dict[str, Any]:
    """Return the content of a ``RunConfig``, or of its table with this path, with the names and values of run files."""
    declared = {setting.field_name: setting for setting in settings_in(table)}
    renamed = {}
    for field_name, value in content.items():
        setting = declared[field_name]
        renamed[setting.name] = file_names(value, setting.path) if setting.is_table else setting.written(value)
    return renamed
