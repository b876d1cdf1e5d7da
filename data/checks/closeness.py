"""Find held-out examples that are too close to those for training: the same person, neighbours in time, and copies."""

from __future__ import annotations

import re
from collections.abc import Iterator

import numpy as np

from fedbus.data.checks.survey import (
    MIN_PAIRS,
    Column,
    Indices,
    Numbers,
    Survey,
    adjacent,
    finding,
    sketch_of,
    words_of,
)
from fedbus.data.findings import Finding
from fedbus.data.splits import MIN_USERS, ROW
from fedbus.data.tables.content import PERSON_COLUMN, is_id, may_be_id

MIN_GROUPS, MAX_GROUP_SHARE = 10, 0.15
"""Unless its name says so, a column names persons only if it has this many values, and none has a larger share."""
_ALIKE = 0.5
"""Examples are alike if their labels or inputs differ less than this times as much as those of other pairs."""
_COPY_SHARE = 0.05
"""Share of the held-out examples from which copies change a figure visibly. Most published data have a few."""
_PERSON = re.compile(r"(volunteer|respondent|donor|subj|pat|pid|uid|mrn)( ?(id|no|nr))?|patient nbr")
_MAX_TIMES = 4
"""Most columns of times by which the examples are sorted."""


def person_column(survey: Survey) -> Column | None:
    """Return the column that most likely names persons or things with several examples each."""

    def rank(column: Column) -> tuple[float, ...]:
        same, counts = survey.explained(column.neighbours.equal), column.tally[1]
        return _is_named(column), round(same, 1), column.content.kind == "words", -counts.std() / counts.mean()

    return max((column for column in survey.columns if _names_persons(survey, column)), key=rank, default=None)


def _is_named(column: Column) -> bool:
    return bool(PERSON_COLUMN.fullmatch(column.name) or _PERSON.fullmatch(words_of(column.name)))


def _names_persons(survey: Survey, column: Column) -> bool:
    """Return whether examples with the same value belong together, by the column's name or because they are alike."""
    (values, counts), content = column.tally, column.content
    if len(values) < MIN_USERS or (values % 1).any() or column.is_time or content.numbers.ndim > 1:
        return False
    if 2 * counts.sum() < len(survey.sample) or content.distinct > 0.8 * content.filled:
        return False
    if _is_named(column) or len(values) < MIN_GROUPS or counts.max() > MAX_GROUP_SHARE * counts.sum():
        return _is_named(column)
    _, equal, unequal = column.neighbours
    same, has_ids = survey.explained(equal), is_id(column.name, content) or may_be_id(column.name, content)
    if has_ids and (same >= 0.2 or words_of(column.name) == "id"):
        return True
    # In a measurement, examples with the next value are nearly as alike as those with the same one.
    next_ = 0 if content.kind == "words" else max(0, survey.explained(np.tile(unequal, (2, 1))))
    distances = survey.distances(equal, unequal, without=[column])
    # A category of a few values that decides the label is a leak instead.
    decides = same > 0.85 + 0.2 * next_ and (len(values) > 30 or distances[0] < _ALIKE)
    is_even = content.kind == "words" or has_ids or counts.std() < 0.8 * counts.mean()
    distance = _of_most(distances) if is_even and len(equal) >= MIN_PAIRS else 1
    return bool(decides or distance < 0.4 or (distance < 0.85 and _are_sessions(survey, column)))


def _are_sessions(survey: Survey, column: Column) -> bool:
    """Return whether the values divide the source into equal blocks, as if each person had recorded the same list."""
    values = column.values[np.argsort(survey.positions)]
    ends = np.flatnonzero(np.r_[True, values[1:] != values[:-1], True])
    return len(ends) == column.distinct + 1 and not np.ptp(np.diff(ends))


def _of_most(distances: Numbers) -> float:
    """Return the distance that most inputs stay within. One input proves nothing: the file may be sorted by it."""
    return float(distances[len(distances) // 2]) if len(distances) > 1 else 1


def find_persons(survey: Survey, column: Column | None) -> Iterator[Finding]:
    """Find persons with examples in both parts, unless the options have chosen that."""
    if survey.merging:
        trained, evaluated = ({entry.user for entry in part.entries} - {None} for part in survey.parts)
        if len(trained) >= MIN_USERS and 4 * (common := len(trained & evaluated)) > len(evaluated):
            evidence = f"{common:,} of {len(evaluated):,} held-out users have training examples too"
            yield finding("users", evidence, "if the model is for new users, hold out whole ones with", *survey.merging)
    if column is None or survey.options.split == "within-users" or survey.options.latest:
        return
    held = column.values[survey.held]
    if (share := np.mean(np.isin(held, column.values[~survey.held]) & np.isfinite(held))) >= 0.25:
        same = survey.explained(column.neighbours.equal)
        yield finding(
            "persons",
            f"{share:.0%} of the held-out examples share their {column.name} with a training example"
            + (f", and it explains {same:.0%} of {survey.label}" if same >= 0.2 else ""),
            "if the model is for new persons or things, hold out whole ones with",
            *("--user", column.name, *survey.merging),
        )


def find_neighbours(survey: Survey, persons: Column | None) -> Iterator[Finding]:
    """Find held-out examples whose neighbours in time or in the file give their label away."""
    if survey.options.latest:
        return
    rows = np.argsort(survey.positions)
    times = [column for column in survey.columns if column.is_time and _orders_examples(column, rows)]
    # A table may have a series for each shop or sensor.
    kinds = [it for it in survey.columns if not it.is_time and 1 < it.distinct <= len(survey.sample) / 10]
    series = persons or max(kinds, key=lambda column: column.explained, default=None)
    # A neighbour flatters no model that learns more from an honest input.
    best = min(0.75, max((it.explained for it in survey.inputs if not it.is_time), default=0))
    for time in sorted(times, key=lambda column: (not column.is_date, -column.distinct))[:_MAX_TIMES]:
        order = survey.shuffled[np.argsort(time.values[survey.shuffled])]
        trials = [(order, 0.0)]
        if series and series.explained > 0.1:
            trials.append((order[np.argsort(series.values[order], kind="stable")], series.explained))
        for order, known in trials:
            pairs = _across(survey, order[np.isfinite(time.values[order])])
            if not survey.is_quantity:
                # Examples that were collected on one day may share a class without forming a series.
                pairs = pairs[np.diff(time.values[pairs]).ravel() != 0]
            explained = survey.explained(pairs)
            if (
                explained > best
                and 1 - explained < 0.6 * (1 - known) - 1.5 * (1 - known) / np.sqrt(len(pairs) + 1)
                and (not time.left_out or survey.distances(pairs, adjacent(survey.sample)).min() < _ALIKE)
            ):
                yield finding(
                    "time",
                    f"held-out examples lie between training examples in {time.name}, and the nearest in time explains "
                    f"{explained:.0%} of {survey.label}, which no forecast can use",
                    "hold out the latest with",
                    *("--latest", time.name, *survey.merging),
                )
                return
    pairs = _across(survey, rows)
    if persons is None and (explained := survey.explained(pairs)) > 0.1 + 2 / np.sqrt(len(pairs) + 1):
        # Many files are sorted by their label, which harms nothing. So the other pairs have similar labels too.
        others = adjacent(survey.sample[np.argsort(survey.labels[survey.sample], kind="stable")])
        distances = survey.distances(pairs, others)
        # Inputs that hardly change between neighbours, such as rates of interest, tell a model the time.
        # A file can be sorted by several columns at once if most of their cells are equal, so these do not count.
        sparse = [it for it in survey.inputs if 2 * it.tally[1].max(initial=0) > len(survey.sample)]
        is_dated = np.count_nonzero(survey.distances(pairs, others, without=sparse) < 0.1) > 1
        if is_dated or (explained > _ALIKE and _of_most(distances) < _ALIKE):
            yield finding(
                "time",
                f"neighbouring examples are in both parts, have similar inputs, and explain {explained:.0%} of each "
                "other's label",
                "if they form a series, hold out the last ones with",
                *("--latest", _order_of(times, pairs, others), *survey.merging),
            )


def _order_of(times: list[Column], neighbours: Indices, others: Indices) -> str:
    """Return the dates in which neighbours are close, or else `ROW`. A file's last rows may be one place's series."""
    for column in (it for it in times if it.is_date and np.isfinite(it.values).all()):
        near, far = (np.median(np.abs(np.diff(column.values[pairs]))) for pairs in (neighbours, others))
        if near < 0.1 * far:
            return column.name
    return ROW


def _orders_examples(column: Column, rows: Indices) -> bool:
    """Return whether a column has dates, or numbers that the file is sorted by. Durations and hours of days are not."""
    if column.distinct < MIN_GROUPS or column.content.kind == "words" or column.is_date:
        return column.is_date and column.distinct >= MIN_GROUPS
    values = column.values[rows]
    rising, falling = np.count_nonzero(values[1:] > values[:-1]), np.count_nonzero(values[1:] < values[:-1])
    is_cycle = column.tally[0][-1] in (11, 12, 23, 24, 31, 52, 53, 59, 365, 366)
    return bool(min(rising, falling) <= (0 if is_cycle else 0.12 * max(rising, falling)))


def _across(survey: Survey, order: Indices) -> Indices:
    """Return the held-out examples that a training example follows, each with it. Return none if they are rare."""
    held = survey.held[order]
    at = np.flatnonzero(held[:-1] & ~held[1:])
    at = at if len(at) >= 0.3 * min(held.sum(), (~held).sum()) else at[:0]
    return np.column_stack([order[at], order[at + 1]])


def find_copies(survey: Survey) -> Iterator[Finding]:
    """Find held-out examples that are in the training part too, unless few possible values explain that."""
    probes = survey.sample[survey.held[survey.sample]][:400]
    sketches = sketch_of(survey.parts[0].values)
    weights = np.random.default_rng(0).random(sketches.shape[1], np.float32)
    keys, wanted = (np.einsum("ij,j->i", it, weights) for it in (sketches, sketch_of(survey.examples(probes))))
    order = np.argsort(keys)
    twins = order[np.searchsorted(keys[order], wanted).clip(max=len(keys) - 1)]
    equal = (survey.examples(probes) == survey.examples(twins)).reshape(len(probes), -1).all(axis=1)
    # Filling gaps makes different examples equal.
    gaps = [np.isinf(it.values[probes]) for it in survey.inputs if it.content.kind != "words"]
    if 0 < len(survey.inputs) < 15:
        equal &= ~np.any(gaps, axis=0)
    copied = equal & (survey.labels[probes] == survey.labels[twins])
    if copied.sum() < max(4, _COPY_SHARE * len(probes), 0.7 * equal.sum()):
        return
    # Chance repeats the usual examples, while copying also repeats the unusual ones.
    likelihood = np.zeros(len(probes))
    for column in filter(lambda column: column.distinct, survey.inputs):
        values, counts = column.tally
        likelihood += np.log(
            counts[np.searchsorted(values, column.values[probes]).clip(max=len(counts) - 1)] / counts.sum()
        )
    is_unlikely = np.median(likelihood[copied]) < np.log(0.01 / len(keys))
    if not survey.inputs or (
        is_unlikely and copied[likelihood <= np.median(likelihood)].mean() > max(_COPY_SHARE, copied.mean() / 2)
    ):
        yield finding(
            "copies",
            f"about {copied.mean():.0%} of the held-out examples are copies of training examples",
            "keep each example once with",
            "--distinct",
        )
