"""Choose the rows that a site with a privacy budget holds out.

The noise covers the effect of a single row. So a row's side follows from the study's secret seed and from its own
cells, and no row can move another one.
"""

from __future__ import annotations

import math
from functools import cache

import numpy as np

from fedbus.agents.core.learning.small_cells import Mask
from fedbus.data.checks.persons import Naming, naming_of
from fedbus.data.sites.content_keys import key_of
from fedbus.data.sites.id_columns import id_key
from fedbus.data.sites.source import SiteSource
from fedbus.data.sites.split_rule import Split
from fedbus.data.tables.marks import NONE
from fedbus.data.wording import number_of
from fedbus.sites.examples.data_files import opened_data
from fedbus.sites.learner import SiteProblemError, SiteSetup
from fedbus.sites.statistics.private.withheld import recorded_ids
from fedbus.statistics.fits.formula import Formula, Rows, Variable
from fedbus.statistics.fits.noisy.forecast import HELD_OUT_SHARE

_VALUES_OF_A_NUMBER = 30
"""A guess, because counting the values would let other rows decide."""
_FEWEST_POSSIBLE_ROWS = 1_000
"""With fewer, rows are equal by chance, and holding them out together would take whole kinds from the training."""


def ids_of(source: SiteSource, setup: SiteSetup) -> tuple[str, list[str | None]]:
    """Return the column of persons, and each row's id there. A header or an earlier decision chooses that column."""
    table = source.with_all_columns
    names = [name for name, cells in table.columns.items() if cells.ndim == 1]
    by_evidence = (
        *(name for name in names if naming_of(name) is Naming.NUMBER),
        *recorded_ids(setup, names),
        *(name for name in names if naming_of(name) is Naming.NAME),
    )
    if not by_evidence:
        return "", [None] * len(table)
    column = by_evidence[0]
    return column, [*map(_id_in, table.texts(column, "--user"))]


def _id_in(cell: str | None) -> str | None:
    return id_key(cell) if cell and cell.lower() not in NONE else None


def drawn_alone(count: int, seed: int) -> Mask:
    """Return which rows are held out if each draws its side by itself."""
    return np.random.default_rng(seed).random(count) < HELD_OUT_SHARE


def are_held_out(rows: Rows, ids: list[str | None], seed: int) -> Mask:
    """Return which rows are held out. Those with the same id share a side, and without one those with equal inputs."""

    @cache
    def is_drawn(content: bytes) -> bool:
        return key_of(f"{seed} ".encode() + content) < HELD_OUT_SHARE * 2**64

    is_held_out = drawn_alone(len(rows), seed)
    has_copies = _possible_rows(rows.formula) >= _FEWEST_POSSIBLE_ROWS
    # With the label, the sides would select by the outcome.
    inputs = np.nan_to_num(rows.columns[: len(rows.formula.inputs)], nan=np.inf).T
    for row, person in enumerate(ids):
        if person is not None:
            is_held_out[row] = is_drawn(person.encode(errors="replace"))
        elif has_copies:
            is_held_out[row] = is_drawn(inputs[row].tobytes())
    return is_held_out


def _possible_rows(formula: Formula) -> int:
    return math.prod(map(_possible_values, formula.inputs))


def _possible_values(variable: Variable) -> int:
    if variable.is_yes_no:
        return 2
    return len(variable.levels) or _VALUES_OF_A_NUMBER


def check_held_out(setup: SiteSetup) -> None:
    """Raise SiteProblemError if ``--held-out`` shares persons or copies with ``--data``.

    Call this before the site connects. Leaving such rows out later would let one training row change many test rows.
    """
    with opened_data(setup) as (source, _):
        known = int(source.divided(Split()).known_test_examples().sum())
    if known:
        message = f"{setup.data} has the same persons or equal rows as {number_of(known, 'rows')} of {setup.held_out}"
        hint = "remove them from one file; or put all rows into --data, and omit --held-out"
        raise SiteProblemError("unfit_data", message, hint=hint)
