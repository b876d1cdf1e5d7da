"""Select the test rows that score a linear model, and every model that is compared with it.

A linear model answers no row with a missing value, so such rows cannot count in its score.
"""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.scores import Indices, halves_of
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.process.systems import shell_word
from fedbus.data.dataset import Dataset
from fedbus.preparing.checks.data_checks import DataMismatchError
from fedbus.requests.sources import RunSources

_MOST_INCOMPLETE = 1 / 3
"""Share of incomplete rows that the advice on columns leaves. With more, the fit would rest on a small selection."""


def needs_complete_rows(config: RunConfig, sources: RunSources) -> bool:
    """Return whether only the test rows without a missing value score a run."""
    return config.table_fit == "linear" or sources.complete_rows


def scored_rows(config: RunConfig, sources: RunSources, held_out: Dataset) -> Indices | None:
    """Return the indices of the test rows that score a run, or None for all. Raise DataMismatchError for none."""
    if held_out.manifest.table is None or not needs_complete_rows(config, sources):
        return None
    # Imported here, because other runs need no statistics.
    from fedbus.statistics.prepared_rows import PreparedRows

    rows = PreparedRows(held_out.manifest).rows(held_out.examples, held_out.labels)
    is_missing = np.isnan(rows.columns)
    is_complete = ~is_missing.any(axis=0)
    if is_complete.all():
        return None
    if not is_complete.any():
        names = [rows.formula.variables[index].name for index in _emptiest_columns(is_missing)]
        options = " ".join(f"--without {shell_word(name)}" for name in names)
        raise DataMismatchError(
            "each test row has a missing value, and a linear model answers only complete rows",
            hint=f"prepare the table again with {options}, or use `sources.model=additive`",
        )
    return _in_same_halves(np.flatnonzero(is_complete), len(held_out))


def _emptiest_columns(is_missing: NDArray[np.bool]) -> list[int]:
    """Return the columns without which most rows are complete. ``is_missing`` has the shape [columns, rows]."""
    order = np.argsort(is_missing.sum(axis=1), kind="stable")
    incomplete_shares = np.logical_or.accumulate(is_missing[order]).mean(axis=1)
    return sorted(order[incomplete_shares > _MOST_INCOMPLETE].tolist())


def _in_same_halves(kept: Indices, total: int) -> Indices:
    """Order the kept rows so that as many as possible stay in their half, which has all rows of their person."""
    before = halves_of(total)
    after = halves_of(len(kept))
    if before is None or after is None:
        return kept
    by_half = np.concatenate(before)
    ordered = np.empty_like(kept)
    ordered[np.concatenate(after)] = by_half[np.isin(by_half, kept)]
    return ordered
