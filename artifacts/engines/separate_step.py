"""Train one user at a time with a step that takes each trained tensor by itself, for models with many trained values.

The artifacts' step cuts one vector into tensors, and joins and scales their gradients. With millions of values, these
passes through memory are a large part of its time. The step here is derived when the engine opens, with
`separate_parameters.py` and `blocked_convolutions.py`, and serves batches of any size.

The predictions of a task that trains are derived likewise. Evaluations keep the artifacts' graph and its rounding,
because a replay must find the scores of the recorded run.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import onnx

from fedbus.artifacts.engines.batching import batch_users
from fedbus.artifacts.engines.blocked_convolutions import with_blocked_convolutions
from fedbus.artifacts.engines.many_users import read_step
from fedbus.artifacts.engines.separate_parameters import part_names, separate_inputs, separate_parameters
from fedbus.artifacts.engines.sessions import OPEN_ERRORS, Floats, check_batch, open_derived
from fedbus.artifacts.engines.static_graph import NotBatchableError, StaticGraph, with_any_batch_size
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.graph_names import ANCHOR, FEATURES, LOSS, NEW_PARAMETERS, OUTPUTS, PARAMETERS, RATE, TARGETS
from fedbus.artifacts.graphs import needed_nodes
from fedbus.artifacts.manifest import ArtifactManifest

log = logging.getLogger(__name__)


def open_separate(manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int = 1) -> StepEngine:
    """Open a `SeparateStepEngine`, or a `StepEngine` if the model's step cannot be rewritten.

    Raises:
        EngineError: onnxruntime cannot open a file.
    """
    if manifest.step is None or manifest.step.state:
        # An optimizer with a state needs the whole vector.
        return StepEngine(manifest, files, threads=threads)
    try:
        return SeparateStepEngine(manifest, files, threads=threads)
    except NotBatchableError as reason:
        log.debug("the model keeps its own graphs: %s", reason)
    except OPEN_ERRORS as error:
        log.warning("the model is trained with the slower step, because onnxruntime rejects the faster one: %s", error)
    return StepEngine(manifest, files, threads=threads)


class SeparateStepEngine(StepEngine):
    """A `StepEngine` whose steps differ only by rounding. A step replaces each vector in its feeds by the parts.

    Raises:
        NotBatchableError: the step cannot be rewritten, or has more frozen weights than trained ones.
    """

    def __init__(self, manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int = 1) -> None:
        # This comes first, because it reports missing and damaged files.
        super().__init__(manifest, files, threads=threads)
        step, sizes = _separate_step(read_step(files, most_weights=manifest.trainable_count))
        prediction = read_step(files, most_weights=manifest.trainable_count, role="predict")
        self._step = open_derived(step.SerializeToString(), threads)
        self._predict_separately = open_derived(_separate_prediction(prediction, sizes).SerializeToString(), threads)
        self._cuts = np.cumsum(sizes)[:-1]
        self._names = part_names(PARAMETERS, len(sizes))

    def predict(self, features: Floats) -> Floats:
        """Return the model's outputs, float32 [n, ..., classes], for results of `features`."""
        feeds = self.task_feeds()
        is_evaluation = feeds[RATE] == 0
        if is_evaluation and PARAMETERS in feeds:
            return super().predict(features)
        check_batch(features, self.spec.features)
        self._separate(feeds)
        tensors = {name: feeds[name] for name in self._names}
        batches = ({FEATURES: part, **tensors} for part in self._parts(features))
        return np.concatenate([self._predict_separately.run(None, batch)[0] for batch in batches])

    def advance(self, feeds: dict[str, Any], features: Floats, targets: Floats) -> float:
        """Take a step, replace the tensors in `feeds`, and return the loss before it."""
        self._separate(feeds)
        loss, *tensors = self._step.run(None, {FEATURES: np.ascontiguousarray(features), TARGETS: targets, **feeds})
        for name, tensor in zip(self._names, tensors, strict=True):
            feeds[name] = tensor.reshape(-1)
        return float(loss)

    def parameters(self) -> Floats:
        """Return a copy of the trainable parameters, float32 [trainable_count]."""
        feeds = self.task_feeds()
        if PARAMETERS in feeds:
            return super().parameters()
        return np.concatenate([feeds[name] for name in self._names])

    def _separate(self, feeds: dict[str, Any]) -> None:
        """Replace each whole vector in the feeds by its parts."""
        for vector in feeds.keys() & {PARAMETERS, ANCHOR}:
            parts = np.split(feeds.pop(vector), self._cuts)
            feeds.update(zip(part_names(vector, len(parts)), parts, strict=True))


def _separate_step(step: onnx.ModelProto) -> tuple[onnx.ModelProto, tuple[int, ...]]:
    """Return a step whose results are the loss and each new tensor, and the numbers of values in the tensors."""
    separated = separate_parameters(with_any_batch_size(step, [LOSS, NEW_PARAMETERS]))
    if separated is None:
        raise NotBatchableError("an operator needs all parameters as one vector")
    graph, sizes = separated
    outputs = [LOSS, *part_names(NEW_PARAMETERS, len(sizes))]
    return _with_any_batch(graph, outputs), sizes


def _separate_prediction(prediction: onnx.ModelProto, sizes: Sequence[int]) -> onnx.ModelProto:
    """Return a graph that predicts from tensors with these numbers of values."""
    graph = separate_inputs(with_any_batch_size(prediction, [OUTPUTS]), sizes)
    if graph is None:
        raise NotBatchableError("the prediction needs all parameters as one vector")
    return _with_any_batch(graph, [OUTPUTS])


def _with_any_batch(graph: StaticGraph, outputs: Sequence[str]) -> onnx.ModelProto:
    """Return the graph as a model for batches of any size, with blocked convolutions."""
    graph = with_blocked_convolutions(graph)
    graph = replace(graph, nodes=tuple(needed_nodes(graph.nodes, outputs)))
    rewritten = batch_users(graph, user_inputs=(), outputs=outputs)
    for graph_input in rewritten.graph.input:
        if graph_input.name in (FEATURES, TARGETS):
            graph_input.type.tensor_type.shape.dim[0].dim_param = "batch"
    return rewritten
