"""Do a site's work in a fit without noise: ``FitLearner`` computes sums and scores, ``FitParticipant`` the messages."""

from __future__ import annotations

import logging
from collections.abc import Callable
from pathlib import Path

from fedbus.agents.core.learning.task import NO_DELTA
from fedbus.agents.core.learning.threads import one_thread
from fedbus.agents.core.schemas.events import UserJoined
from fedbus.agents.core.schemas.fits import MAX_ROWS_DESCRIPTION_BYTES, FitName
from fedbus.agents.core.schemas.real_users import PROBLEMS, GuardedTables, Problem, ScoreSums, UserSums
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.views.contents import contents_of
from fedbus.artifacts.fit_manifest import FitManifest
from fedbus.bus.schemas.values import Ref
from fedbus.data.tables.spellings import folded
from fedbus.data.wording import listed
from fedbus.sites.examples.doubts import PersonCounts
from fedbus.sites.learner import LocalTask, SiteLearner, SiteProblemError, SiteRun, SiteSetup, Trained, parsing
from fedbus.sites.participant import OwnCells, Participant, SiteScores
from fedbus.sites.statistics.fits.admission import admission_of
from fedbus.sites.statistics.fits.contributor import GuardedContributor
from fedbus.sites.statistics.fits.guards import check_total
from fedbus.sites.statistics.fits.reading import read_rows
from fedbus.sites.statistics.released_subsets import AskedRows, ReleasedSubsets
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import Formula, Rows, formula_of
from fedbus.statistics.fits.interface import FitFailedError, SumsTooLargeError, as_integers
from fedbus.statistics.fits.local import fitted_alone, without_held_out
from fedbus.statistics.fits.model import TableModel, read_model
from fedbus.statistics.fits.registry import fit_named
from fedbus.statistics.fits.shared_minimum.fit import shared_minimum_fit_of

_REMEDY = "to take part, approve its small cells (fedbus site approve --small-cells)"
_ROWS_FOR_PROGRESS = 1_000
"""A large site scores a step on about this many rows. All held-out rows would take longer than the step itself."""
log = logging.getLogger(__name__)


def checked_model(content: bytes, name: FitName, formula: Formula) -> TableModel:
    """Parse the coordinator's model. Raise SiteProblemError unless it has this ``name`` and ``formula``."""
    with parsing("the model is invalid"):
        model = read_model(content)
    if (model.fit, model.formula) != (name, formula):
        raise SiteProblemError("failed", "the model does not belong to the run's schema")
    return model


class FitLearner(SiteLearner[bytes]):
    """A learner that sends sums. It runs nothing from the coordinator, whose models are only numbers.

    Attributes:
        admission: the rows with which the site takes part, and what it says about them.
        contributor: computes the sums of each step, unless they would single out a few rows.
        sizes: the numbers of used and of held-out rows, which the site reports when it joins.
    """

    read = staticmethod(Path.read_bytes)

    def __init__(self, setup: SiteSetup, run: SiteRun, name: FitName) -> None:
        if run.dataset.table is None or not isinstance(run.manifest, FitManifest):
            raise SiteProblemError("unfit_data", f"the {name} model needs the schema of a table, and the run has none")
        self._run = run
        self._manifest = run.manifest
        self._minimum_of_scores = setup.minimum_of_scores(run)
        self._fit = fit_named(name)
        self._solver = shared_minimum_fit_of(run.started.config) or self._fit
        self._shares_min_count = setup.shares_min_count_in(run.started.config)
        self._formula = formula_of(run.dataset.table, run.dataset.scaling)
        self._family = family_of(self._formula)
        # This refuses a formula beyond the limits before the site reads its table.
        self._fit.start(self._formula)
        read = read_rows(setup, run, self._formula)
        self.admission = admission_of(read, self._fit, setup, run)
        self._unrecorded: tuple[ReleasedSubsets, AskedRows] | None = None
        if run.site_folder and read.origin and self._fit.is_for_estimates:
            columns = frozenset(folded(variable.name) for variable in self._formula.variables)
            used = AskedRows(name, columns, self._fit.are_usable(read.rows)[read.origin.positions])
            self._unrecorded = ReleasedSubsets(run.site_folder, setup, read.origin.source), used
        self.rows = self.admission.rows
        self.contributor = GuardedContributor(self.admission, run, setup.min_count, has_grids=self._fit.has_curves)
        self.sizes = len(self.rows.used), len(self.rows.held_out)
        if merged := [self._formula.variables[index].name for index in sorted(self.rows.merged)]:
            log.info("%s: --min-count merges or leaves out rare values of %s", run.started.run, listed(merged, 20))
        if shortage := self.rows.shortage:
            # The rows are too few to send sums. Normally, the site stays in the run with empty updates. With secure
            # aggregation (helpers), the total would then hide each other site among fewer sites than it was promised.
            if contents_of(run.started).helpers:
                raise SiteProblemError(shortage.code, shortage.message, hint=_REMEDY)
            log.warning("%s: %s sends no sums: %s; %s", run.started.run, run.site, shortage.message, _REMEDY)

    def model_in(self, content: bytes) -> TableModel:
        """Return a model of the run. Raise SiteProblemError if it has another name or formula."""
        return checked_model(content, self._fit.name, self._formula)

    def is_included_in(self, model: TableModel) -> bool:
        """Return whether the site's sums went into a model."""
        return self.contributor.sends_sums and self._run.site not in model.absent

    def train(self, content: bytes, task: LocalTask) -> Trained:
        """Return the site's gradient and Hessian at a model, together with the counts and moments of its columns."""
        model = self.model_in(content)
        if self.admission.is_refused:
            raise SiteProblemError("inexact", PROBLEMS["inexact"])
        if self._shares_min_count:
            check_total(self._run, task.spec, model.attempt)
        try:
            float_sums = self._solver.sums(self.contributor, content)
            sums = as_integers(float_sums, self._run.started.config.users)
        except SumsTooLargeError as error:
            raise SiteProblemError("too_large", error.message, hint=error.hint) from None
        sends_only_counts = self._run.started.config.share_min_count and not model.is_counted
        if self._unrecorded and len(self.rows.used) and not sends_only_counts:
            record, used = self._unrecorded
            record.remember(self._run.started.run, [used])
            self._unrecorded = None
        # The gateway demands at least one example.
        return Trained(NO_DELTA, examples=max(1, len(self.rows.used)), sums=sums)

    def evaluate(self, content: bytes, task: LocalTask) -> UserSums | Problem:
        """Score a model on the held-out rows, or return the code of the reason why there is no score.

        If these rows went into the model, their influence is first removed from it.
        """
        model = self.model_in(content)
        if self.contributor.has_refused and self._fit.is_for_estimates and not model.has_converged:
            # The site has refused a step that would single out rows. The fit may fail for this reason, and the
            # coordinator then has to know which site it was.
            return "refused_step"
        rows = self.admission.for_scores.held_out
        if not self._allow_score(rows):
            return "few_persons" if rows.persons.recur else "too_few"
        if not model.has_converged and len(rows) > 2 * _ROWS_FOR_PROGRESS:
            sample = rows[:: len(rows) // _ROWS_FOR_PROGRESS]
            has_few_persons = rows.persons.recur and sample.person_count < 2 * self._minimum_of_scores
            rows = rows if has_few_persons else sample
        has_seen_held_out = self._fit.is_for_estimates and self.is_included_in(model)
        # A model without a basis or an origin has taken no step yet, so there is no influence to remove.
        if has_seen_held_out and model.basis and model.origin:
            sent, _ = self.contributor.step(model.basis, model.origin.coefficients)
            model = without_held_out(model, self.rows.training, rows, sent)
        sums = self.sums_of(model, rows)
        if sums is None:
            return "too_few"
        return self._with_calibration(sums, model) if model.has_converged else UserSums(parts=(sums,))

    def sums_of(self, model: TableModel, rows: Rows) -> ScoreSums | None:
        """Return the results of a model on held-out rows, or None if these allow no score."""
        if not self._allow_score(rows):
            return None
        return self._family.score_sums(self._manifest, model, rows, self._minimum_of_scores)

    def _allow_score(self, rows: Rows) -> bool:
        return len(rows) >= 2 and len(self.admission.for_scores.training) > 0

    def _with_calibration(self, sums: ScoreSums, model: TableModel) -> UserSums:
        """Add groups of held-out rows with their predicted and observed outcomes."""
        scored = self.admission.for_scores.held_out
        groups = self._family.calibration(model, scored, self.rows.training, self._minimum_of_scores)
        if self._family.has_small_outcome(scored, self._minimum_of_scores):
            tables = sums.guarded or GuardedTables()
            tables = tables.model_copy(update={"left_out": (*tables.left_out, "calibration")})
            sums = sums.model_copy(update={"guarded": tables})
        return UserSums(parts=(sums,), calibration=tuple(groups))


class FitParticipant(Participant):
    """A site in a fit. It fits a model on its own rows alone only once, to compare it with the converged one."""

    learner: FitLearner

    @property
    def joined(self) -> UserJoined:
        """The event with which the site accepts the run, or says which of its rows rule out the exact model."""
        admission = self.learner.admission
        if admission.is_refused:
            return UserJoined(run=self.run.started.run, user=self.run.site, problem="inexact", fit=admission.answer)
        joined = super().joined
        shortage = admission.rows.shortage
        doubts = (*joined.doubts, shortage.code) if shortage else joined.doubts
        return joined.model_copy(update={"doubts": doubts, "fit": admission.answer})

    @property
    def own_cells(self) -> OwnCells:
        """The site's small cells in this fit, and its cells that do not fit."""
        return OwnCells(self.learner.admission.small_cells, self.learner.admission.invalid_values)

    @one_thread()
    def evaluate(self, number: int, model: Ref, check: Callable[[], None]) -> SiteScores:
        """Measure the model of a round. For the converged one, add the description of the site's rows for the report.

        The coordinator got that description with the site's first sums. With secure aggregation, it saw only the total
        of all sites, so the site's own description must not leave.
        """
        measured = super().evaluate(number, model, check)
        fitted = self.learner.model_in(self.read(model))
        is_in_result = fitted.has_converged and self.learner.is_included_in(fitted)
        if not is_in_result or contents_of(self.run.started).helpers:
            return measured
        description = self.learner.contributor.description.for_report()
        if len(description.model_dump_json().encode()) > MAX_ROWS_DESCRIPTION_BYTES:
            log.info(
                "%s: the report gets no column for this site, because the schema is too large", self.run.started.run
            )
            return measured
        event = measured.message.event.model_copy(update={"description": description})
        return measured._replace(message=measured.message.model_copy(update={"event": event}))

    def _person_counts(self) -> PersonCounts | None:
        rows = self.learner.admission.for_scores
        if not rows.held_out.persons.recur:
            return None
        # The scores of a fit have no halves.
        scored = rows.held_out.person_count
        return PersonCounts(training=rows.training.person_count, held_out=scored, smaller_half=scored)

    def _alone(self, number: int, model: Ref, check: Callable[[], None]) -> Score | None:
        """Return the score of a fit on this site's training rows only."""
        together = self.learner.model_in(self.read(model))
        if not together.has_converged:
            return None
        try:
            rows = self.learner.admission.for_scores
            alone = fitted_alone(together, rows.training)
            sums = self.learner.sums_of(alone, rows.held_out)
        except FitFailedError as error:
            log.info("%s: %s has no local-only baseline: %s", self.run.started.run, self.run.site, error.message)
            return None
        return self._score(UserSums(parts=(sums,))) if sums else None
