"""An engine that trains with torch, as a reference for all others."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import numpy as np
import torch
from numpy.typing import NDArray

from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.model_specs import TextSpec
from fedbus.artifacts.train_mode import parse_mode


class TorchEngine:
    """Trains the module that the artifacts were built from. ``make`` creates its torch optimizer."""

    def __init__(
        self,
        manifest: ArtifactManifest,
        module: torch.nn.Module,
        make: Callable[[list[Any]], Any],
        clip: float | None = None,
    ) -> None:
        self._smoothing = manifest.label_smoothing
        mode, tokens = parse_mode(manifest.mode), isinstance(manifest.model, TextSpec)
        self._model = TrainableModel(module, mode, seed=manifest.build.seed, tokens=tokens).eval()
        named = dict(self._model.plain_parameters())
        self._tensors = [named[tensor.name] for tensor in manifest.trainable]
        self._optimizer, self._clip = make(self._tensors), clip

    def begin(self, base: NDArray[np.float32], learning_rate: float | None) -> None:
        torch.nn.utils.vector_to_parameters(torch.from_numpy(base.copy()), self._tensors)

    def features(self, inputs: NDArray[np.float32]) -> NDArray[np.float32]:
        return inputs

    def predict(self, inputs: NDArray[np.float32]) -> NDArray[np.float32]:
        with torch.no_grad():
            logits: NDArray[np.float32] = self._model(torch.from_numpy(inputs)).numpy()
        return logits

    def train_step(self, inputs: NDArray[np.float32], labels: NDArray[np.int64]) -> float:
        self._optimizer.zero_grad()
        logits = self._model(torch.from_numpy(inputs)).reshape(labels.size, -1)
        targets = torch.from_numpy(labels.reshape(-1))
        loss = torch.nn.functional.cross_entropy(logits, targets, label_smoothing=self._smoothing)
        loss.backward()
        if self._clip is not None:
            torch.nn.utils.clip_grad_norm_(self._tensors, self._clip)
        self._optimizer.step()
        return loss.item()

    def parameters(self) -> NDArray[np.float32]:
        vector: NDArray[np.float32] = torch.nn.utils.parameters_to_vector(self._tensors).detach().numpy().copy()
        return vector
