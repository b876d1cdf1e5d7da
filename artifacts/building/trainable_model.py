"""Wrap any torch model in the one form that a build can export: float32 inputs, logits as outputs, and no dropout."""

from __future__ import annotations

import copy
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

import torch

from fedbus.artifacts.building.lora import add_lora
from fedbus.artifacts.building.outputs import OutputForm, output_form
from fedbus.artifacts.building.torch_internals import AnyBatchNorm, AnyDropout
from fedbus.artifacts.building.trained_parameters import order_of_use, outside_base, trained_names, unshared_head
from fedbus.artifacts.graph_names import plain_name
from fedbus.artifacts.manifest import FOLDED_PREFIX
from fedbus.artifacts.train_mode import TrainMode
from fedbus.artifacts.transformers_internals import use_plain_attention

_LEVELS_BUFFER = f"{FOLDED_PREFIX}levels"
"""Name of the buffer with the levels. Its prefix marks it as added by the build, so that exports leave it out."""
_LAST_LAYER_MODES = ("head", "head-weight", "last", "lora")
"""Kinds of modes that depend on which layers a model uses last."""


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
        model = _copy_of(model)
        self.wrapped = model
        _make_exportable(model)
        names_in_order_of_use = []
        if example is not None and mode.kind in _LAST_LAYER_MODES:
            names_in_order_of_use = self._order_of_use(example)
        trained = trained_names(model, mode, names_in_order_of_use)
        if mode.kind == "lora":
            self.wrapped = add_lora(model, mode, seed, unshared_head(model, names_in_order_of_use))
        for name, parameter in self.plain_parameters():
            parameter.requires_grad_(name in trained or ".lora_" in name)
            if parameter.requires_grad:
                # Only frozen parameters may share their memory with the original.
                parameter.data = parameter.data.clone()

    def forward(self, inputs: torch.Tensor) -> torch.Tensor:
        """Return the outputs, such as logits float32 [n, classes]."""
        if self._tokens:
            inputs = inputs.long()
        logits = self.form.logits(lambda: _logits_of(self.wrapped(inputs)))
        if hasattr(self, _LEVELS_BUFFER):
            levels: torch.Tensor = getattr(self, _LEVELS_BUFFER)
            return -(logits.reshape(-1, 1) - levels).square()
        return logits

    def compare_with(self, levels: torch.Tensor) -> None:
        """Turn this into a regression model: from now on, `forward` returns a logit for each of the levels.

        `levels` are standardised like the wrapped model's estimate, float32 [levels]. `TargetScale` defines the
        logits.
        """
        self.register_buffer(_LEVELS_BUFFER, levels)

    def read_form(self, example: torch.Tensor, classes: int) -> None:
        """Run the model on `example` to find out what its outputs are, and store the result in `self.form`.

        `forward` then returns a logit for each class, also if the model ends with probabilities or a single output.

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
        # Only a Hugging Face model has a base model, and parameters outside it.
        if outside_base(self.wrapped):
            return []
        self.eval()
        # Any exception can occur here. `check_outputs` runs the model again and explains it.
        with suppress(Exception):
            return [name.removeprefix("wrapped.") for name in order_of_use(self, example)]
        return []

    def plain_parameters(self) -> Iterator[tuple[str, torch.nn.Parameter]]:
        """Yield each parameter with the name that it has without the wrappers of peft.

        peft may train a copy of the head, and keep the original as `original_module`. Only the copy is yielded.
        """
        for name, parameter in self.wrapped.named_parameters():
            if ".original_module." not in name:
                yield plain_name(name), parameter


def _copy_of(model: torch.nn.Module) -> torch.nn.Module:
    """Copy a model. The copy of a Hugging Face model, which can be large, shares the memory of its parameters.

    Other modules may change their weights in a forward pass, as an embedding with `max_norm` does.
    """
    if not outside_base(model):
        return copy.deepcopy(model)
    shared = {id(value): torch.nn.Parameter(value.data, value.requires_grad) for value in model.parameters()}
    return copy.deepcopy(model, shared)


def _logits_of(outputs: Any) -> torch.Tensor:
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


def count_fixed_norms(model: torch.nn.Module) -> int:
    """Return the number of batch norms with running statistics."""
    norms = [module for module in model.modules() if isinstance(module, AnyBatchNorm)]
    return sum(norm.running_mean is not None for norm in norms)


def count_dropouts(model: torch.nn.Module) -> int:
    """Return the number of dropout layers with a probability above zero. The build turns them off."""
    count = 0
    for module in model.modules():
        if isinstance(module, AnyDropout) and module.p > 0:
            count += 1
        elif isinstance(module, torch.nn.RNNBase) and module.dropout > 0:
            # It has a dropout between every two of its layers.
            count += module.num_layers - 1
    return count


def _make_exportable(model: torch.nn.Module) -> None:
    """Turn dropout off, and replace fused attention, whose gradient cannot be exported."""
    config = getattr(model, "config", None)
    if config is not None:
        use_plain_attention(config)
    for module in model.modules():
        if isinstance(module, AnyDropout):
            module.p = 0.0
        if hasattr(module, "attention_dropout"):
            module.attention_dropout = 0.0  # type: ignore[assignment]
