"""Prepare datasets from files as people have them. The command line, the dashboard and the Python API call this."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path

import numpy as np

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.manifest import TOKENIZER, load_manifest
from fedbus.artifacts.model_input import form_of, read_model_input
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.files import temporary_folder
from fedbus.data.checks.check import check_examples
from fedbus.data.class_names import labels_in, unknown_classes_error
from fedbus.data.dataset import HELD_OUT, MANIFEST_NAME, USERS, Dataset, DatasetManifest, remove_dataset, write_manifest
from fedbus.data.errors import ImageFileError, PreparationError
from fedbus.data.examples import Examples, standardise, write_examples
from fedbus.data.findings import Finding
from fedbus.data.formats.archives import is_archive, unpack
from fedbus.data.formats.text_files import Texts
from fedbus.data.image_format import GreyRange, ImageFormat, Resizing
from fedbus.data.images.decoding import read_image
from fedbus.data.images.writing import (
    ImageSource,
    Target,
    check_readable,
    is_larger,
    labelled_as,
    oblong_format,
    origin_of,
    photo_format,
    prepare,
)
from fedbus.data.preparing.options import Preparation
from fedbus.data.preparing.sources import EarlierDataset, examples_of, read_earlier, read_sources
from fedbus.data.preparing.text_examples import LabelledTexts
from fedbus.data.splits import Splitter, distinct_indices, note_common_users
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note, Progress, some_of

_LARGE_VALUE = 10
"""Values of this size slow training down. Standardised ones are rarely larger."""
_CHECKED_SIDE = 32
"""Pixels per side of the images that the check keeps in memory."""
_SHOWN_NAMES = 10
"""Maximum number of names in a note."""


@dataclass(frozen=True)
class PreparedData:
    """Datasets that were written: that of the users, followed by the held-out one if there is one.

    `notes` are plain sentences about what was guessed, merged, skipped or left out. `suitable` is the format with
    `Preparation.for_new_model`, if the images lost colours or pixels without it.
    """

    folders: tuple[Path, ...]
    manifests: tuple[DatasetManifest, ...]
    notes: tuple[str, ...]
    suitable: ImageFormat | None = None

    @property
    def datasets(self) -> tuple[Dataset, ...]:
        """The datasets, opened."""
        return tuple(map(Dataset, self.folders, self.manifests))


def prepare_data(request: Preparation, *, progress: Progress = lambda label, done, total: None) -> PreparedData:
    """Read a source and write it as a dataset. An existing dataset is replaced once the new examples could be read.

    Raises PreparationError, TableError, TextError or another FedbusError if the source cannot be read or does not fit
    the options or the model. Raises QuestionError if the source can be read in several ways.
    """
    with ExitStack() as stack:
        source, held_out = request.source, request.held_out
        if isinstance(source, Path) and is_archive(source):
            source = _unpack(source, stack, progress)
        if isinstance(held_out, Path) and is_archive(held_out):
            held_out = _unpack(held_out, stack, progress)

        def advice(text: str) -> str:
            # A command cannot use the unpacked files, which are deleted.
            start, *command = re.split("write .* with this command|prepare it: |prepare one of them, ", text)
            is_gone = command and source is not request.source
            return f"{start}unpack the archive and prepare its content, which prints the next step" if is_gone else text

        try:
            prepared = _prepare(replace(request, source=source, held_out=held_out, name=_name(request)), progress)
        except FedbusError as error:
            if advice(error.hint) == error.hint:
                raise
            raise type(error)(error.message, hint=advice(error.hint)) from None
        return replace(prepared, notes=tuple(map(advice, prepared.notes)))


def _name(request: Preparation) -> str:
    source = request.source
    return request.name or Path(source.source if isinstance(source, Table) else source).absolute().name


def _unpack(archive: Path, stack: ExitStack, progress: Progress) -> Path:
    """Return the content of a ZIP file, in a temporary folder that `stack` deletes."""
    return unpack(archive, stack.enter_context(temporary_folder("unpacked")), progress=progress).content


def _prepare(request: Preparation, progress: Progress) -> PreparedData:
    share, other = (request.held_out, None) if isinstance(request.held_out, float) else (None, request.held_out)
    earlier = None if request.like is None else read_earlier(request.like)
    if earlier is not None and (request.model is not None or request.standardise is not None):
        scaling = "--standardise" if request.standardise else "--no-standardise"
        option = scaling if request.model is None else "--artifacts"
        raise PreparationError(
            "an earlier dataset decides on the classes and the scaling", hint=f"use --like without {option}"
        )
    if request.split and request.latest:
        raise PreparationError("--split and --latest both choose the held-out examples", hint="use one of them")
    dividing = "--split" if request.split else "--latest" if request.latest else None
    if dividing and share is None and (other is not None or request.default_share is None):
        raise PreparationError(f"{dividing} applies only to a held-out fraction", hint="use it with --held-out 0.2")
    notes: dict[str, None] = {}
    contents = read_sources(
        request.source,
        other,
        request,
        leave_out=request.out,
        has_schema=earlier is not None and earlier.table is not None,
        own_parts=share is None and not dividing,
        note=notes.setdefault,
    )
    if share is None and len(contents) == 1:
        share = request.default_share
        request = replace(request, held_out=share)
    images = [content for content in contents if isinstance(content, list)]
    if len(images) == len(contents):
        prepared = _prepare_images(request, images, share, earlier, progress, notes.setdefault)
    elif images:
        raise PreparationError("--held-out and the source must both be images, or both be tables or texts")
    else:
        examples = [content for content in contents if not isinstance(content, list)]
        prepared = _prepare_examples(request, examples, share, earlier, notes.setdefault)
    if len(contents) > 1 and all(finding.kind != "users" for finding in prepared.manifests[0].findings):
        training, held_out = ((entry.user for entry in manifest.images) for manifest in prepared.manifests)
        note_common_users(training, held_out, notes.setdefault)
    return replace(prepared, notes=(*notes, *prepared.notes))


def prepare_sources(sources: Sequence[ImageSource], request: Preparation, progress: Progress) -> PreparedData:
    """Write images that the caller has listed as one dataset, in their order."""
    return _write_images([sources], request, _target(request, sources), progress)


def write_datasets(
    parts: Sequence[Examples], out: Path, *, name: str, licence: str, notice: str = "", findings: Sequence[Finding] = ()
) -> PreparedData:
    """Write one dataset, or one for users and one for evaluation, and remove what an earlier call left in `out`."""
    folders = _folders(out, both=len(parts) > 1)
    manifests = tuple(
        write_examples(folder, part, name=name, licence=licence, notice=notice, findings=findings)
        for folder, part in zip(folders, parts, strict=True)
    )
    return PreparedData(folders, manifests, _remove_earlier(out, both=len(parts) > 1))


def _prepare_examples(
    request: Preparation,
    contents: Sequence[Table | Texts | LabelledTexts | Examples],
    share: float | None,
    earlier: EarlierDataset | None,
    note: Note,
) -> PreparedData:
    artifacts = None if request.model is None else load_manifest(request.model, verify=False)
    model = None if artifacts is None else artifacts.model
    if artifacts is not None and request.model is not None and TOKENIZER in artifacts.files:
        request = replace(request, tokenizer=request.tokenizer or request.model / artifacts.files[TOKENIZER].path)
    like = None if earlier is None else earlier.manifest
    expected = form_of(model) if model is not None else None if like is None else like.form
    if expected is not None and expected.name == "tokens" and request.tokens is None:
        request = replace(request, tokens=expected.shape[0])
    parts = examples_of(
        contents[0],
        request,
        other=contents[1] if len(contents) > 1 else None,
        share=share,
        classes=None if model is None else model.classes,
        values=expected.shape[0] if model is not None and expected and expected.name == "vectors" else None,
        like=earlier,
        seed=request.seed,
        note=note,
    )
    # An earlier schema may have been edited since.
    if expected not in (None, parts[0].form) and (earlier is None or earlier.table is None):
        owner = "the model takes" if model is not None else "the earlier dataset has"
        raise PreparationError(
            f"{request.name} has {parts[0].form}, but {owner} {expected}",
            hint="choose the columns with --column, repeated for each" if parts[0].columns else "",
        )
    if request.distinct:
        keys = [[(it.tobytes(), entry.label) for it, entry in zip(p.values, p.entries, strict=True)] for p in parts]
        kept = distinct_indices(keys, request.seed, note)
        parts = [part.divided([indices])[0] for part, indices in zip(parts, kept, strict=True)]
    # Artifacts may have been built for values as they are, so a model's data are only scaled on request.
    scaled = request.standardise if request.standardise is not None else parts[0].table is not None and model is None
    if scaled and (earlier is None or earlier.scaling is not None):
        parts = standardise(parts, None if earlier is None else earlier.scaling)
    if parts[0].columns:
        # The categories of one column must not hide the other columns.
        names, schema = parts[0].columns, parts[0].table
        if schema and len(names) > 20 and any(column.type == "category" for column in schema.columns):
            note(f"input columns: {some_of([column.name for column in schema.columns], 50)}")
        else:
            note(f"input columns: {some_of(names, 20)}")
    if request.standardise is None and model is not None and parts[0].table is not None:
        _warn_of_large_values(parts[0], note)
    findings = check_examples(parts, request, has_schema=earlier is not None and earlier.table is not None, note=note)
    return write_datasets(parts, request.out, name=request.name, licence=request.licence, findings=findings)


def _warn_of_large_values(examples: Examples, note: Note) -> None:
    """Note if the values for a model are so large that it learns little from them."""
    largest = np.abs(examples.values).max(axis=0)
    if largest.max() > _LARGE_VALUE:
        name = examples.columns[int(largest.argmax())]
        note(
            f"{name} goes up to {largest.max():,.0f}, from which most models learn little; if the model was built for "
            "scaled values, add --standardise, or replace --artifacts by --like and the dataset that it was built for"
        )


def _prepare_images(
    request: Preparation,
    contents: Sequence[Sequence[ImageSource]],
    share: float | None,
    earlier: EarlierDataset | None,
    progress: Progress,
    note: Note,
) -> PreparedData:
    """Prepare images for users and, if requested, for evaluation with the same classes."""
    sources, *others = contents
    every = [source for part in contents for source in part]
    suitable = None
    if earlier is None:
        target = _target(request, every)
        if request.model is None and target.classes is None:
            oblong = oblong_format(every)
            image = oblong or photo_format(every)
            if oblong is not None or request.for_new_model:
                target = replace(target, image=image, resizing=Resizing())
            elif is_larger(image, target.image):
                suitable = image
    elif (like := earlier.manifest) is None or like.image is None:
        raise PreparationError(f"{request.name} has images, but the earlier dataset has none")
    else:
        target = Target(like.image, like.resizing, like.classes or None, request.name, request.licence, like.grey_range)
    if others and target.classes is None and (classes := labels_in(sources)):
        others[0], unclear = labelled_as(others[0], classes)
        if unclear:
            where = str(request.held_out or f"the held-out part of {request.name}")
            raise unknown_classes_error(where, list(unclear), classes)
    splitter = Splitter(share, request.seed, request.split, note, request.latest)
    indices = splitter.indices([it.user for it in sources], [it.label for it in sources], origin_of(sources))
    parts = [*([sources[index] for index in part] for part in indices), *others]
    if request.distinct:
        kept = distinct_indices([_digests(part, target, progress) for part in parts], request.seed, note)
        parts = [[part[at] for at in chosen] for part, chosen in zip(parts, kept, strict=True)]
    if len(parts) > 1:
        if target.classes is None:
            target = replace(target, classes=labels_in(source for part in parts for source in part))
        # The users' dataset is written first, and must not be replaced if the held-out one then fails.
        check_readable(parts[1], target)
    return replace(_write_images(parts, request, target, progress), suitable=suitable)


def _digests(sources: Sequence[ImageSource], target: Target, progress: Progress) -> Iterator[object]:
    """Yield for each image a key of its converted pixels and its label."""
    for done, source in enumerate(sources, 1):
        try:
            yield sha256(read_image(source.open(), target.image, target.resizing).tobytes()).digest(), source.label
        except ImageFileError:
            yield source.name
        progress(f"comparing {len(sources):,} images", done, len(sources))


def _write_images(
    parts: Sequence[Sequence[ImageSource]], request: Preparation, target: Target, progress: Progress
) -> PreparedData:
    """Write the images of each part into a dataset folder, as `write_datasets` writes other examples."""
    out, manifests, small, notes = request.out, [], [], list[str]()
    folders = _folders(out, both=len(parts) > 1)
    for folder, sources in zip(folders, parts, strict=True):
        sources, unclear = (sources, {}) if target.classes is None else labelled_as(sources, target.classes)
        manifest = prepare(sources, folder, target, progress=progress)
        target = replace(target, grey_range=manifest.grey_range)
        manifests.append(manifest)
        notes += _image_notes(manifest.grey_range, unclear)
        origin = origin_of(sources, manifest)
        small.append(Examples(Dataset(folder, manifest).thumbnails(_CHECKED_SIDE), manifest.images, origin=origin))
    if findings := check_examples(small, request, are_files=True):
        manifests = [manifest.model_copy(update={"findings": findings}) for manifest in manifests]
        for folder, manifest in zip(folders, manifests, strict=True):
            write_manifest(folder / MANIFEST_NAME, manifest)
    return PreparedData(folders, tuple(manifests), (*dict.fromkeys(notes), *_remove_earlier(out, both=len(parts) > 1)))


def _image_notes(grey: GreyRange | None, unclear: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Yield notes on the range of grey, and on labels that match no class of the model or several."""
    if grey is not None:
        yield f"in images with more than 8 bits per pixel, {grey.black:g} became black and {grey.white:g} white"
    if unknown := [name for name, matches in unclear.items() if not matches]:
        yield f"no label for images of these classes, which the model does not have: {some_of(unknown, _SHOWN_NAMES)}"
    if several := [f"{name} (may mean {' or '.join(matches)})" for name, matches in unclear.items() if matches]:
        yield (
            f"no label for images of these classes, which match several of the model: {some_of(several, _SHOWN_NAMES)}"
        )


def _target(request: Preparation, sources: Sequence[ImageSource]) -> Target:
    expected = read_model_input(request.model or DEFAULT_ARTIFACTS)
    # If the data have exactly the classes of the default model, they get the model's order of classes. The default
    # model can then train on them.
    has_classes = request.model is not None or {*labels_in(sources)} == {*expected.classes}
    classes = expected.classes if has_classes else None
    return Target(expected.image, expected.resizing, classes, _name(request), request.licence)


def _folders(out: Path, *, both: bool) -> tuple[Path, ...]:
    """Return the folder of a single dataset, or with `both` those for the users and for evaluation."""
    return (out / USERS, out / HELD_OUT) if both else (out,)


def _remove_earlier(out: Path, *, both: bool) -> tuple[str, ...]:
    """Remove the datasets of an earlier call with `held_out` if this one had none, or the reverse. Return notes."""
    notes = []
    for folder in _folders(out, both=not both):
        if remove_dataset(folder):
            notes.append(f"removed the earlier dataset in {folder}")
            # The folder may contain other files.
            with suppress(OSError):
                folder.rmdir()
    return tuple(notes)
