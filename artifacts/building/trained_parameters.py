"""Select the parameters of a torch model that a training mode, such as `head` or `last-2`, trains.

The last layers of a model are those that it uses last, which need not be those that it defines last. `order_of_use`
finds this order from a forward pass. The other functions take it as `used`, and fall back on the order of definition.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from fnmatch import fnmatchcase

import torch

from fedbus.artifacts.building.torch_internals import sequence_number
from fedbus.artifacts.errors import TrainModeError
from fedbus.artifacts.train_mode import TrainMode
from fedbus.data.wording import first_of


def trained_names(model: torch.nn.Module, mode: TrainMode, used: Sequence[str] = ()) -> set[str]:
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
    """Return the names of the parameters that the mode selects, including those that the model freezes."""
    names = [name for name, _ in model.named_parameters()]
    match mode.kind:
        case "head":
            return set(head_parameters(model, used))
        case "lora":
            return unshared_head(model, used)
        case "head-weight":
            return {_last_weight(model, head_parameters(model, used))}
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


def _last_weight(model: torch.nn.Module, head: Sequence[str]) -> str:
    """Return the last parameter of the head that is called a weight, or else its last matrix, or else its last one."""
    weights = [name for name in head if name.endswith("weight")]
    matrices = [name for name in head if model.get_parameter(name).ndim > 1]
    candidates = weights or matrices or head
    return candidates[-1]


def head_parameters(model: torch.nn.Module, used: Sequence[str] = ()) -> list[str]:
    """Return the parameter names of the head.

    For a Hugging Face model, the head is everything outside the base model. For any other, it is the last layer that
    the output depends on, and everything after it, such as a scale. Without `used`, it is the last layer defined.

    A parameter that is shared with another module, such as an embedding, has several names. The result has the first
    one, which `named_parameters` lists.
    """
    head = outside_base(model)
    if not head and used:
        return list(used[_start_of_last_layer(model, used) :])
    if not head:
        names = [name for name, _ in model.named_parameters(remove_duplicate=False)]
        head = [name for name in names if _module_of(name) == _module_of(names[-1])]
    first_names = {id(parameter): name for name, parameter in model.named_parameters()}
    return [first_names[id(model.get_parameter(name))] for name in head]


def unshared_head(model: torch.nn.Module, used: Sequence[str] = ()) -> set[str]:
    """Return the names of the head's parameters that no module outside the head shares."""
    hugging_face_head = set(outside_base(model))
    parameters = model.named_parameters(remove_duplicate=False)
    uses = Counter(id(parameter) for name, parameter in parameters if name not in hugging_face_head)
    # The head of a Hugging Face model is not counted, because it can use one parameter under several names, as BERT's
    # does with its bias. For other models, the count includes the head's own use.
    allowed = 0 if hugging_face_head else 1
    return {name for name in head_parameters(model, used) if uses[id(model.get_parameter(name))] <= allowed}


def outside_base(model: torch.nn.Module) -> list[str]:
    """Return the names of the parameters outside the base model of a Hugging Face model.

    The list is empty for other models. A parameter that the base model shares occurs with its name outside of it.
    """
    base = getattr(model, "base_model_prefix", "")
    if not base or not hasattr(model, base):
        return []
    names = [name for name, _ in model.named_parameters(remove_duplicate=False)]
    return [name for name in names if not name.startswith(f"{base}.")]


def _start_of_last_layer(model: torch.nn.Module, used: Sequence[str]) -> int:
    """Return the position in `used` where the last layer begins.

    That layer is the module with the last parameter of several axes. One with a single axis may belong to a scale or a
    norm after the layer.
    """
    weights = [position for position, name in enumerate(used) if model.get_parameter(name).ndim > 1]
    start = weights[-1] if weights else len(used) - 1
    while start and _module_of(used[start - 1]) == _module_of(used[start]):
        start -= 1
    return start


def _last_blocks(model: torch.nn.Module, mode: TrainMode, used: Sequence[str]) -> set[str]:
    """Return the names of the parameters in the last `mode.size` blocks and after them.

    Blocks are the members of the `ModuleList` or `Sequential` with the most parameters.
    """
    order = used or [name for name, _ in model.named_parameters()]
    starts = []
    for prefix in _block_prefixes(model):
        positions = [position for position, name in enumerate(order) if name.startswith(prefix)]
        if positions:
            starts.append(positions[0])
    starts.sort()
    if mode.size > len(starts):
        raise TrainModeError(f"{mode} trains {mode.size} blocks, but the model has only {len(starts)}")
    return set(order[starts[-mode.size] :])


def _block_prefixes(model: torch.nn.Module) -> list[str]:
    """Return how the names of each block's parameters begin, such as "encoder.layers.0."."""
    containers = {}
    for name, module in model.named_modules():
        if isinstance(module, torch.nn.ModuleList | torch.nn.Sequential) and list(module.parameters()):
            containers[name] = module
    if not containers:
        return []
    largest = max(containers, key=lambda name: _parameter_count(containers[name]))
    # The model itself has an empty name.
    prefix = f"{largest}." if largest else ""
    return [f"{prefix}{key}." for key, _ in containers[largest].named_children()]


def _module_of(name: str) -> str:
    """Return the name of the module that defines a parameter."""
    return name.rpartition(".")[0]


def _parameter_count(module: torch.nn.Module) -> int:
    return sum(parameter.numel() for parameter in module.parameters())


def order_of_use(model: torch.nn.Module, example: torch.Tensor) -> list[str]:
    """Return the names of the parameters that the model's output depends on, in the order in which it uses them.

    A parameter that is used several times, such as a weight that the output layer shares with an embedding, has the
    position of its last use. It gets its first name.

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
    """Walk the output's autograd graph, and return the number of each parameter's last use, by the parameter's id.

    torch numbers its operations in the order in which the forward pass ran them.
    """
    last_uses: dict[int, int] = {}
    seen = {output.grad_fn}
    pending = [output.grad_fn]
    while pending:
        operation = pending.pop()
        # A leaf has no operation.
        if operation is None:
            continue
        for source, _ in operation.next_functions:
            # Only the nodes that accumulate the gradient of a parameter have a `variable`.
            parameter = getattr(source, "variable", None)
            if parameter is not None:
                number = sequence_number(operation)
                last_uses[id(parameter)] = max(number, last_uses.get(id(parameter), number))
            elif source not in seen:
                seen.add(source)
                pending.append(source)
    return last_uses
