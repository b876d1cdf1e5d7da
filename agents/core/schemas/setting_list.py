"""List the declared settings of a run, for commands, the dashboard's form, run files and the reference.

Settings are given as tables in tables, as in a run file. A *path* names one by its fields, as events do:
``training.select``. A *key* names it as run files and Python do: ``training.train_on``.
"""

from __future__ import annotations

import functools
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin

from pydantic import BaseModel, ConfigDict, Field, TypeAdapter, ValidationError

from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.setting import LIMITS, Declaration, Group, parse_settings, setting
from fedbus.agents.core.schemas.visitors import NO_FORM
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import Frozen

Settings = Mapping[str, Any]
"""Settings as in a run file, with tables in tables."""
GROUPS: tuple[Group, ...] = get_args(Group)
SITE_SOURCES = ("like", "code", "initial", "python")
"""The sources that only a run at sites or with own code has. Python takes them as arguments too."""
_NO_PATHS = "the dashboard must not open paths on the gateway's machine"


def _file(help: str, group: Group = "Own code") -> Any:
    return setting(None, help, group=group, metavar="FILE", why_no_form=_NO_PATHS)


class SourcesSpec(Frozen):
    """The table ``sources`` of a run file. Events do not contain it, but the objects that were made from its files."""

    artifacts: Path | None = setting(
        None,
        "Folder of the training artifacts, or perceptron: a bundled model whose updates contain the images.",
        default_text="those of the demo, or a small model that is built for the data",
        why_no_form=_NO_PATHS,
    )
    data: Path | None = setting(
        None,
        "Photos, a table or texts, of which a fifth is held out; or a folder that fedbus data prepare wrote.",
        default_text="the bundled sample",
        why_no_form=_NO_PATHS,
        is_main=True,
    )
    model: str | None = setting(
        None,
        "A pretrained model for photos or texts, or additive or linear for a table. "
        "Take additive for predictions, and linear for odds or hazard ratios. Both come from sums, "
        "at sites or in a simulation. For photos: a pretrained classifier on the Hugging Face hub, such as "
        "google/vit-base-patch16-224, or a folder written by save_pretrained. For texts with labels: an encoder, such "
        "as sentence-transformers/all-MiniLM-L6-v2. It is built once, and kept. A head with "
        "the classes of ImageNet gets the demo's strategy, encoding and corrections.",
        min_length=1,
        metavar="NAME",
        why_no_form="the dashboard asks for it with the upload",
        is_main=True,
    )
    held_out: Path | None = setting(
        None,
        "Data for evaluation: a prepared dataset, or files like those of the users.",
        default_text="the folder held_out next to that of the data",
        why_no_form=_NO_PATHS,
    )
    partition: str = setting(
        "in-order",
        "How examples are distributed: in-order, iid (at random), by-user (to their owners), dirichlet:ALPHA or "
        "shards:COUNT (users get different classes), or another scheme of fedbus data partition.",
        first_screen=3,
    )
    sites: tuple[Path, ...] = setting(
        (),
        "Add the users of these edge sites. For invited sites, use --sites.",
        option="--site",
        metavar="SITE.json",
        why_no_form=_NO_PATHS,
    )
    like: Path | None = _file("Schema of the data of sites or visitors. fedbus site schema writes one.", "Sites")
    code: Path | None = _file("Own code that trains: a Python file, or flower:FOLDER. Each site needs a copy.")
    initial: Path | None = _file("File with the first model of own code, in place of its function initial.")
    python: Path | None = _file("Interpreter that calls the code here, if not that of fedbus.")
    classes: tuple[str, ...] = setting(
        (),
        "With visitors: classes for a new head of the pretrained model, which can also be a text encoder. Give names "
        "with commas between them, or a file with one on each line. A head for texts starts from the names; to "
        "describe them, give a CSV file with the header name,description.",
        default_text="those of the model",
        metavar="NAMES",
        group="Visitors",
        why_no_form=NO_FORM,
        is_main=True,
    )
    trusted: Path | None = setting(
        None,
        "With visitors and class sums: a few labelled texts or photos of each class. The model starts from them, and "
        "leaves out answers that they contradict.",
        metavar="FILE",
        group="Visitors",
        why_no_form=_NO_PATHS,
        is_main=True,
    )


class RunWithSources(RunConfig, defer_build=True):
    """All that a run file can set. Only its fields are read, so pydantic need not build a validator."""

    sources: SourcesSpec = setting(SourcesSpec(), "Files with the data and the model.", group="Data and model")
    masked: bool = setting(
        False,
        "Users mask their updates, so that the server gets only their sum. Short for --protect --noise 0 --min-users 3 "
        "with the largest --max-update-norm. Visitors need class sums for it, and are at least 10 in a sum.",
        group="Privacy",
        why_no_form="it is short for other settings",
    )


@dataclass(frozen=True, kw_only=True, eq=False)
class Setting(Declaration):
    """A setting or a table of settings. Its ``name``, ``group`` and ``label`` are never empty.

    Attributes:
        option: empty if it has no option.
        value_type: the type of a value that is not None.
        default: ``...`` if there is none.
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
        return self.default_text or (
            "" if self.fixed_default is None or self.value_type is bool else str(self.fixed_default)
        )

    def stored(self, value: Any) -> Any:
        """Return the value that the field has for a value as users write it."""
        return self.spellings.get(value, value) if isinstance(value, str | int | float) else value

    def written(self, value: Any) -> Any:
        """Return a value as users write it, the inverse of ``stored``."""
        return next((text for text, stored in self.spellings.items() if stored and stored == value), value)

    def parse(self, given: Any) -> Any:
        """Return the value for what an option or a form gives: one value, or a list if the setting is repeated.

        Raises:
            ValueError: an entry of a mapping is not ``NAME=VALUE``, or is repeated.
        """
        return parse_settings(given, self.option) if get_origin(self.value_type) is dict else self.stored(given)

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
    return {each.path: each for each in _settings_of(RunWithSources, None)}


def settings_with_options() -> list[Setting]:
    """Return the settings that have an option, group by group, and in a group the most important ones first."""
    found = (each for each in all_settings().values() if each.option)
    return sorted(found, key=lambda each: (GROUPS.index(each.group), not each.first_screen, each.first_screen))


def settings_in(table: str) -> list[Setting]:
    """Return the settings of the table with this path, without those of the tables in it."""
    return [each for each in all_settings().values() if each.table == table]


def _settings_of(schema: type[BaseModel], table: Setting | None) -> Iterator[Setting]:
    inner = [_setting_of(schema, name, table) for name in schema.model_fields]
    yield from inner
    for each in inner:
        if each.is_table:
            yield from _settings_of(each.value_type, each)


def _setting_of(schema: type[BaseModel], field_name: str, table: Setting | None) -> Setting:
    """Complete the declaration of a field. For a plain pydantic field, its description is the help."""
    info = schema.model_fields[field_name]
    marks = (mark for mark in info.metadata if isinstance(mark, Declaration))
    declared = next(marks, Declaration(help=info.description or ""))
    name, annotation = declared.name or field_name, info.annotation
    if get_origin(annotation) in (Union, UnionType):
        (annotation,) = set(get_args(annotation)) - {NoneType}
    why_no_option = declared.why_no_option
    if table is not None:
        why_no_option = why_no_option or (f"it is part of {table.option}" if table.option else table.why_no_option)
    # A table has an option only if it can be written as one text, as an attack can.
    is_plain_table = isinstance(annotation, type) and issubclass(annotation, BaseModel) and not declared.metavar
    option = "" if why_no_option or is_plain_table else declared.option or f"--{name.replace('_', '-')}"
    completed = {
        "name": name,
        "group": declared.group or (table.group if table else GROUPS[0]),
        "option": option,
        "label": declared.label or (option[2:] or name).replace("-", " ").replace("_", " ").capitalize(),
        "why_no_option": why_no_option,
    }
    return Setting(
        **vars(declared) | completed,
        path=f"{table.path}.{field_name}" if table else field_name,
        key=f"{table.key}.{name}" if table else name,
        value_type=annotation,
        default=... if info.is_required() else info.get_default(call_default_factory=True),
        limits={
            limit: bound
            for mark in info.metadata
            for limit in LIMITS
            if (bound := getattr(mark, limit, None)) is not None
        },
        is_optional=table is not None and (table.is_optional or table.default is None),
    )


def describe_settings_error(error: ValidationError) -> str:
    """Return the first error of a ``RunConfig`` with the key and the values that run files and Python use."""
    path, _, problem = (text := describe_error(error)).partition(": ")
    if (wrong := all_settings().get(path)) is None:
        return text
    if wrong.spellings and wrong.choices:
        problem = f"it must be {' or '.join(wrong.choices)}"
    elif wrong.is_table and error.errors()[0]["type"] == "model_type":
        problem = f"it is a table of settings, such as {settings_in(path)[0].key}"
    return f"{wrong.key}: {problem}"


def file_names(content: Settings, table: str = "") -> dict[str, Any]:
    """Return the content of a ``RunConfig``, or of its table with this path, with the names and values of run files."""
    known = {each.field_name: each for each in settings_in(table)}
    return {
        known[name].name: file_names(value, known[name].path) if known[name].is_table else known[name].written(value)
        for name, value in content.items()
    }


def nested(settings: Settings) -> dict[str, Any]:
    """Return settings in which dotted names, such as ``training.proximal``, are tables in tables."""
    result: dict[str, Any] = {}
    for name, value in settings.items():
        *tables, last = name.split(".")
        inner: Any = nested(value) if isinstance(value, Mapping) else value
        for table in reversed([*tables, last]):
            inner = {table: inner}
        result = tables_merged(result, inner)
    return result


def tables_merged(first: Settings, second: Settings) -> dict[str, Any]:
    """Return both tables as one. Of two values with the same name, the second one counts."""
    result = dict(first)
    for name, value in second.items():
        before = result.get(name)
        if isinstance(value, Mapping) and isinstance(before, Mapping):
            value = tables_merged(before, value)
        result[name] = value
    return result


def flat(settings: Settings, table: str = "") -> Iterator[tuple[str, Any]]:
    """Yield the dotted name and the value of each setting, the inverse of ``nested``."""
    for name, value in settings.items():
        path = f"{table}{name}"
        if isinstance(value, Mapping):
            yield from flat(value, f"{path}.")
        else:
            yield path, value
