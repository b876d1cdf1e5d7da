"""Train natively with onnxruntime's training build, without the parts of its Python API that import torch."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.engines.sessions import Floats, InferenceSession, SessionEngine, check_batch, opening, ort
from fedbus.artifacts.errors import EngineError
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.ort_training.learning_rate import with_learning_rate

_TRAINABLE_ONLY = True
"""Argument of onnxruntime's methods for parameters, which makes them leave out the frozen ones."""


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
        self._device = ort.OrtDevice(ort.OrtDevice.cpu(), ort.OrtDevice.default_memory(), 0)
        self._backbone = manifest.prefix if "prefix_model" in files else None
        """The description of the backbone's results. Its session is `_prefix`, which the base class runs."""
        self._rate: float | None = None
        """The learning rate that `begin` has written into the optimizer model, if any."""
        self._optimizer: Any = None
        self._module: Any = None
        self._state: Any = None
        self._trained = False
        """Whether a training step was taken since the last `begin`."""
        self._optimizer_model = b""
        if self._backbone is not None:
            with opening():
                self._prefix = InferenceSession(self._files["prefix_model"], self.options)
        self._open()

    def __del__(self) -> None:
        self._close()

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
        values = np.ascontiguousarray(parameters)
        self._module.copy_buffer_to_parameters(ort.OrtValue.ortvalue_from_numpy(values, self._device), _TRAINABLE_ONLY)

    def parameters(self) -> Floats:
        """Return a copy of the trainable parameters as one buffer, float32 [trainable_count]."""
        shape = [self.manifest.trainable_count]
        value = ort.OrtValue.ortvalue_from_shape_and_type(shape, np.float32, self._device)
        self._module.copy_parameters_to_buffer(value, _TRAINABLE_ONLY)
        # OrtValue.numpy() may share memory with the value, which is freed when this method returns.
        return np.array(value.numpy(), dtype=np.float32, copy=True)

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
            fetches = ort.OrtValueVector()
            # The step puts the loss and then the logits into `fetches`.
            self._module.eval_step([part, targets], fetches)
            losses += float(fetches[0].numpy()) * len(part)
            # OrtValue.numpy() may share memory with the value, which is freed after this iteration.
            logits.append(np.array(fetches[1].numpy(), dtype=np.float32, copy=True))
        return losses / len(labels), np.concatenate(logits)

    def train_step(self, inputs: Floats, labels: NDArray[np.int64]) -> float:
        """Take one optimizer step on a batch, float32 [n, C, H, W] and int64 [n]; return the loss before the step."""
        self._check_labels(labels, len(inputs))
        features = self.features(inputs)
        self._trained = True
        fetches = ort.OrtValueVector()
        self._module.train_step([np.ascontiguousarray(features), labels], fetches)
        self._optimizer.optimizer_step()
        self._module.lazy_reset_grad()
        return float(fetches[0].numpy())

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

    def _close(self) -> None:
        # Module and optimizer hold unowned pointers into the state, so they must be freed first.
        self._optimizer = None
        self._module = None
        self._state = None

    def _open(self) -> None:
        """Open new sessions, which resets the parameters to those of the checkpoint and clears the optimizer."""
        self._close()
        part = "" if self._backbone is None else "suffix_"
        with opening():
            training = self._files[f"{part}training_model"]
            evaluation = self._files[f"{part}eval_model"]
            self._state = ort.load_checkpoint(self._files[f"{part}checkpoint"])
            self._module = ort.Module(training, self._state, evaluation, self._device, self.options)
            if not self._optimizer_model:
                self._optimizer_model = Path(self._files["optimizer_model"]).read_bytes()
        count = self._module.get_parameters_size(_TRAINABLE_ONLY)
        if count != self.manifest.trainable_count:
            raise EngineError(
                f"the training model has {count} trainable parameters, expected {self.manifest.trainable_count} as in "
                "the manifest"
            )
        self._open_optimizer()

    def _open_optimizer(self) -> None:
        # The C++ constructor takes only a path.
        with tempfile.NamedTemporaryFile(suffix=".onnx") as stream, opening("the optimizer model"):
            stream.write(self._optimizer_model)
            stream.flush()
            self._optimizer = ort.Optimizer(stream.name, self._state, self._device, self.options)
