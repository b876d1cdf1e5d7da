"""Describe a site's value labels of SPSS, Stata and SAS, so that the coordinator can compare those of all sites."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from itertools import accumulate

from fedbus.agents.core.schemas.fits import MAX_CODED_LABELS, CodedLabels
from fedbus.data.questions.column import AskedColumn
from fedbus.data.questions.labels import all_labels, read_by_code
from fedbus.data.tables.label_meanings import digest_of, meaning_of
from fedbus.sites.learner import SiteRun, SiteSetup
from fedbus.statistics.fits.description import LONGEST_NAME

_MOST_BYTES = 20_000
"""Room for about 200 columns with four labels each. A join has 64 KiB, also for its remarks."""


def coded_labels(column: AskedColumn, setup: SiteSetup, run: SiteRun) -> list[CodedLabels]:
    """Return what the coordinator needs to find a label that another site gives another code. Rare ones stay here."""
    min_count = 1 if run.has_approved_small_cells else setup.min_count
    used = [use for use in read_by_code(column) if use.persons >= min_count]
    # With a shared minimum, a label that is left out would show which cell is small here.
    if used and setup.shares_min_count_in(run.started.config) and len(used) < len(all_labels(column)):
        return []
    uses = Counter(meaning_of(use.text) for use in used)
    values = {digest_of(use.text): use.value for use in used[:MAX_CODED_LABELS] if uses[meaning_of(use.text)] == 1}
    return [CodedLabels(column=column.declared.name[:LONGEST_NAME], values=values)] if values else []


def fitting_a_join(labels: Iterable[CodedLabels]) -> tuple[CodedLabels, ...]:
    """Return as many columns as a join has room for. Those with few labels come first, so that most are compared."""
    by_size = sorted(labels, key=lambda column: len(column.values))[:MAX_CODED_LABELS]
    totals = accumulate(len(column.model_dump_json().encode()) for column in by_size)
    return tuple(column for column, total in zip(by_size, totals, strict=True) if total <= _MOST_BYTES)
