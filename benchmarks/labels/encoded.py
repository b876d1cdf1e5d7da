"""Give a set's photos their features and the teacher's answers, as a site does. The cache keeps the features."""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import numpy as np

from benchmarks.labels.sets import Photos
from benchmarks.labels.teaching import Floats, Indices, Training
from fedbus.agents.core.labels.caption_teacher import CaptionTeacher
from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.labeller.siglip import Siglip
from fedbus.agents.labeller.zero_shot import ZeroShotClassifier
from fedbus.agents.runtime.feature_store import shared_features
from fedbus.agents.runtime.machine import available_cores
from fedbus.data.image_format import ImageFormat, Resizing
from fedbus.data.images.decoding import read_image

FORMAT = ImageFormat(size=224, channels=3)
"""The input of all backbones."""


class Encoded(NamedTuple):
    """Photos in the order in which they were given."""

    classes: Sequence[str]
    teacher: CaptionTeacher
    truth: Indices
    features: Floats
    raw_labels: Sequence[RawLabel]

    def training(self, photos: Indices) -> Training:
        """Return these photos as a review starts from them."""
        return Training([self.raw_labels[photo] for photo in photos], self.truth[photos], self.classes)


def encoded(photos: Photos, classes: Sequence[str] = ()) -> Encoded:
    """Pass the photos through SigLIP 2. Without ``classes``, the teacher gets those of these photos."""
    classes = classes or sorted(set(photos.values()))
    model = Siglip(SIGLIP, shared_features())
    classifier = ZeroShotClassifier(model, classes, LabellerSettings().min_probability_of(SIGLIP), {})

    def features_of(photo: Path) -> Floats:
        return model.image_features([read_image(photo, FORMAT, Resizing())]).astype(np.float64)

    with ThreadPoolExecutor(available_cores()) as threads:
        features = np.concatenate([*threads.map(features_of, photos)])
    truth = np.array([classes.index(name) for name in photos.values()])
    return Encoded(classes, classifier.teacher, truth, features, classifier.raw_labels(features.astype(np.float32)))
