"""Rebuild images and labels from an update, and measure how close the results are to true images.

The gradient of a linear layer's weights is the layer's input times the gradient of its bias. So if only one image has
changed a neuron of the first layer, the change of its weights divided by that of its bias is this image (Phong et al.
2017, Privacy-Preserving Deep Learning: Revisited and Enhanced).

``candidates`` and ``raised_classes`` are the attack. They read only the update and the manifest, which the server has.
``best_matches`` uses true images to pick among the candidates. The best of many candidates also resembles images that
were never trained on. So as a control, it also matches *strangers*, which are held-out images that no user has.
"""

from __future__ import annotations

import math
from typing import Literal, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.manifest import ArtifactManifest, TrainableTensor

REBUILT_CORRELATION = 0.98
"""Correlation from which a candidate counts as the image itself."""
SIGNIFICANCE_LEVEL = 0.05
"""A user's matches count as a leak only if strangers would get as many with less than this probability."""
_DEVIATIONS = 5
"""Random pixels correlate with an image by ``1 / sqrt(values)`` or so. A match needs this multiple of it."""
MAX_CANDIDATES = 1_024
"""Most neurons that the attack reads."""

Finding = Literal["rebuilt", "traces", "no match"]
Pictures = NDArray[np.float32]
"""Images [n, height, width, channels], of any brightness and contrast."""


class Match(NamedTuple):
    """The candidate that is closest to an image.

    Attributes:
        picture: the candidate, uint8 [height, width, channels], with its contrast stretched to the whole range.
        baseline: the correlation of the image with the strangers' mean image, which needs no attack.
        finding: ``no match`` unless the candidate is closer to the image than to that of any stranger, and closer than
            random pixels get. Otherwise ``rebuilt`` from ``REBUILT_CORRELATION``, and ``traces`` below it.
    """

    picture: NDArray[np.uint8]
    correlation: float
    baseline: float
    finding: Finding


def first_layer(manifest: ArtifactManifest) -> TrainableTensor | None:
    """Return the first trained matrix that has a column for each value of an image, or None."""
    values = manifest.images.height * manifest.images.width * manifest.images.channels
    return next((tensor for tensor in manifest.trainable if tensor.shape[1:] == (values,)), None)


def candidates(update: NDArray[np.floating], manifest: ArtifactManifest, layer: TrainableTensor) -> Pictures:
    """Return a picture for each neuron of the first layer, from an update or a sum of updates [parameters]."""
    spec = manifest.images
    rows = update[layer.span].reshape(layer.shape)[:MAX_CANDIDATES].astype(np.float64)
    # Without a change of the bias, a row still is the image times an unknown factor.
    divisors = np.abs(rows).max(axis=1)
    for tensor in manifest.trainable:
        if tensor.name == layer.name.removesuffix("weight") + "bias" and tensor.shape == layer.shape[:1]:
            bias = update[tensor.span][:MAX_CANDIDATES]
            divisors = np.where(np.abs(bias) > 1e-9 * divisors, bias, divisors)
    inputs = (rows / np.where(divisors == 0, 1, divisors)[:, None]).reshape(-1, *spec.input_shape)
    # Move the channels to the end, and undo the model's normalisation of pixels.
    return np.asarray(inputs.transpose(0, 2, 3, 1) * spec.std + spec.mean, np.float32)


def raised_classes(update: NDArray[np.floating], manifest: ArtifactManifest, rates: float) -> list[int] | None:
    """Return the classes whose bias in the head has grown. Return None if the model trains no such bias.

    The cross-entropy lowers the bias of every class that a user does not train on. Label smoothing can raise it a
    little, so that much does not count.

    Args:
        rates: the sum of the learning rates of the user's steps.
    """
    classes = len(manifest.model.classes)
    smoothed = rates * manifest.label_smoothing / classes
    for tensor in reversed(manifest.trainable):
        if tensor.shape == (classes,) and tensor.name.endswith("bias"):
            raised: list[int] = np.flatnonzero(update[tensor.span] > smoothed).tolist()
            return raised
    return None


def best_matches(
    pictures: Pictures, images: NDArray[np.uint8], strangers: NDArray[np.uint8]
) -> tuple[list[Match], list[Match]]:
    """Return the closest picture for each of the user's images, and for each of the strangers' images.

    Noise can flip the sign of a bias, so the negative of each picture is a candidate too.
    """
    compared = _unit(np.concatenate([images, strangers]))
    signed = compared @ _unit(pictures).T
    correlations = np.abs(signed)
    baselines = compared @ _unit(strangers.mean(axis=0, keepdims=True))[0]
    by_chance = min(REBUILT_CORRELATION, _DEVIATIONS / math.sqrt(compared.shape[1]))
    # A picture matches an image only if no stranger is closer to that picture, and chance does not explain it.
    needed = np.maximum(correlations[len(images) :].max(axis=0), by_chance)
    drawn = _stretched(pictures)
    matches = []
    negatives = 255 - drawn
    for index, best in enumerate(correlations.argmax(axis=1)):
        correlation = float(correlations[index, best])
        baseline = float(baselines[index])
        finding: Finding = "no match"
        # A stranger's image competes with the other strangers' images. It passes if it is the closest itself.
        if correlations[index, best] >= needed[best]:
            finding = "rebuilt" if correlation >= REBUILT_CORRELATION else "traces"
        picture = drawn[best] if signed[index, best] >= 0 else negatives[best]
        matches.append(Match(picture, correlation, baseline, finding))
    return matches[: len(images)], matches[len(images) :]


def exceeds_chance(matched: int, images: int, false_alarms: int, strangers: int) -> bool:
    """Return whether ``matched`` of the user's ``images`` are significantly many, by a one-sided binomial test.

    By chance, ``false_alarms`` of the ``strangers`` have matched. Adding 1 to both keeps that rate above 0.
    """
    # Imported here, because scipy loads slowly, and sites do not install it.
    from scipy.special import bdtrc

    rate = (false_alarms + 1) / (strangers + 1)
    chance_of_as_many = float(bdtrc(matched - 1, images, rate))
    return chance_of_as_many < SIGNIFICANCE_LEVEL


def _unit(pictures: NDArray[np.floating] | NDArray[np.uint8]) -> NDArray[np.float32]:
    """Return rows with the mean 0 and the norm 1, whose products are correlations. A blank picture becomes zeros."""
    rows = pictures.reshape(len(pictures), -1).astype(np.float32)
    rows -= rows.mean(axis=1, keepdims=True)
    norms = np.linalg.norm(rows, axis=1, keepdims=True)
    rows /= np.where(np.ptp(rows, axis=1, keepdims=True) > 0, norms, np.inf)
    return rows


def _stretched(pictures: Pictures) -> NDArray[np.uint8]:
    lowest = pictures.min(axis=(1, 2, 3), keepdims=True)
    ranges = np.ptp(pictures, axis=(1, 2, 3), keepdims=True)
    stretched: NDArray[np.uint8] = np.rint(255 * (pictures - lowest) / np.where(ranges > 0, ranges, 1)).astype(np.uint8)
    return stretched
