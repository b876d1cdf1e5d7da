"""Compute a site's sums for each Newton step of a fit, as far as ``--min-count`` allows.

A hostile coordinator could choose coefficients that give nearly all weight to one row, or knots that only one row is
near. So the site refuses such steps, simplifies such curves, and limits the number of steps.
"""

from __future__ import annotations

import logging
from dataclasses import replace
from functools import cached_property, lru_cache

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.fits import MAX_STEPS
from fedbus.data.person_counts import Persons
from fedbus.data.sites.ranked import Ranked
from fedbus.sites.learner import SiteRun
from fedbus.sites.statistics.fits.admission import Admission
from fedbus.sites.statistics.fits.guards import StepRecord, step_objection
from fedbus.sites.statistics.fits.projection import Projection, projection_of
from fedbus.statistics.fits.basis import Basis
from fedbus.statistics.fits.contributor import Contributor
from fedbus.statistics.fits.description import Description, Totals
from fedbus.statistics.fits.interface import random_sums
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives
from fedbus.statistics.fits.likelihoods.row_support import Support
from fedbus.statistics.fits.model import TableModel
from fedbus.statistics.fits.step_sums import derivatives_of, packed_step, step_length

log = logging.getLogger(__name__)


class GuardedContributor(Contributor):
    """Adds a site's privacy checks to ``Contributor``. The record of steps survives a restart."""

    def __init__(self, admission: Admission, run: SiteRun, min_count: int, *, has_grids: bool) -> None:
        rows = admission.rows
        super().__init__(
            rows.used, rows.incomplete, has_grids=has_grids, merged=rows.merged, unlisted=admission.unlisted
        )
        self.sends_sums = rows.shortage is None
        self._described = rows.described
        self._merges = rows.merges
        self._guards_steps = admission.guards_steps
        self._started = run.started
        self._min_count = min_count
        self._steps = StepRecord(run, MAX_STEPS)
        # Scoring a model needs the derivatives of the step that led to it. Scoring can lag several rounds behind
        # answering, so all steps are cached.
        self.step = lru_cache(maxsize=MAX_STEPS)(self._step)
        self._projection = lru_cache(maxsize=1)(self._projection_of)

    @cached_property
    def description(self) -> Description:
        """The counts and sums of the rows, after the rules."""
        return self._describe(self._described, Totals())

    @property
    def has_refused(self) -> bool:
        """Whether the site has refused a step of this run."""
        return self._steps.has_refused

    def sums_at(self, model: TableModel) -> Floats:
        """Return the description and the derivatives as one array. Raise SiteProblemError after too many steps.

        The arrays of all sites are added up, so each has the same length. A site that withholds sums says so in
        ``Totals``.
        """
        length = step_length(model)
        if not self.sends_sums:
            no_rows = self.rows[:0]
            abstention = self._describe(no_rows, Totals(abstaining=1))
            return np.append(abstention.packed(), np.zeros(length))
        if model.basis is None:
            return self.description.packed()
        self._steps.count(model.model_dump_json(include={"basis", "coefficients"}).encode(), model.attempt)
        derivatives, support = self.step(model.basis, model.coefficients)
        if objection := step_objection(support, self._min_count, guards_weights=self._guards_steps):
            log.warning("%s: this site refuses a step: %s", self._started.run, objection)
            self._steps.note_refusal()
            refusal = self._describe(self._described, Totals(refusing=1))
            return np.append(refusal.packed(), random_sums(length, self._started.config.users))
        projection = self._projection(model.basis)
        totals = self.description.totals._replace(coarsening=projection is not None and projection.is_coarser)
        return np.append(replace(self.description, totals=totals).packed(), packed_step(self.rows, model, derivatives))

    def _step(self, basis: Basis, coefficients: tuple[float, ...]) -> tuple[Derivatives, Support]:
        """Return the gradient and the Hessian, and a ``Support`` with the number of rows that carry their weight."""
        support = Support()
        projection = self._projection(basis)
        if projection is None:
            return derivatives_of(self.rows, basis, np.array(coefficients), support), support
        of_model = np.array(coefficients)
        sums = derivatives_of(self.rows, basis, projection.coefficients(of_model), support)
        return projection.derivatives(sums, of_model), support

    def _projection_of(self, basis: Basis) -> Projection | None:
        """Return the simpler columns that the rows support, or None if the rules for an additive model do not apply."""
        if self._merges is None:
            return None
        return projection_of(basis, self.rows, self._merges, self._min_count)

    def _for_grid(self, numbers: Floats, persons: Persons) -> Floats:
        """Move rare numbers to values that enough persons share. This precedes the counting of a histogram."""
        if self._merges is None or not len(numbers):
            return numbers
        return Ranked.of(numbers, self._min_count, persons).grouped(numbers).astype(np.float64)
