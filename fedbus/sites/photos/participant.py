"""Decide what leaves a site in a run whose teacher labels its photos."""

from __future__ import annotations

import hashlib
import logging
from collections.abc import Callable

import numpy as np

from fedbus.agents.core.learning.task import NO_DELTA, TaskResult
from fedbus.agents.core.schemas.events import TaskAssigned, UserEvaluated, UserJoined
from fedbus.agents.core.schemas.results import blank_metrics
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.bus.process.files import replacing
from fedbus.bus.schemas.values import Ref
from fedbus.sites.learner import LocalTask, Trained
from fedbus.sites.participant import Participant, SiteScores, task_identity
from fedbus.sites.photos.learner import PhotoLearner

_LAST_UPDATE = "last-update.npz"
"""The file in the run's folder with the latest sums, and the digests of all answered tasks."""
log = logging.getLogger(__name__)


class PhotoParticipant(Participant):
    """It sends sums of groups of photos, and four counts for each model."""

    learner: PhotoLearner

    @property
    def joined(self) -> UserJoined:
        """The event that says whether the site has enough photos, and nothing else."""
        problem = None if self.learner.has_enough_photos else "few_photos"
        return UserJoined(run=self.run.started.run, user=self.run.site, problem=problem)

    def train(self, task: TaskAssigned, spec: TaskSpec, check: Callable[[], None]) -> TaskResult:
        """Return the sums. The metrics have no times, because these grow with the number of the operator's labels."""
        trained = self._sums_for(task, LocalTask(spec, task.seed, check))
        counts = {"examples": trained.examples, "trained_images": trained.examples, "own_examples": True}
        return TaskResult(NO_DELTA, blank_metrics("native").model_copy(update=counts), sums=trained.sums)

    def _sums_for(self, task: TaskAssigned, local: LocalTask) -> Trained:
        """Compute the sums for a new task, and return the latest ones for a repeated task.

        An approval counts a repeated task once. With new sums each time, a coordinator could watch each label arrive.
        """
        digest = hashlib.sha256(task_identity(task).encode()).hexdigest()
        path = self.run.folder / _LAST_UPDATE
        answered: list[str] = []
        if path.exists():
            with np.load(path) as saved:
                answered = saved["tasks"].tolist()
                if digest in answered:
                    log.info("%s: round %d asks again, and gets the same sums as before", task.run, task.round)
                    return Trained(NO_DELTA, int(saved["examples"]), sums=saved["sums"])
        trained = self.learner.train(NO_DELTA, local)
        assert trained.sums is not None
        with replacing(path) as file:
            np.savez(file, tasks=[*answered, digest], examples=trained.examples, sums=trained.sums)
        return trained

    def evaluate(self, number: int, model: Ref, check: Callable[[], None]) -> SiteScores:
        """Count the hits of a model beside those of the teacher and of the site's own model."""
        event = UserEvaluated(run=self.run.started.run, round=number, user=self.run.site, model=model.sha256)
        scores = self.learner.scores(self.read(model))
        return SiteScores(scores.message(event, self._setup))
