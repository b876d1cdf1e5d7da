"""Find persons or things that are named at the beginning of ids and file names, and have examples in both parts."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

import numpy as np

from fedbus.data.checks.closeness import MAX_GROUP_SHARE, MIN_GROUPS
from fedbus.data.checks.survey import MIN_PAIRS, Survey, adjacent, finding, numbered
from fedbus.data.findings import Finding
from fedbus.data.tables.content import ID, UNIQUE_WORDS

_PATTERNS = ("(.+?)[-_]", "(.+?[-_].+?)[-_]", "(.+?[-_].+?[-_].+?)[-_]", "(.+)[-_]")
"""Beginnings of names, the shortest first: a person's name comes before those of visits and images."""
_MAX_NAME = 100
"""Most characters of a name that are searched."""


def find_named_persons(survey: Survey) -> Iterator[Finding]:
    """Find beginnings of names whose examples belong together, because their labels or their inputs are alike."""
    if survey.options.latest or survey.options.split or any(entry.user for entry in survey.entries):
        return
    for subject, names, options in _names(survey):
        for pattern in _PATTERNS:
            if (share := _shared(survey, names, re.compile(pattern))) >= 0.25:
                yield finding(
                    "persons",
                    f"{share:.0%} of the checked held-out examples share the beginning of their {subject} with a "
                    "training example, and such examples are alike",
                    "if it names persons or things, hold out whole ones with",
                    *(*options, "--user-pattern", pattern, *survey.merging),
                )
                return


def _names(survey: Survey) -> Iterator[tuple[str, list[str], tuple[str, ...]]]:
    """Yield each kind of name, the names in the sample, and the options that choose this kind."""
    if survey.origin is None and survey.parts[0].form.name == "images":
        yield "file name", [survey.entries[at].source.rpartition("/")[2] for at in survey.sample], ()
    origins = [part.origin for part in survey.parts if part.origin]
    for column in survey.schema.left_out if survey.schema and origins else ():
        if column.reason in (ID, UNIQUE_WORDS) and all(column.name in it.contents.table.columns for it in origins):
            cells = np.concatenate([it.contents.table.columns[column.name][it.rows] for it in origins])
            yield column.name, [*map(str, cells[survey.sample])], ("--user", column.name)


def _shared(survey: Survey, names: Sequence[str], pattern: re.Pattern[str]) -> float:
    """Return the share of held-out examples whose group has training examples, or 0 if the groups mean nothing."""
    if np.mean([bool(pattern.match(name, 0, _MAX_NAME)) for name in names[:50]]) < 0.5:
        return 0
    groups = numbered([it[1] if (it := pattern.match(name, 0, _MAX_NAME)) else name for name in names])[0]
    counts, held = np.bincount(groups), survey.held[survey.sample]
    # Many names begin with their class.
    fewest = max(MIN_GROUPS, 0 if survey.is_quantity else 2 * len(survey.classes))
    if len(counts) < fewest or counts.max() > MAX_GROUP_SHARE * len(names):
        return 0
    places = adjacent(np.argsort(groups, kind="stable"))
    pairs = survey.sample[places[groups[places[:, 0]] == groups[places[:, 1]]]]
    if len(pairs) < MIN_PAIRS:
        return 0
    is_alike = survey.explained(pairs) > 0.2 + 2 / np.sqrt(len(pairs))
    is_alike = is_alike or np.median(survey.distances(pairs, adjacent(survey.sample))) < 0.7
    return float(np.isin(groups[held], groups[~held]).mean()) if is_alike else 0
