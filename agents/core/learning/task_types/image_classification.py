"""Decode images and make their training batches, for clients that train an image classifier.

A run trains in one of two ways. If it trains on all images, its spec has a ``batch_size``, and a step is a plain batch.
If it only corrects misclassified images, ``batch_size`` is None, and a step is one image with its augmented copies.
``spec.augmentations`` is the number of these copies, and ``spec.augmentation`` has the ranges of their random changes.

The setting ``corrections`` can *thin* copies: the frozen layers of a vision transformer then skip some patches.
"""

from __future__ import annotations

import hashlib
import zlib
from collections.abc import Iterator, Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.augment import augment
from fedbus.agents.core.learning.interfaces import Batch, Copies
from fedbus.agents.core.learning.task_type import NO_INPUTS, DecodedDataset, TaskOfUser, TaskType
from fedbus.agents.core.schemas.corrections import SHORTCUTS
from fedbus.agents.core.schemas.events import FROM_IMAGES
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.artifacts.model_specs import ImageSpec, ModelFacts
from fedbus.artifacts.pixels import pixel_table, to_pixel_values
from fedbus.data.errors import UserDatasetError
from fedbus.data.user_dataset import decode_examples

_IN_RECIPE = {1: "", 2: " thinned", 4: " thinned to a quarter"}
"""What each thinning adds to the key of cached copies."""


class ImageClassification(TaskType):
    """Examples are uint8 [n, height, width, channels], inputs float32 [n, channels, height, width], outputs logits."""

    def __init__(self, model: ModelFacts) -> None:
        if not isinstance(model, ImageSpec):
            raise UserDatasetError(f"the model {model.architecture} does not take images")
        super().__init__(len(model.classes))
        self._table = pixel_table(model.mean, model.std)
        """The normalised value of each pixel value, float32 [channels, 256]."""

    def decode(self, dataset: bytes | memoryview) -> DecodedDataset:
        """Decode images, and labels if there are any."""
        images, labels = decode_examples(dataset)
        if images.shape[3] != len(self._table):
            raise UserDatasetError(f"the images have {images.shape[3]} channels, the model takes {len(self._table)}")
        return DecodedDataset(images, labels)

    def inputs(self, examples: NDArray[np.uint8]) -> NDArray[np.float32]:
        """Return normalised pixels."""
        return to_pixel_values(examples, self._table)

    def batches(
        self, examples: NDArray[np.uint8], chosen: Sequence[int], task: TaskOfUser, spec: TaskSpec
    ) -> Iterator[Batch]:
        """Yield each chosen image with its augmented copies, or plain batches if the spec has a batch size.

        The special seed ``FROM_IMAGES`` gives an image the same copies in every task, so that the engine can cache
        their features. With that seed, the labelled images that were not chosen follow, one in each batch, so that the
        model forgets less of what it knows.
        """
        if spec.batch_size is not None:
            yield from super().batches(examples, chosen, task, spec)
            return
        if task.seed == FROM_IMAGES and spec.augmentations:
            # Thinned copies are less like their image, so the image is repeated until it has half of the step's weight.
            times = spec.augmentations if SHORTCUTS[spec.corrections].thinning > 1 else 1
            for index in chosen:
                copies = self._copies_of(np.ascontiguousarray(examples[index]), spec)
                targets = np.full(times + spec.augmentations, task.labels[index], np.int64)
                yield Batch(own=np.full(times, index), made=copies, targets=targets, repeated=times - 1)
            for index, label in enumerate(task.labels):
                if label is not None and index not in chosen:
                    yield Batch(own=np.array([index]), made=NO_INPUTS, targets=np.array([label]), repeated=1)
            return
        batches = augment(
            examples, np.array(chosen, np.int64), copies=spec.augmentations, seed=task.seed, spec=spec.augmentation
        )
        for index, images in zip(chosen, batches, strict=True):
            targets = np.full(len(images), task.labels[index], np.int64)
            # The first of ``images`` is the original, which the batch names by its index.
            yield Batch(own=np.array([index]), made=self.inputs(images[1:]), targets=targets)

    def _copies_of(self, image: NDArray[np.uint8], spec: TaskSpec) -> Copies:
        """Return the cache key of an image's copies, and a function that makes them if the cache lacks the key."""

        def make() -> NDArray[np.float32]:
            # The copies depend only on the pixels: these give the seed, and the image is always number 0 of its set.
            seed = zlib.crc32(image.data)
            indices = np.zeros(1, np.int64)
            (batch,) = augment(image[None], indices, copies=spec.augmentations, seed=seed, spec=spec.augmentation)
            return self.inputs(batch[1:])

        recipe = f"{spec.augmentations} {spec.augmentation.model_dump_json()} {image.shape}"
        thinning = SHORTCUTS[spec.corrections].thinning
        recipe += _IN_RECIPE[thinning]
        return Copies(hashlib.sha256(recipe.encode() + image.tobytes()).digest(), make, thinning)


TASK_TYPE = ImageClassification
