"""Write the notes on a fit's result that follow from the pooled description of its rows."""

from __future__ import annotations

from collections.abc import Iterator

from fedbus.agents.core.schemas.fits import ON_RULES, WARNING
from fedbus.data.wording import number_of, quoted, some_of
from fedbus.statistics.fits.clusters import ENOUGH_CLUSTERS
from fedbus.statistics.fits.description import Description, VariableSums
from fedbus.statistics.fits.model import TableModel
from fedbus.statistics.fits.step_sums import StepTotal

_SHOWN_NAMES = 20
"""Most columns or sites that a sentence names. It counts the others."""


def methods_of(model: TableModel, total: StepTotal) -> Iterator[str]:
    """Yield the sentences on the sites' intercepts and on clustered errors."""
    if total.basis.has_site_intercepts:
        yield (
            f"Each {model.site_noun} has a fixed intercept of its own. Predictions and scores use a common intercept "
            "instead, with which the mean prediction of all rows equals their mean outcome."
        )
    if model.is_clustered:
        yield f"Standard errors are clustered by person ({total.persons:,} clusters), with the sandwich estimator."


def notes_on(model: TableModel, description: Description, persons: int) -> Iterator[str]:
    """Yield a note for each way in which the result differs from a fit of all pooled rows."""
    assert model.basis is not None
    totals = description.totals
    if changes := list(_changes_by_rules(description)):
        yield f"{WARNING}{ON_RULES} may have changed the result: {'; '.join(changes)}."
    if model.absent:
        yield f"{WARNING}The fit went on without {some_of(model.absent, _SHOWN_NAMES)}."
    if totals.incomplete:
        all_rows = number_of(totals.rows + totals.incomplete, "rows")
        yield f"Of {all_rows}, the fit uses {totals.rows:,}, and leaves out {missing_in_words(description)}."
    if empty := list(_empty_categories(description)):
        yield f"No row of the fit has {some_of(empty, _SHOWN_NAMES)}. That is too rare, or the schema misspells it."
    unlisted = [tally.variable.name for tally in description.inputs if _has_unlisted_values(tally)]
    if unlisted:
        # A site's misspelt treatment would move its rows out of that treatment's estimate.
        opening = WARNING if model.fit == "linear" else ""
        yield (
            f"{opening}In {some_of(unlisted, _SHOWN_NAMES)}, the values that the schema does not list share the "
            'category "other". Unless you have merged them on purpose, list them, or have their site correct its '
            "spelling. A new fedbus site schema shows the frequent ones."
        )
    site = model.site_noun
    used = {term.input for term in model.basis.terms}
    unused = [variable.name for index, variable in enumerate(model.formula.inputs) if index not in used]
    if unused:
        constant = f"constant within each {site}" if model.basis.has_site_intercepts else "constant or nearly so"
        yield f"The model leaves out columns that are {constant}: {some_of(unused, _SHOWN_NAMES)}."
    if model.follows_site:
        yield (
            f"The sites have no intercepts of their own, because {quoted(model.follows_site)} partly follows from the "
            f"{site}. To adjust for the {site} instead, delete that column from the schema."
        )
    if model.is_clustered and persons < ENOUGH_CLUSTERS:
        yield f"With only {persons} clusters, the intervals may be too narrow."


def _empty_categories(description: Description) -> Iterator[str]:
    """Yield the categories that have no rows. Skip each column's last one, "other", which takes unlisted values."""
    for tally in description.inputs:
        for level, count in zip(tally.variable.levels[:-1], tally.counts, strict=False):
            if not count:
                yield f"{tally.variable.name} = {quoted(level)}"


def _has_unlisted_values(tally: VariableSums) -> bool:
    """Return whether "other" has rows that no rule has put there."""
    return bool(tally.variable.levels and tally.counts[-1] and not tally.merging)


def _changes_by_rules(description: Description) -> Iterator[str]:
    """Yield a clause for each rule that sites have applied. In a linear fit, only those of 9026a199 apply any."""
    totals = description.totals
    if totals.abstaining:
        yield f"{number_of(totals.abstaining, 'sites')} sent no sums, for lack of rows, of events or of rows in a class"
    label = description.label
    if label.variable.levels and (sites := round(label.merging)):
        yield f"{number_of(sites, 'sites')} left out the rows of a class with fewer than --min-count rows"
    merged = [tally.variable.name for tally in description.inputs if tally.merging]
    if label.merging and not label.variable.levels:
        merged.append(label.variable.name)
    if merged:
        yield f"in {some_of(merged, _SHOWN_NAMES)}, values with fewer than --min-count rows have joined others"
    if totals.coarsening:
        yield f"{number_of(totals.coarsening, 'sites')} sent sums for simpler curves, for lack of rows"


def missing_in_words(description: Description) -> str:
    """Return the number of incomplete rows, and the columns that most of them lack."""
    tallies = sorted(description.tallies, key=lambda tally: -tally.missing)
    columns = [f"{tally.variable.name}: {tally.missing:,.0f}" for tally in tallies if tally.missing]
    return f"{number_of(description.totals.incomplete, 'rows')} with a missing value ({some_of(columns)})"
