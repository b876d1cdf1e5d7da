"""Read and write the two kinds of JSON files of ``fedbus data labels``.

One kind maps each image's id to its raw label. A *label file* contains the classes that were matched to the raw labels.
People can correct it by hand, so it must not be overwritten carelessly.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from fedbus.agents.core.labels.errors import LabelsFileError
from fedbus.agents.core.labels.label_file import LABEL_FILE_FORMAT, LabelFile
from fedbus.bus.process.outputs import Output
from fedbus.bus.schemas.problems import describe_error
from fedbus.data.encodings import read_text

MAX_DIFFERENT = 50_000
"""Most different raw labels in a file. Each may have to be compared with every class."""
LABEL_FILES = Output("label file", signature=r'\{\s*("version":\s*\d+,\s*)?"matched":')


def read_label_file(path: Path) -> LabelFile:
    """Return the content of a label file. Raise LabelsFileError if it is missing or malformed, or LaterFormatError."""
    text = _read(path)
    try:
        return LabelFile.model_validate_json(text)
    except ValidationError as error:
        LABEL_FILE_FORMAT.refuse_later_json(text, path)
        raise LabelsFileError(
            f"{path} is not a file of matched labels: {describe_error(error)}",
            hint="create one with: fedbus data labels match ANSWERS.json --classes FILE -o OUT.json",
        ) from None


def read_earlier(
    path: Path, ids: Collection[str], images: Mapping[str, str], classes: Collection[str]
) -> LabelFile | None:
    """Return the label file that a new one for these images and classes will replace, or None if ``path`` is free.

    Args:
        path: the path of both files.
        ids: the ids of the images in the new file.
        images: the digests of their pixels by id, as far as they are known.
        classes: the classes of the new file.

    Raises:
        OutputTakenError: the file is not a label file, or has been changed in an editor.
        LabelsFileError: it is malformed, or has manually corrected labels that the new file cannot take over.
    """
    LABEL_FILES.check(path)
    if not path.is_file() or not path.stat().st_size:
        return None
    earlier = read_label_file(path)
    try:
        earlier.check_replaceable(ids, images, classes)
    except LabelsFileError as error:
        raise LabelsFileError(f"{path}: {error.message}", hint=error.hint) from None
    return earlier


def write_label_file(file: LabelFile, path: Path) -> None:
    """Write a new label file atomically. Raise OutputTakenError if ``path`` is a foreign or an edited file."""
    LABEL_FILES.write(path, _content(file))


def update_label_file(file: LabelFile, path: Path) -> None:
    """Write a file back that was read from ``path``, with any changes that were made in an editor."""
    LABEL_FILES.update(path, _content(file))


def _content(file: LabelFile) -> bytes:
    return (file.model_dump_json(indent=2) + "\n").encode()


def read_raw_labels(path: Path) -> dict[str, str | None]:
    """Return the raw labels by image id from a JSON file.

    Raises LabelsFileError if it has another format, or more than ``MAX_DIFFERENT`` different ones.
    """
    try:
        raw_labels = TypeAdapter(dict[str, str | None]).validate_json(_read(path))
    except ValidationError as error:
        raise LabelsFileError(f"{path} does not map image ids to texts: {describe_error(error)}") from None
    if (count := len(set(raw_labels.values()))) > MAX_DIFFERENT:
        raise LabelsFileError(
            f"{path} has {count:,} different answers; the maximum is {MAX_DIFFERENT:,}",
            hint="give each image the name of a class as its answer, or divide the file",
        )
    return raw_labels


def _read(path: Path) -> str:
    try:
        return read_text(path)
    except UnicodeError as error:
        raise LabelsFileError(f"{path} is not a text file: {error}") from None
    except OSError as error:
        raise LabelsFileError(f"{path} cannot be read: {error.strerror}") from None
