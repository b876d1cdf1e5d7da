"""Run the files of a build before they are published, to prove that each engine computes what torch does.

The comparisons themselves are in `step/parity_check.py` and `ort_training/building/self_check.py`.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.building.folder import path_of
from fedbus.artifacts.building.frozen_body import remembering_body
from fedbus.artifacts.building.losses import Loss
from fedbus.artifacts.building.step.parity_check import (
    FLOAT16_TOLERANCE,
    TorchSteps,
    check_first_step,
    check_parity,
    find_weak_spots,
)
from fedbus.artifacts.building.step.reduced_check import compare_reduced
from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.errors import EngineError, SelfCheckError
from fedbus.artifacts.manifest import (
    ORT_TRAINING,
    STEP,
    STEP_HALF,
    ArtifactManifest,
    ReducedAs,
    ReducedPrefix,
    artifact_paths,
)
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.ort_training.building.self_check import check_training_files


class Verification(NamedTuple):
    """The result of `check_against_torch`.

    Attributes:
        errors: the largest differences from torch, by the names of the fields of `BuildInfo`.
        weak_spots: warnings on unusual batches with which training fails.
        exact: the engine `STEP` with its backbone in float32, if the build has this engine.
    """

    errors: dict[str, float]
    weak_spots: list[str]
    exact: StepEngine | None = None

    @property
    def float16_works(self) -> bool:
        """Whether there are files for float16, and they passed the comparison."""
        return "half_update_error" in self.errors


def check_against_torch(
    manifest: ArtifactManifest,
    folder: Path,
    model: TrainableModel,
    inputs: NDArray[np.float32],
    loss: Loss,
    options: BuildOptions,
) -> Verification:
    """Compare each engine with torch on some `inputs`. Raise SelfCheckError if files for float32 differ too much."""
    errors: dict[str, float] = {}
    if ORT_TRAINING in manifest.engines:
        named = dict(model.plain_parameters())
        errors = check_training_files(manifest, artifact_paths(manifest, folder), model, named, options)
    if STEP not in manifest.engines:
        return Verification(errors, weak_spots=[])

    order = [tensor.name for tensor in manifest.trainable]
    # torch takes three training steps once, as the reference for both precisions.
    with remembering_body(model, order):
        steps = TorchSteps(model, order, loss, options, inputs)
    backbone = "exact_prefix" if options.reduced else "prefix"
    engine = _open_engine(manifest, folder, STEP, backbone)
    features = engine.features(inputs)
    check_first_step(engine, steps, features)
    agreement = check_parity(engine, steps, features)
    weak_spots = find_weak_spots(engine, steps, inputs)
    errors["max_logit_error"] = max(errors.get("max_logit_error", 0.0), agreement.outputs)
    errors |= {"max_loss_error": agreement.loss, "max_update_error": agreement.update}

    if STEP_HALF in manifest.engines:
        # Values of some models exceed the range of float16. The build then leaves out the files for float16.
        with suppress(SelfCheckError, EngineError):
            half = _open_engine(manifest, folder, STEP_HALF, "half_prefix")
            # Without a float16 backbone of its own, this engine gets the features from above.
            if "half_prefix" in manifest.files:
                features = half.features(inputs)
            check_first_step(half, steps, features)
            errors["half_update_error"] = check_parity(half, steps, features, tolerance=FLOAT16_TOLERANCE).update
    return Verification(errors, weak_spots, engine)


def check_reduced_backbone(
    exact: StepEngine,
    folder: Path,
    stored: ReducedAs,
    parameters: NDArray[np.float32],
    inputs: NDArray[np.float32],
) -> ReducedPrefix:
    """Compare frozen layers that are stored as float16 or int8 with the float32 ones, or raise SelfCheckError."""
    reduced = _open_engine(exact.manifest, folder, STEP, "prefix")
    for engine in (exact, reduced):
        # Load the parameters. No learning rate is needed, because the engines only predict.
        engine.begin(parameters, None)
    return compare_reduced(exact, reduced, stored, inputs)


def _open_engine(manifest: ArtifactManifest, folder: Path, engine: str, backbone: str) -> StepEngine:
    """Open the files of an engine. Its backbone is the file with the role `backbone`, or none without that file."""
    # `StepEngine` expects the float16 files under the same roles as the float32 ones.
    files = {role.removeprefix("half_"): path_of(folder, role) for role in manifest.engines[engine]}
    files.pop("prefix", None)
    if backbone in manifest.files:
        files["prefix"] = path_of(folder, backbone)
    # Use all cores, because the frozen layers of large models take seconds.
    return _CheckedEngine(manifest, files, threads=os.cpu_count() or 1)


class _CheckedEngine(StepEngine):
    """An engine that runs its backbone only once for a batch that several checks use."""

    def __init__(self, manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int) -> None:
        super().__init__(manifest, files, threads=threads)
        self._features_by_batch: dict[bytes, NDArray[np.float32]] = {}

    def features(self, inputs: NDArray[np.float32]) -> NDArray[np.float32]:
        batch = inputs.tobytes()
        if batch not in self._features_by_batch:
            self._features_by_batch[batch] = super().features(inputs)
        return self._features_by_batch[batch]
