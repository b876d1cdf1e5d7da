"""Prepare a copy of a torch model for the build: select the trained parameters, add LoRA and turn dropout off."""

from __future__ import annotations

import copy
import re
import warnings
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence, Set
from contextlib import suppress
from fnmatch import fnmatchcase
from typing import Any

import torch

from fedbus.artifacts.building.outputs import OutputForm, output_form
from fedbus.artifacts.errors import TrainModeError
from fedbus.artifacts.graph_names import plain_name
from fedbus.artifacts.manifest import FOLDED_PREFIX
from fedbus.artifacts.options import LORA_SCALE, TrainMode
from fedbus.data.wording import first_of

_LEVELS_BUFFER = f"{FOLDED_PREFIX}levels"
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
        self.wrapped = model = copy.deepcopy(model)
        _make_exportable(model)
        used = [] if example is None or mode.kind not in _LAST_LAYER_MODES else self._order_of_use(example)
        trained = _trained_names(model, mode, used)
        if mode.kind == "lora":
            self.wrapped = _add_lora(model, mode, seed, _unshared_head(model, used))
        for name, parameter in self.plain_parameters():
            parameter.requires_grad_(name in trained or ".lora_" in name)

    def forward(self, inputs: torch.Tensor) -> torch.Tensor:
        """Return the outputs, such as logits float32 [n, classes]."""
        logits = self.form.logits(lambda: _logits_of(self.wrapped(inputs.long() if self._tokens else inputs)))
        if hasattr(self, _LEVELS_BUFFER):
            levels: torch.Tensor = getattr(self, _LEVELS_BUFFER)
            return -(logits.reshape(-1, 1) - levels).square()
        return logits

    def compare_with(self, levels: torch.Tensor) -> None:
        """Let a model that estimates a quantity return an output for each level, as `QuantitySpec` describes.

        `levels` are standardised, float32 [levels].
        """
        self.register_buffer(_LEVELS_BUFFER, levels)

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
        if _outside_base(self.wrapped):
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


def _trained_names(model: torch.nn.Module, mode: TrainMode, used: Sequence[str] = ()) -> set[str]:
    """Return the names of the parameters that the mode trains.

    For LoRA, these are the head's parameters that no other module shares. The LoRA matrices are added later.

    Parameters without `requires_grad` are never trained. Raises TrainModeError if no others are left.

    Args:
        model: the model.
        mode: the training mode.
        used: the result of `order_of_use`. Without it, the order in which the model defines its parameters counts.
    """
    selected = _selected_names(model, mode, used)
    trained = {name for name in selected if model.get_parameter(name).requires_grad}
    if not trained and mode.kind != "lora":
        raise TrainModeError(
            f"{mode} trains only parameters that the model freezes ({first_of(sorted(selected), 3)})",
            hint="train other parameters, or call requires_grad_(True) on them",
        )
    return trained


def _selected_names(model: torch.nn.Module, mode: TrainMode, used: Sequence[str]) -> set[str]:
    names = [name for name, _ in model.named_parameters()]
    match mode.kind:
        case "head":
            return set(head_parameters(model, used))
        case "lora":
            return _unshared_head(model, used)
        case "head-weight":
            head = head_parameters(model, used)
            weights = [name for name in head if name.endswith("weight")] or [
                name for name in head if model.get_parameter(name).ndim > 1
            ]
            return {(weights or head)[-1]}
        case "last":
            return _last_blocks(model, mode, used)
        case "names":
            matching = {name for name in names if fnmatchcase(name, mode.names)}
            if not matching:
                raise TrainModeError(
                    f"no parameter name matches {mode.names!r}", hint=f"the model has {first_of(names, 3)}"
                )
            return matching
        case "full":
            return set(names)


def head_parameters(model: torch.nn.Module, used: Sequence[str] = ()) -> list[str]:
    """Return the parameter names of the head.

    For a Hugging Face model, the head is everything outside the base model. For any other, it is the last layer that
    the output depends on, and everything after it, such as a scale. Without `used`, it is the last layer defined.

    A parameter that is shared with another module, such as an embedding, gets its first name in the model.
    """
    head = _outside_base(model)
    if not head and used:
        return list(used[_start_of_last_layer(model, used) :])
    if not head:
        names = [name for name, _ in model.named_parameters(remove_duplicate=False)]
        head = [name for name in names if _owner(name) == _owner(names[-1])]
    first_names = {id(parameter): name for name, parameter in model.named_parameters()}
    return [first_names[id(model.get_parameter(name))] for name in head]


def _unshared_head(model: torch.nn.Module, used: Sequence[str] = ()) -> set[str]:
    """Return the names of the head's parameters that no module outside the head shares."""
    head = set(_outside_base(model))
    names = Counter(
        id(parameter) for name, parameter in model.named_parameters(remove_duplicate=False) if name not in head
    )
    # The head of a Hugging Face model can use one parameter under several names, such as the bias of BERT's head.
    allowed = 0 if head else 1
    return {name for name in head_parameters(model, used) if names[id(model.get_parameter(name))] <= allowed}


def _outside_base(model: torch.nn.Module) -> list[str]:
    """Return the names of the parameters outside the base model of a Hugging Face model.

    The list is empty for other models. A shared parameter occurs with the name that it has there.
    """
    base = getattr(model, "base_model_prefix", "")
    if not base or not hasattr(model, base):
        return []
    names = [name for name, _ in model.named_parameters(remove_duplicate=False)]
    return [name for name in names if not name.startswith(f"{base}.")]


def _start_of_last_layer(model: torch.nn.Module, used: Sequence[str]) -> int:
    """Return the position in `used` where the last layer begins.

    It is the module with the last weight, because a parameter with one axis can also be a scale or a norm.
    """
    weights = [position for position, name in enumerate(used) if model.get_parameter(name).ndim > 1]
    start = weights[-1] if weights else len(used) - 1
    while start and _owner(used[start - 1]) == _owner(used[start]):
        start -= 1
    return start


def _last_blocks(model: torch.nn.Module, mode: TrainMode, used: Sequence[str]) -> set[str]:
    """Return the names of the parameters in the last `mode.size` blocks and after them.

    Blocks are the members of the `ModuleList` or `Sequential` with the most parameters.
    """
    lists = [
        (name, module) for name, module in model.named_modules()
        if isinstance(module, torch.nn.ModuleList | torch.nn.Sequential) and len(list(module.parameters()))
    ]  # fmt: skip
    name, blocks = max(lists, key=lambda item: _parameter_count(item[1]), default=("", torch.nn.Sequential()))
    order = used or [name for name, _ in model.named_parameters()]
    prefixes = [f"{name}.{key}." if name else f"{key}." for key, _ in blocks.named_children()]
    starts = sorted(
        min(positions) for prefix in prefixes
        if (positions := [position for position, name in enumerate(order) if name.startswith(prefix)])
    )  # fmt: skip
    if mode.size > len(starts):
        raise TrainModeError(f"{mode} trains {mode.size} blocks, but the model has only {len(starts)}")
    return set(order[starts[-mode.size] :])


def _owner(name: str) -> str:
    """Return the name of the module that defines a parameter."""
    return name.rpartition(".")[0]


def _parameter_count(module: torch.nn.Module) -> int:
    return sum(parameter.numel() for parameter in module.parameters())


def order_of_use(model: torch.nn.Module, example: torch.Tensor) -> list[str]:
    """Return the names of the parameters that the model's output depends on, in the order in which it uses them.

    The order in which a module defines its layers can be another one. A parameter that is used several times, such as a
    weight that the output layer shares with an embedding, has the place of its last use. It gets its first name.

    The model must return a tensor. Its parameters keep their `requires_grad`.
    """
    frozen = [parameter for parameter in model.parameters() if not parameter.requires_grad]
    for parameter in frozen:
        # Only floating-point parameters can have a gradient.
        parameter.requires_grad_(parameter.is_floating_point())
    try:
        with torch.enable_grad():
            output: torch.Tensor = model(example)
    finally:
        for parameter in frozen:
            parameter.requires_grad_(False)
    last_uses = _last_uses(output)
    names = [name for name, parameter in model.named_parameters() if id(parameter) in last_uses]
    return sorted(names, key=lambda name: last_uses[id(model.get_parameter(name))])


def _last_uses(output: torch.Tensor) -> dict[int, int]:
    """Return when the output's operations used each parameter last: a number that increases, by the parameter's id."""
    last_uses: dict[int, int] = {}
    found = {output.grad_fn}
    left = [output.grad_fn]
    while left:
        # A leaf has no operation.
        if (operation := left.pop()) is None:
            continue
        for source, _ in operation.next_functions:
            if (parameter := getattr(source, "variable", None)) is not None:
                number: int = operation._sequence_nr()
                last_uses[id(parameter)] = max(number, last_uses.get(id(parameter), number))
            elif source not in found:
                found.add(source)
                left.append(source)
    return last_uses


def _add_lora(model: torch.nn.Module, mode: TrainMode, seed: int, head: Set[str]) -> torch.nn.Module:
    """Return the model with LoRA (Hu et al. 2021, arXiv 2106.09685).

    The matrices are added outside the `head`, which is a set of parameter names.
    """
    # Imported here, because importing peft takes longer than building a small model, and only this mode needs it.
    from peft import LoraConfig, get_peft_model

    width = getattr(getattr(model, "config", None), "hidden_size", None)
    if isinstance(width, int) and mode.size > width:
        raise TrainModeError(f"the rank of {mode} exceeds the model's hidden size of {width}")
    heads = sorted({name.rpartition(".")[0] for name in head})
    lora = LoraConfig(
        r=mode.size,
        lora_alpha=int(LORA_SCALE * mode.size),
        lora_dropout=0.0,
        target_modules=_lora_targets(model, heads, mode.size),
        # peft replaces these modules by trainable copies, and so every module whose name ends with one of these names.
        # The modules of other models often have short names, such as `out` or `2`. They are trained in place.
        modules_to_save=heads if _outside_base(model) else [],
    )
    with torch.random.fork_rng(devices=[]), warnings.catch_warnings():
        # peft reads a deprecated property of transformers, and warns about settings that it chooses itself.
        warnings.simplefilter("ignore")
        torch.manual_seed(seed)
        adapted: torch.nn.Module = get_peft_model(model, lora)
    for layer in adapted.modules():
        if isinstance(wrapped := getattr(layer, "base_layer", None), torch.nn.Conv2d):
            # MobileNet reads these attributes from its layers to compute TensorFlow's padding.
            for name in ("kernel_size", "stride", "dilation"):
                setattr(layer, name, getattr(wrapped, name))
    return adapted


def _lora_targets(model: torch.nn.Module, heads: list[str], rank: int) -> list[str] | str:
    """Return the modules that get LoRA updates, as a list of the ends of their names or as a regular expression.

    These are the layers `q_proj` and `v_proj` if the model has them, else peft's default for the model type, else the
    linear and convolutional layers outside the head.
    """
    from peft.utils.constants import TRANSFORMERS_MODELS_TO_LORA_TARGET_MODULES_MAPPING as LORA_TARGETS

    names = [name for name, _ in model.named_modules()]
    if any(name.endswith(".q_proj") for name in names):
        return ["q_proj", "v_proj"]
    kind = getattr(getattr(model, "config", None), "model_type", None)
    if kind in LORA_TARGETS:
        return list(LORA_TARGETS[kind])
    layers = [
        name for name, module in model.named_modules()
        # A grouped convolution divides the rank among its groups, so the rank must be a multiple of their number.
        if isinstance(module, torch.nn.Linear | torch.nn.Conv2d) and name not in heads
        and rank % getattr(module, "groups", 1) == 0
    ]  # fmt: skip
    if not layers:
        raise TrainModeError("the model has no layer outside its head that LoRA can adapt", hint="use full or head")
    return "|".join(map(re.escape, layers))
