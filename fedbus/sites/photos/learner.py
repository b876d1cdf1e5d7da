"""Do a site's work in a run whose teacher labels the photos: combine them with the operator's labels, and add them up.

The photos go through the encoder once. Each round then reads the latest labels, which takes seconds.
"""

from __future__ import annotations

import io
import logging
from collections.abc import Callable
from functools import partial
from pathlib import Path

import numpy as np
from PIL import Image

from fedbus.agents.core.learning.class_sums import HeadShape
from fedbus.agents.core.learning.task import NO_DELTA
from fedbus.agents.core.learning.threads import one_thread
from fedbus.agents.core.schemas.real_users import MAX_WEIGHT, Problem
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.process.garbage import return_freed_memory
from fedbus.class_sums.settings import head_shape
from fedbus.class_sums.taught import TaughtSums
from fedbus.data.wording import number_of
from fedbus.sites.learner import LocalTask, SiteLearner, SiteProblemError, SiteRun, SiteSetup, Trained, Vector
from fedbus.sites.photos.collection import Collection, Collector
from fedbus.sites.photos.kept_groups import kept_groups
from fedbus.sites.photos.own_labels import Labelled, OwnLabels
from fedbus.sites.photos.review import SiteReview
from fedbus.sites.photos.scores import PhotoScorer, PhotoScores

log = logging.getLogger(__name__)


class PhotoLearner(SiteLearner[Vector]):
    """Creating it reads no photo. Call ``refresh`` for that, first and whenever the files may have changed."""

    sizes = (None, None)
    """The run needs no numbers of photos."""

    def __init__(self, setup: SiteSetup, run: SiteRun) -> None:
        self._setup = setup
        self._run = run
        self._name = run.started.run
        self._collector = Collector(setup, run)
        self._shape = _checked_shape(run)
        self._review = SiteReview(run.site_folder or run.folder, self._name, partial(log.warning, "%s: %s", self._name))
        self._labelled: Labelled[Collection] | None = None
        self._scorer: PhotoScorer | None = None
        """The scorer for ``_labelled``, once a round has needed its groups."""
        self._in_last_sums: Labelled[Collection] | None = None

    def read(self, file: Path) -> Vector:
        """Return the weights [classes, features] of a model. Its biases are zeros."""
        if file.stat().st_size != self._run.manifest.trainable_count * np.dtype("<f4").itemsize:
            raise SiteProblemError("failed", "a model of the run does not have the size of its head")
        return np.fromfile(file, "<f4", self._shape.classes * self._shape.features).reshape(self._shape)

    def refresh(self, check: Callable[[], None] = lambda: None) -> None:
        """Pass new photos through the encoder, and list them for the review."""
        collection = self._collector.collect(check)
        if self._labelled is None or collection is not self._labelled.collection:
            # The encoder has used a few hundred megabytes.
            return_freed_memory()
        self._read_labels(collection)

    @property
    def has_enough_photos(self) -> bool:
        """Whether the site has a group, or can form one.

        A group lasts for ever, and later labels make a better one. So none is formed before a round needs it.
        """
        if self._scorer is not None:
            return bool(self._scorer.groups)
        return len(self._collection.training) >= self._setup.min_count

    def explain_lack(self) -> None:
        """Log why the site sends nothing."""
        count = len(self._collection.training)
        needed = self._setup.min_count
        more = f"{needed - count:,} more" if count < needed else "more"
        log.warning(
            "%s: sends nothing, because it cannot form a group of %d photos (--min-count) from its %s. Add %s to %s, "
            "and it joins the next round. Until then, you can label the photos, and you get each model",
            self._name,
            needed,
            number_of(count, "training photos"),
            more,
            self._setup.data,
        )

    def labels(self) -> OwnLabels:
        """Return the labels that the operator has given in the review so far."""
        return self._read_labels(self._collection).labels

    @property
    def has_unsent_labels(self) -> bool:
        """Whether the labels that were last read may differ from those in the last sums."""
        return self._labelled is not self._in_last_sums

    def form_groups(self) -> None:
        """Put the photos that wait into groups, as far as they fill any."""
        self._latest()

    @one_thread()
    def train(self, model: Vector, task: LocalTask) -> Trained:
        """Return the sums with the latest labels. The site must have a group."""
        if task.spec.sums != TaughtSums.size(self._shape):
            hint = "ask the coordinator whether your versions differ"
            raise SiteProblemError("failed", "the task does not ask for the sums of the run's head", hint=hint)
        latest = self._latest()
        if not latest.groups:
            raise SiteProblemError("few_photos", "the site has no group of photos")
        taught = TaughtSums.of(latest.groups, latest.lesson)
        if taught.photos > MAX_WEIGHT:
            message = f"this site has {taught.photos:,} photos, and class sums take up to {MAX_WEIGHT:,}"
            raise SiteProblemError("too_large", message, hint="join with a sample of them")
        self._in_last_sums = self._labelled
        assert self._labelled is not None
        log.info("%s: round %d gets the site's sums, with %s", self._name, task.spec.round, self._labelled.in_words())
        # This number follows from the sums, so it tells nothing more.
        return Trained(NO_DELTA, max(1, taught.photos), sums=taught.integers())

    def evaluate(self, model: Vector, task: LocalTask) -> Problem:
        """Report that there are no sums of losses. ``scores`` takes their place."""
        return "no_evaluate"

    def scores(self, model: Vector) -> PhotoScores:
        """Score a shared model with the latest labels, beside the teacher and the site's own model."""
        return self._latest().scores(model)

    def close(self) -> None:
        """Release the photos."""
        self._collector.close()

    @property
    def _collection(self) -> Collection:
        if self._labelled is None:
            self.refresh()
        assert self._labelled is not None
        return self._labelled.collection

    def _latest(self) -> PhotoScorer:
        """Return the photos with the latest labels, and with their groups."""
        labelled = self._read_labels(self._collection)
        if self._scorer is None:
            photos = labelled.collection.training
            lesson = labelled.lesson
            weights = lesson.weights(lesson.guesses)

            def picture_of(photo: int) -> Image.Image:
                return Image.open(io.BytesIO(labelled.collection.thumbnail(photos.ids[photo])))

            size = self._setup.min_count
            groups = kept_groups(self._run, photos.ids, photos.features, weights, size, picture_of, photos.persons)
            self._scorer = PhotoScorer(labelled.collection, lesson, groups, labelled.labels.tests)
        return self._scorer

    def _read_labels(self, collection: Collection) -> Labelled[Collection]:
        """Take in the labels of the page and the CSV file."""
        labels = self._review.labels(collection)
        earlier = self._labelled
        if earlier and earlier.collection is collection and earlier.labels == labels:
            return earlier
        self._scorer = None
        self._labelled = Labelled(collection, labels)
        return self._labelled


def _checked_shape(run: SiteRun) -> HeadShape:
    """Return the shape of the run's head. Raise SiteProblemError unless it has the run's classes."""
    manifest = run.manifest
    if not isinstance(manifest, ArtifactManifest) or tuple(manifest.model.classes) != run.dataset.classes:
        raise SiteProblemError("failed", "the model's classes differ from the run's")
    return head_shape(run.started.config, manifest)
