"""Train with the files for onnxruntime's training build, but on an onnxruntime package without training API.

Artifacts of early fedbus versions have files only for the training build, which not every machine
has. `standard_gradients.py` turns their ``training_model.onnx`` into an ordinary graph that returns the gradients,
and this engine applies the optimizer in numpy.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
import onnx
from google.protobuf.message import DecodeError
from numpy.typing import NDArray

from fedbus.artifacts.engines.sessions import (
    OPEN_ERRORS,
    Floats,
    InferenceSession,
    SessionEngine,
    check_batch,
    rate_of_task,
)
from fedbus.artifacts.errors import EngineError
from fedbus.artifacts.graph_names import LABELS, LOGITS
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.options import BETAS, EPSILON, NORM_EPSILON
from fedbus.artifacts.ort_training.checkpoint import read_checkpoint
from fedbus.artifacts.ort_training.standard_gradients import replace_training_operators


class ConvertedEngine(SessionEngine):
    """Trains with the files for the training build, and gives the same results as that build except for rounding.

    Raises ModelExportError when the checkpoint cannot be read.
    """

    def __init__(self, manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int = 1) -> None:
        super().__init__(manifest, threads)
        role_start = "" if manifest.prefix is None else "suffix_"
        try:
            training = onnx.load(files[f"{role_start}training_model"])
            gradients = replace_training_operators(training)
            self._step = InferenceSession(training.SerializeToString(), self.options)
            self._predict = InferenceSession(str(files[f"{role_start}eval_model"]), self.options)
            self._prefix = InferenceSession(str(files["prefix_model"]), self.options) if role_start else None
            self._parameters = read_checkpoint(files[f"{role_start}checkpoint"])
            self._gradients = [gradients[tensor.name] for tensor in manifest.trainable]
        except KeyError as error:
            raise EngineError(f"the artifacts lack {error}", hint="build them again") from error
        except (*OPEN_ERRORS, DecodeError, OSError) as error:
            raise EngineError(f"onnxruntime cannot open the artifacts: {error}") from error
        self._input_name = self._predict.get_inputs()[0].name
        self._shape = manifest.model.input_shape if manifest.prefix is None else manifest.prefix.shape
        self._trained: Floats | None = None
        """All trainable parameters as one flat buffer, or None before the first task."""
        self._rate = 0.0
        self._moments: list[Floats] = []
        """AdamW's running means of the gradient and of its square. The list is empty for SGD."""
        self._steps = 0

    def begin(self, base: Floats, learning_rate: float | None) -> None:
        """Start a task: set parameters float32 [trainable_count] and learning rate, and reset the optimizer.

        A learning rate of None is for tasks that only predict.
        """
        self._check_parameters(base)
        self._trained = base.copy()
        self._rate = rate_of_task(learning_rate)
        self._steps = 0
        self._moments = [np.zeros_like(base) for _ in BETAS] if self.manifest.optimizer.kind == "adamw" else []
        for tensor in self.manifest.trainable:
            # Views of the buffer, which each step changes in place.
            self._parameters[tensor.name] = self._trained[tensor.span].reshape(tensor.shape)

    def predict(self, features: Floats) -> Floats:
        """Return logits float32 [n, classes] for results of `features`."""
        # The graph needs labels as input, but computes no loss when only the logits are requested.
        batches = ((batch, np.zeros(len(batch), np.int64)) for batch in self._parts(features))
        return np.concatenate([self._run(self._predict, [LOGITS], *batch)[0] for batch in batches])

    def train_step(self, features: Floats, labels: NDArray[np.int64]) -> float:
        """Take one optimizer step on results of `features` with class indices int64 [n]; return the loss before it."""
        self._check_labels(labels, len(features))
        loss_name = self._step.get_outputs()[0].name
        outputs = [loss_name, *self._gradients]
        loss, *gradients = self._run(self._step, outputs, np.ascontiguousarray(features), labels)
        self._update(np.concatenate([gradient.reshape(-1) for gradient in gradients]))
        return float(loss)

    def parameters(self) -> Floats:
        """Return a copy of the trainable parameters, float32 [trainable_count]."""
        return self._task_parameters().copy()

    def _task_parameters(self) -> Floats:
        if self._trained is None:
            raise EngineError("no task has begun")
        return self._trained

    def _run(self, session: Any, outputs: list[str], features: Floats, labels: NDArray[np.int64]) -> list[Any]:
        """Run a graph on a batch. These graphs take all parameters, frozen or trained, as further inputs."""
        check_batch(features, self._shape)
        # This raises EngineError if no task has begun.
        self._task_parameters()
        feeds = {self._input_name: features, LABELS: labels, **self._parameters}
        results: list[Any] = session.run(outputs, {value.name: feeds[value.name] for value in session.get_inputs()})
        return results

    def _update(self, gradient: Floats) -> None:
        """Update the parameters with the same formulas as the artifacts' optimizer model."""
        parameters = self._task_parameters()
        optimizer = self.manifest.optimizer
        if optimizer.clip_norm is not None:
            gradient *= min(1.0, optimizer.clip_norm / (float(np.linalg.norm(gradient)) + NORM_EPSILON))
        if self._moments:
            gradient = self._adam_direction(gradient)
        parameters -= self._rate * gradient
        if optimizer.weight_decay:
            parameters *= 1 - self._rate * optimizer.weight_decay

    def _adam_direction(self, gradient: Floats) -> Floats:
        """Update Adam's moments in place, and return the bias-corrected direction of the step."""
        self._steps += 1
        for moment, beta, value in zip(self._moments, BETAS, (gradient, gradient * gradient), strict=True):
            moment *= beta
            moment += (1 - beta) * value
        first, second = self._moments
        corrections = [1 - beta**self._steps for beta in BETAS]
        # A Python float, unlike a NumPy float64, keeps the arrays in float32.
        scale = math.sqrt(corrections[1]) / corrections[0]
        direction: Floats = (scale * first / (np.sqrt(second) + EPSILON)).astype(np.float32, copy=False)
        return direction
