"""Find held-out examples that are so close in time to training examples that these give their label away.

After a random split of a series, a model can interpolate, which no forecast can. The checks pair each held-out example
with the training example that follows it, its *neighbour*.
"""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from fedbus.data.checks.advice import finding
from fedbus.data.checks.survey import Column, Indices, Survey, adjacent, chance_margin, typical_distance
from fedbus.data.findings import Finding
from fedbus.data.splits import ROW

_MAX_TIME_COLUMNS = 4
"""Most columns of times that are tried. Each needs a sort of all examples."""
_MIN_TIMES = 10
"""Fewest distinct times in a series. A few years or waves of a survey are more like categories."""
_MIN_SERIES_LENGTH = 10
"""Fewest examples, on average, for each shop or sensor that may have a series of its own."""
_NOTICEABLE = 0.1
"""Share of the label below which neighbours or shops matter too little to be examined further."""
_MUCH = 0.5
"""Share of the label that adjacent rows must explain if no input tells the time."""
_ALWAYS_FLATTERING = 0.75
"""Neighbours that explain more than this share of the label are reported even if an ordinary input explains more."""
_MAX_REMAINING = 0.6
"""Neighbours must leave less than this share of what was unexplained without them. A slight trend does not count."""
_STANDARD_ERRORS = 1.5
"""Margin by which they must do so, because few pairs can agree by chance."""
_ALIKE = 0.5
"""Distance below which an input lets a model find the neighbour of an example."""
_NEARLY_EQUAL = 0.1
"""Distance below which a column changes so slowly that it tells the time."""
_MAX_STEPS_BACK = 0.12
"""Most steps back for each step forward in a sorted column. If a file has several series of ten times one after the
other, it steps back once for nine steps forward."""
_CYCLE_ENDS = (11, 12, 23, 24, 31, 52, 53, 59, 365, 366)
"""Largest values of months, hours, days, weeks and minutes. Such a column gives the order only if it never restarts."""
_MIN_INTERLEAVED = 0.3
"""Fewest pairs, as a share of the training or the held-out examples, whichever are fewer. With fewer pairs, the split
already holds out whole stretches of time."""


def find_neighbours(survey: Survey, persons: Column | None) -> Iterator[Finding]:
    """Yield at most one finding. `persons` is the column that names persons, if any."""
    if survey.options.latest:
        # `--latest` holds out the last examples already.
        return
    file_order = np.argsort(survey.positions)
    times = [column for column in survey.columns if _orders_examples(column, file_order)]
    found = _neighbours_in_time(survey, times, persons)
    # Adjacent rows of one person are alike without being a series.
    if found is None and persons is None:
        found = _neighbours_in_file(survey, times, file_order)
    if found:
        yield found


def _neighbours_in_time(survey: Survey, times: list[Column], persons: Column | None) -> Finding | None:
    """Find a series by one of the columns of times.

    Evidence: the next example in time explains much of the label, and more than any other input does.
    Limits: it misses weak trends, and series that only several columns together identify. It is wrong if the model is
    meant to fill gaps within the recorded period.
    """
    series = persons or _series_column(survey)
    # A column of times is reported if its neighbours pass three tests:
    # 1. They explain more than the best of the model's other inputs (`to_beat`).
    # 2. They explain clearly more than knowing the series, such as the shop, does alone (`baseline`).
    # 3. A model can find them.
    other_inputs = [column.explained for column in survey.inputs if not column.is_time]
    to_beat = min(_ALWAYS_FLATTERING, max(other_inputs, default=0))
    finest_dates_first = sorted(times, key=lambda column: (not column.is_date, -column.distinct))
    for time in finest_dates_first[:_MAX_TIME_COLUMNS]:
        for order, baseline in _orders_in_time(survey, time, series):
            pairs = _pairs_in_time(survey, time, order)
            explained = survey.explained(pairs)
            is_telling = explained > to_beat and _clearly_exceeds(explained, baseline, len(pairs))
            if is_telling and _model_can_find_neighbours(survey, time, pairs):
                evidence = (
                    f"held-out examples lie between training examples in {time.name}, and the nearest in time explains "
                    f"{explained:.0%} of {survey.label}, which no forecast can use"
                )
                return finding("time", evidence, "hold out the latest with", "--latest", time.name, *survey.new_split)
    return None


def _series_column(survey: Survey) -> Column | None:
    """Return the column that most likely divides a table into several series, such as one for each shop."""
    most_series = len(survey.sample) / _MIN_SERIES_LENGTH
    others = [column for column in survey.columns if not column.is_time]
    candidates = [column for column in others if 1 < column.distinct <= most_series]
    return max(candidates, key=lambda column: column.explained, default=None)


def _orders_in_time(survey: Survey, time: Column, series: Column | None) -> Iterator[tuple[Indices, float]]:
    """Yield the examples by time, then by series and time, each with the share that is explained without the time."""
    order = survey.shuffled[np.argsort(time.values[survey.shuffled])]
    yield order, 0.0
    if series and series.explained > _NOTICEABLE:
        yield order[np.argsort(series.values[order], kind="stable")], series.explained


def _pairs_in_time(survey: Survey, time: Column, order: Indices) -> Indices:
    """Return the pairs of neighbours in this order, among the examples that have a time."""
    pairs = _pairs_across_split(survey, order[np.isfinite(time.values[order])])
    if not survey.is_continuous:
        # Examples that were collected on one day may share a class without forming a series.
        pairs = pairs[np.diff(time.values[pairs]).ravel() != 0]
    return pairs


def _clearly_exceeds(explained: float, baseline: float, pairs: int) -> bool:
    """Return whether this many pairs leave much less of the label unexplained than `baseline` does, beyond chance."""
    unexplained = 1 - baseline
    margin = _STANDARD_ERRORS * unexplained / np.sqrt(pairs + 1)
    return bool(1 - explained < _MAX_REMAINING * unexplained - margin)


def _model_can_find_neighbours(survey: Survey, time: Column, pairs: Indices) -> bool:
    """Return whether a model gets the time itself, or an input that changes slowly with it."""
    if not time.left_out:
        # The column is one of the model's inputs.
        return True
    unrelated_pairs = adjacent(survey.sample)
    return bool(survey.distances(pairs, unrelated_pairs).min() < _ALIKE)


def _neighbours_in_file(survey: Survey, times: list[Column], file_order: Indices) -> Finding | None:
    """Find a series by the order of the source, such as the frames of a recording.

    Evidence: adjacent rows have similar labels. In addition, most inputs are alike, or two are nearly equal.
    Limits: it misses a shuffled series. It can be wrong about a file that is sorted by several related inputs.
    """
    pairs = _pairs_across_split(survey, file_order)
    explained = survey.explained(pairs)
    if explained <= _NOTICEABLE + chance_margin(len(pairs) + 1):
        # Adjacent rows hardly share their labels, or so few pairs may do so by chance.
        return None
    # Many files are sorted by their label, which harms nothing. So the pairs to compare with have similar labels too.
    control_pairs = adjacent(survey.by_label(survey.sample))
    are_alike = explained > _MUCH and typical_distance(survey.distances(pairs, control_pairs)) < _ALIKE
    if not (are_alike or _inputs_tell_time(survey, pairs, control_pairs)):
        return None
    evidence = (
        f"neighbouring examples are in both parts, have similar inputs, and explain {explained:.0%} of each "
        "other's label"
    )
    advice = "if they form a series, hold out the last ones with"
    return finding(
        "time", evidence, advice, "--latest", _order_to_advise(times, pairs, control_pairs), *survey.new_split
    )


def _inputs_tell_time(survey: Survey, neighbours: Indices, control_pairs: Indices) -> bool:
    """Return whether several inputs hardly change between neighbours, as interest rates do from day to day."""
    # A single such input may just be the column that the file is sorted by, so two are needed. Columns in which most
    # cells have the same value hardly change anyway, and do not count.
    sparse = [column for column in survey.inputs if column.has_usual_value]
    distances = survey.distances(neighbours, control_pairs, without=sparse)
    return bool(np.count_nonzero(distances < _NEARLY_EQUAL) > 1)


def _order_to_advise(times: list[Column], neighbours: Indices, control_pairs: Indices) -> str:
    """Return the value for `--latest`: a column of dates in which neighbours are close, or `ROW` for the file's order.

    Dates are preferred, because a file's last rows may be the whole series of one shop, and not the latest times.
    """
    for column in times:
        if column.is_date and np.isfinite(column.values).all():
            near = np.median(np.abs(np.diff(column.values[neighbours])))
            far = np.median(np.abs(np.diff(column.values[control_pairs])))
            if near < _NEARLY_EQUAL * far:
                return column.name
    return ROW


def _orders_examples(column: Column, file_order: Indices) -> bool:
    """Return whether a column has dates, or times that the file is sorted by. This excludes durations."""
    if not column.is_time or column.distinct < _MIN_TIMES:
        return False
    if column.is_date:
        return True
    if column.content.kind == "words":
        return False
    values = column.values[file_order]
    rising = np.count_nonzero(values[1:] > values[:-1])
    falling = np.count_nonzero(values[1:] < values[:-1])
    # The file may be sorted in either direction.
    steps_back = min(rising, falling)
    largest = column.tally.values[-1]
    if largest in _CYCLE_ENDS:
        return bool(steps_back == 0)
    return bool(steps_back <= _MAX_STEPS_BACK * max(rising, falling))


def _pairs_across_split(survey: Survey, order: Indices) -> Indices:
    """Pair held-out examples with the training examples that directly follow them. Return no pairs if they are rare."""
    is_held_out = survey.is_held_out[order]
    starts = np.flatnonzero(is_held_out[:-1] & ~is_held_out[1:])
    smaller_part = min(is_held_out.sum(), (~is_held_out).sum())
    if len(starts) < _MIN_INTERLEAVED * smaller_part:
        starts = starts[:0]
    return np.column_stack([order[starts], order[starts + 1]])
