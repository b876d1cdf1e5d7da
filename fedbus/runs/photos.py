"""Read the photos that a run's page shows.

Photos are grouped by their outcome: training has *corrected* the prediction, it is still *wrong*, or a right one was
*lost*. Each group shows a random sample, which the run's seed decides.

A finished run with a labeller shows held-out photos, with the evaluator's predictions of the run's result. Other runs
show the users' photos. The updates of round n + 1 have their predictions by the model of round n. A photo whose label
is wrong on purpose is judged by its true class.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import io
from collections.abc import Mapping, Sequence

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from fedbus.agents.core.labels.simulated import parse_truth
from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.learning.interfaces import Copies
from fedbus.agents.core.learning.task_types.image_classification import ImageClassification
from fedbus.agents.core.schemas.corrections import SHORTCUTS
from fedbus.agents.core.schemas.events import ModelEvaluated, RunStarted, TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.run_dataset import RunDataset, on_server
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.core.views.contents import contents_of
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.interface import EventBus, get_large, newest_data, stored_events
from fedbus.bus.recording.documents import read_document
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import filter_of
from fedbus.data.user_dataset import decode_examples
from fedbus.runs.models import RunModels, find_models
from fedbus.runs.truth import read_truth
from fedbus.runs.views.agreement import reports_agreement
from fedbus.runs.views.photos import Correction, Photo, PhotoGroup, Photos
from fedbus.runs.views.predictions import (
    Compared,
    Outcome,
    Predictions,
    compared,
    predicted_rounds,
    predictions_of,
    sample_of,
    with_true_label,
)

MAX_PHOTOS = 12
"""Most photos of a group."""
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
"""Most bytes of the users' examples that are read."""
GROUPS: tuple[Outcome, ...] = ("corrected", "wrong", "lost")
Groups = Mapping[Outcome, Sequence[Compared]]


async def read_photos(bus: EventBus, started: RunStarted, *, with_held_out: bool = True) -> Photos:
    """Return the photos for the best trained model, or for the nearest one whose predictions are known.

    A protected run masks its updates, and so has no photos to show.
    """
    has = contents_of(started)
    if not has.images:
        return Photos(missing="the run has no images")
    if not has.labels:
        return Photos(missing="the users keep their photos")
    if not has.user_figures:
        return Photos(missing="secure aggregation hides the predictions")
    models = await find_models(bus, started)
    try:
        held_out = await _held_out_photos(bus, started, models) if with_held_out else None
        return held_out or await _users_photos(bus, started, models)
    except ObjectMissingError:
        return Photos(
            missing="the run's examples were not recorded, or were deleted. "
            "fedbus simulate keeps them with --include all, and so does fedbus record while the broker has them"
        )


async def _held_out_photos(bus: EventBus, started: RunStarted, models: RunModels) -> Photos | None:
    """Return the photos for the result of a finished run with a labeller, or None if it has no such predictions."""
    number = models.result_round
    if not number or not reports_agreement(started):
        return None
    # While the run goes on, its page asks every few seconds, which is too often to fetch all held-out photos.
    if not models.has_ended:
        return None
    evaluated = await newest_data(bus, ModelEvaluated, run=started.run, round=number)
    if evaluated is None or evaluated.details is None:
        return None
    details = await read_document(bus, evaluated.details, EvaluationDetails)
    if not details.updated.predicted:
        return None

    dataset = await read_document(bus, started.dataset, RunDataset)
    held_out = on_server(dataset.held_out)
    images, labels = decode_examples(await get_large(bus.objects, held_out))
    assert labels is not None
    rows = zip(labels.tolist(), details.base.predicted, details.updated.predicted, strict=True)
    examples = [Compared("", held_out, index, *classes) for index, classes in enumerate(rows)]
    groups = _grouped(examples, started)
    photos = await asyncio.to_thread(_photos_in, images, _shown(groups, started))
    return Photos(
        round=number,
        total=len(examples),
        is_held_out=True,
        groups=_filled(groups, photos),
        correction=await _correction(bus, started, await _predictions(bus, started, models, number=0), truth={}),
    )


async def _users_photos(bus: EventBus, started: RunStarted, models: RunModels) -> Photos:
    """Return the photos for the model nearest to the best one that the users have predicted with."""
    rounds = predicted_rounds(models.models, models.scores.values())
    if not rounds:
        return Photos(missing="the predictions of a trained model are known only after two rounds")
    before = await _predictions(bus, started, models, number=0)
    truth = await asyncio.to_thread(parse_truth, await read_truth(bus, started))
    for number in rounds[:MAX_ROUNDS]:
        after = await _predictions(bus, started, models, number)
        if labelled := await asyncio.to_thread(compared, before, after):
            examples = [with_true_label(example, truth) for example in labelled]
            groups = _grouped(examples, started)
            photos = await _photos_in_shards(bus, _shown(groups, started))
            return Photos(
                round=number,
                total=len(examples),
                wrong_labels=sum(example.wrong_label is not None for example in examples),
                groups=_filled(groups, photos),
                correction=await _correction(bus, started, before, truth),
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


def _grouped(examples: Sequence[Compared], started: RunStarted) -> Groups:
    if contents_of(started).untrained_base:
        # Such a model is right only by chance, so nothing was corrected or lost.
        return {
            "right": [example for example in examples if example.after == example.label],
            "wrong": [example for example in examples if example.after != example.label],
        }
    return {outcome: [example for example in examples if example.outcome == outcome] for outcome in GROUPS}


def _shown(groups: Groups, started: RunStarted) -> list[Compared]:
    return [example for group in groups.values() for example in sample_of(group, MAX_PHOTOS, started.config.seed)]


def _filled(groups: Groups, photos: Mapping[Compared, Photo]) -> tuple[PhotoGroup, ...]:
    """Return the groups with their photos, in the order of ``photos``."""
    filled = []
    for outcome, group in groups.items():
        members = set(group)
        sample = tuple(photo for example, photo in photos.items() if example in members)
        filled.append(PhotoGroup(outcome=outcome, count=len(group), photos=sample))
    return tuple(filled)


def _photos_in(images: NDArray[np.uint8], shown: Sequence[Compared]) -> dict[Compared, Photo]:
    return {example: _photo(images[example.at], example) for example in shown}


async def _photos_in_shards(bus: EventBus, shown: Sequence[Compared]) -> dict[Compared, Photo]:
    """Read each shard once, and return the photos in their order. Leave out those beyond ``MAX_READ_BYTES``."""
    photos = {}
    bytes_left = MAX_READ_BYTES
    for shard in dict.fromkeys(example.stored for example in shown):
        if shard.size > bytes_left:
            continue
        bytes_left -= shard.size
        images, _ = await asyncio.to_thread(decode_examples, await get_large(bus.objects, shard))
        for example in shown:
            if example.stored == shard:
                photos[example] = await asyncio.to_thread(_photo, images[example.at], example)
    return {example: photos[example] for example in shown if example in photos}


def _photo(pixels: NDArray[np.uint8], example: Compared) -> Photo:
    image = _encoded(pixels, "JPEG")
    return Photo(
        user=example.user,
        image=image,
        label=example.label,
        before=example.before,
        after=example.after,
        wrong_label=example.wrong_label,
    )


async def _correction(
    bus: EventBus, started: RunStarted, before: Predictions, truth: Mapping[str, Sequence[int]]
) -> Correction | None:
    """Return a random one of the steps that round 1 has trained with all copies, whether it has helped or not."""
    has = contents_of(started)
    if not before or not has.training_steps or has.untrained_base:
        return None
    any_task, _ = next(iter(before.values()))
    spec = await read_document(bus, any_task.spec, TaskSpec)
    examples = await asyncio.to_thread(compared, before, before)
    mismatched = (example for example in examples if example.before != example.label)
    trained = (example for example in mismatched if _has_trained_copies(example, before, spec))
    readable = [example for example in trained if example.stored.size <= MAX_READ_BYTES]
    if not readable:
        return None
    (example,) = sample_of(readable, 1, started.config.seed)
    task, _ = before[example.user]
    images, _ = await asyncio.to_thread(decode_examples, await get_large(bus.objects, example.stored))
    manifest = await read_document(bus, spec.artifacts, ArtifactManifest)
    return Correction(
        photo=await asyncio.to_thread(_photo, images[example.at], with_true_label(example, truth)),
        copies=spec.augmentations,
        is_thinned=SHORTCUTS[spec.corrections].thinning > 1,
        images=await asyncio.to_thread(_batch, images, example.at, task, spec, manifest.images),
    )


def _has_trained_copies(example: Compared, before: Predictions, spec: TaskSpec) -> bool:
    """Return whether the client trained on copies of all chosen images. A time limit can end its training earlier."""
    _, metrics = before[example.user]
    # The run trains either on all images, or only on the misclassified ones.
    chosen = metrics.examples if spec.select == "all" else metrics.mismatched_images
    # With a batch size, clients train on plain batches. Without one, each step is an image with its augmented copies.
    has_copies = spec.batch_size is None and spec.augmentations > 0
    return has_copies and metrics.trained_images >= chosen * (1 + spec.augmentations)


def _batch(
    images: NDArray[np.uint8], index: int, task: TaskAssigned, spec: TaskSpec, model: ImageSpec
) -> tuple[str, ...]:
    """Return a photo and its augmented copies. The clients' own code makes them, so they equal the trained ones."""
    step = next(ImageClassification(model).batches(images, [index], task, spec))
    # ``made`` is either the copies as model inputs [n, channels, height, width], or a ``Copies`` that computes them.
    made = step.made
    inputs = made.make() if isinstance(made, Copies) else made
    channels_last = inputs[: MAX_BATCH - 1].transpose(0, 2, 3, 1)
    # Undo the normalisation of the model's inputs.
    copies = np.rint(255 * (channels_last * model.std + model.mean)).astype(np.uint8)
    return tuple(_encoded(image, "PNG") for image in (images[index], *copies))


def _encoded(pixels: NDArray[np.uint8], form: str) -> str:
    """Return a thumbnail of pixels [height, width, channels] in base64, without any alpha channel."""
    image = Image.fromarray(pixels[..., :3] if pixels.shape[2] >= 3 else pixels[..., 0])
    file = io.BytesIO()
    image.thumbnail((MAX_SIDE, MAX_SIDE))
    # The page enlarges small images, and with them the errors of the compression.
    image.save(file, form, quality=85 if max(image.size) > MAX_SIDE // 2 else 100)
    return base64.b64encode(file.getvalue()).decode()
