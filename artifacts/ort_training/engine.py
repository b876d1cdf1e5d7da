"""Train natively with onnxruntime's training build."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.engines.sessions import Floats, InferenceSession, SessionEngine, check_batch, opening
from fedbus.artifacts.errors import EngineError
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.ort_training.child import TrainingBuild
from fedbus.artifacts.ort_training.learning_rate import with_learning_rate
from fedbus.artifacts.ort_training.process import TrainingProcess


class NativeTrainer(SessionEngine):
    """Trains one copy of a model in Python, for one task after the other.

    `files` has the paths of the artifacts by role. If it contains `prefix_model`, the model is split: that file
    computes the backbone, and the files `suffix_…` train the rest. Otherwise, the trainer opens the files of the whole
    model.

    Every method that takes inputs of the model also takes the results of `features`. Until `begin` sets a learning
    rate, that of the optimizer model applies.
    """

    def __init__(self, manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int = 1) -> None:
        super().__init__(manifest, threads)
        self._files = {role: os.fspath(path) for role, path in files.items()}
        self._process = TrainingProcess()
        self._backbone = manifest.prefix if "prefix_model" in files else None
        """The description of the backbone's results. Its session is `_prefix`, which the base class runs."""
        self._rate: float | None = None
        """The learning rate that `begin` has written into the optimizer model, if any."""
        self._trained = False
        """Whether a training step was taken since the last `begin`."""
        self._optimizer_model = b""
        if self._backbone is not None:
            with opening():
                self._prefix = InferenceSession(self._files["prefix_model"], self.options)
        self._open()

    def begin(self, base: Floats, learning_rate: float | None) -> None:
        """Start a task: set the parameters to `base`, set the learning rate, and reset the optimizer.

        A learning rate of None is for tasks that only predict, and leaves the optimizer unchanged. Raises
        OptimizerModelError when the rate cannot be written into the optimizer model.
        """
        # A NaN gradient stays in the session's accumulation buffers. Only a new session removes it.
        if self._trained and not np.isfinite(self.parameters()).all():
            self._open()
        self._trained = False
        if learning_rate is not None and learning_rate != self._rate:
            initializer = self.manifest.optimizer.learning_rate_initializer
            self.set_optimizer(with_learning_rate(self._optimizer_model, initializer, learning_rate))
            self._rate = learning_rate
        elif learning_rate is not None:
            self.reset_optimizer()
        self.load_parameters(base)

    def load_parameters(self, parameters: Floats) -> None:
        """Set the trainable parameters from one buffer, float32 [trainable_count]."""
        self._check_parameters(parameters)
        self._process.call(TrainingBuild.load_parameters, np.ascontiguousarray(parameters))

    def parameters(self) -> Floats:
        """Return a copy of the trainable parameters as one buffer, float32 [trainable_count]."""
        return self._process.call(TrainingBuild.parameters)

    def features(self, inputs: Floats) -> Floats:
        """Return the activations of the frozen backbone. Return inputs unchanged that are such activations already."""
        # Four axes mean images [n, C, H, W], which still have to pass through the backbone.
        if self._backbone is None or inputs.ndim == 4:
            return super().features(inputs)
        check_batch(inputs, self._backbone.shape)
        return inputs

    def predict(self, inputs: Floats) -> Floats:
        """Return logits float32 [n, classes]."""
        # The eval model always computes a loss too, so it needs some labels.
        _, logits = self.evaluate(inputs, np.zeros(len(inputs), dtype=np.int64))
        return logits

    def evaluate(self, inputs: Floats, labels: NDArray[np.int64]) -> tuple[float, Floats]:
        """Return the mean loss of the batch, with label smoothing, and the logits float32 [n, classes]."""
        self._check_labels(labels, len(inputs))
        losses = 0.0
        logits = []
        for part, targets in zip(self._parts(self.features(inputs)), self._parts(labels), strict=True):
            loss, part_logits = self._process.call(TrainingBuild.evaluate, part, targets)
            losses += loss * len(part)
            logits.append(part_logits)
        return losses / len(labels), np.concatenate(logits)

    def train_step(self, inputs: Floats, labels: NDArray[np.int64]) -> float:
        """Take one optimizer step on a batch, float32 [n, C, H, W] and int64 [n]; return the loss before the step."""
        self._check_labels(labels, len(inputs))
        features = self.features(inputs)
        self._trained = True
        return self._process.call(TrainingBuild.train_step, np.ascontiguousarray(features), labels)

    def set_optimizer(self, model: bytes) -> None:
        """Replace the optimizer model and reset the optimizer's state."""
        self._optimizer_model = model
        self._rate = None
        if self.manifest.optimizer.stateless:
            self._open_optimizer()
        else:
            self.reset_optimizer()

    def reset_optimizer(self) -> None:
        """Clear the optimizer's moments, so that none of them affects another user's task. Keep the parameters.

        This does nothing for a stateless optimizer. For others it opens the sessions again, because onnxruntime cannot
        clear the moments in its checkpoint state.
        """
        if not self.manifest.optimizer.stateless:
            parameters = self.parameters()
            self._open()
            self.load_parameters(parameters)

    def _open(self) -> None:
        """Open new sessions, which resets the parameters to those of the checkpoint and clears the optimizer."""
        part = "" if self._backbone is None else "suffix_"
        with opening():
            training = self._files[f"{part}training_model"]
            evaluation = self._files[f"{part}eval_model"]
            checkpoint = self._files[f"{part}checkpoint"]
            threads = self.options.intra_op_num_threads
            count = self._process.call(TrainingBuild.open_model, training, evaluation, checkpoint, threads)
            if not self._optimizer_model:
                self._optimizer_model = Path(self._files["optimizer_model"]).read_bytes()
        if count != self.manifest.trainable_count:
            raise EngineError(
                f"the training model has {count} trainable parameters, expected {self.manifest.trainable_count} as in "
                "the manifest"
            )
        self._open_optimizer()

    def _open_optimizer(self) -> None:
        with opening("the optimizer model"):
            self._process.call(TrainingBuild.open_optimizer, self._optimizer_model)
