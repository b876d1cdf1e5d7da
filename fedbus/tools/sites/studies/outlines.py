"""Choose the columns of a plan that a site outlines in its join."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.fits import ColumnOutline
from fedbus.data.sites.region_columns import has_region_name
from fedbus.data.sites.sums import number_in
from fedbus.statistics.studies.plan import DeclaredColumn
from fedbus.tools.sites.fits.outlines import outline_of
from fedbus.tools.sites.studies.admission import StudyAdmission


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


def _numbers_of(column: DeclaredColumn, values: Floats) -> Floats:
    """Return the cells as numbers. Words, dates and ids give none."""
    if column.type in ("number", "yes-no"):
        return values
    codes = [number_in(category) for category in column.categories]
    if not codes or None in codes:
        return values[:0]
    indices = np.where(np.isfinite(values), values, len(codes)).astype(np.intp)
    return np.array([*codes, np.nan], np.float64)[indices]
