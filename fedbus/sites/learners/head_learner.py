"""Do a site's work in a run with class sums, in which the coordinator solves a linear head without any training.

The sums of photos are those of the means of their groups (``photos/grouping.py``). For comparison, the site also solves
the head that the exact sums of its own examples would give alone.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.class_sums import ClassSums
from fedbus.agents.core.learning.features import UserFeatures
from fedbus.agents.core.learning.task import NO_DELTA
from fedbus.agents.core.schemas.real_users import MAX_WEIGHT, UserSums
from fedbus.agents.core.schemas.results import Score
from fedbus.artifacts.manifest import TOKENIZER, ArtifactManifest
from fedbus.bus.schemas.values import Ref
from fedbus.class_sums.groups import sums_of_groups
from fedbus.class_sums.settings import head_shape
from fedbus.sites.examples.doubts import Reading
from fedbus.sites.learner import LocalTask, SiteProblemError, SiteRun, SiteSetup, Trained, Vector
from fedbus.sites.learners.graph_learner import GraphLearner
from fedbus.sites.participant import Participant
from fedbus.starting.head_start import first_memory

_EXAMPLES_AT_ONCE = 32
"""Number of examples between two checks whether the site stops."""
log = logging.getLogger(__name__)


class HeadLearner(GraphLearner):
    """A learner that computes its class sums once, and sends them for each task. So a second task reveals no more."""

    def __init__(self, setup: SiteSetup, run: SiteRun) -> None:
        if not isinstance(run.manifest, ArtifactManifest):
            raise SiteProblemError("failed", "class sums need an encoder, and the run has none")
        self._run = run
        self._min_count = setup.min_count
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
        nothing = ClassSums.read(np.zeros(self._shape.sums(with_gram=True)), self._shape)
        self._exact_sums = nothing
        batches = []
        for start in range(0, count, _EXAMPLES_AT_ONCE):
            check()
            batch = slice(start, start + _EXAMPLES_AT_ONCE)
            features = UserFeatures(self._type, self._engine, self._training_examples[batch]).at(slice(None))
            self._exact_sums += ClassSums.of(features, self._labels[batch], self._shape.classes, with_gram=True)
            if self._run.groups_photos:
                batches.append(features)
        self._sent_sums = self._exact_sums
        if batches:
            self._sent_sums = self._sums_of_groups(np.concatenate(batches)) or nothing

    def _sums_of_groups(self, features: NDArray[np.float32]) -> ClassSums | None:
        """Return the sums of the site's groups of photos, or None if it has no group to send."""
        # Imported here, because only sites with photos install Pillow.
        from fedbus.labels.photos import image_of, photo_id
        from fedbus.sites.photos.kept_groups import kept_groups

        run = self._run
        photos = self._training_examples
        weights = np.equal.outer(self._labels, np.arange(self._shape.classes)).astype(np.float32)
        ids = [*map(photo_id, photos)]
        groups = kept_groups(
            run, ids, features, weights, self._min_count, lambda index: image_of(photos[index]), self._training_persons
        )
        if groups:
            return sums_of_groups(groups, weights)
        log.warning("this site has no group of photos to send, so its update is empty; add photos that differ")
        if reading := Reading.of(run):
            reading.model_copy(update={"trains": False}).write(run)
        return None

    def train(self, parameters: Vector, task: LocalTask) -> Trained:
        """Return the class sums and the Gram matrix. Raise SiteProblemError if the task asks for something else."""
        # Both sides of the comparison are numbers of values in an update.
        if task.spec.sums != self._shape.sums(with_gram=True):
            hint = "ask the coordinator whether your versions differ"
            raise SiteProblemError("failed", "the task does not ask for the sums of the run's head", hint=hint)
        return Trained(NO_DELTA, len(self._labels), sums=self._sent_sums.integers())

    def head_alone(self) -> Vector:
        """Return the model that the site could have alone, for which it needs no groups."""
        files = dict(self._files)
        if tokenizer := self._manifest.files.get(TOKENIZER):
            files[TOKENIZER] = self._run.file_of(tokenizer.ref)
        # Begin as the coordinator does, for texts with the features of the class names, which need the tokenizer.
        # Then add this site's sums as if they were the total of round 1, and solve for the head.
        memory = first_memory(self._manifest, files, self._shape).with_total(self._exact_sums, number=1)
        return memory.model(self._manifest.trainable_count)


class HeadParticipant(Participant):
    """A site in a run with class sums. Its local-only model is a head that it solves from its own sums."""

    learner: HeadLearner

    def _alone(self, number: int, model: Ref, check: Callable[[], None]) -> Score | None:
        """Score the head of this site alone. Return None if the evaluation reports a problem instead of sums."""
        sums = self.learner.evaluate(self.learner.head_alone(), self._own_task(number, model, check))
        return self._score(sums) if isinstance(sums, UserSums) else None
