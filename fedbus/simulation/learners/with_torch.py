"""Train and evaluate for a simulated run with torch, for ``--engine torch`` or a GPU.

The features from the model's frozen layers are the same in each round, so they are cached.
"""

from __future__ import annotations

import hashlib
from functools import cached_property
from typing import Any

import numpy as np
import torch

from fedbus.agents.core.learning.features import RememberedFeatures
from fedbus.agents.core.learning.interfaces import Copies, Tensor
from fedbus.agents.runtime.engines import EngineUnavailableError
from fedbus.agents.runtime.feature_store import shared_features
from fedbus.artifacts.manifest import STEP
from fedbus.artifacts.torch_engine.device import describe
from fedbus.artifacts.torch_engine.engine import TorchEngine
from fedbus.simulation.learners.learner import MAX_ENGINE_NAME, RunData
from fedbus.simulation.learners.many_users import ManyUsersLearner
from fedbus.simulation.round_data import Vector


class TorchLearner(ManyUsersLearner):
    """Trains many users in one call on a device. It has to stay in one process, because CUDA does not survive a fork.

    Raises:
        EngineUnavailableError: the artifacts have no training step.
        OperatorUnknownError: the model has an operator that the engine does not have.
        DeviceError: the model does not fit into the device's memory.
    """

    scored_values = 1 << 24
    """Most input values in one batch of an evaluation. A GPU needs large ones: about 100 images of 224 x 224."""

    def __init__(self, data: RunData, device: str) -> None:
        if STEP not in data.graph.engines:
            raise EngineUnavailableError(
                f"the artifacts in {data.folder} have no training step, which the engine torch runs",
                hint="build them again, or omit --engine and --device",
            )
        super().__init__(data)
        self.engine = describe(torch.device(device))[:MAX_ENGINE_NAME]
        self._torch = self.arithmetic.timed_engine(TorchEngine(data.graph, data.paths_of(STEP), torch.device(device)))

    @cached_property
    def _model(self) -> RememberedFeatures:
        """The engine with which the base classes evaluate, and train one user at a time."""
        return _Remembering(_OneUser(self._torch), self._data, self.engine)

    @cached_property
    def _many_users_engine(self) -> Any:
        """The engine with which ``ManyUsersLearner.train`` trains a group of users."""
        return _Remembering(self._torch, self._data, self.engine)


class _OneUser:
    """Adapts a ``TorchEngine`` to the ``Engine`` of one user, which personal models and evaluations need.

    The torch engine takes and returns a list with an entry for each user. Here, the only user has the index 0.
    """

    def __init__(self, engine: TorchEngine) -> None:
        self._engine = engine
        self.features = engine.features
        self.predict = engine.predict

    def begin(self, base: Vector, learning_rate: float | None, /) -> None:
        user_count = 1
        self._engine.begin(base, learning_rate, user_count)

    def train_step(self, features: Tensor, targets: Tensor, /) -> float:
        return float(self._engine.train_step([0], [features], [targets])[0])

    def parameters(self) -> Vector:
        return self._engine.parameters().reshape(-1)


class _Remembering(RememberedFeatures):
    """Wraps an engine, and caches the features of whole batches. All other methods are the wrapped engine's.

    The base class caches single examples, which would leave a GPU idle.
    """

    def __init__(self, engine: Any, data: RunData, label: str) -> None:
        super().__init__(engine, frozen=None)  # This turns the base class's cache off.
        files = data.graph.files_of(STEP)
        assert data.graph.step is not None
        self._shape = data.graph.step.features
        """The shape of one example's features."""
        self.has_frozen_layers = "prefix" in files
        # The cache is shared, so keys begin with a digest of what computes the features: device, graph and weights.
        layers = [label, *(files[role].sha256 for role in ("prefix", "weights") if role in files)]
        self._digest = hashlib.sha256(" ".join(layers).encode()).digest()
        self._store = shared_features() if self.has_frozen_layers else None

    def __getattr__(self, name: str) -> Any:
        return getattr(self._engine, name)

    def features(self, inputs: Tensor, /) -> Tensor:
        """Return the features of a batch, which the cache identifies by the hash of its content."""
        if self._store is None:
            return self._engine.features(inputs)
        key = hashlib.sha256(np.ascontiguousarray(inputs).data).digest()
        return self.recall(Copies(key, lambda: inputs))

    def recall(self, copies: Copies, /) -> Tensor:
        """Return the features of a batch, such as an example's augmented copies, which ``copies.key`` identifies.

        ``copies.make`` creates the batch's inputs. It is called only if the cache lacks their features.
        """
        if not self._store:
            return self._engine.features(copies.make())
        key = self._digest + copies.key
        cached = self._store.find(key)
        if cached is not None:
            return np.frombuffer(cached, np.float32).reshape(-1, *self._shape)
        features = self._engine.features(copies.make())
        self._store.keep(key, features.tobytes())
        return features
