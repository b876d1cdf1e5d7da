"""Hold the settings of a run that is not complete yet, as an immutable value with typed access.

A ``RunConfig`` has a valid value for every setting. A ``Draft`` has only those that were chosen so far, so the steps
that prepare a run can tell a choice from a default. Each step returns a new draft::

    draft = fields.USERS.to(5)
    draft = draft.with_defaults(fields.USERS.to(100), fields.EPOCHS.to(3))
    draft.get(fields.USERS)  # 5, of the type int | None

``fields.py`` takes the names and types from ``RunConfig``, so mypy refuses ``fields.USERS.to("five")``.

A draft also carries unknown names and invalid values along. They are refused when it becomes a config, because some
values are valid only after a step: a quorum of 3 updates becomes a fraction once the number of users is known.
"""

from __future__ import annotations

import functools
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, cast

from pydantic import BaseModel, ConfigDict, TypeAdapter, ValidationError

from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.agents.core.schemas.setting_tables import Settings, flat, tables_merged

_ABSENT = object()
"""Marks a setting that a draft lacks. None cannot, because users write None to reset a setting of an earlier run."""


@dataclass(frozen=True)
class SettingField[T]:
    """Names a setting, or a table of settings, whose values have the type ``T``.

    Attributes:
        path: the names of the fields that lead to it in ``RunConfig``, such as ``training.select``.
    """

    path: str

    @property
    def key(self) -> str:
        """Its name in run files and in messages, such as ``training.train_on``."""
        return all_settings()[self.path].key

    def to(self, value: T) -> Draft:
        """Return a draft that sets only this setting."""
        return _draft_with(self, value.model_dump() if isinstance(value, BaseModel) else value)


AnyField = SettingField[Any]


class Draft:
    """The chosen settings of a run. No method changes them.

    Args:
        tables: settings with the names of ``RunConfig``. ``parse_draft`` takes the names that users write.
    """

    __slots__ = ("_tables",)

    def __init__(self, tables: Settings | None = None) -> None:
        self._tables = _copied(tables or {})

    def __repr__(self) -> str:
        return f"Draft({self._tables!r})"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Draft) and self._tables == other._tables

    def __contains__(self, field: AnyField) -> bool:
        """Return whether the setting has any value, even None."""
        return self._find(field) is not _ABSENT

    def is_on(self, field: AnyField) -> bool:
        """Return whether the setting has a value that is not None, false, zero or empty."""
        return bool(self.written(field))

    def get[T](self, field: SettingField[T]) -> T | None:
        """Return a single setting, or None if it is absent or cannot have the field's type. Limits are not checked."""
        value = self.written(field)
        if value is None:
            return None
        try:
            return cast(T, _parser(field.path).validate_python(value))
        except ValidationError:
            return None

    def written(self, field: AnyField) -> object:
        """Return a setting as it was written, or None. This serves rules and messages that depend on the spelling."""
        value = self._find(field)
        if value is _ABSENT:
            return None
        return _copied(value) if isinstance(value, dict) else value

    def table(self, field: AnyField) -> Mapping[str, object]:
        """Return the entries of a table as they were written. Anything but a table has none."""
        value = self.written(field)
        return value if isinstance(value, Mapping) else {}

    def paths(self) -> list[str]:
        """Return the paths of all single settings, in the order in which they were written."""
        return [path for path, _ in flat(self._tables)]

    def as_tables(self) -> dict[str, Any]:
        """Return a copy of all settings, to validate or to store them."""
        return _copied(self._tables)

    def changed(self, *changes: Draft) -> Draft:
        """Return the draft with further settings, which replace those that it has. Tables are merged."""
        tables = self._tables
        for change in changes:
            tables = tables_merged(tables, change._tables)
        return Draft(tables)

    def with_defaults(self, *defaults: Draft) -> Draft:
        """Return the draft with those of the further settings that it lacks."""
        return Draft().changed(*defaults, self)

    def without(self, *fields: AnyField) -> Draft:
        """Return the draft without these settings or tables, which it need not have."""
        tables = self.as_tables()
        for field in fields:
            if field not in self:
                continue
            *outer_names, name = field.path.split(".")
            table = tables
            for outer_name in outer_names:
                table = table[outer_name]
            del table[name]
        return Draft(tables)

    def moved[T](self, source: SettingField[T], target: SettingField[T]) -> Draft:
        """Return the draft in which the value of one setting has become that of another."""
        return self.without(source).changed(_draft_with(target, self.written(source)))

    def _find(self, field: AnyField) -> object:
        """Return the stored value without copying it, or ``_ABSENT``."""
        value: object = self._tables
        for name in field.path.split("."):
            if not isinstance(value, Mapping):
                return _ABSENT
            value = value.get(name, _ABSENT)
        return value


def _draft_with(field: AnyField, value: Any) -> Draft:
    for name in reversed(field.path.split(".")):
        value = {name: value}
    return Draft(value)


def _copied(tables: Settings) -> dict[str, Any]:
    return {name: _copied(value) if isinstance(value, dict) else value for name, value in tables.items()}


@functools.cache
def _parser(path: str) -> TypeAdapter[Any]:
    """Return the validator for a setting's type, without the setting's limits."""
    return TypeAdapter(all_settings()[path].value_type | None, config=ConfigDict(allow_inf_nan=False))
