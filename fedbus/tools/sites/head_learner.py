"""Do a site's work in a run with class sums, in which the coordinator solves a linear head without any training.

For comparison, the site also solves the head that its own sums would give alone.
"""

from __future__ import annotations

from collections.abc import Callable

import numpy as np

from fedbus.agents.core.learning.class_sums import ClassSums
from fedbus.agents.core.learning.features import UserFeatures
from fedbus.agents.core.learning.task import NO_DELTA
from fedbus.agents.core.schemas.real_users import MAX_WEIGHT, UserSums
from fedbus.agents.core.schemas.results import Score
from fedbus.artifacts.manifest import TOKENIZER, ArtifactManifest
from fedbus.bus.schemas.values import Ref
from fedbus.class_sums.settings import head_shape
from fedbus.tools.run_control.head_start import first_memory
from fedbus.tools.sites.graph_learner import GraphLearner
from fedbus.tools.sites.learner import LocalTask, SiteProblemError, SiteRun, SiteSetup, Trained, Vector
from fedbus.tools.sites.participant import Participant

_EXAMPLES_AT_ONCE = 32
"""Number of examples between two checks whether the site stops."""


class HeadLearner(GraphLearner):
    """A learner that computes its class sums once, and sends them for each task. So a second task reveals no more."""

    def __init__(self, setup: SiteSetup, run: SiteRun) -> None:
        if not isinstance(run.manifest, ArtifactManifest):
            raise SiteProblemError("failed", "class sums need an encoder, and the run has none")
        self._run = run
        self._manifest = run.manifest
        self._shape = head_shape(run.started.config, run.manifest)
        # This comes last, because it calls `_pass_frozen_layers`, which needs the shape.
        super().__init__(setup, run)

    def _pass_frozen_layers(self, check: Callable[[], None]) -> None:
        """Add up the features of the training examples. ``GraphLearner.__init__`` calls this after reading the data."""
        # If no class has --min-count examples, the sums would describe too few people, so they stay zero.
        count = len(self._labels) if self._has_full_class else 0
        if count > MAX_WEIGHT:
            message = f"this site has {count:,} training examples, and class sums take up to {MAX_WEIGHT:,}"
            raise SiteProblemError("too_large", message, hint="join with a sample of them")
        self._sums = ClassSums.read(np.zeros(self._shape.sums(with_gram=True)), self._shape)
        for start in range(0, count, _EXAMPLES_AT_ONCE):
            check()
            batch = slice(start, start + _EXAMPLES_AT_ONCE)
            features = UserFeatures(self._type, self._engine, self._training_examples[batch]).at(slice(None))
            self._sums += ClassSums.of(features, self._labels[batch], self._shape.classes, with_gram=True)

    def train(self, parameters: Vector, task: LocalTask) -> Trained:
        """Return the class sums and the Gram matrix. Raise SiteProblemError if the task asks for something else."""
        # Both sides of the comparison are numbers of values in an update.
        if task.spec.sums != self._shape.sums(with_gram=True):
            hint = "ask the coordinator whether your versions differ"
            raise SiteProblemError("failed", "the task does not ask for the sums of the run's head", hint=hint)
        return Trained(NO_DELTA, len(self._labels), sums=self._sums.integers())

    def head_alone(self) -> Vector:
        """Return the model that the run would have with no other site."""
        files = dict(self._files)
        if tokenizer := self._manifest.files.get(TOKENIZER):
            files[TOKENIZER] = self._run.file_of(tokenizer.ref)
        # Begin as the coordinator does, for texts with the features of the class names, which need the tokenizer.
        # Then add this site's sums as if they were the total of round 1, and solve for the head.
        memory = first_memory(self._manifest, files, self._shape).with_total(self._sums, number=1)
        return memory.model(self._manifest.trainable_count)


class HeadParticipant(Participant):
    """A site in a run with class sums."""

    learner: HeadLearner

    def _alone(self, number: int, model: Ref, check: Callable[[], None]) -> Score | None:
        """Score the head of this site alone. Return None if the evaluation reports a problem instead of sums."""
        sums = self.learner.evaluate(self.learner.head_alone(), self._own_task(number, model, check))
        return self._score(sums) if isinstance(sums, UserSums) else None
