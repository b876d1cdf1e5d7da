"""Describe the dimensions of a sweep: the settings that it varies, with a label for each of their values.

In a sweep file, ``fraction = [0.1, 0.5]`` under ``[grid]`` is a dimension with two choices.
"""

from __future__ import annotations

import itertools
import json
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.agents.core.schemas.setting_tables import Settings, flat, nested
from fedbus.requests.parsing import RunFileError, config_names

_VALUE = re.compile(r"true|false|null|[-+]?[0-9.]+(e[-+]?[0-9]+)?|\[.*\]", re.IGNORECASE)
"""Matches labels that say nothing without the name of their setting: booleans, null, numbers and lists."""


class Choice(NamedTuple):
    """One value of a dimension: its label in tables, and the settings that it stands for.

    ``value`` is the setting's value. If the choice stands for several settings, it repeats the label.
    """

    label: str
    settings: Settings
    value: Any


class Dimension(NamedTuple):
    """Settings that a sweep varies, such as ``training.proximal`` with three values."""

    name: str
    choices: tuple[Choice, ...]

    @property
    def kind(self) -> type:
        """The type of all values: ``bool``, ``int`` or ``float``, or else ``str`` for their labels."""
        kinds = {type(choice.value) for choice in self.choices}
        if kinds in ({bool}, {int}):
            return kinds.pop()
        # None stands for a setting that is switched off, and fits into a column of floats.
        present = kinds - {type(None)}
        are_numbers = present and present <= {int, float}
        return float if are_numbers else str

    def value_of(self, label: str) -> bool | int | float | str | None:
        """Return the value with this label, converted to the type ``kind``.

        A central baseline has a label such as "central, 0.5". If it serves several values of a numeric or boolean
        dimension, its label matches no choice, and the result is None.
        """
        if self.kind is str:
            return label
        plain_label = label.removeprefix(f"{CENTRAL}, ")
        value = next((choice.value for choice in self.choices if choice.label == plain_label), None)
        return None if value is None else self.kind(value)


def dimensions_of(grid: Settings) -> list[Dimension]:
    """Return the dimensions of the table ``[grid]``.

    A setting can be written with dots, as ``training.epochs``, or in nested tables. A list of tables that all have a
    ``name`` is a dimension whose choices stand for several settings each.

    Raises:
        RunFileError: a value is not a list, is empty, or has the same entry twice.
    """
    return [_dimension(name, values) for name, values in flat(grid)]


def named_choices(name: str, entries: Sequence[Settings]) -> Dimension:
    """Return a dimension whose values have a ``name`` and several settings.

    Raises:
        RunFileError: an entry has no name, or two entries have the same.
    """
    choices = []
    for number, entry in enumerate(entries, 1):
        if not isinstance(entry, Mapping):
            raise RunFileError(f"entry {number} of {name} is not a table of settings")
        settings = dict(entry)
        label = settings.pop("name", None)
        if not isinstance(label, str) or not label.strip():
            raise RunFileError(f"entry {number} of {name} has no name", hint='write name = "…" in it')
        choices.append(Choice(label, config_names(nested(settings)), label))
    return Dimension(name, _distinct(name, choices))


def combinations(dimensions: Sequence[Dimension]) -> Iterator[tuple[Choice, ...]]:
    """Return all combinations of the dimensions' values. The last dimension changes fastest."""
    return itertools.product(*(dimension.choices for dimension in dimensions))


def label_of(value: object) -> str:
    """Return the text that stands for a setting's value in tables."""
    if isinstance(value, str):
        return value
    if isinstance(value, Mapping):
        return ", ".join(f"{name} {label_of(inner)}" for name, inner in value.items())
    return json.dumps(value, default=str, ensure_ascii=False)


def in_words(dimension: str, label: str) -> str:
    """Return a value's label for texts that do not name its dimension, such as "fraction 0.5" or "FedAvg"."""
    return f"{dimension.rpartition('.')[2]} {label}" if _VALUE.fullmatch(label) else label


def _dimension(name: str, values: Any) -> Dimension:
    """Return the dimension for one entry of the grid. Its choices have nested settings, named as in ``RunConfig``."""
    if not isinstance(values, list | tuple) or not values:
        raise RunFileError(f"{name} in the grid is not a list of values", hint=f"write {name} = [VALUE, VALUE]")
    if all(isinstance(value, Mapping) and "name" in value for value in values):
        return named_choices(name, values)
    choices = [Choice(label_of(value), config_names(nested({name: value})), value) for value in values]
    return Dimension(name, _distinct(name, choices))


def _distinct(name: str, choices: Sequence[Choice]) -> tuple[Choice, ...]:
    counts = Counter(choice.label for choice in choices)
    repeated = [label for label, count in counts.items() if count > 1]
    if repeated:
        raise RunFileError(f"{name} has {repeated[0]} more than once", hint="leave one of them out")
    return tuple(choices)
