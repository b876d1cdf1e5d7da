"""Convert the raw labels of a user's images to labels and to the event ``images.labelled``, and back."""

from __future__ import annotations

import base64
import bisect
import math
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.matching import LabelMatcher, Matched
from fedbus.agents.core.learning.label_weights import MOST_CLASSES
from fedbus.agents.core.schemas.events import ImagesLabelled, RunStarted
from fedbus.agents.core.schemas.photo_labels import Answer, Weights
from fedbus.agents.core.schemas.results import DroppedImage
from fedbus.agents.core.schemas.run_config import OWN_LABELLER
from fedbus.agents.core.schemas.run_dataset import UserShard
from fedbus.bus.schemas.values import Ref

_MAX_RAW_LABEL = 500
"""Most characters of a raw label that ``images.labelled`` can hold."""
MAX_DATA_BYTES = 318 * 1024
"""Maximum size of the data of ``images.labelled`` as JSON. Events may be larger, to have room for the envelope."""
MAX_DROPPED = 1_000
"""Dropped images that ``images.labelled`` lists. Each takes up to 60 bytes without its raw label."""
_STEPS = 1_000_000
"""Probabilities are multiples of 1 divided by this, which keeps their JSON short."""


@dataclass(frozen=True)
class RawLabel:
    """A labeller's text for one image.

    ``failure`` is empty, or the reason why the image gets no label, whatever the text. An example is ``refused``.

    A model on this machine also has the ``probabilities`` of its likeliest classes by name, and may have an
    ``embedding`` of the image, as little-endian float16.
    """

    text: str | None
    failure: str = ""
    prompt_tokens: int = 0
    completion_tokens: int = 0
    probabilities: tuple[tuple[str, float], ...] = field(default=(), compare=False)
    embedding: bytes = field(default=b"", compare=False, repr=False)


@dataclass(frozen=True)
class UserLabels:
    """One user's labels: a class index for each image, or None for those in ``dropped``.

    ``answers`` are the labeller's own. ``combining.py`` adds a person's labels, and the ``weights``.
    """

    labels: tuple[int | None, ...]
    dropped: tuple[DroppedImage, ...] = ()
    prompt_tokens: int = 0
    completion_tokens: int = 0
    answers: tuple[Answer, ...] = field(default=(), compare=False, repr=False)
    by_person: int = 0
    labeller_weight: float = 1.0
    weights: Weights = ()


def settle(raw_labels: Sequence[RawLabel], matcher: LabelMatcher) -> UserLabels:
    """Convert one raw label per image to labels. Drop the images that do not match exactly one class."""
    labels: list[int | None] = []
    dropped: list[DroppedImage] = []
    for index, raw_label in enumerate(raw_labels):
        # JSON can escape a lone surrogate, which UTF-8 cannot encode.
        text = (raw_label.text or "").encode(errors="replace").decode()
        verdict = None if raw_label.failure else matcher.match(text)
        if isinstance(verdict, Matched):
            labels.append(verdict.index)
            continue
        labels.append(None)
        reason = raw_label.failure if verdict is None else verdict.reason
        image = {"index": index, "reason": reason, "answer": text[:_MAX_RAW_LABEL]}
        dropped.append(DroppedImage.model_validate(image))
    return UserLabels(
        tuple(labels),
        tuple(dropped),
        prompt_tokens=sum(raw_label.prompt_tokens for raw_label in raw_labels),
        completion_tokens=sum(raw_label.completion_tokens for raw_label in raw_labels),
        answers=tuple(_answer(raw_label, label, matcher) for raw_label, label in zip(raw_labels, labels, strict=True)),
    )


def _answer(raw_label: RawLabel, label: int | None, matcher: LabelMatcher) -> Answer:
    probabilities = []
    for name, probability in raw_label.probabilities:
        if isinstance(verdict := matcher.match(name), Matched):
            probabilities.append((verdict.index, probability))
    guess = label
    if guess is None and probabilities:
        guess, _ = probabilities[0]
    embedding = base64.b64encode(raw_label.embedding).decode()
    return Answer(guess=guess, probabilities=tuple(probabilities), embedding=embedding)


def likeliest(names: Sequence[str], probabilities: NDArray[np.floating], least: float) -> RawLabel:
    """Return the raw label for the probabilities of some classes. The best one needs to have the ``least``."""
    order = np.argsort(-probabilities, kind="stable")[:MOST_CLASSES]
    # Rounding down keeps their sum within 1.
    listed = tuple((names[index], math.floor(probabilities[index] * _STEPS) / _STEPS) for index in order)
    best = order[0]
    return RawLabel(names[best], "" if probabilities[best] >= least else "unknown", probabilities=listed)


def fitting(labelled: ImagesLabelled) -> ImagesLabelled:
    """List at most ``MAX_DROPPED`` dropped images, and truncate their raw labels to a common length if necessary.

    The event then does not exceed the maximum size: all labels and reasons fit without the raw labels. An event that
    fits is returned unchanged. So a replay, which starts from the truncated raw labels, gives the same event.
    """
    if len(labelled.dropped) > MAX_DROPPED:
        labelled = labelled.model_copy(update={"dropped": labelled.dropped[:MAX_DROPPED]})

    def cut(length: int) -> ImagesLabelled:
        shorter = tuple(image.model_copy(update={"answer": image.answer[:length]}) for image in labelled.dropped)
        return labelled.model_copy(update={"dropped": shorter})

    def fits(data: ImagesLabelled) -> bool:
        return len(data.model_dump_json().encode()) <= MAX_DATA_BYTES

    if fits(labelled):
        return labelled
    # The key is False for the short lengths that fit, and True for the rest. So ``bisect`` counts the lengths that fit.
    # As they begin at 1, that count is also the largest of them.
    length = bisect.bisect(range(1, _MAX_RAW_LABEL + 1), False, key=lambda length: not fits(cut(length)))
    return cut(length)


def reconstruct_raw_labels(labelled: ImagesLabelled, classes: Sequence[str]) -> list[RawLabel]:
    """Reconstruct the raw labels behind an event, so that a replay can pass them to ``settle`` again.

    The raw label of a labelled image is the name of its class. For a dropped image, the recorded reason becomes the
    failure. It cannot be recomputed, because the threshold for similar spellings is a setting of the labeller.
    """
    dropped = {image.index: image for image in labelled.dropped}
    raw_labels = []
    for index, label in enumerate(labelled.labels):
        if label is not None:
            raw_labels.append(RawLabel(classes[label] if 0 <= label < len(classes) else None))
        elif (image := dropped.get(index)) is not None:
            raw_labels.append(RawLabel(image.answer, image.reason))
        else:
            raw_labels.append(RawLabel(None))
    if raw_labels:
        # The event has only the total number of tokens, so the first raw label gets all of them.
        raw_labels[0] = replace(
            raw_labels[0], prompt_tokens=labelled.prompt_tokens, completion_tokens=labelled.completion_tokens
        )
    return raw_labels


def images_labelled(
    started: RunStarted,
    user: UserShard,
    labels: UserLabels,
    *,
    prompt_version: str | None = None,
    notice: str = "",
    own_name: str = "",
    answers: Ref | None = None,
) -> ImagesLabelled:
    """Return the event that publishes a user's labels in this run.

    Args:
        prompt_version: the version of the prompt, if a vision model gave the labels.
        notice: what the operator has to know about the labels.
        own_name: the name of an own labeller, if one gave the labels.
        answers: the stored answers of the labeller.
    """
    spec = started.config.labelling
    model = spec.model if spec.provider in ("model", "openai") else None
    return ImagesLabelled(
        run=started.run,
        user=user.user,
        shard=user.shard,
        labels=labels.labels,
        dropped=labels.dropped,
        provider=OWN_LABELLER if own_name else spec.provider,
        model=own_name or model,
        prompt_version=prompt_version,
        prompt_tokens=labels.prompt_tokens,
        completion_tokens=labels.completion_tokens,
        notice=notice,
        by_person=labels.by_person,
        labeller_weight=labels.labeller_weight,
        answers=answers,
        weights=labels.weights,
    )
