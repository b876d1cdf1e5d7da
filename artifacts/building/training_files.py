"""Write the files of a Vision Transformer for onnxruntime's training build. `self_check.py` checks them."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import onnx
import torch
from numpy.typing import NDArray

from fedbus.artifacts.building.folder import path_of
from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.building.training_graphs import (
    build_optimizer,
    export_prefix,
    write_training_graphs,
)
from fedbus.artifacts.engines import why_no_training_build
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.graph_names import ACTIVATIONS, PIXELS
from fedbus.artifacts.manifest import BackboneSpec
from fedbus.artifacts.options import BuildOptions, TrainMode, parse_mode


def can_train(model: torch.nn.Module, options: BuildOptions, loss: object) -> bool:
    """Return whether the training build is installed and supports this model, optimizer and loss."""
    supported = getattr(getattr(model, "config", None), "model_type", None) == "vit" and loss is None
    return supported and options.optimizer != "momentum" and not options.proximal and why_no_training_build() is None


def write_training_files(
    directory: Path, model: TrainableModel, example: torch.Tensor, options: BuildOptions
) -> tuple[dict[str, NDArray[np.float32]], BackboneSpec | None]:
    """Write the files of the whole model and of its optimizer.

    If the mode trains only the last layers, also write separate files for the frozen backbone and the trained part.
    Return the result of `write_training_graphs`, and the description of this backbone.
    """
    mode, smoothing = parse_mode(options.mode), options.label_smoothing
    trainable, backbone = write_training_graphs(directory, model, example, smoothing), None
    if mode.kind in ("head", "head-weight", "last"):
        prefix = FrozenPrefix(model, mode).eval()
        with torch.no_grad():
            activations = prefix(example)
        onnx.save(export_prefix(prefix, example), path_of(directory, "prefix_model"))
        suffix = TrainableSuffix(model, mode).eval()
        if list(write_training_graphs(directory, suffix, activations, smoothing, suffix=True)) != list(trainable):
            raise ExportError("the trained part stores its parameters in another order than the whole model")
        backbone = BackboneSpec(input=PIXELS, output=ACTIVATIONS, shape=tuple(activations.shape[1:]))
    optimizer = build_optimizer(
        "adamw" if options.optimizer == "adamw" else "sgd",
        learning_rate=options.learning_rate,
        weight_decay=options.weight_decay,
        clip_norm=options.clip_norm,
    )
    path_of(directory, "optimizer_model").write_bytes(optimizer)
    return trainable, backbone


class FrozenPrefix(torch.nn.Module):
    """The frozen backbone of a Vision Transformer, from pixel values to activations.

    For the modes "head" and "head-weight", the activations [n, hidden] are the classifier's inputs. Otherwise they are
    the inputs [n, tokens, hidden] of the first trained block.
    """

    def __init__(self, whole: TrainableModel, mode: TrainMode) -> None:
        super().__init__()
        self.wrapped = whole.wrapped
        self._first_trained = _first_trained_block(whole.wrapped, mode)

    def forward(self, pixel_values: torch.Tensor) -> torch.Tensor:
        """Return activations, float32."""
        vit: Any = self.wrapped.vit
        hidden: torch.Tensor = vit.embeddings(pixel_values)
        for layer in vit.layers[: self._first_trained]:
            hidden = layer(hidden)
        return vit.layernorm(hidden)[:, 0] if self._first_trained is None else hidden


class TrainableSuffix(TrainableModel):
    """The trained part of a Vision Transformer, from activations to logits. It shares its parameters with the model."""

    def __init__(self, whole: TrainableModel, mode: TrainMode) -> None:
        torch.nn.Module.__init__(self)
        self.wrapped = whole.wrapped
        self._first_trained = _first_trained_block(whole.wrapped, mode)

    def forward(self, activations: torch.Tensor) -> torch.Tensor:
        """Return logits float32 [n, classes]."""
        model: Any = self.wrapped
        hidden = activations
        if self._first_trained is not None:
            for layer in model.vit.layers[self._first_trained :]:
                hidden = layer(hidden)
            hidden = model.vit.layernorm(hidden)[:, 0]
        logits: torch.Tensor = model.classifier(hidden)
        return logits

    def plain_parameters(self) -> Iterator[tuple[str, torch.nn.Parameter]]:
        """Yield the name and value of every parameter outside the frozen backbone."""
        frozen = tuple(f"vit.layers.{number}." for number in range(self._first_trained or 0))
        for name, parameter in super().plain_parameters():
            in_last_blocks = name.startswith(("vit.layers.", "vit.layernorm.")) and not name.startswith(frozen)
            if name.startswith("classifier.") or (self._first_trained is not None and in_last_blocks):
                yield name, parameter


def _first_trained_block(model: torch.nn.Module, mode: TrainMode) -> int | None:
    """Return the index of the first trained block, or None when the mode trains only the head."""
    layers: Any = model.config.num_hidden_layers  # type: ignore[union-attr]
    return int(layers) - mode.size if mode.kind == "last" else None
