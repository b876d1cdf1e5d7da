"""Write images as datasets.

Images may not fit into memory, so they are passed around unopened. Unless the request names a model, they keep their
colours, and a model is built for them later.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.model_input import read_model_input
from fedbus.data.checks.check import check_examples
from fedbus.data.class_names import labels_in, unknown_classes_error
from fedbus.data.dataset import MANIFEST_NAME, Dataset, DatasetManifest, SkippedEntry, write_manifest
from fedbus.data.errors import PreparationError
from fedbus.data.examples import Examples
from fedbus.data.findings import MAX_FINDINGS
from fedbus.data.image_format import GreyRange, Resizing
from fedbus.data.images.choosing_format import oblong_format, photo_format
from fedbus.data.images.held_out_copies import find_held_out_copies, finding_of_copies
from fedbus.data.images.image_sources import ImageSource, labelled_as, origin_of
from fedbus.data.images.writing import Target, check_readable, prepare
from fedbus.data.preparing.earlier import EarlierDataset
from fedbus.data.preparing.latest_examples import without_known_persons
from fedbus.data.preparing.options import Preparation
from fedbus.data.preparing.related import related_images
from fedbus.data.sites.content_keys import image_keys
from fedbus.data.sites.persons import find_persons
from fedbus.data.size_limits import Need, bytes_below, check_room, check_test_size
from fedbus.data.splits import Splitter
from fedbus.data.wording import Note, Progress, some_of
from fedbus.preparing.datasets.folder import PreparedData, dataset_folders, dataset_name, remove_other_layout
from fedbus.preparing.datasets.half_order import half_order

_CHECKED_SIDE = 32
"""Pixels per side of the images that the check keeps in memory."""
_SHOWN_NAMES = 10
"""Maximum number of names in a note."""


def prepare_images(
    request: Preparation,
    contents: Sequence[Sequence[ImageSource]],
    share: float | None,
    earlier: EarlierDataset | None,
    progress: Progress,
    note: Note,
) -> PreparedData:
    """Write the images for training and, if requested, held-out ones with the same classes.

    Args:
        contents: the images of the source, followed by those of a held-out source if there is one.
        share: the fraction of the source to hold out.
        earlier: a dataset whose format and classes the new ones get.
        note: receives sentences for the operator on what was held out or removed.
    """
    sources, *separate_held_out = contents
    if earlier is None:
        target = _target(request, [source for part in contents for source in part])
    else:
        target = _target_like(earlier, request)
    # The target has no classes if neither a model nor an earlier dataset prescribes them. The labels then decide.
    if separate_held_out and target.classes is None:
        separate_held_out[0] = _with_classes_of(sources, separate_held_out[0], request)

    # Without a share, all images stay in one part.
    splitter = Splitter(share, request.seed, request.split, note, request.latest, find_persons)
    owners = [source.user for source in sources]
    labels = [source.label for source in sources]
    origin = origin_of(sources)
    indices_of_parts = splitter.indices(
        owners, labels, origin, lambda: related_images(sources, image_keys(sources), request, find_persons)
    )
    indices_of_parts = without_known_persons(indices_of_parts, owners, labels, origin, request, splitter)
    parts = [_selected(sources, indices) for indices in indices_of_parts]
    parts += separate_held_out
    _check_size(parts, request, target)

    copies: dict[str, str] = {}
    if len(parts) > 1:
        if target.classes is None:
            target = replace(target, classes=labels_in(source for part in parts for source in part))
        copies = find_held_out_copies(parts[0], parts[1], target.image, progress)
        parts[1] = _without_copies(parts[1], copies)
        # The users' dataset is written first, and must not be replaced if the held-out one then fails.
        check_readable(parts[1], target)
        parts[1] = _in_halves(parts[1], parts[0], request, target)
    return _write_images(parts, request, target, progress, copies)


def prepare_sources(sources: Sequence[ImageSource], request: Preparation, progress: Progress) -> PreparedData:
    """Write images that the caller has listed as one dataset, in their order."""
    return _write_images([sources], request, _target(request, sources), progress, copies={})


def _check_size(parts: Sequence[Sequence[ImageSource]], request: Preparation, target: Target) -> None:
    """Refuse images that are too many for a test set or for the disk."""
    if len(parts) > 1:
        check_test_size(len(parts[1]), target.image.bytes)
    folders = dataset_folders(request.out, both=len(parts) > 1)
    # An earlier preparation may have written some of them.
    needs = (
        Need(folder, len(part) * target.image.bytes - bytes_below(folder))
        for folder, part in zip(folders, parts, strict=True)
    )
    check_room(f"preparing {sum(map(len, parts)):,} images", needs)


def _target(request: Preparation, sources: Sequence[ImageSource]) -> Target:
    """Return the input format of the request's model, or else the format that suits the images."""
    expected = read_model_input(request.model or DEFAULT_ARTIFACTS)
    of_model = Target(expected.image, expected.resizing, expected.classes, dataset_name(request), request.licence)
    if request.model is not None:
        return of_model
    # Images that all have one oblong shape, such as spectrograms, keep it, because a square would blur the longer axis.
    natural = oblong_format(sources) or photo_format(sources)
    # The default model has already learned its own classes, but only from grey images.
    if {*labels_in(sources)} == {*expected.classes} and natural.channels == expected.image.channels:
        return of_model
    return replace(of_model, image=natural, resizing=Resizing(), classes=None)


def _target_like(earlier: EarlierDataset, request: Preparation) -> Target:
    """Return a target with the format and the classes of an earlier dataset."""
    like = earlier.manifest
    if like is None or like.image is None:
        raise PreparationError(f"{request.name} has images, but the earlier dataset has none")
    return Target(like.image, like.resizing, like.classes or None, request.name, request.licence, like.grey_range)


def _with_classes_of(
    training: Sequence[ImageSource], held_out: Sequence[ImageSource], request: Preparation
) -> Sequence[ImageSource]:
    """Spell the labels of the held-out images as the training images do. Refuse those without a clear match."""
    classes = labels_in(training)
    if not classes:
        return held_out
    relabelled, unclear = labelled_as(held_out, classes)
    if unclear:
        where = str(request.held_out or f"the test part of {request.name}")
        raise unknown_classes_error(where, list(unclear), classes)
    return relabelled


def _selected(sources: Sequence[ImageSource], indices: Iterable[int]) -> Sequence[ImageSource]:
    return [sources[index] for index in indices]


def _in_halves(
    held_out: Sequence[ImageSource], training: Sequence[ImageSource], request: Preparation, target: Target
) -> Sequence[ImageSource]:
    """Return the test images in their `half_order`. Unreadable ones come last, because they get no position."""

    def ordered(sources: Sequence[ImageSource]) -> Sequence[ImageSource]:
        related = related_images(sources, image_keys(sources), request, find_persons)
        users = [source.user for source in sources]
        labels = [source.label for source in sources]
        return _selected(sources, half_order(related, users, labels, {source.user for source in training}))

    # This spares unrelated images a second decoding.
    if ordered(held_out) == [*held_out]:
        return held_out
    by_readability: dict[bool, list[ImageSource]] = {True: [], False: []}
    for source in held_out:
        by_readability[_is_readable(source, target)].append(source)
    return [*ordered(by_readability[True]), *by_readability[False]]


def _is_readable(source: ImageSource, target: Target) -> bool:
    try:
        check_readable([source], target)
    except PreparationError:
        return False
    return True


def _without_copies(held_out: Sequence[ImageSource], copies: Mapping[str, str]) -> Sequence[ImageSource]:
    """Remove the copies of training images from the held-out ones. Raise PreparationError if no image remains."""
    kept = [source for source in held_out if source.name not in copies]
    if copies and not kept:
        copy, original = next(iter(copies.items()))
        raise PreparationError(
            f"every test photo is also a training photo, so no score would be honest; {copy} is {original}",
            hint="add new photos to hold out, or keep each photo only once: fedbus data duplicates FOLDER --remove",
        )
    return kept


def _write_images(
    parts: Sequence[Sequence[ImageSource]],
    request: Preparation,
    target: Target,
    progress: Progress,
    copies: Mapping[str, str],
) -> PreparedData:
    """Write each part into a dataset folder. Every manifest gets the warnings of a quality check over all parts.

    ``copies`` has the training photo of each held-out photo that was left out, by their names.
    """
    has_held_out = len(parts) > 1
    folders = dataset_folders(request.out, both=has_held_out)
    manifests = []
    thumbnails = []
    notes: list[str] = []
    for folder, sources in zip(folders, parts, strict=True):
        # For each label that does not match exactly one of the target's classes, this lists the classes that it
        # matches.
        unclear: Mapping[str, Sequence[str]] = {}
        if target.classes is not None:
            sources, unclear = labelled_as(sources, target.classes)
        manifest = prepare(sources, folder, target, progress=progress)
        # Images with more than 8 bits are scaled by a range of grey. The held-out ones reuse that of the users' images.
        target = replace(target, grey_range=manifest.grey_range)
        manifests.append(manifest)
        notes += _image_notes(manifest.grey_range, unclear)
        origin = origin_of(sources, manifest)
        pixels = Dataset(folder, manifest).thumbnails(_CHECKED_SIDE)
        thumbnails.append(Examples(pixels, manifest.entries, origin=origin))
    # The check needs the written pixels of all parts, so its warnings are added to the manifests afterwards.
    findings = check_examples(thumbnails, request, are_files=True)
    if copies:
        of_copies = finding_of_copies(list(copies), len(copies) + len(manifests[-1].entries))
        findings = (*findings[: MAX_FINDINGS - 1], of_copies)
        manifests[-1] = _listing_copies(manifests[-1], copies)
    if findings:
        manifests = [manifest.model_copy(update={"findings": findings}) for manifest in manifests]
        for folder, manifest in zip(folders, manifests, strict=True):
            write_manifest(folder / MANIFEST_NAME, manifest)
    # An earlier preparation may have left one dataset where this one has written two, or the reverse.
    removals = remove_other_layout(request.out, both=has_held_out)
    return PreparedData(folders, tuple(manifests), (*dict.fromkeys(notes), *removals))


def _listing_copies(held_out: DatasetManifest, copies: Mapping[str, str]) -> DatasetManifest:
    """Return the manifest with all copies among its skipped files."""
    skipped = [SkippedEntry.of_copy(copy, original) for copy, original in copies.items()]
    return held_out.model_copy(update={"skipped": (*held_out.skipped, *skipped)})


def _image_notes(grey: GreyRange | None, unclear: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Yield notes on the range of grey, and on labels that match no class of the model or several."""
    if grey is not None:
        yield f"in images with more than 8 bits per pixel, {grey.black:g} became black and {grey.white:g} white"
    unknown = [name for name, matches in unclear.items() if not matches]
    if unknown:
        yield f"no label for images of these classes, which the model does not have: {some_of(unknown, _SHOWN_NAMES)}"
    several = [f"{name} (may mean {' or '.join(matches)})" for name, matches in unclear.items() if matches]
    if several:
        yield (
            f"no label for images of these classes, which match several of the model: {some_of(several, _SHOWN_NAMES)}"
        )
