"""Give each class a unique name, and find it by the spellings that files and labels have.

A class's *id* is its position in the list of classes. A *label* is the text by which one example names its class.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from typing import Annotated, Protocol

from pydantic import AfterValidator

from fedbus.bus.schemas.values import MAX_CLASS_NAME, ClassName
from fedbus.data.errors import ClassNamesError, PreparationError
from fedbus.data.tables.spellings import folded, plain_label, without_stop
from fedbus.data.wording import listed

_JOINER = re.compile(r"(?<=[^\W\d_])[-_]+(?=[^\W\d_])")
"""Hyphens or underscores between two letters. Elsewhere they have a meaning, as in `-1`, `1-2` and `A-`."""
_SYNONYM_SEPARATOR = re.compile(r",(?!\d)")
"""A comma, except within a number such as `1,000`."""


def make_unique(names: Iterable[str]) -> tuple[str, ...]:
    """Make class names unique by adding the class id to names that several classes share.

    Two classes ``crane`` become ``crane (134)`` and ``crane (517)``. Unique names are not changed.
    """
    unique = tuple(names)
    # Repeat, because a name with an added id can collide with a name that already had this form.
    while len(set(unique)) < len(unique):
        count = Counter(unique)
        unique = tuple(f"{name} ({index})" if count[name] > 1 else name for index, name in enumerate(unique))
    return unique


def sorted_names(names: Iterable[str]) -> tuple[str, ...]:
    """Return class names in a fixed order: as numbers if all are whole numbers, and else as text."""
    unique = set(names)
    try:
        return tuple(sorted(unique, key=lambda name: (int(name), name)))
    except ValueError:
        return tuple(sorted(unique))


class _Labelled(Protocol):
    @property
    def label(self) -> str | None: ...


def labels_in(examples: Iterable[_Labelled]) -> tuple[str, ...]:
    """Return the labels that occur, sorted as text."""
    return tuple(sorted({example.label for example in examples if example.label is not None}))


def as_given(classes: Sequence[str]) -> tuple[str, ...]:
    """Return the names without the ids that ``make_unique`` added, as a person or a model would call the classes."""
    plain = [name.removesuffix(f" ({index})") for index, name in enumerate(classes)]
    members = Counter(plain)
    numbered = Counter(name for name, full in zip(plain, classes, strict=True) if name != full)
    # Remove ids only if several classes share the name and all of them have ids. A single "Route (66)" is a real name.
    return tuple(
        name if members[name] == numbered[name] > 1 else full for name, full in zip(plain, classes, strict=True)
    )


def check_name_lengths(names: tuple[str, ...]) -> tuple[str, ...]:
    """Return the names unchanged, or raise ClassNamesError if one is longer than ``MAX_CLASS_NAME`` characters."""
    longest = max(names, key=len, default="")
    if len(longest) > MAX_CLASS_NAME:
        raise ClassNamesError(
            f"the class name {longest[:20]!r}… has {len(longest)} characters; the maximum is {MAX_CLASS_NAME}",
            hint="shorten the name",
        )
    return names


def _validate_lengths(names: tuple[str, ...]) -> tuple[str, ...]:
    try:
        return check_name_lengths(names)
    except ClassNamesError as error:
        raise ValueError(error.message) from None


ClassNames = Annotated[tuple[ClassName, ...], AfterValidator(make_unique), AfterValidator(_validate_lengths)]
"""Class names in the order of their ids. Validation makes them unique and rejects names that are too long."""


class ClassLookup:
    """Finds the classes that a label or a folder name may stand for."""

    def __init__(self, classes: Sequence[str]) -> None:
        self._classes = frozenset(classes)
        self._by_plain_name: defaultdict[str, list[str]] = defaultdict(list)
        self._by_folded_name: defaultdict[str, list[str]] = defaultdict(list)
        for name, plain_name in zip(classes, as_given(classes), strict=True):
            self._by_plain_name[plain_name].append(name)
            for key in {lookup_key(name), lookup_key(plain_name)}:
                self._by_folded_name[key].append(name)

    def find(self, label: str) -> tuple[str, ...]:
        """Return the classes with this name: none, one, or several.

        If no name matches, ignore case, blanks, a full stop at the end, the `.0` of whole numbers, and how accents are
        encoded.
        """
        if label in self._classes:
            return (label,)
        return tuple(self._by_plain_name.get(label) or self._by_folded_name.get(lookup_key(label)) or ())


class FolderLookup(ClassLookup):
    """Finds the classes that a folder of images may stand for, also by their synonyms.

    Tables have no such lookup, because their commas rarely separate synonyms: "married, spouse absent".
    """

    def __init__(self, classes: Sequence[str]) -> None:
        super().__init__(classes)
        self._by_synonym: defaultdict[str, list[str]] = defaultdict(list)
        for name, plain_name in zip(classes, as_given(classes), strict=True):
            for key in {_folder_key(synonym) for synonym in (plain_name, *synonyms_of(plain_name))}:
                self._by_synonym[key].append(name)

    def find(self, label: str) -> tuple[str, ...]:
        """Return the classes with this name, or else those with this synonym. Hyphens may stand for blanks.

        A part of a name or a similar spelling would be a guess: `pepper` does not find `bell pepper`.
        """
        return super().find(label) or tuple(self._by_synonym.get(_folder_key(label), ()))


def synonyms_of(name: str) -> list[str]:
    """Return the names that a class such as `cucumber, cuke` lists. There is at least one."""
    parts = [part.strip() for part in _SYNONYM_SEPARATOR.split(name)]
    return [part for part in parts if part] or [name]


def _folder_key(name: str) -> str:
    return lookup_key(_JOINER.sub(" ", plain_label(name)))


def lookup_key(name: str) -> str:
    """Return a name without the differences in spelling that `ClassLookup.find` ignores, such as case and blanks."""
    # `plain_label` also normalises accents, which macOS stores as separate characters in file names.
    return folded(without_stop(plain_label(name)))


def as_classes(labels: Sequence[str], classes: Sequence[str]) -> list[str]:
    """Return labels in the spelling of the classes. A label that matches none or several stays as it is."""
    lookup = ClassLookup(classes)
    matches_by_label = {label: lookup.find(label) for label in set(labels)}
    names = {label: matches[0] for label, matches in matches_by_label.items() if len(matches) == 1}
    return [names.get(label, label) for label in labels]


def unknown_classes_error(
    source: str, unknown: Sequence[str], classes: Sequence[str], how: str = ""
) -> PreparationError:
    """Return the error for held-out examples whose classes do not occur in the training data of any user.

    `how` is appended to the hint, to say how these examples can be left out.
    """
    return PreparationError(
        f"{source} has {listed(unknown)}, which no user has; the users have {listed(classes)}",
        hint=f"write the classes alike in both, or leave these examples out{how}",
    )
