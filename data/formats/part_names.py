"""Recognise the parts of a dataset by names such as ``train/``, ``X_test.txt`` or ``val_images``."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

WHOLE = ""
TRAIN = "train"
TEST = "test"
VALIDATION = "validation"
"""Parts of a source. `WHOLE` is the only part of a source that is not divided."""
_WORDS = {
    TRAIN: r"training|train|trn|(?<=\.)tra$",
    TEST: r"testing|test|t10k|tst|(?<=\.)tes$|held[ _-]?out",
    VALIDATION: "validation|valid|val|dev|evaluation|eval",
}
_WORD_START = r"(?:(?<![a-z])|(?<=^[xy])|(?<=data))"
_WORD_END = r"(?:[ _-]?set)?(?=[^a-z]|data|[xy]?$)"
"""No letter may touch the word, as in "latest", except in names such as xtrain, testdata and trainset."""
_PATTERNS = {part: re.compile(f"{_WORD_START}(?:{words}){_WORD_END}") for part, words in _WORDS.items()}
_CAMEL_CASE_BREAK = re.compile(r"(?<=[a-z])(?=[A-Z])|(?<=[A-Z])(?=Train|Test)")
"""The positions between the words of names such as trainLabels and XTrain."""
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
    """Return the part that a name or a relative path mentions, or `WHOLE`, and the rest of the name.

    The outermost folder that mentions a part decides. If its name mentions several, the last one counts.
    """
    steps = _CAMEL_CASE_BREAK.sub("_", name).lower().split("/")
    for step in steps:
        mentions = {match.start(): part for part, pattern in _PATTERNS.items() for match in pattern.finditer(step)}
        if mentions:
            part = mentions[max(mentions)]
            rests = [_without_mentions(step, part) for step in steps]
            return PartName(part, "/".join(filter(None, rests)))
    return PartName(WHOLE, "/".join(steps))


def _without_mentions(name: str, part: str) -> str:
    """Remove the words for a part from a name, and the punctuation that this leaves doubled or at its ends."""
    rest = _PATTERNS[part].sub("", name)
    return re.sub(r"([ _.-])[ _.-]+", r"\1", rest).strip(" _.-")


def group_by_part(names: Iterable[str]) -> dict[str, list[str]]:
    """Return the names of each part, or an empty result unless there are names for training and for evaluation.

    A training name and an evaluation name must agree in their other words, as ``x_train`` and ``x_test`` do. Otherwise,
    the mentions are taken for chance, as in "train delays" and "blood test". If no name mentions training, a name that
    agrees with an evaluation name counts as training, such as ``adult.data`` beside ``adult.test``. The remaining names
    are listed under `WHOLE`.
    """
    split = {name: part_name(name) for name in names}
    evaluation_words = {parsed.words for parsed in split.values() if parsed.part in (TEST, VALIDATION)}
    if all(parsed.part != TRAIN for parsed in split.values()):
        for name, parsed in split.items():
            if parsed.part == WHOLE and parsed.words in evaluation_words:
                split[name] = parsed._replace(part=TRAIN)
    if evaluation_words.isdisjoint(parsed.words for parsed in split.values() if parsed.part == TRAIN):
        return {}
    groups: dict[str, list[str]] = {}
    for name, parsed in split.items():
        groups.setdefault(parsed.part, []).append(name)
    return groups
