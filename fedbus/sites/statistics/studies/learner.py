"""Answer the rounds of a plan: ``StudyLearner`` computes the sums, and ``StudyParticipant`` the join."""

from __future__ import annotations

import logging
import secrets
from pathlib import Path

from fedbus.agents.core.learning.task import NO_DELTA
from fedbus.agents.core.schemas.events import UserJoined
from fedbus.agents.core.schemas.real_users import PROBLEMS, Problem
from fedbus.bus.process.files import write_atomically
from fedbus.sites.learner import LocalTask, SiteLearner, SiteProblemError, SiteRun, SiteSetup, Trained
from fedbus.sites.participant import OwnCells, Participant
from fedbus.sites.statistics.fits.guards import StepRecord, check_total, step_objection
from fedbus.sites.statistics.studies.admission import StudyAdmission
from fedbus.sites.statistics.studies.numbering import numbered
from fedbus.sites.statistics.studies.reading import read_frame
from fedbus.sites.statistics.studies.remarks import answer_of, own_cells_of
from fedbus.sites.statistics.studies.screen import checked_study, requested_study
from fedbus.statistics.fits.interface import as_integers
from fedbus.statistics.fits.likelihoods.row_support import Support
from fedbus.statistics.studies.contributor import StudyContributor
from fedbus.statistics.studies.fit import StudyFit
from fedbus.statistics.studies.limits import MAX_STUDY_ROUNDS
from fedbus.statistics.studies.refusals import AnalysisRefusedError

log = logging.getLogger(__name__)


class StudyLearner(SiteLearner[bytes]):
    """A learner that sends the sums of the analyses that it has admitted, and no scores."""

    read = staticmethod(Path.read_bytes)

    def __init__(self, setup: SiteSetup, run: SiteRun) -> None:
        self._setup = setup
        self._run = run
        self._base = requested_study(run)
        self._steps = StepRecord(run, MAX_STUDY_ROUNDS)
        self.admission = StudyAdmission(self._base, read_frame(setup, run, self._base.plan), setup, run)
        self._contributor = self._new_contributor()
        # Beside an analysis's rows, the number of all rows would show how few a criterion removes.
        self.sizes = None, None

    def train(self, content: bytes, task: LocalTask) -> Trained:
        """Return the sums that a model asks for. Raise SiteProblemError if it departs from the approved plan."""
        if self.admission.waits:
            raise SiteProblemError("inexact", PROBLEMS["inexact"])
        model = checked_study(content)
        if model.plan_json != self._base.plan_json:
            raise SiteProblemError("unapproved", "a round has another analysis plan", hint="ask the coordinator why")
        config = self._run.started.config
        if self._setup.shares_min_count_in(config):
            check_total(self._run, task.spec)
        self._steps.count(content)
        if model.progress.rounds and (refused := self.admission.release(model.open_lengths)):
            run = self._run.started.run
            log.warning("%s: refuses %s: another study has just had nearly the same rows", run, numbered(refused))
            self._contributor = self._new_contributor()
        sums = StudyFit(config).sums(self._contributor, content)
        # The gateway demands at least one example.
        return Trained(NO_DELTA, examples=1, sums=as_integers(sums, config.users))

    def _new_contributor(self) -> StudyContributor:
        admission = self.admission
        return StudyContributor(self._base, admission.read.frame, admission.parts, self._guard, _secret_of(self._run))

    def _guard(self, support: Support) -> None:
        if objection := step_objection(support, self._setup.min_count, guards_weights=self.admission.applies_rules):
            log.info("%s: %s refuses a step: %s", self._run.started.run, self._run.site, objection)
            raise AnalysisRefusedError("step")

    def evaluate(self, content: bytes, task: LocalTask) -> Problem:
        """Refuse, because a plan has no model to score."""
        return "kept"


def _secret_of(run: SiteRun) -> bytes:
    """Return a secret that lasts as long as the run. A rehearsal has none, so that it can be repeated."""
    if run.site_folder is None:
        return b""
    path = run.folder / "stamp-key"
    if not path.exists():
        write_atomically(path, secrets.token_bytes())
    return path.read_bytes()


class StudyParticipant(Participant):
    """A site in a plan. It can refuse single analyses, and still answer the others."""

    learner: StudyLearner

    @property
    def joined(self) -> UserJoined:
        """The event with which the site names the analyses that it refuses, or for which it waits."""
        joined = UserJoined(run=self.run.started.run, user=self.run.site, fit=answer_of(self.learner.admission))
        if self.learner.admission.waits:
            return joined.model_copy(update={"problem": "inexact"})
        return joined

    @property
    def own_cells(self) -> OwnCells:
        """The site's small cells and close sets by analysis, and its cells that do not fit."""
        return own_cells_of(self.learner.admission)
