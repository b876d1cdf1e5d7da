"""Train many simulated users in one call of torch. Their parameters and optimizers stay on the device between steps.

The engine runs the same ONNX graphs as real clients do.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np
import onnx
import torch
from numpy.typing import NDArray
from torch import Tensor

from fedbus.artifacts import graph_names as names
from fedbus.artifacts.engines.sessions import Floats, check_batch, check_classes, rate_of_task
from fedbus.artifacts.engines.step import beside_weights
from fedbus.artifacts.errors import EngineError
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.torch_engine.device import DeviceError, bytes_per_call, computing
from fedbus.artifacts.torch_engine.graph import DeviceWeights, Graph

log = logging.getLogger(__name__)

MOST_USERS = 512
"""Most users in one call."""
_HOST_BYTES = 1 << 30
"""Most bytes in the parameters of all users of a call. The simulation has several copies of them in main memory."""


class TorchEngine:
    """Predicts with a model, and trains a copy of it for each of several users. It is not thread-safe.

    Call ``begin`` for a group of users, then ``train_step`` for each of their batches, and read ``parameters`` at last.
    The methods raise EngineError for arrays that do not fit the model, and DeviceError if the device's memory is too
    small for a single user or example.

    Args:
        files: the paths of the ONNX graphs and of their shared weights, by role.

    Raises:
        OperatorUnknownError: a graph has an operator that this engine does not have.
    """

    def __init__(self, manifest: ArtifactManifest, files: Mapping[str, Path], device: torch.device) -> None:
        assert manifest.step is not None, "the files of this engine come with their description"
        self._manifest = manifest
        self._spec = manifest.step
        self._device = device
        outputs = {
            "prefix": [names.FEATURES],
            "predict": [names.OUTPUTS],
            "step": [names.LOSS, names.NEW_PARAMETERS],
        }
        if self._spec.state:
            outputs["step"].append(names.NEW_STATE)
        with beside_weights(files) as paths, computing(device):
            weights = DeviceWeights(device, str(Path(paths["step"]).parent))
            self._graphs: dict[str, Graph] = {}
            for role, wanted in outputs.items():
                if role in paths:
                    model = onnx.load(paths[role], load_external_data=False)
                    self._graphs[role] = Graph(model.graph, wanted, weights)
        self._bytes = bytes_per_call(device)
        examples = max(1, self._bytes // manifest.memory.forward_per_image)
        self._most = {"prefix": examples, "predict": examples, "step": MOST_USERS}
        """The most examples or users in a call of each graph. They are halved when the memory runs out."""
        self._shared: dict[str, Tensor] = {}
        """The step's inputs that all users share: the learning rate, and their initial parameters, called anchor."""
        self._per_user: dict[str, Tensor] = {}
        """The parameters and the optimizer's state of all users, each [users, ...]."""
        self._steps = np.zeros(0, np.float32)
        """The number of steps that each user has taken."""

    def most_users(self, batch: int) -> int:
        """Return how many users fit into the device's memory, with batches of this size. At least 1."""
        vector_bytes = 4 * self._manifest.trainable_count
        # A step has several copies of the parameters and of the optimizer's state at once. Four is an estimate.
        vectors = 4 * (1 + self._spec.state)
        user_bytes = self._manifest.memory.step_per_image * batch + vectors * vector_bytes
        # Three limits apply: the one learned from running out of memory, the device's memory, and the main memory.
        return max(1, min(self._most["step"], self._bytes // user_bytes, _HOST_BYTES // vector_bytes))

    def begin(self, base: Floats, learning_rate: float | None, users: int) -> None:
        """Start tasks for a number of users, all with the same parameters float32 [trainable_count]."""
        check_batch(base[None], (self._manifest.trainable_count,))
        self._per_user = {}
        self._steps = np.zeros(users, np.float32)
        with computing(self._device):
            start = self._to_device(base.copy())
            self._shared = {names.ANCHOR: start, names.RATE: start.new_full((), rate_of_task(learning_rate))}
            self._per_user[names.PARAMETERS] = start.repeat(users, 1)
            if self._spec.state:
                self._per_user[names.STATE] = start.new_zeros(users, self._spec.state, len(base))

    def features(self, inputs: Floats) -> Floats:
        """Return the activations of the frozen backbone for model inputs, or the inputs if there is none."""
        check_batch(inputs, self._manifest.model.input_shape)
        return self._forward("prefix", names.INPUTS, inputs, {}) if "prefix" in self._graphs else inputs

    def predict(self, features: Floats) -> Floats:
        """Return the outputs for results of ``features``, with the parameters that the users began with."""
        check_batch(features, self._spec.features)
        return self._forward("predict", names.FEATURES, features, {names.PARAMETERS: self._shared[names.ANCHOR]})

    def train_step(
        self, users: Sequence[int], features: Sequence[Floats], labels: Sequence[NDArray[np.int64]]
    ) -> Floats:
        """Take an optimizer step for k different users, and return the losses before it, float32 [k].

        `users` are their numbers from 0, and `features` and `labels` have a batch for each of them. Only batches of
        equal size share a call, because padding would change the statistics of batch norms.
        """
        positions_by_size: dict[int, list[int]] = defaultdict(list)
        for position, (batch, batch_labels) in enumerate(zip(features, labels, strict=True)):
            check_batch(batch, self._spec.features)
            expected = (len(batch), *self._spec.outputs[:-1])
            if batch_labels.dtype != np.int64 or batch_labels.shape != expected:
                raise EngineError(f"labels are {batch_labels.dtype} {batch_labels.shape}, expected int64 {expected}")
            positions_by_size[len(batch)].append(position)
        losses = []
        for positions in positions_by_size.values():
            arrays = (np.stack([values[position] for position in positions]) for values in (users, features, labels))
            losses += self._in_parts("step", self._advance, *arrays)
        # The losses are grouped by batch size. Put them back into the order of `users`.
        ordered = np.zeros(len(users), np.float32)
        ordered[np.concatenate([*positions_by_size.values()])] = _copy_to_host(torch.cat(losses))
        return ordered

    def parameters(self) -> Floats:
        """Return a copy of the parameters of all users, float32 [users, trainable_count]."""
        return _copy_to_host(self._per_user[names.PARAMETERS])

    def set_parameters(self, parameters: Floats) -> None:
        """Replace the parameters of all users by a copy of these, float32 [users, trainable_count]."""
        self._per_user[names.PARAMETERS].copy_(_tensor(parameters))

    def _advance(self, users: NDArray[np.int64], features: Floats, labels: NDArray[np.int64]) -> Tensor:
        """Take a step, and return the losses on the device. If the memory runs out, no user has changed."""
        classes = self._spec.outputs[-1]
        smoothing = self._manifest.label_smoothing
        check_classes(labels, classes)
        inputs = {names.FEATURES: self._to_device(features)}
        # The targets of a language model are thousands of times as large as its labels, so the device makes them.
        targets = inputs[names.FEATURES].new_full((*labels.shape, classes), smoothing / classes)
        inputs[names.TARGETS] = targets.scatter_(
            -1, self._to_device(labels[..., None]), 1 - smoothing + smoothing / classes
        )
        if self._spec.state:
            inputs[names.STEP] = self._to_device(self._steps[users] + 1)
        # If all users take part, their tensors need not be copied.
        is_everyone = np.array_equal(users, np.arange(len(self._steps)))
        rows = None if is_everyone else self._to_device(users)
        for name, values in self._per_user.items():
            inputs[name] = values if rows is None else values.index_select(0, rows)
        step_of_all = torch.func.vmap(lambda of_user: self._graphs["step"](of_user | self._shared))
        results: list[Tensor] = step_of_all(inputs)
        # The new parameters and state follow the losses, in the order of `_per_user`.
        losses, *new_values = results
        for name, new in zip(self._per_user, new_values, strict=True):
            self._per_user[name] = new if rows is None else self._per_user[name].index_copy_(0, rows, new)
        self._steps[users] += 1
        return losses

    def _forward(self, role: str, name: str, examples: Floats, others: Mapping[str, Tensor]) -> Floats:
        """Run a graph without training. It takes the examples as its input `name`, and the `others` as they are."""

        def run(part: Floats) -> Floats:
            return _copy_to_host(self._graphs[role]({name: self._to_device(part), **others})[0])

        return np.concatenate(self._in_parts(role, run, examples))

    def _in_parts[T](self, role: str, run: Callable[..., T], *arrays: NDArray[Any]) -> list[T]:
        """Call a function with as many rows of the arrays at a time as fit into the memory, and return the results.

        If the memory runs out, the limit for this `role` is halved for good.
        """
        results = []
        start = 0
        while count := min(self._most[role], len(arrays[0]) - start):
            try:
                with computing(self._device):
                    results.append(run(*(values[start : start + count] for values in arrays)))
                start += count
            except DeviceError:
                if count == 1:
                    raise
                self._most[role] = count // 2
                unit = "users" if role == "step" else "examples"
                log.warning("the memory of %s ran out, so %s per call are now %d", self._device, unit, count // 2)
        return results

    def _to_device(self, values: NDArray[Any]) -> Tensor:
        return _tensor(values).to(self._device)


def _tensor(values: NDArray[Any]) -> Tensor:
    # Copy an array unless it is contiguous and writable. torch warns of read-only arrays, such as cached features.
    return torch.from_numpy(np.require(values, requirements=("C", "W")))


def _copy_to_host(values: Tensor) -> Floats:
    """Wait for the device, and return a copy of its values."""
    return values.to("cpu", copy=True).numpy()
