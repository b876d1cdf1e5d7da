"""Read the photos that a run's page shows. The gateway serves them, and a report embeds them.

Clients report their predictions with each update, so the updates of round n + 1 show what the model of round n has
learned. Photos are grouped by their outcome: training has *corrected* the prediction, it is still *wrong*, or a right
one was *lost*.

The page also shows one ``Correction``: a training step on a misclassified photo and its augmented copies. A *shard* is
the stored object with all examples of one user.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import io
from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from fedbus.agents.core.learning.interfaces import Copies
from fedbus.agents.core.learning.task_types.image_classification import ImageClassification
from fedbus.agents.core.schemas.corrections import SHORTCUTS
from fedbus.agents.core.schemas.events import RunStarted, TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.run_dataset import on_server
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.core.views.contents import contents_of
from fedbus.agents.core.views.photos import Correction, Photo, PhotoGroup, Photos
from fedbus.agents.core.views.predictions import (
    Compared,
    Outcome,
    Predictions,
    compared,
    predicted_rounds,
    predictions_of,
    varied,
)
from fedbus.agents.runtime.run_control.run_models import RunModels, find_models
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.interface import EventBus, stored_events
from fedbus.bus.recording.documents import read_document
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import filter_of
from fedbus.data.user_dataset import decode_examples

MAX_PHOTOS = 12
"""Most photos of a group. A report embeds them, and should stay small."""
MAX_BATCH = 8
"""Most images of the training step that is shown. The default step has 7."""
MAX_SIDE = 224
"""Longest side of an image in pixels, which is the input size of ViT."""
# These limits bound the work for one request, whatever the size of the run.
MAX_EVENTS = 4_000
"""Most tasks, and most updates, that are read of a round."""
MAX_ROUNDS = 5
"""Most rounds that are searched for predictions."""
MAX_READ_BYTES = 256 << 20
"""Most bytes of examples that are read."""
GROUPS: tuple[Outcome, ...] = ("corrected", "wrong", "lost")


async def read_photos(bus: EventBus, started: RunStarted) -> Photos:
    """Return the photos for the best trained model, or for the nearest one whose predictions are known.

    A *protected* run masks its updates, and has no photos to show.
    """
    # The server has ``labels`` only if it stores the examples. Updates have ``user_figures`` unless they are masked.
    has = contents_of(started)
    if not has.images:
        return Photos(missing="the run has no images")
    if not has.labels:
        return Photos(missing="the users keep their photos")
    if not has.user_figures:
        return Photos(missing="a protected run reports no predictions")
    models = await find_models(bus, started)
    # These are the rounds whose models have predictions, the nearest to the best model first.
    rounds = predicted_rounds(models.models, models.scores.values())
    if not rounds:
        return Photos(missing="the predictions of a trained model are known only after two rounds")
    before = await _predictions(bus, started, models, number=0)
    for number in rounds[:MAX_ROUNDS]:
        after = await _predictions(bus, started, models, number)
        if examples := await asyncio.to_thread(compared, before, after):
            try:
                return await _with_images(bus, number, examples, before)
            except ObjectMissingError:
                return Photos(
                    missing="the users' examples were not recorded, or were deleted. "
                    "fedbus record and fedbus simulate keep them with --include all"
                )
    return Photos(missing="no image on the server has predictions of both the base model and a trained model")


async def _predictions(bus: EventBus, started: RunStarted, models: RunModels, number: int) -> Predictions:
    """Return each user's task and reported metrics in the round after ``number``. They have its model's predictions."""
    events: list[Payload] = []
    for kind in (TaskAssigned, UpdateSubmitted):
        end = len(events) + MAX_EVENTS
        subject = filter_of(kind, run=started.run, round=str(number + 1))
        async with contextlib.aclosing(stored_events(bus, subject)) as items:
            async for stored in items:
                events.append(stored.event.data)
                if len(events) == end:
                    break
    # Only predictions of exactly this model count, and none of users who simulate an attack.
    return predictions_of(events, models.models[number].sha256, set(started.attackers))


async def _with_images(bus: EventBus, number: int, examples: Sequence[Compared], before: Predictions) -> Photos:
    """Choose the photos to show, and read their pixels from the users' examples.

    Args:
        number: the round of the trained model.
        examples: the photos that both models have predicted. Each has the index ``at`` in the shard of its ``task``.
        before: the tasks and metrics of round 1, by user.
    """
    spec = await read_document(bus, examples[0].task.spec, TaskSpec)
    groups = {}
    for outcome in GROUPS:
        # ``varied`` orders the photos so that every label comes once before any comes again.
        groups[outcome] = varied(example for example in examples if example.outcome == outcome)
    shown = [example for group in groups.values() for example in group[:MAX_PHOTOS]]
    trained = _first_trained(shown, before, spec)

    photos: dict[Compared, Photo] = {}
    correction = None
    bytes_left = MAX_READ_BYTES
    # Read each shard once. The photos of a shard beyond the limit are counted, but not shown.
    for shard in dict.fromkeys(on_server(example.task.shard) for example in shown):
        if shard.size > bytes_left:
            continue
        bytes_left -= shard.size
        images, _ = await asyncio.to_thread(decode_examples, await bus.objects.get(shard))
        for example in shown:
            if example.task.shard != shard:
                continue
            photos[example] = await asyncio.to_thread(_photo, images, example)
            # ``trained`` is one of the very objects in ``shown``, or None.
            if example is trained:
                manifest = await read_document(bus, spec.artifacts, ArtifactManifest)
                batch = await asyncio.to_thread(_batch, images, example, spec, manifest.images)
                correction = Correction(
                    photo=photos[example],
                    copies=spec.augmentations,
                    is_thinned=SHORTCUTS[spec.corrections].thinning > 1,
                    images=batch,
                )

    filled = []
    for outcome, group in groups.items():
        available = tuple(photos[example] for example in group[:MAX_PHOTOS] if example in photos)
        filled.append(PhotoGroup(outcome=outcome, count=len(group), photos=available))
    return Photos(round=number, total=len(examples), groups=tuple(filled), correction=correction)


def _photo(images: NDArray[np.uint8], example: Compared) -> Photo:
    image = _encoded(images[example.at], "JPEG")
    return Photo(user=example.task.user, image=image, label=example.label, before=example.before, after=example.after)


def _first_trained(shown: Sequence[Compared], before: Predictions, spec: TaskSpec) -> Compared | None:
    """Return the first photo that the base model got wrong, and that its client has trained with all copies.

    Of the shown outcomes, only "lost" means that the base model was right.
    """
    for example in shown:
        if example.outcome != "lost" and _has_trained_copies(example, before, spec):
            return example
    return None


def _has_trained_copies(example: Compared, before: Predictions, spec: TaskSpec) -> bool:
    """Return whether the client trained on copies of all chosen images. A time limit can end its training earlier."""
    _, metrics = before[example.task.user]
    # The run trains either on all images, or only on the misclassified ones.
    chosen = metrics.examples if spec.select == "all" else metrics.mismatched_images
    # With a batch size, clients train on plain batches. Without one, each step is an image with its augmented copies.
    has_copies = spec.batch_size is None and spec.augmentations > 0
    return has_copies and metrics.trained_images >= chosen * (1 + spec.augmentations)


def _batch(images: NDArray[np.uint8], example: Compared, spec: TaskSpec, model: ImageSpec) -> tuple[str, ...]:
    """Return a photo and its augmented copies. The clients' own code makes them, so they equal the trained ones."""
    step = next(ImageClassification(model).batches(images, [example.at], example.task, spec))
    # ``made`` is either the copies as model inputs [n, channels, height, width], or a ``Copies`` that computes them.
    made = step.made
    inputs = made.make() if isinstance(made, Copies) else made
    channels_last = inputs[: MAX_BATCH - 1].transpose(0, 2, 3, 1)
    # Undo the normalisation of the model's inputs.
    copies = np.rint(255 * (channels_last * model.std + model.mean)).astype(np.uint8)
    return tuple(_encoded(image, "PNG") for image in (images[example.at], *copies))


def _encoded(pixels: NDArray[np.uint8], form: str) -> str:
    """Return a thumbnail of pixels [height, width, channels] in base64, without any alpha channel."""
    image = Image.fromarray(pixels[..., :3] if pixels.shape[2] >= 3 else pixels[..., 0])
    file = io.BytesIO()
    image.thumbnail((MAX_SIDE, MAX_SIDE))
    # The page enlarges small images, and with them the errors of the compression.
    image.save(file, form, quality=85 if max(image.size) > MAX_SIDE // 2 else 100)
    return base64.b64encode(file.getvalue()).decode()
