"""Open the teacher and the image encoder of a run. Both come from the coordinator as data, and are checked."""

from __future__ import annotations

import hashlib
from collections.abc import Callable

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.caption_teacher import CaptionTeacher
from fedbus.agents.core.labels.teacher_file import read_teacher
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.runtime.engines import choose, features_digest, open_engine
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.model_input import input_of
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.sites.learner import SiteProblemError, SiteRun

Encode = Callable[[NDArray[np.uint8]], NDArray[np.float32]]
"""Returns the features [width] of a photo [height, width, channels]. Several threads may call it."""
_HINT = "ask the coordinator to start the run again with --classes, and whether your versions differ"


def teacher_of(run: SiteRun) -> CaptionTeacher:
    """Return the run's teacher. Raise FedbusError if it has none for its classes."""
    if run.dataset.teacher is None:
        raise SiteProblemError("failed", "the run has no teacher", hint=_HINT)
    teacher = read_teacher(run.file_of(run.dataset.teacher).read_bytes())
    if sorted(teacher.classes) != sorted(run.dataset.classes):
        raise SiteProblemError("failed", "the teacher's classes differ from the run's", hint=_HINT)
    return teacher


class RunEncoder:
    """The frozen layers of a run's model, with ``width`` features. Only ``opened`` downloads them.

    Attributes:
        input: how photos are resized for them.
        digest: covers everything that the features depend on. It is the same in a run with other classes.
    """

    def __init__(self, run: SiteRun, width: int) -> None:
        manifest = run.manifest
        if not (isinstance(manifest, ArtifactManifest) and isinstance(manifest.model, ImageSpec)):
            raise SiteProblemError("failed", "the run's model takes no photos", hint=_HINT)
        self._run = run
        self._manifest = manifest
        self._choice = choose(offered=manifest.engines)
        self.width = width
        self.input = input_of(manifest)
        layers = features_digest(manifest, self._choice)
        if layers is None:
            raise SiteProblemError("failed", "the run's model has no encoder", hint=_HINT)
        self.digest = hashlib.sha256(f"{layers.hex()} {self.input.resizing} {width}".encode()).hexdigest()[:32]

    def opened(self, callers: int) -> Encode:
        """Load the layers for this many threads. They take a few hundred megabytes until the result is dropped."""
        manifest = self._manifest
        files = {role: self._run.file_of(file.ref) for role, file in self._choice.files(manifest).items()}
        engine = open_engine(manifest, files, choice=self._choice, callers=callers)
        task_type = open_task_type(manifest.kind, manifest.model)

        def encode(pixels: NDArray[np.uint8]) -> NDArray[np.float32]:
            # As in the local job, each photo passes alone, so that no batch changes its features.
            features: NDArray[np.float32] = engine.features(task_type.inputs(pixels[None]))[0]
            if features.shape != (self.width,) or not np.isfinite(features).all():
                raise SiteProblemError("failed", "the run's encoder does not fit its teacher", hint=_HINT)
            return features

        return encode
