"""Turn raw data and the name of a pretrained model into datasets and artifacts."""

from __future__ import annotations

import hashlib
import zipfile
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from difflib import get_close_matches
from functools import partial
from pathlib import Path

from fedbus.agents.core.schemas.fits import FITS
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.data.class_descriptions import DescribedClasses
from fedbus.data.class_names import FolderLookup, labels_in, sorted_names
from fedbus.data.dataset import JOURNAL_NAME, MANIFEST_NAME, USERS, remove_dataset
from fedbus.data.errors import PreparationError, QuestionError
from fedbus.data.file_access import files_below
from fedbus.data.formats.archives import is_archive, unpack
from fedbus.data.formats.part_names import TEST
from fedbus.data.images.image_folders import has_images
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.images.recognising import has_image_suffix
from fedbus.data.phrases import HiddenFilesNote
from fedbus.data.preparing.options import Preparation, SourceOptions
from fedbus.data.preparing.sources import read_source, read_sources
from fedbus.data.preparing.text_examples import LabelledTexts
from fedbus.data.split_defaults import HELD_OUT_SHARE
from fedbus.labels.known_photos import KnownPhotos
from fedbus.preparing.datasets.folder import PreparedData, dataset_folders, dataset_name
from fedbus.preparing.datasets.from_files import prepare_data
from fedbus.preparing.labels.photo_sides import Division, Photos
from fedbus.preparing.listener import PreparationListener
from fedbus.preparing.models.pretrained import build_pretrained, check_input

STAMP = ".fedbus-photos"
"""File beside the datasets, with a digest of the paths, sizes and times of the files that they were made from."""


def is_raw(data: Path | None) -> bool:
    """Return whether a path exists, and is neither a dataset nor a folder with two that were prepared together."""
    # A dataset has a manifest, or a journal if its preparation was interrupted.
    names = (MANIFEST_NAME, JOURNAL_NAME, f"{USERS}/{MANIFEST_NAME}")
    return data is not None and data.exists() and not any((data / name).is_file() for name in names)


def photo_classes(source: Path, options: SourceOptions) -> tuple[str, ...] | None:
    """Return the classes that the subfolders of photos name, () if there are fewer than two, or None for other data."""
    photos = read_source(source, options) if source.is_dir() else None
    # Only photos are read as a list.
    if not isinstance(photos, list):
        return None
    classes = labels_in(photos)
    return classes if len(classes) > 1 else ()


def prepare_raw(
    preparation: Preparation,
    model: str | None,
    listener: PreparationListener,
    *,
    has_labels: bool,
    classes: DescribedClasses | None = None,
) -> tuple[PreparedData, Path | None]:
    """Write the datasets of the users and of the evaluation. Return them, and the artifacts of ``model``.

    Args:
        model: name of an image classifier or a text encoder on the Hugging Face hub, or a folder with one.
        has_labels: whether the labels are those of the source, such as the names of the photos' folders. The model then
            gets a new head for them. Otherwise a labeller finds them among the model's classes.
        classes: the classes of a new head for photos that a labeller labels.

    Raises:
        ExportError: the model cannot be loaded or built.
        FedbusError: the source cannot be read, or does not fit the model.
    """
    artifacts = None
    if model is not None and classes is not None:
        artifacts = _build(model, classes, listener, has_texts=False, has_labeller=True)
        preparation = replace(preparation, known_classes=classes.names)
    elif model is not None:
        artifacts = _build_for(preparation, model, listener, has_labels=has_labels)
        if not has_labels:
            preparation = _with_sorted_test_part(preparation, artifacts)
    preparation = replace(preparation, model=artifacts, default_share=HELD_OUT_SHARE)
    model_classes = load_manifest(artifacts, verify=False).model.classes if artifacts else ()
    _forget_changed_photos(preparation)
    about_sides: list[str] = []
    with listener.reading(preparation) as progress:

        def divide(photos: Photos, separate: Photos) -> Sequence[list[ImageSource]]:
            names = model_classes or labels_in(photos)
            known = KnownPhotos(dataset_name(preparation), [*photos, *separate], preparation.seed, progress)
            known.read_lists(names, about_sides.append)
            division = Division(known, names, classes is not None, preparation.seed, about_sides.append, progress)
            sides = division.sides(photos, separate)
            known.remember(*sides)
            # The same photos must give the same datasets, whatever is known about them, so that a run can continue.
            return [sorted(side, key=lambda photo: (known.content[photo.name], photo.name)) for side in sides]

        prepare = partial(prepare_data, progress=progress, divide=None if has_labels else divide)
        try:
            data = prepare(preparation)
        except QuestionError as question:
            if has_labels or artifacts is None or question.option != "classes-from":
                raise
            # The model's classes answer which folders are classes.
            data = prepare(replace(preparation, known_classes=model_classes))
    listener.prepared(preparation, data, has_labels=has_labels)
    # With labels, the listener has shown all notes.
    unshown = () if has_labels else data.notes
    hidden = [line for line in unshown if isinstance(line, HiddenFilesNote)]
    for line in dict.fromkeys([*hidden, *about_sides]):
        listener.note(line)
    return replace(data, notes=(*data.notes, *dict.fromkeys(about_sides))), artifacts


def _forget_changed_photos(preparation: Preparation) -> None:
    """Remove an earlier run's datasets if the photos have changed. A preparation knows a photo only by its name."""
    sources = [path for path in (preparation.source, preparation.held_out) if isinstance(path, Path)]
    if not any(map(may_have_photos, sources)):
        return
    digest = hashlib.sha256()
    for source in sources:
        below = (file.path for file in files_below(source, leave_out=preparation.out))
        for path in below if source.is_dir() else [source]:
            with suppress(OSError):
                status = path.stat()
                digest.update(repr((path.absolute(), status.st_size, status.st_mtime_ns, status.st_ino)).encode())
    stamp = preparation.out / STAMP
    if stamp.is_file() and stamp.read_text(errors="replace") != digest.hexdigest():
        for folder in dataset_folders(preparation.out, both=True):
            remove_dataset(folder)
    preparation.out.mkdir(parents=True, exist_ok=True)
    write_atomically(stamp, digest.hexdigest().encode())


def _with_sorted_test_part(preparation: Preparation, artifacts: Path) -> Preparation:
    """Keep a part ``test/`` whose folders name the model's classes, even if those of ``train/`` are albums."""
    assert isinstance(preparation.source, Path)
    classes = load_manifest(artifacts, verify=False).model.classes
    lookup = FolderLookup(classes)
    named = [folder for folder in preparation.source.glob(f"{TEST}/*/") if lookup.find(folder.name)]
    return replace(preparation, known_classes=classes) if len(named) > 1 else preparation


def _build_for(preparation: Preparation, model: str, listener: PreparationListener, *, has_labels: bool) -> Path:
    """Return the artifacts of a pretrained model for the photos or texts of a source."""
    source = preparation.source
    assert isinstance(source, Path)
    _refuse_misspelt_fit(model)
    if has_images(source):
        classes = photo_classes(source, preparation) if has_labels else None
        has_texts = False
    else:
        classes = _text_classes(source, preparation)
        has_texts = classes is not None
        if source.is_dir() and not has_texts:
            hint = "leave out `sources.model` for other data"
            raise PreparationError(f"{source} has no photos, and no texts with labels", hint=hint)
    return _build(model, classes or None, listener, has_texts=has_texts, has_labeller=not has_labels)


def _build(
    model: str,
    classes: Sequence[str] | DescribedClasses | None,
    listener: PreparationListener,
    *,
    has_texts: bool,
    has_labeller: bool,
) -> Path:
    """Return the artifacts of a pretrained model. Without classes, it keeps its own head."""
    with listener.building() as stage:
        # A labeller sees the model's images. A crop could hide the very thing that it has to name.
        artifacts = build_pretrained(
            model,
            classes,
            report=listener.note,
            stage=stage,
            takes_texts=has_texts,
            whole_photos=has_labeller and not has_texts,
        )
    check_input(model, artifacts, has_texts=has_texts)
    return artifacts


def _refuse_misspelt_fit(model: str) -> None:
    """Refuse a near miss of a statistical model in ``FITS``, such as "Linear". It would be looked up on the hub."""
    if "/" in model or Path(model).exists():
        return
    if near := get_close_matches(model.lower(), FITS, n=1):
        raise PreparationError(f"there is no model {model!r} for these data", hint=f"did you mean {near[0]}?")


def may_have_photos(source: Path) -> bool:
    """Return whether a source has photos. Archives without a readable index count, since they take long to search."""
    if not is_archive(source):
        return has_images(source)
    with suppress(zipfile.BadZipFile, OSError, ValueError), zipfile.ZipFile(source) as archive:
        return any(map(has_image_suffix, archive.namelist()))
    return True


def _text_classes(source: Path, options: SourceOptions) -> tuple[str, ...] | None:
    """Return the classes of the users' texts, or None for other data."""
    with temporary_folder("unpacked") as folder:
        content = unpack(source, folder).content if is_archive(source) else source
        # Drop the notes on guesses. The preparation reads the source again, and reports them then.
        texts, *_ = read_sources(content, None, options, note=lambda sentence: None)
    if not isinstance(texts, LabelledTexts):
        return None
    classes = texts.classes or sorted_names(texts.labels)
    if len(classes) < 2:
        raise PreparationError(f"all texts of {source} have one class", hint="add texts of another class")
    return classes
