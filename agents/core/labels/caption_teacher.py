"""A zero-shot teacher as plain data: a matrix of caption embeddings on the features of an image encoder.

It needs neither encoder, so it can be applied wherever a student's features are. The best class competes with the
choice "none of them", which follows from some broad captions. A banana is more like "fruit" than like "apple", so it
gets no class, or the class for everything else if there is one. ``python -m benchmarks.labels.no_class`` measures this.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, Any, Self

import numpy as np
from numpy.typing import NDArray
from pydantic import Field, ValidationError, model_validator

from fedbus.agents.core.learning.class_sums import lengths_of, unit_rows
from fedbus.agents.core.schemas.class_sums import MAX_LISTED_CLASSES
from fedbus.bus.errors import FedbusError
from fedbus.bus.formats import StoredFormat
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import ClassName, Frozen

NONE_LOGITS = ((-10.5, -9.0), (-7.5, -6.0), (-6.0, -6.0), (-4.0, -4.0))
"""Points of the curve from the logit of the best broad caption to that of "none of them", for a SigLIP.

A photo's own class gets about -1, or -5 if it is as vague as "metal". Unrelated classes get about -9. Below -6, no
broad caption fits, so the best one only shows how well any text fits the photo. A class then has to lead it by 1.5."""
MAX_TEACHER_BYTES = 16 << 20
"""Largest serialised teacher. It suffices for 1,000 classes with the widest encoder."""
NO_TEACHER = "the teacher is not a safetensors object with captions and settings"
_FORMAT = StoredFormat("the teacher", 1)
_LARGEST_LOGIT = 200
"""Limit of the scale, the bias and the curve, within which no odds overflow. A SigLIP's scale is about 115."""
_LENGTH_TOLERANCE = 1e-3
_Logit = Annotated[float, Field(ge=-_LARGEST_LOGIT, le=_LARGEST_LOGIT)]


class InvalidTeacherError(FedbusError):
    """The teacher of a run at sites is malformed, or does not fit the run's classes or encoder.

    The coordinator has to start another run.
    """

    code = "invalid_teacher"


def check_teacher_size(size: int) -> None:
    """Raise InvalidTeacherError if a teacher must not have this many bytes."""
    if size > MAX_TEACHER_BYTES:
        raise InvalidTeacherError(f"the teacher has more than {MAX_TEACHER_BYTES >> 20} MB")


class _Settings(Frozen):
    """The fields of a teacher other than its matrices."""

    version: int = _FORMAT.number
    classes: tuple[ClassName, ...] = Field(min_length=2, max_length=MAX_LISTED_CLASSES)
    scale: _Logit = Field(gt=0)
    bias: _Logit
    none_logits: tuple[tuple[_Logit, _Logit], ...] = Field(min_length=1, max_length=100)
    min_probability: float = Field(ge=0, lt=1)

    @model_validator(mode="after")
    def _is_consistent(self) -> Self:
        if len(set(self.classes)) < len(self.classes):
            raise ValueError("a class is named twice")
        if list(self.none_logits) != sorted(self.none_logits):
            raise ValueError("the points of none_logits must ascend")
        return self


@dataclass(frozen=True, eq=False)
class CaptionTeacher:
    """Gives the probabilities of classes for the features of photos.

    Attributes:
        classes: the class of each row of ``captions``. A further, last one is the class for everything else.
        captions: embeddings of the length 1, [classes with a caption, width].
        broad_captions: embeddings of the length 1, [any number, width].
        scale: the factor that turns a cosine into a logit, to which ``bias`` is added.
        none_logits: see ``NONE_LOGITS``.
        min_probability: a photo gets no label if its classes together are less likely than this.
    """

    classes: tuple[str, ...]
    captions: NDArray[np.float32]
    broad_captions: NDArray[np.float32]
    scale: float
    bias: float
    none_logits: tuple[tuple[float, float], ...] = NONE_LOGITS
    min_probability: float = 0.0

    @classmethod
    def of_tensors(cls, tensors: Mapping[str, NDArray[Any]]) -> CaptionTeacher:
        """Return the teacher with these ``tensors``. They need not be trusted.

        Raises:
            InvalidTeacherError: they are not a valid teacher.
            LaterFormatError: a later version has written them.
        """
        check_teacher_size(sum(tensor.nbytes for tensor in tensors.values()))
        try:
            text = tensors["settings"].tobytes()
            _FORMAT.refuse_later_json(text, "of the run")
            settings = _Settings.model_validate_json(text).model_dump(exclude={"version"})
            teacher = cls(captions=tensors["captions"], broad_captions=tensors["broad_captions"], **settings)
        except ValidationError as error:
            raise InvalidTeacherError(f"the teacher has invalid settings: {describe_error(error)}") from None
        except KeyError:
            raise InvalidTeacherError(NO_TEACHER) from None
        teacher._check_captions()
        return teacher

    def _check_captions(self) -> None:
        matrices = (self.captions, self.broad_captions)
        if any(matrix.dtype != np.float32 or matrix.ndim != 2 for matrix in matrices):
            raise InvalidTeacherError("the teacher's captions are not float32 matrices")
        if not self.width or self.broad_captions.shape[1] != self.width:
            raise InvalidTeacherError("the teacher's captions differ in width")
        if len(self.classes) - len(self.captions) not in (0, 1):
            raise InvalidTeacherError(f"the teacher has {len(self.captions)} captions for {len(self.classes)} classes")
        # A NaN or an infinity fails this comparison too.
        if not (abs(lengths_of(np.concatenate(matrices, dtype=np.float64)) - 1) < _LENGTH_TOLERANCE).all():
            raise InvalidTeacherError("a caption of the teacher does not have length 1")

    def tensors(self) -> dict[str, NDArray[Any]]:
        """Return ``captions``, ``broad_captions``, and ``settings``: JSON in UTF-8."""
        settings = _Settings(
            classes=self.classes,
            scale=self.scale,
            bias=self.bias,
            none_logits=self.none_logits,
            min_probability=self.min_probability,
        )
        return {
            "captions": np.ascontiguousarray(self.captions, np.float32),
            "broad_captions": np.ascontiguousarray(self.broad_captions, np.float32),
            "settings": np.frombuffer(settings.model_dump_json().encode(), np.uint8),
        }

    @property
    def width(self) -> int:
        """The number of features for each image."""
        return int(self.captions.shape[1])

    @property
    def has_catch_all(self) -> bool:
        """Whether its last class is the one for everything else."""
        return len(self.classes) > len(self.captions)

    def check_fit(self, classes: Sequence[str], width: int) -> None:
        """Raise InvalidTeacherError unless it has these classes, in any order, and takes ``width`` features."""
        if sorted(self.classes) != sorted(classes):
            raise InvalidTeacherError("the teacher's classes differ from the run's")
        if self.width != width:
            raise InvalidTeacherError(f"the teacher takes {self.width} features, and the run's encoder gives {width}")

    def probabilities(self, features: NDArray[np.floating]) -> NDArray[np.float64]:
        """Return [n, classes] for features [n, width]. What a row lacks to a sum of 1 belongs to "none of them"."""
        embeddings = unit_rows(features.astype(np.float64))
        logits = self._logits(embeddings, self.captions)
        best = logits.max(axis=1)
        best_broad = self._logits(embeddings, self.broad_captions).max(axis=1, initial=-np.inf)
        of_none = np.interp(best_broad, *np.transpose(self.none_logits))
        odds = np.exp(logits - best[:, None])
        odds_of_none = np.exp(of_none - best)
        if not self.has_catch_all:
            # Only the best class counts against "none". Many unrelated ones would otherwise add up to a likely one.
            odds_of_none *= odds.sum(axis=1)
        odds = np.column_stack([odds, odds_of_none])
        probabilities: NDArray[np.float64] = odds / odds.sum(axis=1, keepdims=True)
        return probabilities[:, : len(self.classes)]

    def _logits(self, embeddings: NDArray[np.float64], captions: NDArray[np.float32]) -> NDArray[np.float64]:
        # Unlike BLAS, einsum gives a photo the same bits in any batch, and starts no threads.
        cosines: NDArray[np.float64] = np.einsum("nw,cw->nc", embeddings, captions)
        return self.scale * cosines + self.bias
