"""Fit a model under masks, with the sites' minimum of persons applied to their total instead of to each site.

The first round has only counts. If the total has enough rows in each cell, the usual rounds follow. A linear fit stops
otherwise, and an additive fit merges the total's rare values. Neither begins again with other rows, because the
difference between two totals could be a single site's small cells.

The server checks the total. Sites cannot verify it, and would gain nothing by that: a coordinator who lies about it
could also pose as further sites.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.fits import FitAnswer
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.data.wording import first_of
from fedbus.statistics.fits.contributor import Contributor
from fedbus.statistics.fits.formula import Formula
from fedbus.statistics.fits.interface import Fit, FitFailedError, Solved
from fedbus.statistics.fits.likelihoods.row_support import fewest_rows
from fedbus.statistics.fits.model import CountedPersons, read_model
from fedbus.statistics.fits.registry import fit_named
from fedbus.statistics.fits.shared_minimum.merging_additive import MergingAdditiveFit
from fedbus.statistics.fits.shared_minimum.total_counts import TotalCounts, counts_length
from fedbus.statistics.fits.table_fit import TableFit

_SHOWN_CAUSES = 12
"""Most causes that the reason of a failed run lists, which has a limited length."""


class SharedMinimumFit(Fit[Contributor]):
    """Puts a round of counts before the rounds of ``exact``.

    Args:
        guards_label: whether a nearly constant label stops it. The sites' joins ask for that.
        counts_persons: whether a site has persons with several rows.
    """

    def __init__(
        self, exact: TableFit, minimum: int, *, guards_label: bool = False, counts_persons: bool = False
    ) -> None:
        self._counts_persons = counts_persons
        self._guards_label = guards_label
        self._exact = exact
        self._minimum = minimum

    def start(self, formula: Formula) -> Solved:
        """Return the base model, which asks for counts."""
        return self._exact.start(formula)._replace(sums=counts_length(formula))

    def sums(self, examples: Contributor, model: bytes) -> Floats:
        """Return only counts, until their total has passed the check."""
        if read_model(model).is_counted:
            return self._exact.sums(examples, model)
        return TotalCounts.of(examples.rows, examples.unlisted).packed()

    def solve(self, total: Floats, model: bytes, absent: Sequence[str]) -> Solved:
        """Return the next model. Raise FitFailedError if the total has small cells, or if its rows have changed."""
        parent = read_model(model)
        if not parent.is_counted:
            counts = TotalCounts.unpacked(total, parent.formula, counts_persons=self._counts_persons)
            self._check(counts)
            persons = self._persons_for_merging(counts)
            return self._exact.asking_for(parent.model_copy(update={"is_counted": True, "persons": persons}))
        exact = MergingAdditiveFit(self._minimum, parent.persons) if parent.persons else self._exact
        solved = exact.solve(total, model, absent)
        if absent or solved.begins_again:
            raise FitFailedError("a site has left or changed its rows, and a shared minimum allows no second attempt")
        return solved

    def _persons_for_merging(self, counts: TotalCounts) -> CountedPersons | None:
        if self._exact.is_for_estimates or not self._counts_persons:
            return None
        rare_levels = []
        for variable, persons in zip(counts.formula.inputs, counts.of_variables, strict=False):
            are_rare = persons[: len(variable.levels)] < self._minimum
            rare_levels.append(tuple(are_rare.nonzero()[0].tolist()))
        return CountedPersons(total=int(counts.rows), rare_levels=tuple(rare_levels))

    def _check(self, counts: TotalCounts) -> None:
        if causes := list(self._small_cells(counts)):
            raise FitFailedError(
                "the fit stops before its first step. In the schema, merge rare categories by deleting them, or leave "
                f"their columns out. In all sites together, {first_of(causes, _SHOWN_CAUSES, '; ')}"
            )

    def _small_cells(self, counts: TotalCounts) -> Iterator[str]:
        formula = counts.formula
        needed = fewest_rows(self._exact.fewest_coefficients(formula) // formula.outputs, self._minimum)
        if counts.rows < needed:
            yield f"the fit has fewer than the {needed} {counts.noun} that it needs"
        yield from counts.small_outcomes(self._minimum)
        if self._guards_label:
            yield from counts.nearly_constant_label(self._minimum)
        if self._exact.is_for_estimates:
            yield from counts.small_inputs(self._minimum)


def shared_minimum_fit_of(config: RunConfig, answers: Collection[FitAnswer] = ()) -> SharedMinimumFit | None:
    """Return the run's fit if its minimum applies to the total, and otherwise None."""
    minimum = config.share_min_count
    if config.table_fit is None or minimum is None:
        return None
    exact = fit_named(config.table_fit).at_sites(config, answers)
    counts_persons = any(answer.counts_persons for answer in answers)
    if not exact.is_for_estimates:
        return SharedMinimumFit(MergingAdditiveFit(minimum), minimum, counts_persons=counts_persons)
    guards_label = any(answer.guards_label for answer in answers)
    return SharedMinimumFit(exact, minimum, guards_label=guards_label, counts_persons=counts_persons)
