"""Write the files of a Vision Transformer for onnxruntime's training build.

In the modes "head", "head-weight" and "last", the model is also written in two parts, as prefix and suffix.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
import onnx
import torch
from numpy.typing import NDArray

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.graph_names import ACTIVATIONS, PIXELS
from fedbus.artifacts.manifest import ORT_TRAINING, BackboneSpec
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.ort_training.building.graphs import (
    NamedParameters,
    export_forward,
    export_prefix,
    write_training_graphs,
)
from fedbus.artifacts.ort_training.building.optimizer_graph import build_optimizer
from fedbus.artifacts.ort_training.training_build import why_no_training_build
from fedbus.artifacts.train_mode import TrainMode, parse_mode


def wants_training_files(model: torch.nn.Module, options: BuildOptions, loss: object) -> bool:
    """Return whether the options ask for these files, and an installed training build supports model and training."""
    is_vit = getattr(getattr(model, "config", None), "model_type", None) == "vit"
    # These files implement only the cross-entropy (`loss` is None), with plain SGD or AdamW and no FedProx term.
    supported = is_vit and loss is None and options.optimizer != "momentum" and not options.proximal
    return ORT_TRAINING in options.engines and supported and why_no_training_build() is None


def write_training_files(
    paths: Mapping[str, Path],
    model: torch.nn.Module,
    named: NamedParameters,
    example: torch.Tensor,
    options: BuildOptions,
) -> tuple[dict[str, NDArray[np.float32]], BackboneSpec | None]:
    """Write the files of a `TrainableModel` and of its optimizer to `paths`, whose keys are those of the manifest.

    `named` contains the model's parameters by name, and `example` is a batch of images for tracing.
    Return the initial values of the trained parameters, in the order in which onnxruntime stores them, and the
    description of the frozen backbone, or None if the model is not split.
    """
    mode = parse_mode(options.mode)
    smoothing = options.label_smoothing
    whole = export_forward(model, named, example, source=PIXELS)
    trainable = write_training_graphs(paths, whole, named, smoothing)
    backbone = None
    if mode.kind in ("head", "head-weight", "last"):
        prefix = FrozenPrefix(model, mode).eval()
        with torch.no_grad():
            activations = prefix(example)
        onnx.save(export_prefix(prefix, example), paths["prefix_model"])
        suffix = TrainableSuffix(model, mode).eval()
        used = {name: parameter for name, parameter in named.items() if suffix.uses(name)}
        forward = export_forward(suffix, used, activations, source=ACTIVATIONS)
        suffix_trainable = write_training_graphs(paths, forward, used, smoothing, suffix=True)
        if list(suffix_trainable) != list(trainable):
            raise ExportError("the trained part stores its parameters in another order than the whole model")
        backbone = BackboneSpec(input=PIXELS, output=ACTIVATIONS, shape=tuple(activations.shape[1:]))
    optimizer = build_optimizer(
        "adamw" if options.optimizer == "adamw" else "sgd",
        learning_rate=options.learning_rate,
        weight_decay=options.weight_decay,
        clip_norm=options.clip_norm,
    )
    paths["optimizer_model"].write_bytes(optimizer)
    return trainable, backbone


class _VitPart(torch.nn.Module):
    """Base of the two parts. Both refer to the same Hugging Face model, `wrapped`, and run different layers of it."""

    def __init__(self, whole: Any, mode: TrainMode) -> None:
        super().__init__()
        self.wrapped: Any = whole.wrapped
        self._first_trained = int(self.wrapped.config.num_hidden_layers) - mode.size if mode.kind == "last" else None
        """Index of the first trained block, or None when the mode trains only the head."""


class FrozenPrefix(_VitPart):
    """The frozen backbone of a Vision Transformer, from pixel values to activations.

    For the modes "head" and "head-weight", the activations [n, hidden] are the classifier's inputs. Otherwise they are
    the inputs [n, tokens, hidden] of the first trained block.
    """

    def forward(self, pixel_values: torch.Tensor) -> torch.Tensor:
        """Return activations, float32."""
        vit: Any = self.wrapped.vit
        hidden: torch.Tensor = vit.embeddings(pixel_values)
        for layer in vit.layers[: self._first_trained]:
            hidden = layer(hidden)
        # The classifier reads only the class token, which comes first.
        return vit.layernorm(hidden)[:, 0] if self._first_trained is None else hidden


class TrainableSuffix(_VitPart):
    """The trained part of a Vision Transformer, from activations to logits. It shares its parameters with the model."""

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

    def uses(self, name: str) -> bool:
        """Return whether the parameter with this name is outside the frozen backbone."""
        if name.startswith("classifier."):
            return True
        if self._first_trained is None:
            return False
        frozen = tuple(f"vit.layers.{number}." for number in range(self._first_trained))
        return name.startswith(("vit.layers.", "vit.layernorm.")) and not name.startswith(frozen)
