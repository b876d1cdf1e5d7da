"""Recognise the files in which datasets for object detection have their boxes: those of YOLO, VOC and COCO."""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

WHOLE_IMAGES = "fedbus classifies whole images and finds no objects in them"
AS_CLASSES = "put the images, or their objects cut out, into one folder for each class"
_PEEK_BYTES = 1 << 16
"""Bytes that are read at each end of a file. COCO lists its images first, and its boxes last."""
_PEEKED = 5
"""Files of each folder that are read. Images without objects have files without boxes."""
_YOLO_LINE = re.compile(rb"\d+(?: +[01](?:\.\d+)?(?:e-\d+)?){4,}")
"""A class id and the coordinates of a box or an outline, as shares of the image's size."""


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


def find_boxes(files: Iterable[Path]) -> dict[Path, str]:
    """Return the format of the first files with boxes in each folder."""
    peeked: Counter[tuple[Path, str]] = Counter()
    found = {}
    for path in files:
        peeked[path.parent, path.suffix] += 1
        if peeked[path.parent, path.suffix] <= _PEEKED and (format_ := box_format(path)):
            found[path] = format_
    return found
