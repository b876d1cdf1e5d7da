"""Warn if ids or file names, such as S10_3.png, show that one person (S10) has both training and held-out examples.

`persons.py` says why that matters, and finds persons who have a column of their own.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np

from fedbus.data.checks.advice import finding
from fedbus.data.checks.persons import MAX_GROUP_SHARE, MIN_GROUPS, MIN_SHARED, TELLING
from fedbus.data.checks.survey import MIN_PAIRS, Indices, Survey, adjacent, chance_margin, numbered
from fedbus.data.findings import Finding
from fedbus.data.tables.useless_columns import ID, UNIQUE_WORDS
from fedbus.data.unseen_things import thing_of

_PATTERNS = ("(.+?)[-_]", "(.+?[-_].+?)[-_]", "(.+?[-_].+?[-_].+?)[-_]", "(.+)[-_]")
"""Beginnings of names, the shortest first: a person's name comes before those of visits and images."""
_MAX_NAME = 100
"""Most characters of a name that are searched, because the patterns are slow on long texts."""
_TRIED_NAMES = 50
"""A pattern must match half of this many names before it is applied to all."""
_GROUPS_PER_CLASS = 2
"""Fewest distinct beginnings per class. Names such as cat_1.png give one per class, and must not pass for persons."""
_ALIKE = 0.7
"""How much one person's inputs differ at most, relative to random pairs. It is lenient, as the name is evidence too."""


class _Names(NamedTuple):
    """One kind of name: what messages call it, the names in the sample, and the options that choose it."""

    title: str
    names: list[str]
    options: tuple[str, ...] = ()


def find_named_persons(survey: Survey) -> Iterator[Finding]:
    """Yield at most one finding, unless the examples have users already, or `--latest` or `--split` chose the split.

    Evidence: many names share their beginning, and their examples have similar labels or inputs.
    Limits: it misses persons later in a name, or without - or _ after them. It can mistake subclasses for persons.
    """
    if survey.options.latest or survey.options.split or any(entry.user for entry in survey.entries):
        return
    for title, names, options in _kinds_of_names(survey):
        for pattern in _PATTERNS:
            groups = _groups_by_beginning(names, re.compile(pattern))
            if groups is None or not _are_persons(survey, groups):
                continue
            is_held_out = survey.is_held_out[survey.sample]
            share = np.isin(groups[is_held_out], groups[~is_held_out]).mean()
            if share >= MIN_SHARED:
                evidence = (
                    f"{share:.0%} of the checked held-out examples share the beginning of their {title} with a "
                    "training example, and such examples are alike"
                )
                advice = "if it names persons or things, hold out whole ones with"
                yield finding("persons", evidence, advice, *options, "--user-pattern", pattern, *survey.new_split)
                return


def _kinds_of_names(survey: Survey) -> Iterator[_Names]:
    """Yield the file names of images, or each column of a table that is no input because it looks like an id."""
    if survey.origin is None and survey.has_images:
        yield _Names("file name", [survey.entries[index].source.rpartition("/")[2] for index in survey.sample])
    origins = [part.origin for part in survey.parts if part.origin]
    if not (survey.schema and origins):
        return
    for column in survey.schema.left_out:
        if column.reason not in (ID, UNIQUE_WORDS):
            continue
        if all(column.name in origin.contents.table.columns for origin in origins):
            cells_by_part = [origin.contents.table.columns[column.name][origin.rows] for origin in origins]
            cells = np.concatenate(cells_by_part)
            yield _Names(column.name, list(map(str, cells[survey.sample])), ("--user", column.name))


def _groups_by_beginning(names: Sequence[str], pattern: re.Pattern[str]) -> Indices | None:
    """Return the index of each name's beginning, or None if most names do not fit the pattern."""
    fits = [bool(pattern.match(name, 0, _MAX_NAME)) for name in names[:_TRIED_NAMES]]
    if 2 * sum(fits) < len(fits):
        return None
    beginnings = []
    for name in names:
        match = pattern.match(name, 0, _MAX_NAME)
        beginnings.append(match[1] if match else name)
    groups, _ = numbered(beginnings)
    return groups


def _are_persons(survey: Survey, groups: Indices) -> bool:
    """Return whether the sample falls into many small groups of similar examples. `groups` has each example's group."""
    counts = np.bincount(groups)
    if len(counts) < MIN_GROUPS or counts.max() > MAX_GROUP_SHARE * len(groups):
        return False
    # The groups may merely be the classes.
    if not survey.is_continuous and len(counts) < _GROUPS_PER_CLASS * len(survey.classes):
        return False
    # They may also be the folders within train/ and test/, if the model has no classes of those names.
    things = {thing_of(survey.entries[index]) for index in survey.sample if survey.entries[index].label is None}
    if len(counts) < _GROUPS_PER_CLASS * len(things):
        return False
    # Form pairs [n, 2] of examples from the same group, by sorting and taking neighbours.
    neighbours = adjacent(np.argsort(groups, kind="stable"))
    in_one_group = groups[neighbours[:, 0]] == groups[neighbours[:, 1]]
    pairs = survey.sample[neighbours[in_one_group]]
    if len(pairs) < MIN_PAIRS:
        return False
    if survey.explained(pairs) > TELLING + chance_margin(len(pairs)):
        return True
    # The sample is shuffled, so its neighbours are random pairs.
    random_pairs = adjacent(survey.sample)
    relative_distances = survey.distances(pairs, random_pairs)
    return bool(np.median(relative_distances) < _ALIKE)
