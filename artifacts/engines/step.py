"""Train in Python with a training step that was exported as an ONNX graph, without onnxruntime's training API.

The graph is a pure function from parameters and a batch to new parameters. The engine only keeps its results, and feeds
them to the next step. For each task, a client calls `begin`, then `features` once for its examples, `train_step` for
each batch, and `parameters` at the end.
"""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.engines.runtimes import fastest_runtime
from fedbus.artifacts.engines.sessions import (
    Floats,
    InferenceSession,
    SessionEngine,
    check_batch,
    check_classes,
    opening,
    rate_of_task,
)
from fedbus.artifacts.errors import EngineError
from fedbus.artifacts.graph_names import ANCHOR, FEATURES, PARAMETERS, RATE, STATE, STEP, TARGETS
from fedbus.artifacts.manifest import VIT_PREFIX, WEIGHTS_FILE, ArtifactManifest, StepSpec
from fedbus.bus.process.files import link_or_copy
from fedbus.bus.process.temporary_folders import temporary_folder

log = logging.getLogger(__name__)

Backbone = Callable[[Floats], Floats]
"""Computes the features of a batch."""


class StepEngine(SessionEngine):
    """Trains one user at a time.

    `files` has paths by role: the graphs `predict` and `step`, and optionally `prefix` and `weights`. These two
    must exist for as long as the engine is used.
    """

    def __init__(self, manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int = 1) -> None:
        if manifest.step is None:
            raise EngineError("the manifest does not describe a training step", hint="build the artifacts again")
        super().__init__(manifest, threads)
        self.spec: StepSpec = manifest.step
        with opening(), beside_weights(files) as paths:
            self._predict = InferenceSession(paths["predict"], self.options)
            self._step = InferenceSession(paths["step"], self.options)
        self._feeds: dict[str, Any] = {}
        self._files = files
        self._runtime: str | None = None
        self._callers = 1
        self._backbones: dict[int, Backbone] = {}
        """The open backbones by their thinning."""
        self._opening_backbone = threading.Lock()

    def use_fastest_runtime(self, callers: int = 1) -> str | None:
        """Choose the runtime of the frozen backbone before its first use. Return its name, or None for onnxruntime.

        `callers` is the number of threads that will call `features` at the same time. A runtime gives each a core.
        """
        self._runtime = fastest_runtime(self.manifest)
        self._callers = callers
        return self._runtime

    def features(self, inputs: Floats) -> Floats:
        """Return the activations of the frozen backbone. Several threads may call this at the same time.

        The first call opens the backbone, which a caller that finds all features in a cache never needs.
        """
        check_batch(inputs, self.manifest.model.input_shape)
        if "prefix" not in self._files:
            return inputs
        return np.concatenate(list(map(self._backbone(thinning=1), self._parts(inputs))))

    def thinned_features(self, inputs: Floats, thinning: int = 2) -> Floats:
        """Return the features of images from one in 2 or 4 patches, which is faster for augmented copies.

        Only a frozen Vision Transformer can skip patches. Its artifacts have the file `VIT_PREFIX`. Other models use
        whole images.
        """
        if VIT_PREFIX not in self.manifest.files:
            return self.features(inputs)
        return self._backbone(thinning)(inputs)

    def _backbone(self, thinning: int) -> Backbone:
        with self._opening_backbone:
            if thinning not in self._backbones:
                with opening():
                    backbone = self._in_onnxruntime(thinning)
                self._backbones[thinning] = self._in_runtime(backbone, thinning) if self._runtime else backbone
            return self._backbones[thinning]

    def _in_runtime(self, reference: Backbone, thinning: int) -> Backbone:
        """Return the backbone in OpenVINO, or onnxruntime's `reference` unless the two give the same features."""
        # Imported here, because onnx loads slowly.
        from fedbus.artifacts.engines.stored_encoder import read_stored_encoder

        encoder = read_stored_encoder(self._files["prefix"], self.manifest)
        if encoder is None:
            return reference
        try:
            # Imported here, because only large backbones need OpenVINO, and many machines lack it.
            from fedbus.artifacts.engines.openvino_encoder import OpenvinoEncoder

            compiled = OpenvinoEncoder(encoder, callers=self._callers, thinning=thinning)
            compiled.check_against(reference)
        except (ImportError, RuntimeError) as error:
            log.warning("the frozen layers run in the slower onnxruntime, because %s fails: %s", self._runtime, error)
            return reference
        return compiled.features

    def _in_onnxruntime(self, thinning: int) -> Backbone:
        if thinning == 1:
            with beside_weights(self._files) as paths:
                session = InferenceSession(paths["prefix"], self.options)
        else:
            # Imported here, because onnx loads slowly.
            from fedbus.artifacts.engines.thinned import thinned_prefix

            graph = thinned_prefix(self._files["prefix"], self.manifest.images, thinning)
            session = InferenceSession(graph, self.options)
        name = session.get_inputs()[0].name
        return lambda inputs: session.run(None, {name: inputs})[0]

    def begin(self, base: Floats, learning_rate: float | None) -> None:
        """Start a task: set parameters float32 [trainable_count] and learning rate, and reset the optimizer.

        A learning rate of None is for tasks that only predict.
        """
        self._check_parameters(base)
        self._feeds = {PARAMETERS: np.ascontiguousarray(base), RATE: np.array(rate_of_task(learning_rate), np.float32)}
        if self.spec.state:
            self._feeds |= {STATE: np.zeros((self.spec.state, len(base)), np.float32), STEP: np.zeros((), np.float32)}
        if self.spec.anchored:
            self._feeds[ANCHOR] = self._feeds[PARAMETERS]

    def predict(self, features: Floats) -> Floats:
        """Return the model's outputs, float32 [n, ..., classes], for results of `features`."""
        check_batch(features, self.spec.features)
        parameters = self.task_feeds()[PARAMETERS]
        feeds = ({FEATURES: part, PARAMETERS: parameters} for part in self._parts(features))
        return np.concatenate([self._predict.run(None, feed)[0] for feed in feeds])

    def train_step(self, features: Floats, labels: NDArray[np.int64]) -> float:
        """Take one optimizer step on results of `features`, and return the loss before it.

        `labels` are class indices, int64 [n] or, for text, [n, tokens].
        """
        check_batch(features, self.spec.features)
        targets = soft_targets(labels, self.spec.outputs, self.manifest.label_smoothing)
        if len(targets) != len(features):
            raise EngineError(f"a batch of {len(features)} examples has {len(labels)} labels")
        return self.advance(self.task_feeds(), features, targets)

    def train_summed(self, features: Floats, labels: NDArray[np.int64]) -> float:
        """Take a step with the sum of the examples' gradients, which stands for a separate step on each example.

        The graph averages over the batch, so the learning rate is multiplied by its size. Return the mean loss.
        """
        feeds = self.task_feeds()
        rate = feeds[RATE]
        feeds[RATE] = np.array(rate * len(labels), np.float32)
        loss = self.train_step(features, labels)
        feeds[RATE] = rate
        return loss

    def advance(self, feeds: dict[str, Any], features: Floats, targets: Floats) -> float:
        """Take a step, and return the loss before it.

        `feeds` are inputs as from `task_feeds`. Their parameters, optimizer state and step number are replaced.

        `targets` are class probabilities in the shape of the outputs.
        """
        if STEP in feeds:
            feeds[STEP] = np.array(feeds[STEP] + 1, np.float32)
        inputs = {FEATURES: np.ascontiguousarray(features), TARGETS: targets, **feeds}
        # The step has a fourth result only if the optimizer keeps a state.
        loss, _outputs, feeds[PARAMETERS], *state = self._step.run(None, inputs)
        if state:
            (feeds[STATE],) = state
        return float(loss)

    def parameters(self) -> Floats:
        """Return a copy of the trainable parameters, float32 [trainable_count]."""
        return np.array(self.task_feeds()[PARAMETERS])

    def task_feeds(self) -> dict[str, Any]:
        """Return the step's inputs that the task determines, by name. Each step replaces some of them."""
        if not self._feeds:
            raise EngineError("no task has begun")
        return self._feeds


def soft_targets(labels: NDArray[np.int64], outputs: tuple[int, ...], smoothing: float) -> Floats:
    """Return target probabilities float32 [n, *outputs] for class indices int64 [n, *outputs[:-1]].

    Label smoothing e turns a one-hot target into (1 - e) onehot + e / classes (Szegedy et al. 2016, arXiv 1512.00567).
    Raises EngineError for labels of another type or shape, and for indices outside the classes.
    """
    classes = outputs[-1]
    if labels.dtype != np.int64 or labels.shape[1:] != outputs[:-1] or not labels.size:
        raise EngineError(
            f"labels are {labels.dtype} {labels.shape}, expected int64 [n, {', '.join(map(str, outputs[:-1]))}]"
        )
    check_classes(labels, classes)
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
            link_or_copy(path, folder / (WEIGHTS_FILE if role == "weights" else f"{role}.onnx"))
        yield {role: os.fspath(folder / f"{role}.onnx") for role in files if role != "weights"}
