"""Provide the base of the native engines: onnxruntime's sessions, with checked inputs.

Other modules import onnxruntime from here, so that a damaged installation gets one clear message.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.engines import repair_command
from fedbus.artifacts.errors import EngineError
from fedbus.artifacts.manifest import ArtifactManifest

try:
    from onnxruntime import InferenceSession
    from onnxruntime.capi import _pybind_state as ort
except ImportError as error:
    # All builds of onnxruntime install into the same folder, so uninstalling one deletes files of the others.
    raise EngineError(f"onnxruntime is missing or damaged: {error}", hint=repair_command()) from error
# A program that has imported onnxruntime before fedbus has missed the switch in ``usage_reports.py``.
ort.disable_telemetry_events()

OPEN_ERRORS = (RuntimeError, ort.Fail, ort.InvalidGraph, ort.InvalidProtobuf, ort.NoSuchFile, ort.NotImplemented)
"""Exceptions that onnxruntime raises for files it cannot open. Training sessions raise RuntimeError. Inference sessions
raise onnxruntime's own classes, which have no common base class except Exception."""

Floats = NDArray[np.float32]

__all__ = ["InferenceSession", "ort"]


def session_options(threads: int) -> Any:
    """Return the options of a session that runs one operator at a time, with this many threads."""
    options = ort.SessionOptions()
    options.intra_op_num_threads = threads
    options.inter_op_num_threads = 1
    return options


def open_derived(graph: bytes, threads: int) -> InferenceSession:
    """Open a graph that an engine has derived from one of the artifacts'."""
    options = session_options(threads)
    # Without a fixed layout, a value gets memory that was just freed, and is still in the processor's cache.
    options.enable_mem_pattern = False
    return InferenceSession(graph, options)


def float16_converter() -> Any:
    """Return onnxruntime's function that converts a model to float16."""
    # Imported here, because it needs onnx, which loads slowly.
    from onnxruntime.transformers.float16 import convert_float_to_float16

    return convert_float_to_float16


@contextmanager
def opening(what: str = "the artifacts") -> Iterator[None]:
    """Turn the errors of a block that looks up files by their role and opens them into an EngineError."""
    try:
        yield
    except KeyError as error:
        raise EngineError(f"no path was given for the file {error}") from error
    except OPEN_ERRORS as error:
        raise EngineError(f"onnxruntime cannot open {what}: {error}") from error


class SessionEngine:
    """Base of the engines that predict with and train one copy of a model. They are not thread-safe.

    A subclass takes the paths of the files by their role, and opens its sessions. It adds `begin`, which starts a task,
    `predict` and `train_step`. All methods raise EngineError when onnxruntime cannot open a file, an array does not fit
    the model, or no task has begun.
    """

    def __init__(self, manifest: ArtifactManifest, threads: int) -> None:
        self.manifest = manifest
        self.options = session_options(threads)
        self._batch = manifest.memory.forward_batch
        self._prefix: InferenceSession | None = None
        """The session of the backbone. Subclasses open it, if any."""

    def features(self, inputs: Floats) -> Floats:
        """Return the activations of the frozen backbone for model inputs float32 [n, ...].

        Without a frozen backbone, return the inputs unchanged. `predict` and `train_step` take the result.
        """
        check_batch(inputs, self.manifest.model.input_shape)
        if self._prefix is None:
            return inputs
        name = self._prefix.get_inputs()[0].name
        return np.concatenate([self._prefix.run(None, {name: part})[0] for part in self._parts(inputs)])

    def _parts(self, values: NDArray[Any]) -> Iterator[NDArray[Any]]:
        """Yield the values in batches, to limit the memory of a forward pass."""
        for start in range(0, len(values), self._batch):
            yield np.ascontiguousarray(values[start : start + self._batch])

    def _check_parameters(self, parameters: Floats) -> None:
        expected = (self.manifest.trainable_count,)
        if parameters.shape != expected or parameters.dtype != np.float32:
            raise EngineError(f"parameters are {parameters.dtype} {parameters.shape}, expected float32 {expected}")

    def _check_labels(self, labels: NDArray[np.int64], count: int) -> None:
        if labels.dtype != np.int64 or labels.shape != (count,):
            raise EngineError(f"labels are {labels.dtype} {labels.shape}, expected int64 ({count},)")
        check_classes(labels, len(self.manifest.model.classes))


def check_batch(values: Floats, shape: tuple[int, ...]) -> None:
    """Raise EngineError unless the values are one or more float32 examples of this shape."""
    if values.dtype != np.float32 or values.shape[1:] != shape or not len(values):
        raise EngineError(f"a batch is {values.dtype} {values.shape}, expected float32 [n, …] with … as in {shape}")


def check_classes(labels: NDArray[np.int64], classes: int) -> None:
    """Raise EngineError unless all labels are indices of this many classes."""
    if labels.size and not (labels.min() >= 0 and labels.max() < classes):
        raise EngineError(f"labels must be between 0 and {classes - 1}")


def rate_of_task(learning_rate: float | None) -> float:
    """Return a learning rate, rounded to float32. None is for tasks that only predict, and gives 0."""
    rate = float(np.float32(learning_rate or 0))
    if learning_rate is not None and not 0 < rate < math.inf:
        raise EngineError(f"the learning rate {learning_rate} is not a positive float32")
    return rate
