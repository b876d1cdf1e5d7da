"""Find images that are no examples of their own: masks beside photos, and edited copies."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from glob import escape

import numpy as np

from fedbus.data.checks.survey import Survey, finding, repeated, sketch_of
from fedbus.data.findings import Finding

_PROBES = 200
"""Most images whose pixels a check looks at."""
_FLAT, _FLATTER = 0.6, 0.2
"""In a mask, at least this share of the pixels equal their neighbour, and this much more than in the photos."""
_COPY_CORRELATION = 0.995
"""Correlation of the pixels of an image with those of its compressed or resized copy."""


def find_masks(survey: Survey) -> Iterator[Finding]:
    """Find images of flat areas that accompany photos, and a pattern for the names of their files."""
    probes = survey.sample[:_PROBES]
    pixels = survey.examples(probes)
    flatness = (pixels[:, 1:] == pixels[:, :-1]).reshape(len(probes), -1).sum(axis=1) / max(1, pixels[0, 1:].size)
    low, high = np.quantile(flatness, [0.1, 0.9])
    if high < max(_FLAT, low + _FLATTER) or survey.origin:
        return
    is_flat = flatness > (low + high) / 2
    patterns = [_patterns(survey.entries[at].source) for at in probes]
    chosen, covered = [], np.zeros(len(probes), bool)
    counts = Counter(pattern for at in np.flatnonzero(is_flat) for pattern in patterns[at])
    for pattern in sorted(counts, key=lambda it: (-counts[it], it.count("*"), -len(it), it))[:30]:
        matches = np.array([pattern in found for found in patterns])
        if is_flat[matches].mean() >= 0.85 and (matches & ~covered).sum() >= max(3, 0.15 * is_flat.sum()):
            chosen.append(pattern)
            covered |= matches
    is_named = covered.sum() >= 0.8 * is_flat.sum() and not covered.all()
    masks = covered if is_named else is_flat
    # Drawings can be a class of their own. Masks are in the classes of their photos, or have the names of these.
    accompany = np.isin(survey.labels[probes[masks]], survey.labels[probes[~masks]]).mean() > 0.8
    if is_named and not accompany:
        keys = [
            re.findall(r"\d+", name) or name.split(".")[:1]
            for name in (it.source.split("/")[-1] for it in survey.entries)
        ]
        shared = Counter(map(tuple, keys))
        accompany = np.mean([shared[tuple(keys[at])] > 1 for at in probes[masks]]) > 0.8 and low < _FLATTER
    is_apart = np.quantile(flatness[masks], 0.1) - np.quantile(flatness[~masks], 0.9) > (0 if is_named else 0.5)
    if accompany and is_apart:
        evidence = f"{masks.mean():.0%} of the images have only flat areas, like masks or outlines of the others"
        advice = "fedbus does not learn segmentation, so " + (
            "leave them out with" if is_named else "remove their files"
        )
        yield finding("masks", evidence, advice, *repeated("--without", chosen if is_named else []))


def _patterns(path: str) -> set[str]:
    """Return values of `--without` that match a file: its folders, and the beginnings, ends and words of its name."""
    *folders, name = path.split("/")
    cuts = [match.start() for match in re.finditer(r"[\W_]|(?<=\d)\D|(?<=\D)\d|(?<=[a-z])[A-Z]", name) if match.start()]
    ends = [pattern for cut in cuts for pattern in (f"{escape(name[:cut])}*", f"*{escape(name[cut:])}")]
    return {*folders, *ends, *(f"*{word}*" for word in re.findall(r"[^\W\d_]{3,}", name))}


def find_edited_copies(survey: Survey) -> Iterator[Finding]:
    """Find held-out images that differ from a training image only by compression, size, brightness or a turn."""

    def unit(images: np.typing.NDArray[np.uint8]) -> np.typing.NDArray[np.float32]:
        values = images.astype(np.float32)
        values -= values.mean(axis=(1, 2) if images.ndim == 4 else 1, keepdims=True)
        values = values.reshape(len(values), -1)
        return np.asarray(values / (np.linalg.norm(values, axis=1, keepdims=True) + 1e-9))

    probes, training = survey.examples(survey.sample[survey.held[survey.sample]][:_PROBES]), survey.parts[0].values
    sketches = unit(sketch_of(training)).T

    def copies(images: np.typing.NDArray[np.uint8]) -> tuple[np.typing.NDArray[np.bool], np.typing.NDArray[np.bool]]:
        """Return which images have a copy, and which differ from it."""
        twins = training[(unit(sketch_of(images)) @ sketches).argmax(axis=1)]
        found = (unit(images) * unit(twins)).sum(axis=1) > _COPY_CORRELATION
        return found, found & (images != twins).any(axis=(1, 2, 3))

    (copied, edited), few = copies(probes), probes[: _PROBES // 5]
    views = [few[:, ::-1], few[:, :, ::-1], *(np.rot90(few, turns, (1, 2)) for turns in (1, 2, 3))]
    turned = np.any([copies(view)[0] for view in views if view.shape == few.shape], axis=0) & ~copied[: len(few)]
    if turned.sum() >= max(3, 0.2 * len(few)):
        evidence = f"about {turned.mean():.0%} of the held-out images are turned or mirrored training images"
        yield finding("copies", evidence, "leave the copies out: name their folders or files with --without")
    if copied.mean() >= 0.1 and edited.sum() >= 2:
        evidence = f"about {copied.mean():.0%} of the held-out images look the same as a training image"
        advice = (
            "list them with `fedbus data duplicates FOLDER --distance 2`; if they are copies and not only alike, "
            "add --remove, and prepare the folder again"
        )
        yield finding("copies", evidence, advice)
