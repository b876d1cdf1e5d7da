"""Choose the columns of a plan that a site outlines in its join."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.fits import ColumnOutline, Trend
from fedbus.data.sites.region_columns import has_region_name
from fedbus.sites.statistics.fits.outlines import as_codes, outline_of, trends_of
from fedbus.sites.statistics.studies.admission import StudyAdmission
from fedbus.statistics.studies.expressions import columns_of
from fedbus.statistics.studies.plan import DeclaredColumn, ModelEntry, analysed_in


def outlines_of(admission: StudyAdmission) -> Iterator[ColumnOutline]:
    """Yield the outlines of the columns for which the site sends sums anyway."""
    read = admission.read
    # With a shared minimum, the coordinator must not even learn which codes are frequent here.
    if admission.waits or admission.is_shared or len(admission.plan.sites) == 1:
        return
    pairs = zip(admission.judged, admission.parts, strict=True)
    answered = {name for judged, part in pairs if part is not None for name in judged.columns}
    if not admission.run.has_approved_small_cells:
        # An outline could show whether a guess of a rare word is right.
        answered -= read.guessed.keys()
    for index, column in enumerate(admission.plan.columns):
        if column.name in answered and not has_region_name(column.name):
            numbers = _numbers_of(column, read.frame.columns[column.name])
            persons = read.frame.persons[: len(numbers)]
            is_number = column.type == "number"
            if outline := outline_of(index, numbers, persons, admission.setup, admission.run, is_number=is_number):
                yield outline


def trends_in_plan(admission: StudyAdmission, outlines: Sequence[ColumnOutline]) -> Iterator[Trend]:
    """Yield the trends of the outlined outcomes, with the other columns of the models that the site answers."""
    plan = admission.plan
    frame = admission.read.frame
    companions = defaultdict[str, set[str]](set)
    for entry, part in zip(plan.entries, admission.parts, strict=True):
        if isinstance(entry, ModelEntry) and part is not None:
            outcome = entry.regression.event or entry.regression.outcome
            for name in columns_of(outcome.expression):
                companions[name].update(columns_of(*(variable.expression for variable in analysed_in(entry))))
    # As for an outline, a guessed word must not show.
    guessed = () if admission.run.has_approved_small_cells else admission.read.guessed
    for outline in outlines:
        name = plan.columns[outline.column].name
        inputs = {
            index: frame.columns[column.name]
            for index, column in enumerate(plan.columns)
            if column.name in companions[name] - {name, *guessed} and _has_comparable_order(column)
        }
        yield from trends_of(outline, frame.columns[name], inputs, frame.persons, admission.setup)


def _has_comparable_order(column: DeclaredColumn) -> bool:
    is_ordered = column.type in ("number", "yes-no") or len(column.categories) == 2
    return is_ordered and "differences" not in column.accept and not has_region_name(column.name)


def _numbers_of(column: DeclaredColumn, values: Floats) -> Floats:
    """Return the cells as numbers. Words, dates and ids give none."""
    if column.type in ("number", "yes-no"):
        return values
    return as_codes(values, column.categories)
