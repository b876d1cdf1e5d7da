"""The program that uses onnxruntime's training build, in an older Python that has only this build and numpy.

It answers the pickled calls of `process.py` until its input ends. So it imports nothing of fedbus.
"""

from __future__ import annotations

import pickle
import sys
import tempfile
from typing import Any

import numpy as np
from numpy.typing import NDArray
from onnxruntime.capi import _pybind_state as ort

PICKLE_PROTOCOL = 5
"""The newest that both Pythons know."""
_TRAINABLE_ONLY = True
"""Argument of onnxruntime's methods for parameters, which makes them leave out the frozen ones."""
_ERROR_SEVERITY = 3


class TrainingBuild:
    """What fedbus needs of the training build. It holds one open model at a time."""

    def __init__(self) -> None:
        self._device = ort.OrtDevice(ort.OrtDevice.cpu(), ort.OrtDevice.default_memory(), 0)
        self._options = ort.SessionOptions()
        # At lower severities, onnxruntime logs every graph transformation to standard error.
        self._options.log_severity_level = _ERROR_SEVERITY
        self._options.inter_op_num_threads = 1
        self.close()

    def close(self) -> None:
        """Free the open model."""
        # Module and optimizer hold unowned pointers into the state, so they must be freed first.
        self._optimizer: Any = None
        self._module: Any = None
        self._state: Any = None

    def open_model(self, training: str, evaluation: str, checkpoint: str, threads: int) -> int:
        """Open these files without an optimizer, and return the number of trainable parameters."""
        self.close()
        self._options.intra_op_num_threads = threads
        self._state = ort.load_checkpoint(checkpoint)
        self._module = ort.Module(training, self._state, evaluation, self._device, self._options)
        return int(self._module.get_parameters_size(_TRAINABLE_ONLY))

    def open_optimizer(self, model: bytes) -> None:
        """Replace the optimizer. Its moments stay, because they are part of the open model."""
        # The C++ constructor takes only a path.
        with tempfile.NamedTemporaryFile(suffix=".onnx") as stream:
            stream.write(model)
            stream.flush()
            self._optimizer = ort.Optimizer(stream.name, self._state, self._device, self._options)

    def load_parameters(self, values: NDArray[np.float32]) -> None:
        """Set the trainable parameters from one buffer."""
        self._module.copy_buffer_to_parameters(ort.OrtValue.ortvalue_from_numpy(values, self._device), _TRAINABLE_ONLY)

    def parameters(self) -> NDArray[np.float32]:
        """Return the trainable parameters as one buffer."""
        shape = [self._module.get_parameters_size(_TRAINABLE_ONLY)]
        value = ort.OrtValue.ortvalue_from_shape_and_type(shape, np.float32, self._device)
        self._module.copy_parameters_to_buffer(value, _TRAINABLE_ONLY)
        return _copy_of(value)

    def evaluate(self, inputs: NDArray[np.float32], labels: NDArray[np.int64]) -> tuple[float, NDArray[np.float32]]:
        """Return the mean loss and the logits of a batch."""
        fetches = ort.OrtValueVector()
        self._module.eval_step([inputs, labels], fetches)
        return float(fetches[0].numpy()), _copy_of(fetches[1])

    def train_step(self, inputs: NDArray[np.float32], labels: NDArray[np.int64]) -> float:
        """Take one step of the optimizer, and return the loss before it."""
        fetches = ort.OrtValueVector()
        self._module.train_step([inputs, labels], fetches)
        self._optimizer.optimizer_step()
        self._module.lazy_reset_grad()
        return float(fetches[0].numpy())

    def add_gradients(self, forward: bytes, trainable: set[str], loss: str) -> bytes:
        """Return the ONNX model `forward` with the gradients of its output `loss` for the `trainable` inputs."""
        optimized = ort.get_optimized_model(forward, trainable, self._options)
        builder = ort.GradientGraphBuilder(optimized, {loss}, trainable, loss, self._options)
        builder.build()
        return bytes(builder.get_model())

    def save_checkpoint(self, trainable: list[bytes], frozen: list[bytes], path: str) -> None:
        """Write a checkpoint of these serialised ONNX tensors."""
        ort.save_checkpoint(trainable, frozen, path, False)


def _copy_of(value: Any) -> NDArray[np.float32]:
    # OrtValue.numpy() may share memory with the value, which is freed before the answer is sent.
    return np.array(value.numpy(), dtype=np.float32, copy=True)


def serve() -> None:
    """Answer each call with a result and None, or with None and the message of its error."""
    build = TrainingBuild()
    while sys.stdin.buffer.peek(1):  # type: ignore[union-attr]
        method, arguments, keywords = pickle.load(sys.stdin.buffer)
        answer: tuple[object, str | None]
        try:
            answer = getattr(build, method)(*arguments, **keywords), None
        except Exception as error:
            answer = None, str(error)
        pickle.dump(answer, sys.stdout.buffer, PICKLE_PROTOCOL)
        sys.stdout.buffer.flush()
    build.close()


if __name__ == "__main__":
    serve()
