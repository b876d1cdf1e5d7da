"""Write the notes of a report on how a *fit*, a regression from the sums of sites, differs from one on pooled rows.

The causes are missing values (*gaps*), absent sites, and the sites' privacy *rules*, which merge or withhold values
that fewer than ``--min-count`` rows have. The facts come from the ``Description``, in which the counts of all sites are
added up: the ``totals`` of rows and sites, and a *tally* for each column.
"""

from __future__ import annotations

from collections.abc import Iterator

from fedbus.agents.core.fits.description import Description
from fedbus.agents.core.fits.model import TableModel
from fedbus.agents.core.fits.study import Study
from fedbus.agents.core.fits.survival import horizon_of
from fedbus.data.wording import count_of, quoted, some_of

_SHOWN_NAMES = 20
"""Most columns or sites that a sentence names. It counts the others."""
_FOR_EXACT_ESTIMATES = (
    ' For exact estimates, merge rare categories into "other" by deleting them from the schema, remove these columns, '
    "or ask the sites for a lower --min-count."
)


def notes_on(model: TableModel, description: Description) -> Iterator[str]:
    """Yield a note for each way in which the result differs from a fit of all pooled rows."""
    assert model.basis is not None
    totals = description.totals
    if totals.incomplete:
        yield f"The fit leaves out {gaps_in_words(description)}."
    if model.absent:
        yield f"The fit went on without {some_of(model.absent, _SHOWN_NAMES)}."
    if empty := list(_empty_categories(description)):
        yield f"No row of the fit has {some_of(empty, _SHOWN_NAMES)}. That is too rare, or the schema misspells it."
    yield from _rules_in_words(model, description)
    # Each term of the model makes the design matrix's columns for one input, and ``term.input`` is that input's index.
    used = {term.input for term in model.basis.terms}
    unused = [variable.name for index, variable in enumerate(model.study.inputs) if index not in used]
    if unused:
        yield f"The model leaves out columns that are constant or nearly so: {some_of(unused, _SHOWN_NAMES)}."


def _empty_categories(description: Description) -> Iterator[str]:
    """Yield the categories that have no rows. Skip each column's last one, "other", which takes unlisted values."""
    for tally in description.inputs:
        for level, count in zip(tally.variable.levels[:-1], tally.counts, strict=False):
            if not count:
                yield f"{tally.variable.name} = {quoted(level)}"


def _rules_in_words(model: TableModel, description: Description) -> Iterator[str]:
    """Yield a note for each privacy rule that a site has applied to protect groups of fewer than ``--min-count`` rows.

    Each figure counts sites. ``abstaining`` ones sent no sums at all. ``coarsening`` ones skipped knots, the points
    through which a column's piecewise linear curve runs. ``merging`` ones replaced an input's rare values by a frequent
    one, or dropped the rows of the label's rare classes.
    """
    totals = description.totals
    changed = "The sites' rules have changed the result:"
    if totals.abstaining:
        yield (
            f"{changed} {count_of(totals.abstaining, 'site')} sent no sums, for lack of rows, of events or of rows in "
            "a class. Fewer columns or a lower --min-count can let such a site in."
        )
    if totals.coarsening:
        yield (
            f"The sites' rules may have changed the curves: {count_of(totals.coarsening, 'site')} passed over knots "
            "with too few rows, which then count for the neighbouring knots."
        )
    if sites := round(description.label.merging):
        yield f"{changed} {count_of(sites, 'site')} left out the rows of a class with fewer than --min-count rows."
    merged = [tally.variable.name for tally in description.inputs if tally.merging]
    # A model with ``smoothing`` has a penalty, which shrinks the effects of rare values anyway. So it needs no remedy.
    remedy = "" if model.smoothing else _FOR_EXACT_ESTIMATES
    if merged:
        yield (
            f"The sites' rules may have changed the result: in {some_of(merged, _SHOWN_NAMES)}, values with fewer "
            "than --min-count rows at a site have joined a frequent one there." + remedy
        )


def gaps_in_words(description: Description) -> str:
    """Return the number of incomplete rows, and the columns that most of them lack."""
    tallies = sorted(description.tallies, key=lambda tally: -tally.gaps)
    columns = [f"{tally.variable.name}: {tally.gaps:,.0f}" for tally in tallies if tally.gaps]
    return f"{count_of(description.totals.incomplete, 'row')} with a gap ({some_of(columns)})"


def predicted_in_words(study: Study) -> str:
    """Name what the model predicts, for the comparison of predicted and observed values in a report."""
    # Only survival models have an event. Their risks are compared at one fixed time, the horizon.
    if study.event:
        return f"risk of {study.event.name} until {study.label.name} = {horizon_of(study):g}"
    return f"probability of {study.label.name}" if study.label.levels else study.label.name
