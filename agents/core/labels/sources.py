"""Label images from a file of recorded raw labels, without asking a model again."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray
from pydantic import TypeAdapter, ValidationError

from fedbus.agents.core.labels.errors import LabelsFileError
from fedbus.agents.core.labels.label_file import LABEL_FILE_FORMAT, LabelFile
from fedbus.agents.core.labels.labels import RawLabel, UserLabels, settle
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.bus.schemas.values import SHA256_PATTERN

Images = Sequence[NDArray[np.uint8]] | NDArray[np.uint8]
"""Images, uint8 [height, width, channels] each."""
_RAW_LABELS = TypeAdapter(dict[str, list[str | None] | str | None])


class RecordedLabels:
    """Raw labels from a JSON file, which must cover every image of every user.

    The file is a ``LabelFile``, or maps users to lists of raw labels, or maps images (by ``image_digest``) to raw
    labels. An image gets no label if its raw label is null, or if it has no class in the ``LabelFile``.

    Args:
        content: the content of the file.
        file: the name of the file, for error messages.

    Raises:
        LabelsFileError: ``content`` has another format, names images by their ids in a dataset, or gives equal images
            different labels.
    """

    def __init__(self, content: bytes, file: str) -> None:
        self._file = file
        self._by_user: dict[str, list[RawLabel]] = {}
        try:
            data = json.loads(content)
        except ValueError, RecursionError:
            raise LabelsFileError(f"{file} is not JSON") from None
        try:
            # Only a ``LabelFile``, which ``fedbus data labels run`` writes, has an object under the key "matched".
            if isinstance(data, dict) and isinstance(data.get("matched"), dict):
                self._by_image = LabelFile.model_validate(data).by_image()
                self._check_names()
                return
            entries = _RAW_LABELS.validate_python(data)
        except ValidationError:
            LABEL_FILE_FORMAT.refuse_later_json(content, file)
            raise LabelsFileError(
                f"{file} is not a file of recorded labels",
                hint="use a file from fedbus data labels run, or a JSON object that maps users to lists of class "
                "names, or SHA-256 digests of images to class names",
            ) from None
        for key, value in entries.items():
            if isinstance(value, list):
                self._by_user[key] = [RawLabel(text) for text in value]
        self._by_image = {key: RawLabel(value) for key, value in entries.items() if not isinstance(value, list)}
        self._check_names()

    def _check_names(self) -> None:
        """Reject a file that names images by their ids in a dataset, because a run has only their pixels."""
        if self._by_user or not self._by_image or any(SHA256_PATTERN.fullmatch(key) for key in self._by_image):
            return
        raise LabelsFileError(
            f"{self._file} names images by id, such as {next(iter(self._by_image))!r}, and not by the SHA-256 of their "
            "pixels, by which a run finds them",
            hint="convert labels by id, such as train.json: "
            "fedbus data labels match train.json --dataset DATASET -o FILE",
        )

    def label(self, user: str, images: Images, to: LabelMatcher) -> UserLabels:
        """Return the user's labels.

        Args:
            images: the user's images.
            to: matches the raw labels to the classes.

        Raises:
            LabelsFileError: the file lacks one of the images, or has another number of raw labels for this user.
        """
        raw_labels = self._by_user.get(user)
        if raw_labels is None:
            raw_labels = self.about(images, f"the {len(images)} images of {user}")
        if len(raw_labels) != len(images):
            raise LabelsFileError(f"user {user} has {len(images)} images and {len(raw_labels)} recorded labels")
        return settle(raw_labels, to)

    def about(self, images: Images, described: str) -> list[RawLabel]:
        """Return the raw label of each image, from a file that names images.

        ``described`` is a phrase for the error message, such as "the 20 images of user-1".

        Raises:
            LabelsFileError: the file lacks one of the images.
        """
        recorded = [self._by_image.get(image_digest(image)) for image in images]
        raw_labels = [raw_label for raw_label in recorded if raw_label is not None]
        if len(raw_labels) != len(images):
            raise LabelsFileError(
                f"{self._file} does not have {len(images) - len(raw_labels)} of {described}, "
                f"such as image {recorded.index(None)}",
                hint="label the same prepared images: fedbus data labels run DATASET -o FILE",
            )
        return raw_labels


def image_digest(image: NDArray[np.uint8]) -> str:
    """Return the SHA-256 of the pixels, which identifies an image in caches and label files.

    The pixels are [height, width, channels] in C order.
    """
    return hashlib.sha256(np.ascontiguousarray(image).tobytes()).hexdigest()
