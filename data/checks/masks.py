"""Find segmentation masks that are stored with their photos, and were read as separate examples.

The *flatness* of an image is the share of its pixel values that equal the one above. It is near 1 for a mask, and much
lower for a photo, which has noise.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from glob import escape

import numpy as np
from numpy.typing import NDArray

from fedbus.data.checks.advice import finding, repeated
from fedbus.data.checks.survey import Indices, Mask, Numbers, Survey
from fedbus.data.findings import Finding

_PROBES = 200
"""Most images that are examined. Masks are a large part of a folder that has them, so a sample shows them."""
_LOW_QUANTILE = 0.1
_HIGH_QUANTILE = 0.9
"""These stand for the least and the most flat of some images, so that a few odd ones do not count."""
_MASK_FLATNESS = 0.6
"""Least flatness of masks. It leaves room for outlines that scaling has blurred."""
_PHOTO_FLATNESS = 0.2
"""Flatness below which images are surely photos and not drawings."""
_MIN_SPREAD = 0.2
"""Least difference in flatness that suggests two kinds of images."""
_GAP_WITHOUT_NAMES = 0.5
"""Gap in flatness between masks and photos that is needed if the file names do not confirm the two kinds."""
_MOST = 0.8
"""Share of the masks for which a piece of evidence must hold. The rest allows for flat photos taken for masks."""
_MAX_PATTERNS = 30
"""Most patterns of file names that are tried. They are ranked by frequency, so later ones match few masks."""
_MIN_PRECISION = 0.85
"""Share of flat images among those that a pattern matches, so that the advice removes few photos."""
_MIN_NEW_MATCHES = 3
_MIN_NEW_SHARE = 0.15
"""Number and share of the flat images that each pattern must add, so that the advice does not list single files."""
_PAPER = 200
"""Median brightness above which flat images are on white paper. The background of a mask is 0 in nearly all formats."""
_MASK_WORD = re.compile(r"mask|seg|annot|label|truth|contour|(?<![a-z])gt(?![a-z])", re.IGNORECASE)
_WORD_BOUNDARY = re.compile(r"[\W_]|(?<=\d)\D|(?<=\D)\d|(?<=[a-z])[A-Z]")
"""Matches at punctuation, where digits begin or end, and at a capital within a word."""


def find_masks(survey: Survey) -> Iterator[Finding]:
    """Find masks among images, and patterns of file names that leave them out.

    Evidence: some images are much flatter than the rest, and share their classes or their file numbers with the rest.
    Limits: it misses rare masks, noisy ones, those on white whose paths do not call them masks, and images that a table
    lists. It is wrong if each class has both photos and drawings on a dark ground.
    """
    # Patterns of file names cannot leave out the images that a table lists.
    if not survey.has_images or survey.origin:
        return
    probes = survey.sample[:_PROBES]
    images = survey.examples(probes)
    flatness = _flatness(images)
    low, high = np.quantile(flatness, [_LOW_QUANTILE, _HIGH_QUANTILE])
    if high < max(_MASK_FLATNESS, low + _MIN_SPREAD):
        return
    paths = [survey.entries[index].source for index in probes]
    patterns, is_mask = _match_by_name(paths, is_flat=flatness > (low + high) / 2)

    # Drawings are flat too, but are usually on white, or a class of their own.
    are_called_masks = np.mean([bool(_MASK_WORD.search(paths[index])) for index in np.flatnonzero(is_mask)]) > _MOST
    if np.median(images[is_mask]) > _PAPER and not are_called_masks:
        return
    # Masks are in the classes of their photos, or are named after them. Without classes, only the names tell.
    labels = survey.labels[probes]
    is_labelled = np.array([survey.entries[index].label is not None for index in probes])
    in_classes_of_photos = np.isin(labels, labels[~is_mask]) & (is_labelled | are_called_masks)
    belong_to_photos = bool(in_classes_of_photos[is_mask].mean() > _MOST)
    if patterns and not belong_to_photos:
        # Flat photos can be a class of their own, with the file numbers of another.
        may_be_class = low >= _PHOTO_FLATNESS and is_labelled[is_mask].any()
        belong_to_photos = not may_be_class and _have_namesakes(survey, probes[is_mask])
    # Even the less flat masks must be flatter than the flatter photos.
    gap = np.quantile(flatness[is_mask], _LOW_QUANTILE) - np.quantile(flatness[~is_mask], _HIGH_QUANTILE)
    needed_gap = 0 if patterns else _GAP_WITHOUT_NAMES
    if belong_to_photos and gap > needed_gap:
        evidence = f"{is_mask.mean():.0%} of the images have only flat areas, like masks or outlines of the others"
        remedy = "leave them out with" if patterns else "remove their files"
        advice = f"fedbus does not learn segmentation, so {remedy}"
        yield finding("masks", evidence, advice, *repeated("--without", patterns))


def _flatness(images: NDArray[np.uint8]) -> Numbers:
    equals_above = (images[:, 1:] == images[:, :-1]).reshape(len(images), -1)
    return np.asarray(equals_above.sum(axis=1) / max(1, equals_above.shape[1]))


def _match_by_name(paths: Sequence[str], is_flat: Mask) -> tuple[list[str], Mask]:
    """Return patterns of file names that match the flat images, and which images count as masks.

    If a few precise patterns cover most flat images, but not all files, the masks are the files that they match.
    Otherwise, there are no patterns, and the masks are the flat images.
    """
    patterns_by_file = [_patterns_of(path) for path in paths]
    counts = Counter(pattern for index in np.flatnonzero(is_flat) for pattern in patterns_by_file[index])
    # Among equally frequent patterns, the most specific one comes first.
    ranked = sorted(counts, key=lambda pattern: (-counts[pattern], pattern.count("*"), -len(pattern), pattern))
    fewest_new = max(_MIN_NEW_MATCHES, _MIN_NEW_SHARE * is_flat.sum())
    chosen = []
    covered = np.zeros(len(paths), bool)
    for pattern in ranked[:_MAX_PATTERNS]:
        matches = np.array([pattern in patterns for patterns in patterns_by_file])
        if is_flat[matches].mean() >= _MIN_PRECISION and (matches & ~covered).sum() >= fewest_new:
            chosen.append(pattern)
            covered |= matches
    if covered.sum() >= _MOST * is_flat.sum() and not covered.all():
        return chosen, covered
    return [], is_flat


def _patterns_of(path: str) -> set[str]:
    """Return values of `--without` that match a file: its folders, and the beginnings, ends and words of its name."""
    *folders, name = path.split("/")
    cuts = [match.start() for match in _WORD_BOUNDARY.finditer(name) if match.start()]
    beginnings = [f"{escape(name[:cut])}*" for cut in cuts]
    ends = [f"*{escape(name[cut:])}" for cut in cuts]
    words = [f"*{word}*" for word in re.findall(r"[^\W\d_]{3,}", name)]
    return {*folders, *beginnings, *ends, *words}


def _have_namesakes(survey: Survey, masks: Indices) -> bool:
    """Return whether most masks are named like another file, as masks/17.png is like images/17.jpg."""
    keys = [_name_key(entry.source) for entry in survey.entries]
    counts = Counter(keys)
    return bool(np.mean([counts[keys[index]] > 1 for index in masks]) > _MOST)


def _name_key(path: str) -> tuple[str, ...]:
    """Return the numbers in a file's name, or its stem if it has none."""
    name = path.split("/")[-1]
    return tuple(re.findall(r"\d+", name) or name.split(".")[:1])
