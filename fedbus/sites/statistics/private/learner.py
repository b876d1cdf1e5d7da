"""Do a site's work in a differentially private fit (``--row-epsilon``) of a linear or additive model."""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import numpy as np

from fedbus.agents.core.learning.integer_sums import UNIT
from fedbus.agents.core.learning.task import NO_DELTA, TaskResult
from fedbus.agents.core.learning.threads import one_thread
from fedbus.agents.core.privacy.client_rules import statements_in
from fedbus.agents.core.privacy.row_budget import deviation_for
from fedbus.agents.core.schemas.events import SiteEvaluation, TaskAssigned, UserEvaluated, UserJoined
from fedbus.agents.core.schemas.fits import NOISY_ANSWER
from fedbus.agents.core.schemas.real_users import Problem, UserSums
from fedbus.agents.core.schemas.results import Score, blank_metrics
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.artifacts.fit_manifest import FitManifest
from fedbus.bus.schemas.values import Ref
from fedbus.data.tables.questions import WORDINGS
from fedbus.sites.learner import LocalTask, SiteLearner, SiteProblemError, SiteRun, SiteSetup, Trained
from fedbus.sites.participant import Participant, SiteScores
from fedbus.sites.records.budget import RowBudget
from fedbus.sites.statistics.fits.learner import checked_model
from fedbus.sites.statistics.fits.rare import with_grouped_numbers
from fedbus.sites.statistics.fits.reading import read_rows
from fedbus.sites.statistics.fits.rows import are_offered, exact_rows, guarded_rows
from fedbus.sites.statistics.fits.small_cells import small_cells
from fedbus.sites.statistics.private.reading import DividedRows, read_divided
from fedbus.sites.statistics.private.releases import Releases
from fedbus.sites.statistics.private.terms import admitted_fit
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import formula_of
from fedbus.statistics.fits.local import fitted_alone
from fedbus.statistics.fits.model import TableModel
from fedbus.statistics.fits.noisy.fit import state_of
from fedbus.statistics.fits.noisy.scores import bounded_scores, scores_in
from fedbus.statistics.fits.noisy_schedule import ROUNDS

log = logging.getLogger(__name__)


class NoisyLearner(SiteLearner[bytes]):
    """A learner that adds noise.

    A site with a budget relies on the noise alone. A site without one gets a budget just for this run, and also merges
    the values that fewer than ``--min-count`` rows have, as it does in runs without noise.
    """

    # Other learners report their numbers of training and held-out rows here. Exact numbers must not leave this site.
    sizes = None, None
    read = staticmethod(Path.read_bytes)

    def __init__(self, setup: SiteSetup, run: SiteRun) -> None:
        self._setup = setup
        fit = admitted_fit(setup, run)
        self._fit = fit
        assert run.dataset.table is not None
        self._formula = formula_of(run.dataset.table, run.dataset.scaling)
        # This refuses a formula that is too large, before the site reads its table.
        fit.start(self._formula)
        budget = setup.budget or RowBudget(run.folder, fit.epsilon)
        self._releases = Releases(budget, run, fit.epsilon, fit.sharing)
        self.rows = self._all_usable_rows(run) if setup.budget else self._guarded_rows(run)
        self._releases.reserve()  # Set the run's whole cost aside. ``close`` frees what is left of it.

    def _all_usable_rows(self, run: SiteRun) -> DividedRows:
        """Return all rows that the fit can use, without merging rare values.

        The noise covers the influence of one row. With ``--min-count 10``, a tenth row with some value would also
        change what the nine others add, and so have more influence than that.
        """
        training, held_out, version = read_divided(self._setup, run, self._formula, self._releases)
        are_usable = self._fit.exact.are_usable
        return DividedRows(training[are_usable(training)], held_out[are_usable(held_out)], version)

    def _guarded_rows(self, run: SiteRun) -> DividedRows:
        """Return the rows of a site without a budget, which any number of studies could read through the noise.

        Raises:
            SiteProblemError: a linear model has small cells, or too few rows are left for an additive one.
        """
        read = read_rows(self._setup, run, self._formula)
        for column, asked in read.questions:
            hint = WORDINGS[asked.question].answer(column, in_plan=False)
            raise SiteProblemError("unreadable_column", asked.in_words(column), hint=hint, column=column)
        fit = self._fit.exact
        min_count = self._setup.min_count
        if fit.is_for_estimates:
            is_training = np.arange(len(read.rows)) < read.training
            if cells := small_cells(read, are_offered(read, fit) & is_training, min_count):
                counts = "; ".join(cell.counts for cell in cells)
                raise SiteProblemError("small_cells", f"small cells: {counts}", hint="join with --epsilon")
            rows = exact_rows(read, fit)
            return DividedRows(rows.training, rows.held_out)
        rows = guarded_rows(read, fit, min_count)
        if rows.shortage:
            raise SiteProblemError(rows.shortage.code, rows.shortage.message, hint="join with --epsilon")
        # A fit with noise has no projection that would keep a curve from setting rare numbers apart.
        return DividedRows(rows.described, with_grouped_numbers(rows.held_out, rows.training, min_count))

    def model_in(self, content: bytes) -> TableModel:
        """Parse the model. Raise SiteProblemError if it has other variables."""
        return checked_model(content, self._fit.exact.name, self._formula)

    def train(self, content: bytes, task: LocalTask) -> Trained:
        """Pay for the site's sums, and return them with noise."""
        # The model counts its finished stages, which is also the index of the next one.
        stage = state_of(self.model_in(content)).stage
        if stage == ROUNDS:
            raise SiteProblemError("many_steps", "the coordinator asks for a step after the last one")
        sums = self._fit.sums(self.rows.training, content)
        share = self._fit.stages[stage].share
        release = self._releases.of_training(self._question(task.spec), share, self.rows.version, sums)
        # The constant 1 stands in for the number of rows, which must stay secret.
        return Trained(NO_DELTA, examples=1, sums=release)

    def _question(self, spec: TaskSpec) -> str:
        """Return a text that identifies a task, so that a repeated one gets the same release.

        Raises:
            SiteProblemError: the helpers allow a sum of fewer sites than share the noise, or one with updates of
                several rounds. Such a sum could have too little noise.
        """
        if self._fit.sharing == 1:
            # The release has the whole noise, so it may be repeated for any task with the same model.
            return spec.base_model.sha256
        # Each helper has signed the fewest sites in a sum, and by how many rounds an update in it may be late.
        helpers = statements_in(spec)
        fewest_sites = min((helper.min_users for helper in helpers), default=0)
        mixes_rounds = any(helper.max_staleness for helper in helpers)
        if fewest_sites < self._fit.sharing or mixes_rounds:
            message = f"the helpers do not promise that each sum has {self._fit.sharing} sites"
            raise SiteProblemError("own_noise", message, hint="ask the coordinator why")
        # With shared noise, the whole task identifies the question. If one release went into two different sums, the
        # coordinator could subtract them, and see sums with only a part of the noise.
        return spec.model_dump_json()

    def evaluate(self, content: bytes, task: LocalTask) -> UserSums | Problem:
        """Pay for the scores of the last model, and return them with noise.

        Without scores, return the reason: "last_only" for an earlier model, "kept" if the site does not release them,
        or "too_noisy" if they would be mostly noise.
        """
        state = state_of(self.model_in(content))
        if state.stage < ROUNDS or state.predictor is None:
            return "last_only"
        if self._setup.keeps_scores:
            return "kept"
        sums = bounded_scores(state.predictor, self.rows.held_out)
        release = self._releases.of_held_out(f"scores of {task.spec.base_model.sha256}", self.rows.version, sums)
        if release is None:
            # The budget pays for one scoring, on rows that no training step has used. Either the run was scored before,
            # or its training has divided the rows differently.
            return "kept"
        scores = scores_in(release / UNIT, deviation_for(self._releases.cost), state.predictor, self._formula)
        return UserSums(parts=(scores,)) if scores else "too_noisy"

    def close(self) -> None:
        """Free the part of the budget that the run has not spent."""
        self._releases.close()


class NoisyParticipant(Participant):
    """A site in a fit with noise. Its messages omit exact counts, data warnings and durations, which have no noise."""

    learner: NoisyLearner

    @property
    def joined(self) -> UserJoined:
        """The event with which the site accepts the run. Its answer tells only the version of its reader."""
        return UserJoined(run=self.run.started.run, user=self.run.site, fit=NOISY_ANSWER)

    def train(self, task: TaskAssigned, spec: TaskSpec, check: Callable[[], None]) -> TaskResult:
        """Return the noisy sums for a task, with constant metrics in place of the measured ones."""
        # The gateway demands at least one example, but a fit ignores that number. ``own_examples`` states that the rows
        # are not the server's, so that no predictions are expected.
        metrics = blank_metrics("native").model_copy(update={"own_examples": True, "trained_images": 1})
        return replace(super().train(task, spec, check), metrics=metrics)

    @one_thread()
    def evaluate(self, number: int, model: Ref, check: Callable[[], None]) -> SiteScores:
        """Return the message on the model of round ``number``, and the score for the site's own log, if it has one."""
        event = UserEvaluated(run=self.run.started.run, round=number, user=self.run.site, model=model.sha256)
        sums = self._held_out_sums(number, model, check)
        if not isinstance(sums, UserSums):
            return SiteScores(SiteEvaluation(event=event.model_copy(update={"problem": sums})))
        score = self._score(sums)
        # The learner returns a single part, whose number of examples has noise too.
        event = event.model_copy(update={"examples": sums.parts[0].examples, "score": score})
        log.info("%s: the next scores have noise, as the coordinator gets them", self.run.started.run)
        return SiteScores(SiteEvaluation(event=event, sums=sums), score)

    @one_thread()
    def own_scores(self, model: Ref) -> dict[str, Score]:
        """Return the exact scores of the joint model and of one fitted to this site alone, for the site's own log.

        This is called only after the run, because its duration and its errors could reveal something about single rows.
        """
        scores = {}
        try:
            together = self.learner.model_in(self.read(model))
            scores["together"] = self._exact_score(together)
            scores["alone"] = self._exact_score(fitted_alone(together, self.learner.rows.training))
        except Exception as error:
            log.info("%s: this site cannot compare the model with one of its own: %s", self.run.started.run, error)
        return scores

    def _exact_score(self, model: TableModel) -> Score:
        assert isinstance(self.run.manifest, FitManifest)
        sums = family_of(model.formula).score_sums(self.run.manifest, model, self.learner.rows.held_out, minimum=1)
        assert sums is not None, "the families that allow noise can score any rows"
        return self._score(UserSums(parts=(sums,)))
