"""Select the rows of a site that go into the sums of a fit, under the rules of ``--min-count``.

A fit is a linear or additive model that the coordinator solves from the sites' sums. A sum over few rows would reveal
them. So the rules leave out rare classes, merge rare values of the inputs, and send no sums if too few rows remain.

A fit for estimates, such as odds ratios, uses all complete rows, also the held-out ones. A fit for predictions uses
only the training rows, also those with missing values (gaps). ``--min-count 1`` switches all rules off.

A *site* is an institution that keeps its data, and the *coordinator* runs the server. ``Rows`` can be indexed like an
array. Its ``study`` lists the inputs and the label, whose ``levels`` are the classes, or empty for a numeric label.
"""

from __future__ import annotations

import logging
from typing import Literal, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.fits.study import Rows
from fedbus.agents.core.fits.table_fit import TableFit
from fedbus.agents.tools.sites.fits.knots import fewest_parameters
from fedbus.agents.tools.sites.fits.rare import merge_rare_values
from fedbus.data.wording import count_of, listed

ROWS_PER_PARAMETER = 3
"""With fewer rows for each parameter, the sums come close to determining the rows."""
log = logging.getLogger(__name__)


class Shortage(NamedTuple):
    """Why a site sends no sums: a code for the coordinator, and a message that stays at the site."""

    code: Literal["few_rows", "few_cases"]
    message: str


class SiteRows(NamedTuple):
    """A site's rows after its rules. ``used``, ``training`` and ``held_out`` share their memory.

    Attributes:
        used: the rows that go into the sums.
        incomplete: the rows that are left out because of a gap.
        merged: the indices of the variables that the rules may have changed. The label follows the last input.
        shortage: why the site sends no sums, or None if it sends them.
    """

    used: Rows
    training: Rows
    held_out: Rows
    incomplete: Rows
    merged: set[int]
    shortage: Shortage | None


def guarded_rows(rows: Rows, training: int, fit: TableFit, min_count: int) -> SiteRows:
    """Apply the site's rules to its rows, of which the first ``training`` ones are not held out.

    Rare values are merged in place, so this can change ``rows``.
    """
    study = rows.study
    is_training = np.arange(len(rows)) < training
    is_usable = fit.are_usable(rows)
    # The offered rows would go into the sums if there were no rules. They decide which classes are rare.
    is_offered = is_usable if fit.is_for_estimates else is_usable & is_training
    is_kept = is_usable & _have_full_class(rows, is_offered, min_count)
    kept = rows if is_kept.all() else rows[is_kept]
    training = int(np.count_nonzero(is_kept & is_training))
    used = kept if fit.is_for_estimates else kept[:training]

    # The used rows decide which values are rare. Held-out rows are changed alike, so that they suit the model.
    merged = merge_rare_values(kept, len(used), min_count, has_curves=fit.has_curves) if len(used) else set()
    if min_count <= 1:
        merged = set()
    if merged:
        names = [study.inputs[index].name for index in sorted(merged)]
        log.info("rare values of %s join values that %d rows share (--min-count)", listed(names, 20), min_count)
    if rare := int(np.count_nonzero(is_offered & ~is_kept)):
        log.info("left out %s of classes with fewer than %d rows (--min-count)", count_of(rare, "row"), min_count)
        label_index = len(study.inputs)
        merged.add(label_index)
    shortage = _shortage(used, int(np.count_nonzero(is_offered)), fit, min_count) if min_count > 1 else None
    return SiteRows(
        used=used,
        training=kept[:training],
        held_out=kept[training:],
        incomplete=rows[~is_usable],
        merged=merged,
        shortage=shortage,
    )


def _have_full_class(rows: Rows, is_counted: NDArray[np.bool], min_count: int) -> NDArray[np.bool]:
    """Return for each row whether at least ``min_count`` counted rows have its class. Without classes, all pass.

    The first gradient reveals the sum of the inputs in each class. For a rare class, that would describe a few people.
    """
    if not rows.study.label.levels:
        return np.ones(len(rows), bool)
    labels = rows.labels[is_counted]
    full = [index for index in range(len(rows.study.label.levels)) if np.count_nonzero(labels == index) >= min_count]
    return np.isin(rows.labels, full)


def _shortage(used: Rows, offered: int, fit: TableFit, min_count: int) -> Shortage | None:
    """Return why the rows are too few to send sums, if they are. ``offered`` also counts those of rare classes."""
    kind = "complete row" if fit.is_for_estimates else "training row"
    parameters = fewest_parameters(used)
    few_rows = Shortage(
        "few_rows",
        f"this site has {count_of(offered, kind)}, and needs {ROWS_PER_PARAMETER} for each coefficient, and at least "
        f"{max(2 * min_count, ROWS_PER_PARAMETER * parameters)} in all",
    )
    if offered < 2 * min_count:
        return few_rows
    # Estimates would be biased if a site sent the rows of one class, and withheld those of the other.
    fewest_classes = 2 if fit.is_for_estimates else 1
    if used.study.label.levels and len(np.unique(used.labels)) < fewest_classes:
        return Shortage("few_cases", f"too few classes have {count_of(min_count, kind)} at this site (--min-count)")
    if used.study.event:
        # In a survival model, the rows with an event are protected like a class.
        events = int(used.events.sum())
        if events < min_count:
            return Shortage("few_cases", f"this site has {count_of(events, 'event')}, and --min-count is {min_count}")
    return few_rows if len(used) < ROWS_PER_PARAMETER * parameters else None
