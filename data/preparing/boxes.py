"""Recognise datasets for object detection (YOLO, VOC, COCO), so that fedbus can say why it cannot use them.

Without this check, their images would be prepared without labels, or with folders such as ``JPEGImages`` as classes.
"""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from fedbus.data.errors import PreparationError
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.images.recognising import image_suffixes
from fedbus.data.preparing.unlearned import OWN_CODE_HINT
from fedbus.data.wording import Note, printable

BOXES_REASON = "fedbus classifies whole images and finds no objects in them"
BOXES_HINT = f"put the images, or their objects cut out, into one folder for each class; {OWN_CODE_HINT}"
_PEEK_BYTES = 1 << 16
"""Bytes that are read at each end of a file. COCO lists its images first, and its boxes last."""
_PEEKED_FILES = 5
"""Files of each folder that are read. One is not enough, because the file of an image without objects has no boxes."""
_YOLO_LINE = re.compile(rb"\d+(?: +[01](?:\.\d+)?(?:e-\d+)?){4,}")
"""A class id and the coordinates of a box or an outline, as shares of the image's size."""


def box_format(path: Path) -> str | None:
    """Return "YOLO", "VOC" or "COCO" if a file describes boxes in this format."""
    suffix = path.suffix.lower()
    if suffix not in (".txt", ".yaml", ".xml", ".json") or not path.is_file():
        return None
    with suppress(OSError), path.open("rb") as stream:
        start = stream.read(_PEEK_BYTES)
        size = stream.seek(0, os.SEEK_END)
        stream.seek(max(0, size - _PEEK_BYTES))
        ends = start + stream.read()
        if suffix == ".xml" and b"<annotation" in start and b"<bndbox>" in start:
            return "VOC"
        if suffix == ".json" and all(key in ends for key in (b'"bbox"', b'"image_id"', b'"images"', b'"categories"')):
            return "COCO"
        if suffix == ".yaml" and all(re.search(rb"(?m)^%s:" % key, start) for key in (b"names", b"train", b"val")):
            return "YOLO"
        # Coordinates have a decimal point, which tells them from a table of zeros and ones.
        if suffix == ".txt" and b"." in start and _YOLO_LINE.fullmatch(start.partition(b"\n")[0].strip()):
            return "YOLO"
    return None


def find_boxes(files: Iterable[Path]) -> dict[Path, str]:
    """Return the format of files with boxes. Only the first few files of each folder and ending are read."""
    peeked: Counter[tuple[Path, str]] = Counter()
    formats = {}
    for path in files:
        peeked[path.parent, path.suffix] += 1
        if peeked[path.parent, path.suffix] > _PEEKED_FILES:
            continue
        if format_ := box_format(path):
            formats[path] = format_
    return formats


def check_boxes(folder: Path, boxes: Mapping[Path, str], images: Sequence[ImageSource], note: Note) -> None:
    """Refuse a folder whose images have boxes. Call this for images without classes, with the result of `find_boxes`.

    Somebody may still want the images, to have a labeller label them. So the PreparationError advises to prepare only
    the subfolder with the images. That is impossible if the files with boxes lie among the images. In that case nothing
    is raised, and `note` receives the explanation as a warning.
    """
    if not boxes:
        return
    file, format_ = next(iter(boxes.items()))
    problem = f"{folder} has boxes in the format of {format_}, such as {printable(file.name)}, but {BOXES_REASON}"
    image_folders = {
        (folder / image.name).parent for image in images if Path(image.name).suffix.lower() in image_suffixes()
    }
    if image_folders.isdisjoint(path.parent for path in boxes):
        raise PreparationError(problem, hint=f"{BOXES_HINT}; for a labeller, prepare only the folder with the images")
    note(f"{problem}; {BOXES_HINT}")
