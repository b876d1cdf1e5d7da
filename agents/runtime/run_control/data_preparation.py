"""Prepare datasets from files as people have them. The command line, the dashboard and the Python API call this."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

import numpy as np

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.manifest import TOKENIZER, load_manifest
from fedbus.artifacts.model_input import form_of, model_input
from fedbus.bus.process.files import temporary_folder
from fedbus.data.class_names import unknown_classes
from fedbus.data.dataset import HELD_OUT, USERS, DatasetManifest, remove_dataset
from fedbus.data.errors import ImageFileError, PreparationError
from fedbus.data.examples import Examples, standardise, write_examples
from fedbus.data.formats.archives import is_archive, unpack
from fedbus.data.formats.text_files import Texts
from fedbus.data.image_format import ImageFormat, Resizing
from fedbus.data.images.decoding import read_image
from fedbus.data.images.writing import ImageSource, Target, is_larger, labelled_as, oblong_format, photo_format, prepare
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.sources import Earlier, examples_of, read_earlier, read_sources
from fedbus.data.preparing.text_examples import LabelledTexts
from fedbus.data.splits import Splitter, note_common_users
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note, some_of

LARGE = 10
"""Values of this size slow training down. Standardised ones are rarely larger."""
SHOWN = 10
"""Maximum number of names in a note."""

Progress = Callable[[str, int, int | None], None]
"""Receives the name of the current step, the number of finished items, and their total if it is known."""


@dataclass(frozen=True)
class Preparation:
    """A request to prepare a dataset.

    Attributes:
        source: a file or folder in any supported format, also in a ZIP file, or a table in memory.
        out: folder for the dataset, or with `held_out` for the two datasets `users` and `held_out`.
        options: how to read the source.
        model: folder of the model to train. It sets the format of the examples and the classes.
        held_out: examples for evaluation: a fraction of the source (see `fedbus.data.splits`), or another source.
        like: an earlier dataset, or the file schema.json of one. The new dataset gets its format, columns, classes and
            scaling.
        seed: random seed for the order of the examples and the choice of held-out ones.
        licence: licence of the data.
        name: name of the dataset. By default, that of the source.
        for_new_model: the images are for a model that is built for them. They then have a format that suits them
            (`image_format.py`), unless the default model knows their classes. Without it, and
            without `model` and `like`, they have the format of the default model, except if they are oblong.
        default_share: fraction to hold out without `held_out`, unless the source has its own part for evaluation.
    """

    source: Path | Table
    out: Path
    options: SourceOptions = field(default_factory=SourceOptions)
    model: Path | None = None
    held_out: float | Path | Table | None = None
    like: Path | None = None
    seed: int = 0
    licence: str = "unknown"
    name: str = ""
    for_new_model: bool = False
    default_share: float | None = None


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


def prepare_data(request: Preparation, *, progress: Progress = lambda label, done, total: None) -> PreparedData:
    """Read a source and write it as a dataset. An existing dataset is replaced once the new examples could be read.

    Raises PreparationError, TableError, TextError or another FedbusError if the source cannot be read or does not fit
    the options or the model. Raises QuestionError if the source can be read in several ways.
    """
    with ExitStack() as stack:
        source, held_out = request.source, request.held_out
        name = request.name or Path(source.source if isinstance(source, Table) else source).absolute().name
        if isinstance(source, Path) and is_archive(source):
            source = _unpack(source, stack, progress)
        if isinstance(held_out, Path) and is_archive(held_out):
            held_out = _unpack(held_out, stack, progress)
        return _prepare(replace(request, source=source, held_out=held_out, name=name), progress)


def _unpack(archive: Path, stack: ExitStack, progress: Progress) -> Path:
    """Return the content of a ZIP file, in a temporary folder that `stack` deletes."""
    folder = stack.enter_context(temporary_folder("unpacked"))
    return unpack(archive, folder, progress=lambda share: progress("unpacking", round(100 * share), 100)).content


def _prepare(request: Preparation, progress: Progress) -> PreparedData:
    share, other = (request.held_out, None) if isinstance(request.held_out, float) else (None, request.held_out)
    earlier = None if request.like is None else read_earlier(request.like)
    if earlier is not None and (request.model is not None or request.options.standardise is not None):
        raise PreparationError(
            "an earlier dataset decides on the classes and the scaling", hint="use --like without --artifacts"
        )
    if request.options.split is not None and share is None and (other is not None or request.default_share is None):
        raise PreparationError("--split applies only to a held-out fraction", hint="use it with --held-out 0.2")
    notes: dict[str, None] = {}
    contents = read_sources(
        request.source,
        other,
        request.options,
        leave_out=request.out,
        has_schema=earlier is not None and earlier.table is not None,
        own_parts=share is None and request.options.split is None,
        note=notes.setdefault,
    )
    if share is None and len(contents) == 1:
        share = request.default_share
    images = [content for content in contents if isinstance(content, list)]
    if len(images) == len(contents):
        prepared = _prepare_images(request, images, share, earlier, progress, notes.setdefault)
    elif images:
        raise PreparationError("--held-out and the source must both be images, or both be tables or texts")
    else:
        examples = [content for content in contents if not isinstance(content, list)]
        prepared = _prepare_examples(request, examples, share, earlier, notes.setdefault)
    if len(contents) > 1:
        training, held_out = ((entry.user for entry in manifest.images) for manifest in prepared.manifests)
        note_common_users(training, held_out, notes.setdefault)
    return replace(prepared, notes=(*notes, *prepared.notes))


def prepare_sources(
    sources: Sequence[ImageSource],
    out: Path,
    *,
    model: Path | None = None,
    name: str,
    licence: str = "unknown",
    progress: Progress = lambda label, done, total: None,
) -> PreparedData:
    """Write images that the caller has listed as one dataset, as `prepare_data` does."""
    manifest, notes = _write_images(sources, out, _target(model, sources, name, licence), progress)
    return PreparedData((out,), (manifest,), (*notes, *_remove_earlier(out, both=False)))


def write_parts(parts: Sequence[Examples], out: Path, *, name: str, licence: str, notice: str = "") -> PreparedData:
    """Write one dataset, or one for users and one for evaluation, and remove what an earlier call left in `out`."""
    folders = (out,) if len(parts) == 1 else (out / USERS, out / HELD_OUT)
    manifests = tuple(
        write_examples(folder, part, name=name, licence=licence, notice=notice)
        for folder, part in zip(folders, parts, strict=True)
    )
    return PreparedData(folders, manifests, _remove_earlier(out, both=len(parts) > 1))


def _prepare_examples(
    request: Preparation,
    contents: Sequence[Table | Texts | LabelledTexts | Examples],
    share: float | None,
    earlier: Earlier | None,
    note: Note,
) -> PreparedData:
    options = request.options
    artifacts = None if request.model is None else load_manifest(request.model, verify=False)
    model = None if artifacts is None else artifacts.model
    if artifacts is not None and request.model is not None and TOKENIZER in artifacts.files:
        options = replace(options, tokenizer=options.tokenizer or request.model / artifacts.files[TOKENIZER].path)
    like = None if earlier is None else earlier.manifest
    expected = form_of(model) if model is not None else None if like is None else like.form
    if expected is not None and expected.name == "tokens" and options.tokens is None:
        options = replace(options, tokens=expected.shape[0])
    parts = examples_of(
        contents[0],
        options,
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
    # Artifacts may have been built for values as they are, so a model's data are only scaled on request.
    scaled = options.standardise if options.standardise is not None else parts[0].table is not None and model is None
    if scaled and (earlier is None or earlier.scaling is not None):
        parts = standardise(parts, None if earlier is None else earlier.scaling)
    if parts[0].columns:
        note(f"input columns: {some_of(parts[0].columns, 20)}")
    if options.standardise is None and model is not None and parts[0].table is not None:
        _warn_of_large_values(parts[0], note)
    return write_parts(parts, request.out, name=request.name, licence=request.licence)


def _warn_of_large_values(examples: Examples, note: Note) -> None:
    """Note if the values for a model are so large that it learns little from them."""
    largest = np.abs(examples.values).max(axis=0)
    if largest.max() > LARGE:
        name = examples.columns[int(largest.argmax())]
        note(
            f"{name} goes up to {largest.max():,.0f}, from which most models learn little; if the model was built for "
            "scaled values, add --standardise, or replace --artifacts by --like and the dataset that it was built for"
        )


def _prepare_images(
    request: Preparation,
    contents: Sequence[Sequence[ImageSource]],
    share: float | None,
    earlier: Earlier | None,
    progress: Progress,
    note: Note,
) -> PreparedData:
    """Prepare images for users and, if requested, for evaluation with the same classes."""
    sources, second = contents[0], contents[1] if len(contents) > 1 else None
    out, name = request.out, request.name
    suitable = None
    if earlier is None:
        every = (*sources, *(second or ()))
        target = _target(request.model, every, name, request.licence)
        if request.model is None and target.classes is None:
            oblong = oblong_format(every)
            image = oblong or photo_format(every)
            if oblong is not None or request.for_new_model:
                target = replace(target, image=image, resizing=Resizing())
            elif is_larger(image, target.image):
                suitable = image
    elif earlier.manifest is None or earlier.manifest.image is None:
        raise PreparationError(f"{request.name} has images, but the earlier dataset has none")
    else:
        classes = earlier.manifest.classes or None
        target = Target(
            earlier.manifest.image,
            earlier.manifest.resizing,
            classes,
            name=name,
            licence=request.licence,
            grey_range=earlier.manifest.grey_range,
        )
    if second is not None and target.classes is None:
        second = _in_users_classes(sources, second, str(request.held_out or f"the held-out part of {name}"))
    splitter = Splitter(share, request.seed, request.options.split, note)
    indices = splitter.indices([source.user for source in sources], [source.label for source in sources])
    sources, *drawn = [[sources[index] for index in part] for part in indices]
    second = drawn[0] if drawn else second
    if second is None:
        manifest, notes = _write_images(sources, out, target, progress)
        return PreparedData((out,), (manifest,), (*notes, *_remove_earlier(out, both=False)), suitable)
    if target.classes is None:
        labels = {source.label for source in (*sources, *second) if source.label is not None}
        target = replace(target, classes=tuple(sorted(labels)))
    _check_readable(second, target)
    users, notes = _write_images(sources, out / USERS, target, progress)
    held, more = _write_images(second, out / HELD_OUT, replace(target, grey_range=users.grey_range), progress)
    notes = (*dict.fromkeys((*notes, *more)), *_remove_earlier(out, both=True))
    return PreparedData((out / USERS, out / HELD_OUT), (users, held), notes, suitable)


def _in_users_classes(users: Sequence[ImageSource], held_out: Sequence[ImageSource], source: str) -> list[ImageSource]:
    """Return held-out images with labels in the users' spelling. Raise PreparationError if no user has a class."""
    classes = sorted({image.label for image in users if image.label is not None})
    labelled, unclear = labelled_as(held_out, classes)
    if classes and unclear:
        raise unknown_classes(source, list(unclear), classes)
    return labelled if classes else list(held_out)


def _write_images(
    sources: Sequence[ImageSource], out: Path, target: Target, progress: Progress
) -> tuple[DatasetManifest, tuple[str, ...]]:
    """Write images into a dataset folder. Return its manifest, and notes on labels that `target` lacks."""
    unclear: dict[str, tuple[str, ...]] = {}
    if target.classes is not None:
        sources, unclear = labelled_as(sources, target.classes)
    manifest = prepare(
        sources, out, target, progress=lambda done: progress(f"preparing {out.name}", done, len(sources))
    )
    unknown = [name for name, candidates in unclear.items() if not candidates]
    several = [f"{name} (may mean {' or '.join(candidates)})" for name, candidates in unclear.items() if candidates]
    notes = []
    if manifest.grey_range is not None:
        black, white = manifest.grey_range.black, manifest.grey_range.white
        notes.append(f"in images with more than 8 bits per pixel, {black:g} became black and {white:g} white")
    if unknown:
        notes.append(f"no label for images of these classes, which the model does not have: {some_of(unknown, SHOWN)}")
    if several:
        notes.append(
            f"no label for images of these classes, which match several of the model: {some_of(several, SHOWN)}"
        )
    return manifest, tuple(notes)


def _check_readable(sources: Sequence[ImageSource], target: Target) -> None:
    """Raise PreparationError unless an image can be read, so that no existing dataset is replaced by nothing."""
    reason = ""
    for source in sources:
        try:
            with source.open() as opened:
                read_image(opened, target.image, target.resizing)
            return
        except ImageFileError as error:
            reason = reason or f"; {source.name}: {error.message}"
    raise PreparationError(
        f"none of the {len(sources)} files is a readable image{reason}",
        hint="a folder counts as text only if all its files are UTF-8 text and none is empty",
    )


def _target(model: Path | None, sources: Sequence[ImageSource], name: str, licence: str) -> Target:
    expected = model_input(model or DEFAULT_ARTIFACTS)
    # If the data have exactly the classes of the default model, they get the model's order of classes. The default
    # model can then train on them.
    labels = {source.label for source in sources if source.label is not None}
    classes = expected.classes if model is not None or labels == set(expected.classes) else None
    return Target(expected.image, expected.resizing, classes, name=name, licence=licence)


def _remove_earlier(out: Path, *, both: bool) -> tuple[str, ...]:
    """Remove the datasets of an earlier call with `held_out` if this one had none, or the reverse. Return notes.

    With `both`, the new datasets are in two subfolders of `out`. Otherwise, the new dataset is in `out` itself.
    """
    notes = []
    for folder in [out] if both else [out / USERS, out / HELD_OUT]:
        if remove_dataset(folder):
            notes.append(f"removed the earlier dataset in {folder}")
            # The folder may contain other files.
            with suppress(OSError):
                folder.rmdir()
    return tuple(notes)
