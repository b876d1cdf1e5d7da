"""Train natively with onnxruntime's training build, without the parts of its Python API that import torch.

This API updates the parameters with an ONNX graph, the optimizer model. The learning rate is a raw float32 initializer
of this graph. A walk over the protobuf fields finds its four bytes, so that a task can replace them (encoding:
https://protobuf.dev/programming-guides/encoding/; field numbers: onnx.proto, IR version 10). The browser has no onnx
package, so ``browser_client/src/training/learning_rate.ts`` implements the same walk. Shared test vectors check that
both produce the same bytes.
"""

from __future__ import annotations

import math
import os
import struct
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.engines.sessions import (
    Floats,
    InferenceSession,
    SessionEngine,
    check_batch,
    opening,
    ort,
)
from fedbus.artifacts.errors import EngineError, OptimizerModelError
from fedbus.artifacts.manifest import ArtifactManifest

_MODEL_GRAPH, _GRAPH_INITIALIZER = 7, 5
_TENSOR_DIMS, _TENSOR_TYPE, _TENSOR_NAME, _TENSOR_RAW = 1, 2, 8, 9
_FLOAT = 1
_VARINT, _EIGHT_BYTES, _LENGTH, _FOUR_BYTES = 0, 1, 2, 5
# Maximum bytes of a varint, because each byte stores 7 of at most 64 bits.
_LONGEST_VARINT = 10
_HINT = "rebuild the artifacts"
Span = tuple[int, int]
"""Start and end of a byte range; the end is exclusive."""


class NativeTrainer(SessionEngine):
    """Opens the files of the engine `ort-training`: see `ArtifactManifest`.

    Without `prefix_model` among the `files`, the trainer opens those of the whole model. Every method that takes inputs
    of the model also takes the results of `features`. Until `begin` sets a learning rate, that of the optimizer model
    applies.
    """

    def __init__(self, manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int = 1) -> None:
        super().__init__(manifest, threads)
        self._files = {role: os.fspath(path) for role, path in files.items()}
        self._device = ort.OrtDevice(ort.OrtDevice.cpu(), ort.OrtDevice.default_memory(), 0)
        self._backbone = manifest.prefix if "prefix_model" in files else None
        self._rate: float | None = None
        self._optimizer: Any = None
        self._module: Any = None
        self._state: Any = None
        self._trained = False
        self._optimizer_model = b""
        if self._backbone is not None:
            with opening():
                self._prefix = InferenceSession(self._files["prefix_model"], self.options)
        self._open()

    def __del__(self) -> None:
        self._close()

    def begin(self, base: Floats, learning_rate: float | None) -> None:
        """Start a task: set the parameters and the learning rate, and reset the optimizer.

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
        self._module.copy_buffer_to_parameters(ort.OrtValue.ortvalue_from_numpy(values, self._device), True)

    def parameters(self) -> Floats:
        """Return a copy of the trainable parameters as one buffer, float32 [trainable_count]."""
        shape = [self.manifest.trainable_count]
        value = ort.OrtValue.ortvalue_from_shape_and_type(shape, np.float32, self._device)
        self._module.copy_parameters_to_buffer(value, True)
        # OrtValue.numpy() may share memory with the value, which is freed when this method returns.
        return np.array(value.numpy(), dtype=np.float32, copy=True)

    def features(self, inputs: Floats) -> Floats:
        """Return the activations of the frozen backbone. Return inputs unchanged that are such activations already."""
        if self._backbone is None or inputs.ndim == 4:
            return super().features(inputs)
        check_batch(inputs, self._backbone.shape)
        return inputs

    def predict(self, inputs: Floats) -> Floats:
        """Return logits float32 [n, classes]."""
        return self.evaluate(inputs, np.zeros(len(inputs), dtype=np.int64))[1]

    def evaluate(self, inputs: Floats, labels: NDArray[np.int64]) -> tuple[float, Floats]:
        """Return the mean loss of the batch, with label smoothing, and the logits float32 [n, classes]."""
        self._check_labels(labels, len(inputs))
        losses, logits = 0.0, []
        for part, targets in zip(self._parts(self.features(inputs)), self._parts(labels), strict=True):
            fetches = ort.OrtValueVector()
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
        self._close()
        part = "" if self._backbone is None else "suffix_"
        with opening():
            training, evaluation = self._files[f"{part}training_model"], self._files[f"{part}eval_model"]
            self._state = ort.load_checkpoint(self._files[f"{part}checkpoint"])
            self._module = ort.Module(training, self._state, evaluation, self._device, self.options)
            self._optimizer_model = self._optimizer_model or Path(self._files["optimizer_model"]).read_bytes()
        count = self._module.get_parameters_size(True)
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


def with_learning_rate(optimizer_model: bytes, initializer: str, learning_rate: float) -> bytes:
    """Return the optimizer model with another learning rate. The same arguments always give the same bytes.

    `initializer` is the name of the initializer with the rate, which the manifest contains as
    `optimizer.learning_rate_initializer`. Raises OptimizerModelError when the model cannot be read or has no raw
    float32 [1] initializer of that name, or the rate is not a positive finite float32.
    """
    try:
        rate = struct.pack("<f", learning_rate)
    except OverflowError:
        rate = struct.pack("<f", math.inf)
    if not 0 < struct.unpack("<f", rate)[0] < math.inf:
        raise OptimizerModelError(f"the learning rate {learning_rate} is not a positive finite number")
    at = _find_initializer(optimizer_model, initializer)
    return optimizer_model[:at] + rate + optimizer_model[at + 4 :]


def _find_initializer(model: bytes, name: str) -> int:
    """Return the offset of the initializer's four bytes."""
    for graph, graph_span in _fields(model, (0, len(model))):
        if graph != _MODEL_GRAPH or isinstance(graph_span, int):
            continue
        for field, span in _fields(model, graph_span):
            if field == _GRAPH_INITIALIZER and not isinstance(span, int):
                at = _raw_float(model, span, name.encode())
                if at is not None:
                    return at
    raise OptimizerModelError(f"the optimizer model has no float32 [1] initializer {name!r}", hint=_HINT)


def _raw_float(model: bytes, tensor: Span, name: bytes) -> int | None:
    """Return the offset of a tensor's raw value if the tensor is a float32 [1] with this name, else None."""
    name_matches, data_type, dims, raw = False, 0, list[int](), None
    for field, value in _fields(model, tensor):
        if isinstance(value, int):
            data_type = value if field == _TENSOR_TYPE else data_type
            dims += [value] if field == _TENSOR_DIMS else []
        elif field == _TENSOR_NAME:
            name_matches = model[slice(*value)] == name
        elif field == _TENSOR_RAW:
            raw = value
    if not name_matches or data_type != _FLOAT or dims != [1] or raw is None or raw[1] - raw[0] != 4:
        return None
    return raw[0]


def _fields(model: bytes, span: Span) -> Iterator[tuple[int, int | Span]]:
    """Yield the field number and value of each field in a protobuf message.

    The value is a number for varints and a span for length-delimited fields. Fixed-size fields are skipped. Raises
    OptimizerModelError when the bytes are not a protobuf message.
    """
    at, end = span
    while at < end:
        key, at = _varint(model, at, end)
        number, wire = key >> 3, key & 7
        if wire == _VARINT:
            value, at = _varint(model, at, end)
            yield number, value
            continue
        if wire == _LENGTH:
            size, at = _varint(model, at, end)
        elif wire in (_EIGHT_BYTES, _FOUR_BYTES):
            size = 8 if wire == _EIGHT_BYTES else 4
        else:
            raise OptimizerModelError("the optimizer model is not an ONNX model", hint=_HINT)
        if size > end - at:
            raise OptimizerModelError("the optimizer model is not an ONNX model: it is truncated", hint=_HINT)
        if wire == _LENGTH:
            yield number, (at, at + size)
        at += size


def _varint(model: bytes, at: int, end: int) -> tuple[int, int]:
    """Return the varint at an offset, and the offset after it."""
    value = 0
    for index in range(_LONGEST_VARINT):
        if at + index >= end:
            break
        byte = model[at + index]
        value |= (byte & 0x7F) << (7 * index)
        if byte < 0x80:
            return value, at + index + 1
    raise OptimizerModelError("the optimizer model is not an ONNX model: it has an invalid varint", hint=_HINT)
