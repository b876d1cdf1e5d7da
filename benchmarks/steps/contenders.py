"""The contenders that run in this process, on one thread each: torch and fedbus's native engines."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import NamedTuple, Protocol

import numpy as np
import torch
from numpy.typing import NDArray

from benchmarks.steps.cases import CHECKED_STEPS, Work
from fedbus.agents.runtime.engines import choose, open_engine
from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.manifest import artifact_paths
from fedbus.artifacts.model_specs import TextSpec
from fedbus.artifacts.train_mode import parse_mode


class CheckedSteps(NamedTuple):
    """Results of the steps that are compared with torch.

    `losses` are those before each step. `error` is the L2 norm of the difference to torch's parameters, relative to
    their change.
    """

    losses: Sequence[float]
    error: float


class Contender(Protocol):
    """An engine or library that trains the model of a case. A case is a model with the work that is measured."""

    def check(self) -> CheckedSteps:
        """Take the steps that are compared with torch."""

    def turn(self, milliseconds: float, /) -> Sequence[float]:
        """Repeat the measured work for at least this long. Return the milliseconds of each repetition."""


class Trainer(Protocol):
    """The methods of an engine that the measured work needs."""

    def begin(self, base: NDArray[np.float32], learning_rate: float | None, /) -> None:
        """Start a task with these parameters and this learning rate."""

    def features(self, inputs: NDArray[np.float32], /) -> NDArray[np.float32]:
        """Return the inputs of the trained layers: the activations of the frozen layers, or the model's own inputs."""

    def predict(self, features: NDArray[np.float32], /) -> NDArray[np.float32]:
        """Return the model's outputs."""

    def train_step(self, features: NDArray[np.float32], targets: NDArray[np.int64], /) -> float:
        """Take a step and return the loss before it."""

    def parameters(self) -> NDArray[np.float32]:
        """Return the trained parameters."""


class Torch:
    """A plain PyTorch training loop."""

    def __init__(self, work: Work) -> None:
        torch.set_num_threads(1)
        manifest = work.manifest
        mode = parse_mode(manifest.mode)
        seed = manifest.build.seed
        tokens = isinstance(manifest.model, TextSpec)
        self._model = TrainableModel(work.case.base().module, mode, seed=seed, tokens=tokens).eval()
        named = dict(self._model.plain_parameters())
        self._tensors = [named[tensor.name] for tensor in manifest.trainable]
        self._smoothing = manifest.label_smoothing
        self._optimizer = torch.optim.SGD(self._tensors, lr=work.rate)

    def begin(self, base: NDArray[np.float32], _rate: float | None) -> None:
        """Set the trained parameters. The learning rate is always that of the case."""
        torch.nn.utils.vector_to_parameters(torch.from_numpy(base.copy()), self._tensors)

    def features(self, inputs: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return the inputs unchanged. Autograd skips the gradient of frozen layers itself."""
        return inputs

    def predict(self, features: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return the model's outputs."""
        with torch.inference_mode():
            outputs: NDArray[np.float32] = self._model(torch.from_numpy(features)).numpy()
        return outputs

    def train_step(self, features: NDArray[np.float32], targets: NDArray[np.int64]) -> float:
        """Take a step and return the loss before it."""
        outputs = self._model(torch.from_numpy(features))
        rows = outputs.flatten(0, -2)
        labels = torch.from_numpy(targets).flatten()
        loss = torch.nn.functional.cross_entropy(rows, labels, label_smoothing=self._smoothing)
        self._optimizer.zero_grad()
        loss.backward()
        self._optimizer.step()
        return loss.item()

    def parameters(self) -> NDArray[np.float32]:
        """Return the trained parameters in the order of the artifacts' buffer."""
        vector: NDArray[np.float32] = torch.nn.utils.parameters_to_vector(self._tensors).detach().numpy().copy()
        return vector


def native(work: Work, name: str) -> Trainer:
    """Open a native engine of fedbus. Raises FedbusError when it cannot train the case."""
    manifest = work.manifest
    return open_engine(manifest, artifact_paths(manifest, work.folder), choice=choose(name, manifest.engines))


class NativeContender:
    """A trainer in this process. `expected` are torch's parameters after the steps of `check`."""

    def __init__(self, work: Work, trainer: Trainer, expected: NDArray[np.float32]) -> None:
        self._work = work
        self._trainer = trainer
        self._expected = expected

    def check(self) -> CheckedSteps:
        """Take the steps that are compared with torch."""
        losses = checked_steps(self._trainer, self._work)
        difference = np.linalg.norm(self._trainer.parameters() - self._expected)
        return CheckedSteps(losses, float(difference / np.linalg.norm(self._expected - self._work.base)))

    def turn(self, milliseconds: float) -> list[float]:
        """Repeat the measured work for at least this long. Return the milliseconds of each repetition."""
        work = self._work
        trainer = self._trainer
        trainer.begin(work.base, work.rate)
        times: list[float] = []
        while sum(times) < milliseconds:
            started = time.perf_counter()
            if len(work.images):
                trainer.predict(trainer.features(work.images))
            for _ in range(work.case.steps):
                trainer.train_step(trainer.features(work.inputs), work.labels)
            times.append(1e3 * (time.perf_counter() - started))
        return times


def checked_steps(trainer: Trainer, work: Work) -> list[float]:
    """Take the steps that are compared with torch. Return the loss before each."""
    trainer.begin(work.base, work.rate)
    return [trainer.train_step(trainer.features(work.inputs), work.labels) for _ in range(CHECKED_STEPS)]
