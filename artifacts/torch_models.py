"""Prepare a copy of a torch model for the build: select the trained parameters, add LoRA and turn dropout off."""

from __future__ import annotations

import copy
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

import torch

from fedbus.artifacts.lora import with_lora
from fedbus.artifacts.manifest import FOLDED
from fedbus.artifacts.modes import TrainMode
from fedbus.artifacts.order_of_use import order_of_use
from fedbus.artifacts.outputs import OutputForm, output_form
from fedbus.artifacts.trained_parameters import outside_base, trained_names, unshared_head

_LEVELS = f"{FOLDED}levels"
_LAST_LAYERS = ("head", "head-weight", "last", "lora")
"""Kinds of modes that depend on which layers a model uses last."""
# Parts that peft's wrapper modules add to parameter names.
_WRAPPING = re.compile(r"base_model\.model\.|base_layer\.|modules_to_save\.default\.|(?<=lora_[AB]\.)default\.")


class TrainableModel(torch.nn.Module):
    """A copy of a model in which exactly the parameters that the mode trains require a gradient.

    It computes outputs float32 [n, ...] from inputs float32 [n, ...], without dropout. With `tokens`, it converts the
    inputs to int64 first. Raises TrainModeError when the mode does not fit the model.

    `example` is a batch of inputs. It shows which layers a model uses last. Without it, the last ones defined count.
    """

    _tokens = False
    form = OutputForm()
    """How to read logits from the outputs of the wrapped model."""

    def __init__(
        self,
        model: torch.nn.Module,
        mode: TrainMode,
        *,
        seed: int,
        tokens: bool = False,
        example: torch.Tensor | None = None,
    ) -> None:
        super().__init__()
        self._tokens = tokens
        self.wrapped = model = copy.deepcopy(model)
        _make_exportable(model)
        used = [] if example is None or mode.kind not in _LAST_LAYERS else self._order_of_use(example)
        trained = trained_names(model, mode, used)
        if mode.kind == "lora":
            self.wrapped = with_lora(model, mode, seed, unshared_head(model, used))
        for name, parameter in self.plain_parameters():
            parameter.requires_grad_(name in trained or ".lora_" in name)

    def forward(self, inputs: torch.Tensor) -> torch.Tensor:
        """Return the outputs, such as logits float32 [n, classes]."""
        logits = self.form.logits(lambda: logits_of(self.wrapped(inputs.long() if self._tokens else inputs)))
        if hasattr(self, _LEVELS):
            levels: torch.Tensor = getattr(self, _LEVELS)
            return -(logits.reshape(-1, 1) - levels).square()
        return logits

    def compare_with(self, levels: torch.Tensor) -> None:
        """Let a model that estimates a quantity return an output for each level, as `QuantitySpec` describes.

        `levels` are standardised, float32 [levels].
        """
        self.register_buffer(_LEVELS, levels)

    def read_form(self, example: torch.Tensor, classes: int) -> None:
        """Let the model return a logit for each class, also if it ends with probabilities or with a single output.

        Raises ExportError if it ends with a softmax that is not over its classes.
        """
        outputs = None
        # Any exception can occur here. `check_outputs` runs the model again and explains it.
        with suppress(Exception), torch.enable_grad():
            outputs = self(example)
        self.form = output_form(outputs, len(example), classes)

    def _order_of_use(self, example: torch.Tensor) -> list[str]:
        """Return the names of the wrapped model's parameters in the order of their use.

        The list is empty for a model that cannot run, and for Hugging Face models, which define them in this order.
        """
        if outside_base(self.wrapped):
            return []
        self.eval()
        # Any exception can occur here. `check_outputs` runs the model again and explains it.
        with suppress(Exception):
            return [name.removeprefix("wrapped.") for name in order_of_use(self, example)]
        return []

    def plain_parameters(self) -> Iterator[tuple[str, torch.nn.Parameter]]:
        """Yield each parameter with its `plain_name`. If LoRA copied the head, yield the copy, not the original."""
        for name, parameter in self.wrapped.named_parameters():
            if ".original_module." not in name:
                yield plain_name(name), parameter


def logits_of(outputs: Any) -> torch.Tensor:
    """Return the logits among a model's outputs.

    They are the attribute or the key `logits`, or the first entry of a tuple or list. Other outputs are returned as
    they are.
    """
    if hasattr(outputs, "logits"):
        outputs = outputs.logits
    elif isinstance(outputs, Mapping):
        outputs = outputs.get("logits", outputs)
    elif isinstance(outputs, tuple | list) and outputs:
        outputs = outputs[0]
    logits: torch.Tensor = outputs
    return logits


def plain_name(name: str) -> str:
    """Return a parameter's name without the parts that peft's wrapper modules add."""
    return _WRAPPING.sub("", name)


def count_fixed_norms(model: torch.nn.Module) -> int:
    """Return the number of batch norms with running statistics. These stay fixed during training."""
    norms = [module for module in model.modules() if isinstance(module, torch.nn.modules.batchnorm._BatchNorm)]
    return sum(norm.running_mean is not None for norm in norms)


def count_dropouts(model: torch.nn.Module) -> int:
    """Return the number of dropout layers with a probability above zero. The build turns them off."""
    layers = sum(isinstance(module, torch.nn.modules.dropout._DropoutNd) and module.p > 0 for module in model.modules())
    recurrent = [module for module in model.modules() if isinstance(module, torch.nn.RNNBase) and module.dropout > 0]
    return layers + sum(module.num_layers - 1 for module in recurrent)


def _make_exportable(model: torch.nn.Module) -> None:
    """Turn dropout off, and replace fused attention, whose gradient cannot be exported."""
    if (config := getattr(model, "config", None)) is not None:
        config._attn_implementation = "eager"
    for module in model.modules():
        if isinstance(module, torch.nn.modules.dropout._DropoutNd):
            module.p = 0.0
        if hasattr(module, "attention_dropout"):
            module.attention_dropout = 0.0  # type: ignore[assignment]


# The two classes below are only for onnxruntime's training build, which fedbus uses only for Vision Transformers.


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


def has_frozen_prefix(mode: TrainMode) -> bool:
    """Return whether a mode trains only the last layers, so that the others can run separately as a backbone."""
    return mode.kind in ("head", "head-weight", "last")


def _first_trained_block(model: torch.nn.Module, mode: TrainMode) -> int | None:
    """Return the index of the first trained block, or None when the mode trains only the head."""
    layers: Any = model.config.num_hidden_layers  # type: ignore[union-attr]
    return int(layers) - mode.size if mode.kind == "last" else None
