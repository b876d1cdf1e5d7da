"""List the declared settings of a run, for commands, the dashboard's form, run files and the reference."""

from __future__ import annotations

import functools
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin

from pydantic import BaseModel, ConfigDict, Field, TypeAdapter, ValidationError
from pydantic.fields import FieldInfo

from fedbus.agents.core.schemas.name_value import parse_settings
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.setting import LIMITS, Declaration, Group, setting
from fedbus.agents.core.schemas.sources_spec import SourcesSpec
from fedbus.bus.schemas.problems import describe_error

GROUPS: tuple[Group, ...] = get_args(Group)


class RunWithSources(RunConfig, defer_build=True):
    """All that a run file can set. Only its fields are read, so pydantic need not build a validator."""

    sources: SourcesSpec = setting(SourcesSpec(), "Files with the data and the model.", group="Data and model")
    masked: bool = setting(
        False,
        "Secure aggregation: the server gets only the sum of the updates. Short for --protect --noise 0 --min-users 3 "
        "with the largest --max-update-norm. Visitors need class sums for it, and are at least 10 in a sum.",
        group="Privacy",
        why_no_form="it is short for other settings",
    )


@dataclass(frozen=True, kw_only=True, eq=False)
class Setting(Declaration):
    """A setting or a table of settings. Its ``name``, ``group`` and ``label`` are never empty.

    Attributes:
        option: the option on the command line, or an empty text if there is none.
        value_type: the type of a value that is not None.
        default: ``...`` if there is none.
        limits: the constraints of its pydantic field by name, such as ``ge``.
        is_optional: whether it is in a table that a run need not have, such as ``asynchronous``.
    """

    path: str
    key: str
    value_type: Any
    default: Any
    limits: Mapping[str, Any]
    is_optional: bool

    @property
    def table(self) -> str:
        """The path of the table that contains it, which is empty at the top."""
        return self.path.rpartition(".")[0]

    @property
    def field_name(self) -> str:
        """Its name in events."""
        return self.path.rpartition(".")[2]

    @property
    def is_table(self) -> bool:
        """Whether it contains further settings."""
        return isinstance(self.value_type, type) and issubclass(self.value_type, BaseModel)

    @property
    def is_repeated(self) -> bool:
        """Whether its value has several entries, each of which takes one option."""
        return get_origin(self.value_type) in (tuple, dict)

    @property
    def choices(self) -> tuple[str, ...]:
        """Its only values as users write them, if its type lists them."""
        return tuple(map(self.written, get_args(self.value_type))) if get_origin(self.value_type) is Literal else ()

    @property
    def fixed_default(self) -> Any:
        """Its default as users write it, or None if that is empty or depends on other things."""
        return None if self.default_text or self.default in (..., (), {}) else self.written(self.default)

    @property
    def shown_default(self) -> str:
        """Its default for the help and the reference. It is empty for a flag, and if there is none."""
        if self.default_text:
            return self.default_text
        if self.fixed_default is None or self.value_type is bool:
            return ""
        return str(self.fixed_default)

    def stored(self, value: Any) -> Any:
        """Return the value that the field has for a value as users write it."""
        return self.spellings.get(value, value) if isinstance(value, str | int | float) else value

    def written(self, value: Any) -> Any:
        """Return a value as users write it, the inverse of ``stored``."""
        for spelling, stored in self.spellings.items():
            # A spelling that stands for None, such as 0 for "never", is accepted but not written back.
            if stored and stored == value:
                return spelling
        return value

    def parse(self, entered: Any) -> Any:
        """Return the value for what an option or a form gives: one value, or a list if the setting is repeated.

        Raises:
            ValueError: an entry of a mapping is not ``NAME=VALUE``, or is repeated.
        """
        return parse_settings(entered, self.option) if get_origin(self.value_type) is dict else self.stored(entered)

    def adapter(self) -> TypeAdapter[Any]:
        """Return a validator for its values and ``None``."""
        annotation: Any = Annotated[self.value_type | None, Field(**self.limits)]
        return TypeAdapter(annotation, config=ConfigDict(allow_inf_nan=False))

    def problem_with(self, value: Any) -> str:
        """Return why the field cannot have this value, or an empty text."""
        try:
            self.adapter().validate_python(value)
        except ValidationError as error:
            return describe_error(error, part="setting")
        return ""


@functools.cache
def all_settings() -> Mapping[str, Setting]:
    """Return all settings and tables by path. Those of a table come before those of the tables in it."""
    return {setting.path: setting for setting in _settings_of(RunWithSources, None)}


def settings_with_options() -> list[Setting]:
    """Return the settings that have an option, group by group, and in a group the most important ones first."""
    found = (setting for setting in all_settings().values() if setting.option)
    return sorted(
        found, key=lambda setting: (GROUPS.index(setting.group), not setting.first_screen, setting.first_screen)
    )


def settings_in(table: str) -> list[Setting]:
    """Return the settings of the table with this path, without those of the tables in it."""
    return [setting for setting in all_settings().values() if setting.table == table]


def _settings_of(schema: type[BaseModel], table: Setting | None) -> Iterator[Setting]:
    """Yield the settings of a schema, and then those of its tables. ``table`` is None for the top level."""
    inner = [_setting_of(schema, name, table) for name in schema.model_fields]
    yield from inner
    for member in inner:
        if member.is_table:
            yield from _settings_of(member.value_type, member)


def _setting_of(schema: type[BaseModel], field_name: str, table: Setting | None) -> Setting:
    """Complete the declaration of a field. For a plain pydantic field, its description is the help."""
    info = schema.model_fields[field_name]
    marks = (mark for mark in info.metadata if isinstance(mark, Declaration))
    declared = next(marks, Declaration(help=info.description or ""))
    name = declared.name or field_name
    annotation = info.annotation
    if get_origin(annotation) in (Union, UnionType):
        # A setting's only union is ``X | None``. Keep ``X``.
        (annotation,) = set(get_args(annotation)) - {NoneType}
    # A setting has no option of its own if one option sets its whole table, or if that table is barred from options.
    why_no_option = declared.why_no_option
    if table is not None and not why_no_option:
        why_no_option = f"it is part of {table.option}" if table.option else table.why_no_option
    # A table has an option only if it can be written as one text, whose form is its ``metavar``, as for --attack.
    is_plain_table = isinstance(annotation, type) and issubclass(annotation, BaseModel) and not declared.metavar
    option = ""
    if not (why_no_option or is_plain_table):
        option = declared.option or f"--{name.replace('_', '-')}"
    default_group = table.group if table else GROUPS[0]
    words = option.removeprefix("--") or name
    default_label = words.replace("-", " ").replace("_", " ").capitalize()
    completed: dict[str, Any] = {
        "name": name,
        "group": declared.group or default_group,
        "option": option,
        "label": declared.label or default_label,
        "why_no_option": why_no_option,
    }
    return Setting(
        **vars(declared) | completed,
        path=f"{table.path}.{field_name}" if table else field_name,
        key=f"{table.key}.{name}" if table else name,
        value_type=annotation,
        default=... if info.is_required() else info.get_default(call_default_factory=True),
        limits=_limits_of(info),
        is_optional=table is not None and (table.is_optional or table.default is None),
    )


def _limits_of(info: FieldInfo) -> dict[str, Any]:
    """Return a field's limits by name. pydantic keeps each as an object among its metadata."""
    limits = {}
    for mark in info.metadata:
        for name in LIMITS:
            if getattr(mark, name, None) is not None:
                limits[name] = getattr(mark, name)
    return limits
