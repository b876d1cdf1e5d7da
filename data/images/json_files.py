"""Import and export images and labels as two JSON files.

One file maps image ids to labels, the other maps image ids to images as data URLs.
"""

from __future__ import annotations

import base64
import io
import json
from functools import partial
from pathlib import Path
from typing import IO, Any

from PIL import Image

from fedbus.bus.process.outputs import Output
from fedbus.data.dataset import Dataset
from fedbus.data.encodings import read_text
from fedbus.data.errors import ExchangeError, ImageFileError, reading
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.wording import printable, some_of

LABELS_NAME = "train.json"
IMAGES_NAME = "train_base64images.json"
_EXPORTS = Output("exported images")


def export_dataset(dataset: Dataset, directory: Path) -> tuple[Path, Path]:
    """Write a dataset's labels and its images (as PNG) into the two files, and return their paths.

    The file with the labels lacks images without a label. Raises DatasetError if the examples are not images, and
    OutputTakenError if a foreign or an edited file has one of these names.
    """
    paths = directory / LABELS_NAME, directory / IMAGES_NAME
    _EXPORTS.check(*paths)
    entries = dataset.manifest.entries
    labels = {entry.id: entry.label for entry in entries if entry.label is not None}
    urls = {entry.id: _data_url(image) for entry, image in zip(entries, dataset.images, strict=True)}
    texts = {LABELS_NAME: labels, IMAGES_NAME: urls}
    _EXPORTS.write_all(directory, {name: _as_json(content) for name, content in texts.items()})
    return paths


def import_sources(labels: Path | None, images: Path) -> list[ImageSource]:
    """Return the images of the two files in the order of the file with the images.

    An image with a malformed data URL fails only when it is opened.

    Raises ExchangeError if a file cannot be read, is not a JSON object of strings, or has a label for an image that the
    other file lacks.
    """
    urls = _read_strings(images)
    label_of = _read_strings(labels) if labels is not None else {}
    unknown = sorted(label_of.keys() - urls.keys())
    if unknown:
        raise ExchangeError(
            f"{labels} has labels for {len(unknown)} images that are not in {images}, such as {unknown[0]!r}",
            hint="export both files from the same dataset",
        )
    return [ImageSource(name, label_of.get(name), partial(_decoded, url)) for name, url in urls.items()]


def _as_json(content: dict[str, str]) -> bytes:
    return (json.dumps(content, ensure_ascii=False, indent=0) + "\n").encode()


def _data_url(image: Any) -> str:
    stream = io.BytesIO()
    Image.fromarray(image[..., 0] if image.shape[-1] == 1 else image).save(stream, "PNG")
    return f"data:image/png;base64,{base64.b64encode(stream.getvalue()).decode()}"


def _read_strings(path: Path) -> dict[str, str]:
    """Read a JSON object from image id to string, or raise ExchangeError."""
    with reading(path, ExchangeError, OSError, ValueError, RecursionError):
        content = json.loads(read_text(path))
    if not isinstance(content, dict):
        raise ExchangeError(f"{path} is not a JSON object from image id to string")
    invalid = [name for name, value in content.items() if not isinstance(value, str)]
    if invalid:
        raise ExchangeError(f"{path} has values that are not strings, for {len(invalid)} images: {some_of(invalid)}")
    return {printable(name): printable(value) for name, value in content.items()}


def _decoded(url: str) -> IO[bytes]:
    """Return the image file in a data URL as a stream, or raise ImageFileError."""
    # Some programs write only the base64 text, without the header of a data URL.
    header, comma, body = url.partition(",") if url.startswith("data:") else ("base64", ",", url)
    if not comma or not header.endswith("base64"):
        raise ImageFileError("not a base64 data URL")
    try:
        return io.BytesIO(base64.b64decode(body, validate=True))
    except ValueError as error:
        raise ImageFileError(f"malformed base64: {error}") from error
