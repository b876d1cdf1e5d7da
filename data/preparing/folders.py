"""Detect what a folder has, and read its parts: a published dataset, tables, arrays, texts or images.

Text files that may be tables or prose raise a question. Datasets for object detection are recognised and refused.
"""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from pathlib import Path
from shlex import join, quote

import numpy as np

from fedbus.data.encodings import is_text
from fedbus.data.errors import PreparationError, QuestionError, TableError
from fedbus.data.file_access import files_below
from fedbus.data.formats.arrays import array_format, converting, read_npy_files
from fedbus.data.formats.mnist import is_mnist_images, read_mnist_folder
from fedbus.data.formats.part_names import WHOLE, group_by_part, part_name
from fedbus.data.formats.table_files import has_table, read_table, verdict_on
from fedbus.data.formats.text_files import read_texts
from fedbus.data.images.decoding import image_suffixes
from fedbus.data.images.writing import ImageSource
from fedbus.data.preparing.class_folders import find_parts, folder_roles, folder_sources, read_text_classes
from fedbus.data.preparing.joined_tables import read_row_files, read_tables
from fedbus.data.preparing.named_arrays import is_batch, is_label_name, read_cifar
from fedbus.data.preparing.options import TEXT_OPTIONS, SourceOptions
from fedbus.data.preparing.parts import Part
from fedbus.data.preparing.table_images import file_column, table_of
from fedbus.data.preparing.table_use import find_use, possible_labels
from fedbus.data.preparing.unlearned import OWN_CODE_HINT, is_sound, sound_error
from fedbus.data.tables.content import Contents
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.table import Table
from fedbus.data.wording import OTHER_DATA, Note, printable, some_of

_MAX_CLASS_FILES = 20
"""Most text files of a folder that may each have one class."""
_LISTED_FILES = 1_000
"""Files among which a published dataset is searched. Such datasets have a few dozen."""
_DESCRIPTION_NAME = re.compile(r"(readme|licen[cs]e|notice|changelog).*|index|.*\.(names|info)", re.IGNORECASE)
"""Names of files that describe a dataset."""
_MAX_OTHER_FILES = 10
"""Most further files in a folder of tables, such as descriptions and programs."""
_JUDGED_FILES = 50
"""Number of the largest files of a folder that are judged."""
_NOTABLE_SHARE = 0.2
"""Share of a folder's bytes in possible tables above which fedbus asks. A few of many poems look regular by chance."""
BOXES_REASON = "fedbus classifies whole images and finds no objects in them"
BOXES_HINT = f"put the images, or their objects cut out, into one folder for each class; {OWN_CODE_HINT}"
_SOUNDS_PER_IMAGE = 10
"""Recordings for each image above which the images only illustrate a dataset of sound."""
_PEEK_BYTES = 1 << 16
"""Bytes that are read at each end of a file. COCO lists its images first, and its boxes last."""
_PEEKED_FILES = 5
"""Files of each folder that are read. Images without objects have files without boxes."""
_YOLO_LINE = re.compile(rb"\d+(?: +[01](?:\.\d+)?(?:e-\d+)?){4,}")
"""A class id and the coordinates of a box or an outline, as shares of the image's size."""


def read_folder(folder: Path, options: SourceOptions, *, leave_out: Path | None, note: Note) -> Mapping[str, Part]:
    """Return the content of a folder that has files, by part. Files below `leave_out` are skipped.

    Raises the errors of `fedbus.data.preparing.sources.read_parts`.
    """

    def files() -> Iterable[Path]:
        # Each listing ends at the first file that does not fit, because a folder can have 100,000 images.
        return (file.path for file in files_below(folder, leave_out=leave_out))

    first = list(islice(files(), _LISTED_FILES))
    has_images = any(path.suffix.lower() in image_suffixes() and not array_format(path) for path in first)
    candidates = [path for path in first if not has_images or path.parent == folder]
    if published := _read_published(folder, candidates, options):
        return published
    data = [path for path in first if not _DESCRIPTION_NAME.fullmatch(path.name)]
    may_have_tables = not has_images and options.read_as != "text" and options.speaker is None
    if may_have_tables:
        if (
            len(first) < _LISTED_FILES
            and data
            and not options.wants_windows
            and (by_row := read_row_files(folder, data, options))
        ):
            return by_row
        if data and all(path.suffix == ".npy" for path in data):
            return {WHOLE: _classes_of_arrays(folder, [path for path in files() if path.suffix == ".npy"], options)}
    if may_have_tables and (tables := _tables_in(files(), options, note)):
        with converting(folder):
            return _table_parts(folder, tables, options, note)
    if not (has_images or options.wants_windows):
        undescribed = (path for path in files() if not _DESCRIPTION_NAME.fullmatch(path.name))
        if classified := read_text_classes(folder, undescribed, options, note):
            return classified
    if all(map(is_text, files())):
        _check_prose(folder, files(), options)
        options.reject_except(TEXT_OPTIONS, "a folder of text files")
        texts = read_texts(folder, speaker=options.speaker, leave_out=leave_out, encoding=options.encoding, note=note)
        if not options.wants_windows and 1 < len(data) <= _MAX_CLASS_FILES and all(it.parent == folder for it in data):
            note(f"a model learns to continue these texts; if each file has the lines of one class, see {OTHER_DATA}")
        groups = group_by_part(name for name in texts if not _DESCRIPTION_NAME.fullmatch(name))
        # Among other texts, "train" and "test" are words of a title.
        groups = groups if groups and WHOLE not in groups else {WHOLE: list(texts)}
        return {part: {name: texts[name] for name in names} for part, names in groups.items()}
    if any(is_sound(path.name) for path in first):
        endings = [path.suffix.lower() for path in files() if {*options.without}.isdisjoint(path.parts)]
        if sum(map(is_sound, endings)) > _SOUNDS_PER_IMAGE * sum(ending in image_suffixes() for ending in endings):
            raise sound_error(folder)
    if options.label and (table := table_of((path.name for path in first), folder)):
        note(f"{table} chooses the images and their labels; to use another table, prepare that file")
        return {WHOLE: read_table(table, encoding=options.encoding, sheet=options.sheet)}
    options.reject_except(
        ("classes_from", "without", *["speaker"] * has_images), "a folder with files that are not text"
    )
    return _image_parts(folder, files(), options, leave_out, note)


def _read_published(folder: Path, files: Sequence[Path], options: SourceOptions) -> Mapping[str, Part]:
    """Return the parts of CIFAR, MNIST or a dataset like it, in the folder or below it, as torchvision stores them."""
    places = {path.parent for path in files if is_mnist_images(path) or is_batch(path)}
    places = {place for place in places if places.isdisjoint(place.parents)}
    if len(places) > 1:
        names = sorted(map(str, places))
        raise PreparationError(
            f"{folder} has several datasets: {some_of(names)}", hint=f"prepare one of them, such as {quote(names[0])}"
        )
    for place in places:
        if any(map(is_batch, place.iterdir())):
            return read_cifar(place, options)
        options.reject_except((), "IDX files")
        return read_mnist_folder(place)
    return {}


def _tables_in(files: Iterable[Path], options: SourceOptions, note: Note) -> list[Path]:
    """Return the tables of a folder, unless it has many other files, or these are texts and larger than the tables."""
    tables: list[Path] = []
    others: list[Path] = []
    for path in files:
        if not _DESCRIPTION_NAME.fullmatch(path.name):
            (tables if options.read_as == "table" or has_table(path) else others).append(path)
        if len(others) > _MAX_OTHER_FILES or (others and (options.tokens or options.tokenizer or options.classes_from)):
            return []
    texts = list(filter(is_text, others))
    if not tables or (others and _size(texts) >= _size(tables)):
        return []
    if others:
        note(f"skipped files that are not tables: {some_of([path.name for path in others])}")
    return tables


def _size(files: Iterable[Path]) -> int:
    return sum(path.stat().st_size for path in files if path.is_file())


def _table_parts(folder: Path, files: Sequence[Path], options: SourceOptions, note: Note) -> dict[str, Part]:
    groups = group_by_part(path.relative_to(folder).as_posix() for path in files)
    if not groups:
        return {WHOLE: read_tables(folder, files, options)}
    if others := groups.pop(WHOLE, None):
        note(f"tables that belong neither to training nor to evaluation are not used: {some_of(others)}")
    read = partial(read_tables, folder, options=options, is_part=True)
    return {part: read([folder / name for name in names]) for part, names in groups.items()}


def _classes_of_arrays(folder: Path, files: Sequence[Path], options: SourceOptions) -> Table:
    """Return the examples of NPY files: one for each file in folders of classes, or else one class for each file."""
    names = [path.relative_to(folder) for path in files]
    notes: list[str] = []
    roles = folder_roles(names, options.classes_from, notes.append)
    labels, users = zip(*(roles[name.parts[:-1]] for name in names), strict=True)
    is_single = len({*labels} - {None}) > 1
    if not is_single:
        labels, users = tuple(printable(name.stem) for name in names), ()
    is_unclear = not is_single and any(
        part_name(str(name)).part or is_label_name(name.stem) or not part_name(name.stem).words - {"x"}
        for name in names
    )
    with converting(folder):
        arrays = [] if is_unclear else [found.get("x", np.empty(0)) for found in read_npy_files(files)]
    arrays = [array[None] if is_single else array for array in arrays]
    if len(arrays) < 2 or len({array.shape[1:] for array in arrays}) > 1:
        raise TableError(
            f"it is not clear how the NPY files in {folder} belong together: {some_of(list(map(str, names)))}",
            hint="save examples of one shape as x.npy, and their labels as y.npy",
        )
    counts = list(map(len, arrays))
    cells = {"label": labels, **({"user": users} if any(users) else {})}
    columns = {name: np.repeat(np.array(values, object), counts) for name, values in cells.items()}
    return Table(
        str(folder),
        {"x": np.concatenate(arrays), **columns},
        numbers=np.concatenate([np.arange(1, count + 1) for count in counts]),
        files=[printable(name.as_posix()) for name, count in zip(names, counts, strict=True) for _ in range(count)],
        user="user" if any(users) else None,
        notes=(*notes, "each file has one example" if is_single else "each file has the examples of one class"),
    )


def _image_parts(
    folder: Path, files: Iterable[Path], options: SourceOptions, leave_out: Path | None, note: Note
) -> dict[str, Part]:
    skipped = set(options.without)
    boxes = _find_boxes(path for path in files if not skipped or skipped.isdisjoint(path.relative_to(folder).parts))
    try:
        images = folder_sources(
            folder, leave_out=leave_out, classes_from=options.classes_from, without=options.without, note=note
        )
    except QuestionError:
        _check_boxes(folder, boxes, (), note)
        raise
    labels = {image.label for image in images} - {None}
    # In VOC, the folders have the photos and their masks.
    if len(labels) < 2 or ("JPEGImages" in labels and options.classes_from is None):
        _check_boxes(folder, boxes, images, note)
    if len(labels) < 2 and not boxes and (table := table_of((image.name for image in images), folder)):
        note(f"{table} names these images; to use its labels, prepare it: {_command(table, leave_out)}")
    folders = [tuple(image.name.split("/")[:-1]) for image in images]
    parts = find_parts(set(folders), classes_from=options.classes_from)
    grouped: dict[str, list[ImageSource]] = {}
    for image, path in zip(images, folders, strict=True):
        grouped.setdefault(parts.get(path, WHOLE), []).append(image)
    return dict(grouped)


def _check_boxes(folder: Path, boxes: Mapping[Path, str], images: Sequence[ImageSource], note: Note) -> None:
    """Raise PreparationError if images have boxes instead of classes. Only note it if the boxes lie among them."""
    if not boxes:
        return
    file, format_ = next(iter(boxes.items()))
    problem = f"{folder} has boxes in the format of {format_}, such as {printable(file.name)}, but {BOXES_REASON}"
    places = {(folder / image.name).parent for image in images if Path(image.name).suffix.lower() in image_suffixes()}
    if places.isdisjoint(path.parent for path in boxes):
        raise PreparationError(problem, hint=f"{BOXES_HINT}; for a labeller, prepare only the folder with the images")
    note(f"{problem}; {BOXES_HINT}")


def _command(labels: Path, out: Path | None) -> str:
    """Return the command that prepares images with the labels of a table that names them."""
    table = read_table(labels)
    columns = [name for name in table.columns if name != file_column(table, labels.parent)]
    label = find_use(table, SourceOptions(), labels.parent, note=lambda sentence: None).label
    label = label or next(iter(possible_labels(Contents(table, Notation()), columns)), None)
    options = {"-o": out, "--label": label}
    given = [part for option, value in options.items() if value is not None for part in (option, str(value))]
    return join(["fedbus", "data", "prepare", str(labels), *given])


def is_read_as_table(path: Path, options: SourceOptions) -> bool:
    """Return whether a file is a table: by the options, or else by its ending and content.

    Raises QuestionError if the file may be a table or prose, and no option decides.
    """
    if options.read_as or options.speaker is not None:
        return options.read_as == "table"
    if has_table(path):
        return True
    if verdict_on(path) == "text" or _has_text_options(options):
        return False
    if options.column_names:
        return True
    raise _question(
        f"{path} may be a table or a text: its lines are regular, but not clearly rows",
        "add --read-as table, or --read-as text for a model that learns to continue it",
    )


def _check_prose(folder: Path, files: Iterable[Path], options: SourceOptions) -> None:
    """Raise QuestionError if a notable part of a folder of text files may be tables, and no option decides."""
    if options.read_as == "text" or _has_text_options(options):
        return
    sizes = dict(sorted(((path, path.stat().st_size) for path in files), key=lambda pair: -pair[1])[:_JUDGED_FILES])
    tables = [path for path in sizes if verdict_on(path) != "text"]
    if sum(sizes[path] for path in tables) > _NOTABLE_SHARE * sum(sizes.values()):
        raise _question(
            f"{folder} may have tables: {some_of([path.name for path in tables])}",
            "prepare one of them alone, add --read-as table to join them, or --read-as text for a model that learns "
            "to continue all files",
        )


def _has_text_options(options: SourceOptions) -> bool:
    """Return whether the options ask for windows of text."""
    given = (options.speaker, options.tokens, options.stride, options.tokenizer)
    return not options.column_names and any(option is not None for option in given)


def _question(message: str, hint: str) -> QuestionError:
    return QuestionError(message, hint=hint, option="read_as", choices=("table", "text"))


def box_format(path: Path) -> str | None:
    """Return "YOLO", "VOC" or "COCO" if a file describes boxes in this format."""
    suffix = path.suffix.lower()
    if suffix not in (".txt", ".yaml", ".xml", ".json") or not path.is_file():
        return None
    with suppress(OSError), path.open("rb") as stream:
        start = stream.read(_PEEK_BYTES)
        stream.seek(max(0, stream.seek(0, os.SEEK_END) - _PEEK_BYTES))
        ends = start + stream.read()
        if suffix == ".xml" and b"<annotation" in start and b"<bndbox>" in start:
            return "VOC"
        if suffix == ".json" and all(key in ends for key in (b'"bbox"', b'"image_id"', b'"images"', b'"categories"')):
            return "COCO"
        if suffix == ".yaml" and all(re.search(rb"(?m)^%s:" % key, start) for key in (b"names", b"train", b"val")):
            return "YOLO"
        if suffix == ".txt" and b"." in start and _YOLO_LINE.fullmatch(start.partition(b"\n")[0].strip()):
            return "YOLO"
    return None


def _find_boxes(files: Iterable[Path]) -> dict[Path, str]:
    """Return the format of the first files with boxes in each folder."""
    peeked: Counter[tuple[Path, str]] = Counter()
    found = {}
    for path in files:
        peeked[path.parent, path.suffix] += 1
        if peeked[path.parent, path.suffix] <= _PEEKED_FILES and (format_ := box_format(path)):
            found[path] = format_
    return found
