"""Find held-out images that are edited copies of training images, as in a dataset that was augmented before its split.

The images are thumbnails, uint8 [n, height, width, channels]. `copies.py` finds exact copies.
"""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np
from numpy.typing import NDArray

from fedbus.data.checks.advice import finding
from fedbus.data.checks.survey import Mask, Survey, sketch_of
from fedbus.data.findings import Finding

_Images = NDArray[np.uint8]
_PROBES = 200
"""Most held-out images that are compared with all training images, which keeps the check fast."""
_TURNED_PROBES = _PROBES // 5
"""Most held-out images that are also compared in five other orientations. A fifth of them doubles the check's time."""
_COPY_CORRELATION = 0.995
"""Correlation of the pixels of an image with those of its compressed or resized copy."""
_RIVALS = 50
_RIVAL_FACTOR = 10
"""A copy must be this many times closer to its twin than to a typical training image, measured as 1 - correlation.
This is needed because all photos from a fixed camera are alike."""
_MIN_SHARE = 0.1
"""Share of copies that is reported. It is higher than for exact copies, because different images can look alike."""
_MIN_EDITED = 2
"""Fewest copies that must differ from their original. Exact copies are left to `copies.py`, whose advice is simpler."""
_MIN_TURNED_SHARE = 0.2
_MIN_TURNED = 3
"""Share and number of turned copies that are reported. They are higher, since each image has five chances to match."""


def find_edited_copies(survey: Survey) -> Iterator[Finding]:
    """Find held-out images that differ from a training image only by compression, size, brightness or orientation.

    Evidence: their pixels correlate almost perfectly, as they are, mirrored, or after quarter turns.
    Limits: it misses crops, shifts and other angles. It is wrong about images that differ only in small details.
    """
    probes = survey.examples(survey.held_out_sample[:_PROBES])
    training_part = survey.parts[0]
    training = _TrainingImages(training_part.values)
    twins = training.most_similar(probes)
    is_copy = training.look_the_same(probes, twins)
    is_edited = is_copy & (probes != twins).any(axis=(1, 2, 3))

    is_turned = training.contain_turned(probes[:_TURNED_PROBES]) & ~is_copy[:_TURNED_PROBES]
    if is_turned.sum() >= max(_MIN_TURNED, _MIN_TURNED_SHARE * len(is_turned)):
        evidence = f"about {is_turned.mean():.0%} of the held-out images are turned or mirrored training images"
        yield finding("copies", evidence, "leave the copies out: name their folders or files with --without")
    if is_copy.mean() >= _MIN_SHARE and is_edited.sum() >= _MIN_EDITED:
        evidence = f"about {is_copy.mean():.0%} of the held-out images look the same as a training image"
        advice = (
            "list them with `fedbus data duplicates FOLDER --distance 2`; if they are copies and not only alike, "
            "add --remove, and prepare the folder again"
        )
        yield finding("copies", evidence, advice)


class _TrainingImages:
    """The training images, searchable by their sketches."""

    def __init__(self, images: _Images) -> None:
        self._images = images
        self._sketches = _unit_vectors(sketch_of(images)).T
        self._rivals = _unit_vectors(images[np.linspace(0, len(images) - 1, _RIVALS, dtype=int)]).T

    def most_similar(self, images: _Images) -> _Images:
        """Return the most similar training image for each image."""
        correlations = _unit_vectors(sketch_of(images)) @ self._sketches
        return np.asarray(self._images[correlations.argmax(axis=1)])

    def contain_turned(self, images: _Images) -> Mask:
        """Return for each image whether it looks like a training image when it is mirrored or turned."""
        mirrored = [images[:, ::-1], images[:, :, ::-1]]
        turned = [np.rot90(images, turns, (1, 2)) for turns in (1, 2, 3)]
        is_found = np.zeros(len(images), bool)
        for view in mirrored + turned:
            # Quarter turns keep the shape only of square images.
            if view.shape == images.shape:
                is_found |= self.look_the_same(view, self.most_similar(view))
        return is_found

    def look_the_same(self, images: _Images, twins: _Images) -> Mask:
        """Return for each image whether it correlates almost perfectly with its twin, and far less with others."""
        vectors = _unit_vectors(images)
        correlations = (vectors * _unit_vectors(twins)).sum(axis=1)
        typical = np.median(vectors @ self._rivals, axis=1)
        return np.asarray((correlations > _COPY_CORRELATION) & (_RIVAL_FACTOR * (1 - correlations) < 1 - typical))


def _unit_vectors(images: _Images) -> NDArray[np.float32]:
    """Centre and normalise images, or sketches [n, values], so that their dot products are correlations."""
    values = images.astype(np.float32)
    values -= values.mean(axis=(1, 2) if images.ndim == 4 else 1, keepdims=True)
    values = values.reshape(len(values), -1)
    return np.asarray(values / (np.linalg.norm(values, axis=1, keepdims=True) + 1e-9))
