"""Detect what kind of dataset a folder contains, and pass it to the reader of that kind.

`read_folder` tries the kinds from the most specific to the most general. A reader's empty result means "not of my
kind".
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice
from pathlib import Path

from fedbus.bus.process.systems import shell_word
from fedbus.data.encodings import is_text
from fedbus.data.errors import PreparationError
from fedbus.data.file_access import listable_files
from fedbus.data.formats.arrays import array_format
from fedbus.data.formats.conversion_hints import converting
from fedbus.data.formats.mnist import is_mnist_images, read_mnist_folder
from fedbus.data.formats.part_names import WHOLE, group_by_part
from fedbus.data.formats.statistical.kinds import CATALOG_ENDING, statistical_kind
from fedbus.data.formats.table_files import has_table, read_table
from fedbus.data.formats.text_files import read_texts
from fedbus.data.images.recognising import image_suffixes
from fedbus.data.phrases import PREPARE_ONE
from fedbus.data.preparing.cifar import is_batch, read_cifar
from fedbus.data.preparing.class_folders import read_image_parts
from fedbus.data.preparing.joined_tables import read_tables
from fedbus.data.preparing.npy_folders import read_npy_classes
from fedbus.data.preparing.options import TEXT_OPTIONS, SourceOptions
from fedbus.data.preparing.parts import Part
from fedbus.data.preparing.row_files import read_row_files
from fedbus.data.preparing.table_images import table_of
from fedbus.data.preparing.table_or_text import check_prose
from fedbus.data.preparing.text_folders import read_text_classes
from fedbus.data.preparing.unlearned import is_sound, sound_error
from fedbus.data.wording import OTHER_DATA, Note, some_of

_MAX_CLASS_FILES = 20
"""Most text files of a folder that may each have one class."""
_LISTED_FILES = 1_000
"""Files among which a published dataset is searched. Such datasets have a few dozen."""
_DESCRIPTION_NAME = re.compile(r"(readme|licen[cs]e|notice|changelog).*|index|.*\.(names|info)", re.IGNORECASE)
"""Names of files that describe a dataset."""
_MAX_OTHER_FILES = 10
"""Most further files in a folder of tables, such as descriptions and programs."""
_SOUNDS_PER_IMAGE = 10
"""Recordings for each image above which the images only illustrate a dataset of sound."""

_ListFiles = Callable[[], Iterable[Path]]
"""Starts a lazy listing. Most checks stop at the first file that does not fit, and a folder can have 100,000 images."""


def read_folder(folder: Path, options: SourceOptions, *, leave_out: Path | None, note: Note) -> Mapping[str, Part]:
    """Return the content of a folder that has files, by part. Files below `leave_out` are skipped.

    Raises the errors of `fedbus.data.preparing.sources.read_parts`.
    """

    def files() -> Iterable[Path]:
        return listable_files(folder, leave_out=leave_out, note=skipped.setdefault)

    skipped: dict[str, None] = {}
    first_files = list(islice(files(), _LISTED_FILES))
    if not first_files:
        message = f"{folder} has no file that can be read; {min(skipped, default='it is empty')}"
        raise PreparationError(message, hint="name the folder that has the files")
    has_images = any(map(_is_image, first_files))
    if not has_images:
        # The manifest of images lists what was skipped.
        for _ in listable_files(folder, leave_out=leave_out, note=note):
            pass

    # 1. MNIST or CIFAR. In a folder with image files, only the top level is searched for them.
    candidates = first_files
    if has_images:
        candidates = [path for path in first_files if path.parent == folder]
    if published := _read_published(folder, candidates, options):
        return published

    # 2. Tables or arrays. `speaker` is --user-pattern, which finds users in running text and so rules these out.
    if not has_images and options.read_as != "text" and options.speaker is None:
        tables = _read_tabular(folder, files, first_files, options, note)
        if tables:
            return tables

    # 3. Texts to classify, or else prose.
    if not has_images and not options.wants_windows:
        classified = read_text_classes(folder, _without_descriptions(files()), options, note)
        if classified:
            return classified
    if all(map(is_text, files())):
        check_prose(folder, files(), options)
        return _read_prose(folder, first_files, options, leave_out, note)

    # 4. Sound, which is refused.
    if any(is_sound(path.name) for path in first_files):
        _refuse_if_mostly_sound(folder, files(), options)

    # 5. Images, with labels from a table or else from their folders.
    if options.label:
        # --label names a column, so look for a table that lists the images.
        table = table_of((path.name for path in files()), folder)
        if table:
            note(f"{table} chooses the images and their labels; to use another table, prepare that file")
            return {WHOLE: read_table(table, encoding=options.encoding, sheet=options.sheet)}
    allowed = ["classes_from", "without"]
    if has_images:
        # This is --user-pattern, which also finds users in the names of images.
        allowed.append("speaker")
    options.reject_except(allowed, "a folder with files that are not text")
    return read_image_parts(folder, files(), options, leave_out, note)


def _is_image(path: Path) -> bool:
    """Return whether a file is an image by its ending, unless it is a file of arrays, such as HDF5."""
    return path.suffix.lower() in image_suffixes() and not array_format(path)


def _without_descriptions(files: Iterable[Path]) -> Iterator[Path]:
    return (path for path in files if not _DESCRIPTION_NAME.fullmatch(path.name))


def _read_published(folder: Path, files: Sequence[Path], options: SourceOptions) -> Mapping[str, Part]:
    """Return the parts of CIFAR, MNIST or a dataset like it, in the folder or below it, as torchvision stores them."""
    published = filter(lambda path: is_mnist_images(path) or is_batch(path), files)
    parents = {path.parent for path in published}
    outermost = {parent for parent in parents if parents.isdisjoint(parent.parents)}
    if not outermost:
        return {}
    if len(outermost) > 1:
        names = sorted(map(str, outermost))
        raise PreparationError(
            f"{folder} has several datasets: {some_of(names)}",
            hint=f"{PREPARE_ONE} {shell_word(names[0])}",
        )
    (dataset,) = outermost
    if any(map(is_batch, dataset.iterdir())):
        return read_cifar(dataset, options)
    options.reject_except((), "IDX files")
    return read_mnist_folder(dataset)


def _read_tabular(
    folder: Path, files: _ListFiles, first_files: Sequence[Path], options: SourceOptions, note: Note
) -> Mapping[str, Part]:
    """Read a folder of tables or arrays, or return {} for another folder.

    Three forms are tried: files whose rows belong together, such as X.csv and y.csv; NPY files that are sorted into
    classes; and tables with the same columns, which are stacked.
    """
    data_files = list(_without_descriptions(first_files))
    is_fully_listed = len(first_files) < _LISTED_FILES
    if data_files and is_fully_listed and not options.wants_windows:
        by_row = read_row_files(folder, data_files, options)
        if by_row:
            return by_row
    if data_files and all(path.suffix == ".npy" for path in data_files):
        npy_files = [path for path in files() if path.suffix == ".npy"]
        return {WHOLE: read_npy_classes(folder, npy_files, options)}
    if tables := _tables_in(files(), options, note):
        with converting(folder):
            return _table_parts(folder, tables, options, note)
    return {}


def _tables_in(files: Iterable[Path], options: SourceOptions, note: Note) -> list[Path]:
    """Return the files that are tables, or [] if the folder is not mainly one of tables.

    A few other files are skipped, unless an option for texts is set, or their texts are as large as the tables.
    """
    tables: list[Path] = []
    others: list[Path] = []
    expects_texts = options.tokens or options.tokenizer or options.classes_from
    for path in _without_descriptions(files):
        if options.read_as == "table" or has_table(path):
            tables.append(path)
            continue
        others.append(path)
        if expects_texts or len(others) > _MAX_OTHER_FILES:
            return []
    texts = list(filter(is_text, others))
    if not tables or (others and _size(texts) >= _size(tables)):
        return []
    skipped = [path.name for path in others if path.suffix.lower() != CATALOG_ENDING]
    if skipped:
        note(f"skipped files that are not tables: {some_of(skipped)}")
    return _without_originals(tables, note)


def _without_originals(tables: list[Path], note: Note) -> list[Path]:
    """Skip files of SPSS, Stata and SAS beside other tables. These are often their exports, with the same rows."""
    originals = [*filter(statistical_kind, tables)]
    if len(originals) in (0, len(tables)):
        return tables
    note(f"skipped files of SPSS, Stata or SAS beside other tables: {some_of([path.name for path in originals])}")
    return [path for path in tables if path not in originals]


def _size(files: Iterable[Path]) -> int:
    return sum(path.stat().st_size for path in files if path.is_file())


def _table_parts(folder: Path, files: Sequence[Path], options: SourceOptions, note: Note) -> dict[str, Part]:
    """Stack the tables of each part that their paths mention, or else all tables."""
    groups = group_by_part(path.relative_to(folder).as_posix() for path in files)
    if not groups:
        return {WHOLE: read_tables(folder, files, options)}
    if others := groups.pop(WHOLE, None):
        note(f"tables that belong neither to training nor to evaluation are not used: {some_of(others)}")
    read = partial(read_tables, folder, options=options, is_part=True)
    return {part: read([folder / name for name in names]) for part, names in groups.items()}


def _read_prose(
    folder: Path, first_files: Sequence[Path], options: SourceOptions, leave_out: Path | None, note: Note
) -> dict[str, Part]:
    """Read all files as texts that a language model learns to continue."""
    options.reject_except(TEXT_OPTIONS, "a folder of text files")
    texts = read_texts(folder, speaker=options.speaker, leave_out=leave_out, encoding=options.encoding, note=note)

    data_files = list(_without_descriptions(first_files))
    is_flat = all(path.parent == folder for path in data_files)
    if not options.wants_windows and is_flat and 1 < len(data_files) <= _MAX_CLASS_FILES:
        note(f"a model learns to continue these texts; if each file has the lines of one class, see {OTHER_DATA}")

    groups = group_by_part(name for name in texts if not _DESCRIPTION_NAME.fullmatch(name))
    # If some files name no part, "train" and "test" in the other names are probably just words of their titles.
    if not groups or WHOLE in groups:
        groups = {WHOLE: list(texts)}
    return {part: {name: texts[name] for name in names} for part, names in groups.items()}


def _refuse_if_mostly_sound(folder: Path, files: Iterable[Path], options: SourceOptions) -> None:
    """Raise an error if recordings far outnumber images, outside the files and folders that --without names."""
    skipped = set(options.without)
    endings = [path.suffix.lower() for path in files if skipped.isdisjoint(path.parts)]
    sounds = sum(map(is_sound, endings))
    images = sum(ending in image_suffixes() for ending in endings)
    if sounds > _SOUNDS_PER_IMAGE * images:
        raise sound_error(folder)
