"""Train natively with a training step that was exported as an ONNX graph, without onnxruntime's training API."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.engines.sessions import OPEN_ERRORS, InferenceSession, ort
from fedbus.artifacts.errors import EngineError
from fedbus.artifacts.graph_names import ANCHOR, FEATURES, INPUTS, PARAMETERS, RATE, STATE, STEP, TARGETS
from fedbus.artifacts.manifest import WEIGHTS_FILE, ArtifactManifest, StepSpec
from fedbus.bus.process.files import temporary_folder

_Floats = NDArray[np.float32]


class StepEngine:
    """Predict with and train one copy of the model. Not thread-safe.

    `files` has the paths of the engine's files by their key in the manifest: `predict`, `step` and, if the manifest
    lists them, `prefix` (the frozen backbone) and `weights` (the frozen weights). Raises EngineError when onnxruntime
    cannot open a file, an array does not fit the model, or no task has begun.
    """

    def __init__(self, manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int = 1) -> None:
        if manifest.step is None:
            raise EngineError("the manifest does not describe a training step", hint="build the artifacts again")
        self._manifest = manifest
        self.spec: StepSpec = manifest.step
        self._batch = manifest.memory.forward_batch
        options = ort.SessionOptions()
        options.intra_op_num_threads = threads
        options.inter_op_num_threads = 1
        try:
            with beside_weights(files) as paths:
                self._prefix = InferenceSession(paths["prefix"], options) if "prefix" in paths else None
                self._predict = InferenceSession(paths["predict"], options)
                self._step = InferenceSession(paths["step"], options)
        except KeyError as error:
            raise EngineError(f"no path was given for the file {error}") from error
        except OPEN_ERRORS as error:
            raise EngineError(f"onnxruntime cannot open the artifacts: {error}") from error
        self._feeds: dict[str, Any] = {}

    def begin(self, base: _Floats, learning_rate: float | None) -> None:
        """Start a task: set parameters float32 [trainable_count] and learning rate, and reset the optimizer.

        A learning rate of None is for tasks that only predict.
        """
        expected = (self._manifest.trainable_count,)
        if base.shape != expected or base.dtype != np.float32:
            raise EngineError(f"parameters are {base.dtype} {base.shape}, expected float32 {expected}")
        rate = np.array(0 if learning_rate is None else learning_rate, np.float32)
        if learning_rate is not None and not 0 < rate < np.inf:
            raise EngineError(f"the learning rate {learning_rate} is not a positive float32")
        self._feeds = {PARAMETERS: np.ascontiguousarray(base), RATE: rate}
        if self.spec.state:
            self._feeds |= {STATE: np.zeros((self.spec.state, len(base)), np.float32), STEP: np.zeros((), np.float32)}
        if self.spec.anchored:
            # FedProx's proximal term needs the parameters from the beginning of the task.
            self._feeds[ANCHOR] = self._feeds[PARAMETERS]

    def features(self, inputs: _Floats) -> _Floats:
        """Return the activations of the frozen backbone for model inputs float32 [n, ...].

        Without a frozen backbone, return the inputs unchanged. `predict` and `train_step` take the result.
        """
        _check(inputs, self._manifest.model.input_shape)
        if self._prefix is None:
            return inputs
        return np.concatenate([self._prefix.run(None, {INPUTS: part})[0] for part in self._parts(inputs)])

    def predict(self, features: _Floats) -> _Floats:
        """Return the model's outputs, float32 [n, ..., classes], for results of `features`."""
        _check(features, self.spec.features)
        parameters = self.task_feeds()[PARAMETERS]
        feeds = ({FEATURES: part, PARAMETERS: parameters} for part in self._parts(features))
        return np.concatenate([self._predict.run(None, feed)[0] for feed in feeds])

    def train_step(self, features: _Floats, labels: NDArray[np.int64]) -> float:
        """Take one optimizer step on results of `features`, and return the loss before it.

        `labels` are class indices, int64 [n] or, for text, [n, tokens].
        """
        _check(features, self.spec.features)
        targets = soft_targets(labels, self.spec.outputs, self._manifest.label_smoothing)
        if len(targets) != len(features):
            raise EngineError(f"a batch of {len(features)} examples has {len(labels)} labels")
        return self.advance(self.task_feeds(), features, targets)

    def advance(self, feeds: dict[str, Any], features: _Floats, targets: _Floats) -> float:
        """Take a step for a task with these `task_feeds`, and replace those that it changes.

        `targets` are class probabilities in the shape of the outputs.
        """
        if STEP in feeds:
            feeds[STEP] = np.array(feeds[STEP] + 1, np.float32)
        inputs = {FEATURES: np.ascontiguousarray(features), TARGETS: targets, **feeds}
        loss, _, feeds[PARAMETERS], *state = self._step.run(None, inputs)
        if state:
            (feeds[STATE],) = state
        return float(loss)

    def parameters(self) -> _Floats:
        """Return a copy of the trainable parameters, float32 [trainable_count]."""
        return np.array(self.task_feeds()[PARAMETERS])

    def task_feeds(self) -> dict[str, Any]:
        """Return the step's inputs that the task determines, by name. Each step replaces some of them."""
        if not self._feeds:
            raise EngineError("no task has begun")
        return self._feeds

    def _parts(self, values: _Floats) -> Iterator[_Floats]:
        """Yield the values in batches, to limit the memory of a forward pass."""
        for start in range(0, len(values), self._batch):
            yield np.ascontiguousarray(values[start : start + self._batch])


def _check(values: _Floats, shape: tuple[int, ...]) -> None:
    if values.dtype != np.float32 or values.shape[1:] != shape or not len(values):
        raise EngineError(f"a batch is {values.dtype} {values.shape}, expected float32 [n, …] with … as in {shape}")


def soft_targets(labels: NDArray[np.int64], outputs: tuple[int, ...], smoothing: float) -> _Floats:
    """Return target probabilities float32 [n, *outputs] for class indices int64 [n, *outputs[:-1]].

    Label smoothing e turns a one-hot target into (1 - e) onehot + e / classes (Szegedy et al. 2016, arXiv 1512.00567).
    Raises EngineError for labels of another type or shape, and for indices outside the classes.
    """
    classes = outputs[-1]
    if labels.dtype != np.int64 or labels.shape[1:] != outputs[:-1] or not labels.size:
        raise EngineError(
            f"labels are {labels.dtype} {labels.shape}, expected int64 [n, {', '.join(map(str, outputs[:-1]))}]"
        )
    if not (labels.min() >= 0 and labels.max() < classes):
        raise EngineError(f"labels must be between 0 and {classes - 1}")
    # np.put_along_axis would take twice as long, which matters for the steps of small models.
    targets = np.full((labels.size, classes), smoothing / classes, np.float32)
    targets[np.arange(labels.size), labels.ravel()] = 1 - smoothing + smoothing / classes
    return targets.reshape(*labels.shape, classes)


@contextmanager
def beside_weights(files: Mapping[str, Path]) -> Iterator[dict[str, str]]:
    """Yield paths of the models with the weights file in the same folder, where onnxruntime looks for it.

    If the weights file has another name than the models expect, such as its SHA-256, all files are linked or
    copied into a temporary folder under the right names. Open sessions do not need this folder.
    """
    weights = files.get("weights")
    if weights is None or weights.name == WEIGHTS_FILE:
        yield {role: os.fspath(path) for role, path in files.items()}
        return
    with temporary_folder("step") as folder:
        for role, path in files.items():
            _link(path, folder / (WEIGHTS_FILE if role == "weights" else f"{role}.onnx"))
        yield {role: os.fspath(folder / f"{role}.onnx") for role in files if role != "weights"}


def _link(source: Path, target: Path) -> None:
    try:
        target.hardlink_to(source)
    except OSError:
        # Hard links do not work across file systems.
        shutil.copyfile(source, target)
