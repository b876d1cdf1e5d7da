"""Turn the features of photos into a teacher's answers, in the same way for the labeller and for sites."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.caption_teacher import CaptionTeacher
from fedbus.agents.core.labels.combining import with_answers
from fedbus.agents.core.labels.labels import RawLabel, likeliest, settle
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.learning.class_sums import unit_rows
from fedbus.agents.core.schemas.photo_labels import Answer

_AT_ONCE = 1_000
"""Number of photos whose features are in memory as float64 at once."""


def raw_labels_of(teacher: CaptionTeacher, features: NDArray[np.float32]) -> list[RawLabel]:
    """Return the raw labels for the image encoder's features [n, width]."""

    def raw_label(probabilities: NDArray[np.float64], embedding: NDArray[np.float16]) -> RawLabel:
        # A photo that could be either of two classes gets a label. Only a photo that fits no class is left out.
        failure = "" if probabilities.sum() >= teacher.min_probability else "unknown"
        best = likeliest(teacher.classes, probabilities, least=0)
        return replace(best, failure=failure, embedding=embedding.tobytes())

    embeddings = unit_rows(features.astype(np.float64)).astype("<f2")
    return list(map(raw_label, teacher.probabilities(features), embeddings, strict=True))


def answers_of(teacher: CaptionTeacher, features: NDArray[np.float32], classes: Sequence[str]) -> list[Answer]:
    """Return the answers that the labeller gives in a run with these classes and with class sums."""
    matcher = LabelMatcher(classes)
    answers: list[Answer] = []
    for start in range(0, len(features), _AT_ONCE):
        raw_labels = raw_labels_of(teacher, features[start : start + _AT_ONCE])
        answers += with_answers(settle(raw_labels, matcher), least=teacher.min_probability).answers
    return answers
