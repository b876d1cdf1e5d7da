"""Compute a site's sums for each Newton step of a fit, as far as ``--min-count`` allows.

A hostile coordinator could choose coefficients that give nearly all weight to one row, or knots that only one row is
near. So the site refuses such steps, simplifies such curves, and limits the number of steps.
"""

from __future__ import annotations

import hashlib
import logging
import secrets
from dataclasses import replace
from functools import cached_property, lru_cache

import numpy as np
from pydantic import BaseModel

from fedbus.agents.core.fits.basis import Basis
from fedbus.agents.core.fits.contributor import Contributor
from fedbus.agents.core.fits.derivatives import Derivatives, packed_length
from fedbus.agents.core.fits.description import Description, Totals
from fedbus.agents.core.fits.families import family_of
from fedbus.agents.core.fits.interface import LARGEST_TOTAL, Floats
from fedbus.agents.core.fits.model import TableModel
from fedbus.agents.core.fits.row_support import EXTREME_PREDICTOR, Support
from fedbus.agents.core.schemas.fits import MAX_STEPS
from fedbus.bus.process.files import write_atomically
from fedbus.data.sites.rare_values import grouped
from fedbus.tools.sites.fits.admission import Admission
from fedbus.tools.sites.fits.projection import Projection, projection_of
from fedbus.tools.sites.learner import SiteProblemError, SiteRun

log = logging.getLogger(__name__)


class _ReleasedSteps(BaseModel):
    """The digests of the steps that the site has answered in each attempt, and whether it has refused one."""

    steps: dict[int, set[str]] = {}
    has_refused: bool = False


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
        self._record = run.folder / "steps.json"
        self._released = _ReleasedSteps()
        if self._record.exists():
            self._released = _ReleasedSteps.model_validate_json(self._record.read_bytes())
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
        return self._released.has_refused

    def sums_at(self, model: TableModel) -> Floats:
        """Return the description and the derivatives as one array. Raise SiteProblemError after too many steps.

        The arrays of all sites are added up, so each has the same length. A site that withholds sums says so in
        ``Totals``.
        """
        length = packed_length(len(model.coefficients)) if model.basis else 0
        if not self.sends_sums:
            no_rows = self.rows[:0]
            abstention = self._describe(no_rows, Totals(abstaining=1))
            return np.append(abstention.packed(), np.zeros(length))
        if model.basis is None:
            return self.description.packed()
        self._count_step(model)
        derivatives, support = self.step(model.basis, model.coefficients)
        if objection := self._objection(support):
            log.warning("%s: this site refuses a step: %s", self._started.run, objection)
            self._released.has_refused = True
            self._save()
            refusal = self._describe(self._described, Totals(refusing=1))
            return np.append(refusal.packed(), self._spoiled(length))
        projection = self._projection(model.basis)
        totals = self.description.totals._replace(coarsening=projection is not None and projection.is_coarser)
        return np.append(replace(self.description, totals=totals).packed(), derivatives.packed())

    def _step(self, basis: Basis, coefficients: tuple[float, ...]) -> tuple[Derivatives, Support]:
        """Return the gradient and the Hessian, and a ``Support`` with the number of rows that carry their weight."""
        support = Support()
        derivatives = family_of(self.rows.formula).derivatives
        projection = self._projection(basis)
        if projection is None:
            return derivatives(self.rows, basis, np.array(coefficients), support), support
        of_model = np.array(coefficients)
        sums = derivatives(self.rows, basis, projection.coefficients(of_model), support)
        return projection.derivatives(sums, of_model), support

    def _projection_of(self, basis: Basis) -> Projection | None:
        """Return the simpler columns that the rows support, or None if the rules for an additive model do not apply."""
        if self._merges is None:
            return None
        return projection_of(basis, self.rows, self._merges, self._min_count)

    def _for_grid(self, numbers: Floats) -> Floats:
        """Move rare numbers to values that enough rows share. This precedes the counting of a histogram."""
        if self._merges is None or not len(numbers):
            return numbers
        return grouped(numbers, np.sort(numbers), self._min_count).astype(np.float64)

    def _objection(self, support: Support) -> str:
        """Return why a step would single out a few rows, or an empty text."""
        if self._min_count <= 1:
            return ""
        if self._guards_steps and support.effective_rows < self._min_count:
            return f"its weights rest on {support.effective_rows:.1f} rows, and --min-count is {self._min_count}"
        # A row with an extreme predictor has almost no weight. To isolate a few rows, a hostile model must make many
        # others extreme. An honest model does that only to a few outliers.
        if support.extreme_rows >= self._min_count:
            return f"{support.extreme_rows:,} rows have a linear predictor beyond ±{EXTREME_PREDICTOR:g}"
        return ""

    def _count_step(self, model: TableModel) -> None:
        """Record a step, and raise SiteProblemError for one too many. A repeated step counts once."""
        steps = self._released.steps.setdefault(model.attempt, set())
        steps.add(hashlib.sha256(model.model_dump_json(include={"basis", "coefficients"}).encode()).hexdigest())
        if len(steps) > MAX_STEPS:
            message = f"the coordinator asks for more than {MAX_STEPS} steps, which fedbus itself never does"
            raise SiteProblemError("many_steps", message, hint="ask the coordinator why")
        self._save()

    def _save(self) -> None:
        write_atomically(self._record, self._released.model_dump_json().encode())

    def _spoiled(self, length: int) -> Floats:
        """Return random numbers in place of the refused sums, which make the round's total useless.

        With zeros, secure aggregation would reveal a total of fewer sites than the others were promised.
        """
        # The fractions are uniform from -1 to 1. They are scaled to the most that one site may add without an overflow.
        fractions = np.frombuffer(secrets.token_bytes(8 * length), np.int64) / 2.0**63
        return np.asarray(fractions * (LARGEST_TOTAL / self._started.config.users))
