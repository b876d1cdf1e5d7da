"""Recognise the parts of a dataset by names such as ``train/``, ``X_test.txt`` or ``val_images``."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

WHOLE, TRAIN, TEST, VALIDATION = "", "train", "test", "validation"
"""Parts of a source. `WHOLE` is the only part of a source that is not divided."""
_WORDS = {
    TRAIN: r"training|train|trn|(?<=\.)tra$",
    TEST: r"testing|test|t10k|tst|(?<=\.)tes$|held[ _-]?out",
    VALIDATION: "validation|valid|val|dev|evaluation|eval",
}
_PATTERNS = {
    part: re.compile(rf"(?:(?<![a-z])|(?<=^[xy])|(?<=data))(?:{words})(?:[ _-]?set)?(?=[^a-z]|data|[xy]?$)")
    for part, words in _WORDS.items()
}
_FILLERS = {"data", "dataset", "image", "images", "img", "of", "percent"}


class PartName(NamedTuple):
    """The part that a name mentions, and the rest of the name in lower case, such as "x" for ``train/X_train``."""

    part: str
    rest: str

    @property
    def words(self) -> frozenset[str]:
        """The words of the rest that tell it from other names. Numbers and words such as "data" do not."""
        return frozenset(re.findall(r"[^\W\d_]+", self.rest)) - _FILLERS


def part_name(name: str) -> PartName:
    """Split a name or a relative path. The outermost folder that mentions a part decides, with its last mention."""
    steps = re.sub(r"(?<=[a-z])(?=[A-Z])|(?<=[A-Z])(?=Train|Test)", "_", name).lower().split("/")
    for step in steps:
        mentions = {found.start(): part for part, pattern in _PATTERNS.items() for found in pattern.finditer(step)}
        if mentions:
            part = mentions[max(mentions)]
            rests = (re.sub(r"([ _.-])[ _.-]+", r"\1", _PATTERNS[part].sub("", step)).strip(" _.-") for step in steps)
            return PartName(part, "/".join(filter(None, rests)))
    return PartName(WHOLE, "/".join(steps))


def group_by_part(names: Iterable[str]) -> dict[str, list[str]]:
    """Return the names of each part, or an empty result unless there are names for training and for evaluation.

    Some name has to occur in both, apart from the word for the part. Otherwise, the words are taken for chance, as in
    "train delays" and "blood test". Without any name for training, ``adult.data`` beside ``adult.test`` is one. Other
    names are listed under `WHOLE`.
    """
    split = {name: part_name(name) for name in names}
    evaluated = {found.words for found in split.values() if found.part in (TEST, VALIDATION)}
    if all(found.part != TRAIN for found in split.values()):
        split = {
            name: found._replace(part=TRAIN) if found.part == WHOLE and found.words in evaluated else found
            for name, found in split.items()
        }
    if evaluated.isdisjoint(found.words for found in split.values() if found.part == TRAIN):
        return {}
    groups: dict[str, list[str]] = {}
    for name, found in split.items():
        groups.setdefault(found.part, []).append(name)
    return groups
