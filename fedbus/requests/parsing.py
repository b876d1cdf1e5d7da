"""Parse settings as users write them into a ``Draft`` with the names of ``RunConfig``.

Run files and Python arguments are tables in tables. Some settings have another name or value there than in events,
whose names cannot change: ``examples_per_user`` is the field ``images_per_user``. Some also have a short form, such as
``visitors=5``. This module deals with names and forms. ``resolving.py`` validates the values.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from difflib import get_close_matches
from pathlib import Path
from typing import Any

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.protection import DEFAULT_MIN_USERS, FEWEST_MASKED_SITES, MAX_CLIP_NORM
from fedbus.agents.core.schemas.setting_list import Setting, all_settings, settings_in
from fedbus.agents.core.schemas.setting_tables import Settings
from fedbus.agents.core.schemas.sources_spec import SourcesSpec
from fedbus.bus.errors import FedbusError

_EXAMPLE_IN_TABLE = {"training": "epochs", "labelling": "provider", "sources": "data"}
"""Settings that are always tables, each with one of its settings for a hint."""


class RunFileError(FedbusError):
    """A settings file (`--config FILE`) is unreadable, or has an unknown key or an invalid value.

    `fedbus run show RUN --toml` prints a complete file.
    """

    code = "run_file_invalid"


def parse_draft(settings: Settings) -> Draft:
    """Return the draft of settings with the structure of a run file. Raise as ``config_names`` does."""
    return Draft(config_names(settings))


def config_names(settings: Settings, table: str = "") -> dict[str, Any]:
    """Return settings with the names and values that ``RunConfig`` has for them. Run files may use these too.

    Args:
        table: the path of the table that has the settings.

    Raises:
        RunFileError: a setting is given under both names, or a single value stands where a table is needed.
    """
    declared = {name: setting for setting in settings_in(table) for name in (setting.name, setting.field_name)}
    renamed: dict[str, Any] = {}
    for name, value in settings.items():
        setting = declared.get(name)
        if setting is None:
            # Experiments have further keys. For a run, ``check_names`` refuses them.
            renamed[name] = value
        elif setting.field_name in renamed:
            raise RunFileError(
                f"{setting.name} and {setting.field_name} are the same setting", hint="leave one of them out"
            )
        else:
            renamed[setting.field_name] = _config_value(setting, _long_form(setting, value))
    if not table and fields.MASKED.path in renamed:
        return _with_masks(renamed)
    return renamed


def _long_form(setting: Setting, value: object) -> object:
    """Expand a single value that stands for a table or a list."""
    if setting.path == fields.VISITORS.path and type(value) is int:
        return {"places": value}
    if setting.path == fields.CLASSES.path and isinstance(value, str | Path):
        return [str(value)]
    return value


def _config_value(setting: Setting, value: object) -> object:
    """Translate one value, or a whole table, from the users' spelling to that of ``RunConfig``."""
    if setting.is_table and isinstance(value, Mapping):
        return config_names(value, setting.path)
    if example := _EXAMPLE_IN_TABLE.get(setting.path):
        name = setting.name
        raise RunFileError(f"{name} is a table of settings", hint=f"set one of them, such as {name}.{example}")
    return setting.stored(value)


def with_masks_expanded(draft: Draft) -> Draft:
    """Replace the option ``--masked`` by the settings that it stands for, as ``parse_draft`` does for run files."""
    return Draft(_with_masks(draft.as_tables())) if fields.MASKED in draft else draft


def _with_masks(settings: dict[str, Any]) -> dict[str, Any]:
    """Replace ``masked`` by protection without noise, and with as little clipping as possible.

    This function removes the key from its argument.
    """
    is_masked = settings.pop("masked")
    if not isinstance(is_masked, bool):
        raise RunFileError("`masked` is true or false")
    if not is_masked:
        return settings
    chosen = settings.get("protection", {})
    if not isinstance(chosen, Mapping) or chosen.get("noise") or chosen.get("epsilon"):
        raise RunFileError(
            "`masked` is secure aggregation without differential privacy",
            hint="for both, use `protection.enabled` instead, or add `row_epsilon` to a fit",
        )
    fewest = DEFAULT_MIN_USERS if "visitors" in settings else FEWEST_MASKED_SITES
    protection = {"noise": 0.0, "epsilon": None, "min_users": fewest, **chosen}
    # Masked updates must be clipped. Even with the largest norm, the fixed-point sum of 2,000 users does not overflow.
    return {"max_update_norm": MAX_CLIP_NORM, **settings, "protection": protection}


def check_names(content: Settings, table: str = "") -> None:
    """Raise RunFileError for the first unknown setting in the table with this path, or in a table within it."""
    declared = {setting.field_name: setting for setting in settings_in(table)}
    for name, value in content.items():
        if name not in declared:
            raise _unknown_setting(name, table, has_code=bool(content.get(fields.CODE_DIGEST.path)))
        if declared[name].is_table and isinstance(value, Mapping):
            check_names(value, declared[name].path)


def _unknown_setting(name: str, table: str, *, has_code: bool) -> RunFileError:
    """Return the error for an unknown name, with a hint at the setting that may be meant."""
    if not table and name in SourcesSpec.model_fields:
        return RunFileError(f"{name} belongs under sources", hint=f"write sources.{name}")
    names = [setting.name for setting in settings_in(table)]
    hint = f"there are {', '.join(names)}"
    similar = _similar(name, table, names)
    if similar:
        hint = f"did you mean {similar}? {hint}"
    if has_code and similar != "params":
        # A run with the user's own training code passes the table ``params`` to that code.
        hint = f"for the code, write params.{name}; {hint}"
    key = f"{table}.{name}" if table else name
    return RunFileError(f"a run has no setting {key}", hint=hint)


def _similar(name: str, table: str, names_in_table: Sequence[str]) -> str:
    """Return a setting that an unknown name in this table may stand for, or an empty text.

    The same name in another table is the best guess, then a similar one in this table, then a similar one anywhere.
    """
    # Of several settings with one name, the first one wins.
    keys_by_name = {setting.name: setting.key for setting in reversed(list(all_settings().values()))}
    if name in keys_by_name:
        key = keys_by_name[name]
    elif matches := get_close_matches(name, names_in_table, n=1):
        return matches[0]
    elif matches := get_close_matches(name, keys_by_name, n=1):
        key = keys_by_name[matches[0]]
    else:
        return ""
    return f"{key} outside of [{table}]" if table else key
