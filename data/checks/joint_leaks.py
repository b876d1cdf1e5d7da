"""Find inputs that give the label away together, although each may say little alone."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from fedbus.data.checks.advice import MAX_NAMED
from fedbus.data.checks.survey import MIN_PAIRS, Column, Indices, Mask, Survey
from fedbus.data.wording import listed, quoted

_SUM_ROWS = 500
_SUM_COLUMNS = 50
"""Most rows and columns of the least-squares fit, which keeps it fast."""
_ROWS_PER_TERM = 5
"""The fit needs more rows than this for each column, because a few rows can always be fitted exactly."""
_MAX_RESIDUAL = 1e-3
"""Share of the label's variance that a sum may leave. It allows for rounded cells."""
_MIN_WEIGHT = 0.02
"""Standardised weight from which a column is a term of the sum, and does not merely fit the rounding."""

_EXACT_PRECISION = 0.98
"""Share of an exact flag's rows that are in its class (see `_flags_by_class`). The rest allows for mistakes."""
_EXACT_MIN_ROWS = 5
"""Fewest rows of its class that an exact flag marks."""
_EXACT_MAX_CHANCE = 1e-6
"""Highest probability that this many random rows are all in the class. It is low, because many columns are tried."""
_TEST_PRECISION = 1 / 3
_TEST_LIFT = 5
"""A diagnostic test's least precision, and its least ratio to the class's share. Risk factors seldom reach both."""
_TEST_MIN_ROWS = 10
"""Fewest rows of the class that such a test marks. It is less precise than an exact flag, so it needs more."""
_MAIN_CLASS_SHARE = 0.6
"""Share of the rows outside the largest class that a flagged class needs. Among many small classes, a legitimate input
can mark one, as feathers mark birds."""
_MIN_RECALL = 0.8
"""Share of the class that the flags must mark together. Otherwise a model still has much to learn."""
_PRECISE = 0.95
_MIN_RECALL_IF_PRECISE = 0.6
"""Flags that together exceed this precision are stronger evidence, and need only this share."""


class Leak(NamedTuple):
    """Inputs that give the label away, with a clause that tells the user why."""

    columns: list[Column]
    evidence: str


def joint_leak(survey: Survey, inputs: Sequence[Column]) -> Leak | None:
    """Return a group of these inputs that leaks the label, or None. The first rule that finds one decides."""
    if survey.is_continuous:
        return _terms_of_sum(survey, inputs)
    return _flags_of_class(survey, inputs) or _factors_of_classes(survey, inputs)


def _terms_of_sum(survey: Survey, inputs: Sequence[Column]) -> Leak | None:
    """Find the columns of which the label is a weighted sum, as in customers = guests + members.

    Evidence: a linear fit leaves next to nothing unexplained.
    Limits: it misses products, ratios, and terms with empty cells. It is wrong about a true linear law without noise.
    """
    rows = survey.sample[:_SUM_ROWS]
    numeric = [column for column in inputs if column.content.kind == "number"]
    columns = [column for column in numeric if np.isfinite(column.values[rows]).all()][:_SUM_COLUMNS]
    if not columns or len(rows) <= _ROWS_PER_TERM * len(columns):
        return None
    values = np.column_stack([*(column.values[rows] for column in columns), survey.labels[rows]])
    # The tiny summand avoids a division by zero for a constant column.
    standardised = (values - values.mean(axis=0)) / (values.std(axis=0) + 1e-30)
    features = standardised[:, :-1]
    target = standardised[:, -1]
    weights = np.linalg.lstsq(features, target)[0]
    is_sum = np.var(features @ weights - target) < _MAX_RESIDUAL
    terms = [column for column, weight in zip(columns, weights, strict=True) if abs(weight) > _MIN_WEIGHT]
    if not (is_sum and terms):
        return None
    names = listed((column.name for column in terms), MAX_NAMED)
    return Leak(terms, f"{survey.label} is a weighted sum of {names}")


def _flags_of_class(survey: Survey, inputs: Sequence[Column]) -> Leak | None:
    """Find flags that together mark one class, such as the causes of a machine's failure.

    Evidence: each column departs from its usual value mainly in that class, and together they cover most of it.
    Limits: it misses flags of the largest class, and of one class among many. It is wrong about a good screening test
    whose result is known in time.
    """
    totals = np.bincount(survey.labels)
    outside_largest = totals.sum() - totals.max()
    for class_index, flags in _flags_by_class(survey, inputs, totals).items():
        if class_index == totals.argmax() or totals[class_index] < _MAIN_CLASS_SHARE * outside_largest:
            continue
        is_marked = np.any(list(flags.values()), axis=0)
        in_class = survey.labels == class_index
        recall = is_marked[in_class].mean()
        precision = in_class[is_marked].mean()
        needed_recall = _MIN_RECALL_IF_PRECISE if precision > _PRECISE else _MIN_RECALL
        if recall >= needed_recall:
            inside = f"{recall:.0%} of the class {quoted(survey.classes[class_index])}"
            outside = f"only {is_marked[~in_class].mean():.0%} of the other examples"
            names = listed(column.name for column in flags)
            return Leak(list(flags), f"{inside}, but {outside}, are marked by {names}")
    return None


def _flags_by_class(survey: Survey, inputs: Sequence[Column], totals: Indices) -> dict[int, dict[Column, Mask]]:
    """Return each class's flags, with the rows in which they are set. `totals` counts the rows of each class.

    A *flag* is a column that has one usual value in most rows. It is *set* in the other rows, and so marks them. Two
    kinds leak a class. An *exact* flag is set almost only in that class. A *test* has two values, and agrees with a
    rare class far more often than a risk factor would, as a second diagnostic test for the same disease does.
    """
    flags: dict[int, dict[Column, Mask]] = {}
    for column in inputs:
        if not column.has_usual_value:
            continue
        values, counts = column.tally
        is_set = column.values != values[counts.argmax()]
        marked = np.bincount(survey.labels[is_set], minlength=len(totals))
        # Judge the column as a flag of the class of which it marks the largest share.
        class_index = int((marked / totals).argmax())
        hits = marked[class_index]
        precision = hits / max(1, marked.sum())
        class_share = totals[class_index] / totals.sum()
        test_precision = max(_TEST_PRECISION, _TEST_LIFT * class_share)
        is_test = len(values) == 2 and hits >= _TEST_MIN_ROWS and precision >= test_precision
        is_exact = precision >= _EXACT_PRECISION and hits >= _EXACT_MIN_ROWS and class_share**hits < _EXACT_MAX_CHANCE
        if is_test or is_exact:
            flags.setdefault(class_index, {})[column] = is_set
    return flags


def _factors_of_classes(survey: Survey, inputs: Sequence[Column]) -> Leak | None:
    """Find columns that follow from the class, such as an experiment's factors, or the genus of a species.

    Evidence: each is constant within every class. Either their combination identifies the class, or they are columns
    of words with more than two values, which look like a coarser version of the label.
    Limits: one mistyped cell hides a column. Small classes are not judged, since they can be constant by chance.
    """
    _, first_of_class = np.unique(survey.labels, return_index=True)
    if len(first_of_class) > len(survey.sample) / MIN_PAIRS:
        return None
    # Compare each sampled example with the first example of its class.
    classmates = first_of_class[survey.labels[survey.sample]]
    varying = [column for column in inputs if column.distinct > 1]
    fixed = [column for column in varying if (column.values[survey.sample] == column.values[classmates]).all()]
    # Each class has one tuple of values in the fixed columns. If all tuples differ, they identify the class.
    values_by_column = [column.values[first_of_class].tolist() for column in fixed]
    combinations = set(zip(*values_by_column, strict=True))
    if len(combinations) == len(first_of_class):
        return Leak(fixed, f"each class is one combination of {listed(column.name for column in fixed)}")
    # An honest trait such as feathers also follows from the class, but has only two values.
    with_words = [column for column in fixed if column.content.kind == "words"]
    coarser = [column for column in with_words if column.distinct > 2]
    if not coarser:
        return None
    return Leak(coarser, f"the class decides {listed(column.name for column in coarser)}, as it does a coarser label")
