"""Find the groups of fewer than ``--min-count`` persons that a fit's sums would describe.

The coordinator learns the kind and the column of each. So none may depend on whether the schema lists one of the site's
rare words: a coordinator could then test guesses. The site decides by its own words instead of the schema's categories.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.small_cells import Mask, are_small, has_few_unusual, usual_value
from fedbus.agents.core.schemas.fits import Remark, RemarkKind
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.data.wording import number_of, quoted, some_of
from fedbus.sites.statistics.fits.reading import ReadRows, Words
from fedbus.statistics.fits.description import LONGEST_NAME
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import LABEL, MISSING, Variable
from fedbus.statistics.fits.likelihoods.row_support import fewest_rows

_SHOWN_CELLS = 20


class SmallCell(NamedTuple):
    """A remark for the coordinator, and the exact counts behind it, which only the site's operator sees."""

    remark: Remark
    counts: str


def have_rare_word(words: Words, is_counted: Mask, min_count: int, persons: Persons = EACH_ROW) -> Mask:
    """Return for each row whether fewer than ``min_count`` counted persons have its word. "Missing" is a word too."""
    counts = persons[is_counted].counts(words[is_counted] + 1, int(words.max(initial=0)) + 2)
    return np.asarray(counts[words + 1] < min_count)


def small_cells(read: ReadRows, is_offered: Mask, min_count: int) -> list[SmallCell]:
    """Return the small cells among the offered rows: those that the fit would use if the schema listed each class."""
    formula = read.rows.formula
    persons = read.rows.persons
    if min_count <= 1 or not is_offered.any():
        return []
    cells: list[SmallCell] = []
    is_counted = is_offered & ~np.isnan(read.rows.labels)
    if formula.label.levels:
        classes = read.words[formula.index_of(LABEL)]
        has_rare_class = is_offered & have_rare_word(classes, is_offered, min_count, persons)
        cells += _of_classes(read, is_counted, has_rare_class)
        # The other counts must be the same whether or not the schema lists a rare class.
        is_counted |= has_rare_class
    else:
        _, counts = _of_numbers(formula.label, read.rows.labels[is_counted], min_count, persons[is_counted])
        if counts:
            cells.append(small_cell("rare_values", formula.label, counts))
    family = family_of(formula)
    if role := family.role_of_events:
        events = persons.count(is_counted & (read.rows.outcome(role) != 0))
        if events < min_count:
            counts = f"events of {persons.in_words(events)}" if persons.recur else number_of(events, "events")
            cells.append(small_cell("few_events", formula.outcomes[role], counts))
    counted = persons[is_counted]
    parameters = 1 if family.has_intercept else 0
    for index, variable in enumerate(formula.inputs):
        values = read.rows.columns[index][is_counted]
        if variable.levels:
            is_rare = have_rare_word(read.words[index], is_counted, min_count, persons)[is_counted]
            width, counts = _of_categories(variable, values, is_rare, min_count, counted)
        else:
            width, counts = _of_numbers(variable, values, min_count, counted)
        parameters += width
        if counts:
            cells.append(small_cell("rare_values", variable, counts))
    count = persons.count(is_counted)
    if count < (needed := fewest_rows(parameters, min_count)):
        found = f"{persons.in_words(count)} ({persons.column})" if persons.recur else number_of(count, "usable rows")
        cells.append(SmallCell(Remark(kind="few_rows"), f"{found}, and the rules need {needed}"))
    return cells


def small_cell(kind: RemarkKind, variable: Variable, counts: str) -> SmallCell:
    """Return the small cell of a variable."""
    return SmallCell(Remark(kind=kind, column=variable.name[:LONGEST_NAME]), f"{quoted(variable.name)}: {counts}")


def _with_count(value: str, count: int, persons: Persons) -> str:
    return f"{quoted(value)} in {persons.in_words(count)}"


def _of_classes(read: ReadRows, is_counted: Mask, has_rare_class: Mask) -> Iterator[SmallCell]:
    """Yield a cell for rare classes, and for a single class, which would tell the outcome of every row."""
    label = read.rows.formula.label
    persons = read.rows.persons
    counts = persons[is_counted].counts(read.rows.labels[is_counted].astype(np.int64), len(label.levels))
    if has_rare_class.any() or np.count_nonzero(counts) < 2:
        unlisted = persons.count(has_rare_class & ~is_counted)
        texts = [_with_count(level, int(counts[index]), persons) for index, level in enumerate(label.levels)]
        if unlisted:
            texts.append(f"other classes in {persons.in_words(unlisted)}")
        yield small_cell("rare_class", label, some_of(texts, _SHOWN_CELLS))


def _of_categories(
    variable: Variable, values: Floats, is_rare: Mask, min_count: int, persons: Persons
) -> tuple[int, str]:
    """Return the number of parameters, and the small counts in words, or an empty text if there are none."""
    codes = variable.codes(values)
    names = (*variable.levels, MISSING)
    other = len(variable.levels) - 1
    counts = persons.counts(codes, len(names))
    of_frequent_words = np.bincount(codes[~is_rare], minlength=len(names))
    has_rare_words = bool(is_rare.any())
    groups = int(np.count_nonzero(of_frequent_words)) + int(has_rare_words and not of_frequent_words[other])
    small = np.flatnonzero(are_small(counts, min_count)).tolist()
    texts = [_with_count(names[index], int(counts[index]), persons) for index in small]
    may_be_guessed = has_rare_words and not of_frequent_words[:other].all()
    if may_be_guessed and not small:
        with_rare = persons.in_words(persons.count(is_rare))
        texts = [f"the sums would show that none of its {with_rare} with rare words has a word of the study"]
    return max(0, groups - 1), some_of(texts, _SHOWN_CELLS)


def _of_numbers(variable: Variable, values: Floats, min_count: int, persons: Persons) -> tuple[int, str]:
    """Return what ``_of_categories`` does. A slope singles out rows only if nearly all others have one value."""
    is_filled = ~np.isnan(values)
    values = values[is_filled]
    persons = persons[is_filled]
    if not len(values) or values.min() == values.max():
        return 0, ""
    # If most rows differ, the site has too few persons in all, which is reported separately.
    if not has_few_unusual(values, min_count, persons):
        return 1, ""
    usual = usual_value(values)
    return 1, f"another value than {variable.text(usual)} in {persons.in_words(persons.count(values != usual))}"
