"""Reject a torch model that cannot be trained as declared, before the slow parts of a build begin.

These are the usual mistakes in a user-defined module. Later, torch's exporter would report them far less clearly.
"""

from __future__ import annotations

from collections.abc import Mapping

import torch

from fedbus.artifacts.building.diagnosis import forward_error
from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.model_specs import ModelFacts, TextSpec, target_scale_in


def check_module(module: torch.nn.Module) -> None:
    """Raise ExportError unless the module has initialised parameters."""
    parameters = dict(module.named_parameters())
    if not parameters:
        raise ExportError(f"{type(module).__name__} has no parameters, so there is nothing to train")
    lazy = [name for name, parameter in parameters.items() if torch.nn.parameter.is_lazy(parameter)]
    if lazy:
        raise ExportError(
            f"{lazy[0]} is a lazy parameter, which has no shape before the first forward pass",
            hint="call the module on an example before you return it, or use layers with fixed sizes",
        )


def check_outputs(model: torch.nn.Module, example: torch.Tensor, spec: ModelFacts) -> None:
    """Raise ExportError unless the model returns logits [n, classes], or [n, tokens, classes] for text.

    A regression model must return one value for each example: [n, 1] or [n]. `example` is a batch of n inputs, and
    `spec` is the user's declaration of the model.
    """
    call = f"{spec.architecture}, called with a batch of shape {list(example.shape)},"
    outputs, returned_type = _run_forward(model, example, call)
    if not isinstance(outputs, torch.Tensor):
        keys = f" with the keys {', '.join(map(str, outputs))}" if isinstance(outputs, Mapping) else ""
        raise ExportError(
            f"{call} returns a {returned_type}{keys}, and no logits",
            hint="return the logits as one tensor, as the first entry of a tuple, or under the name logits",
        )
    tensor = f"a {returned_type} that starts with a tensor" if returned_type in ("tuple", "list") else "a tensor"
    if target_scale_in(spec):
        if outputs.shape not in ((len(example), 1), (len(example),)):
            raise ExportError(
                f"{call} returns {tensor} of shape {list(outputs.shape)}, but the labels are numbers, for which a "
                f"model returns one value: {[len(example), 1]}",
                hint="end the model with a layer of one output, such as torch.nn.Linear(64, 1)",
            )
        return
    classes = len(spec.classes)
    positions = [spec.tokens] if isinstance(spec, TextSpec) else []
    expected = [len(example), *positions, classes]
    if positions and list(outputs.shape) == [len(example), classes]:
        raise ExportError(
            f"{call} returns {list(outputs.shape)}, the logits of one position only; "
            f"a text model returns logits for every position, {expected}",
            hint="return the logits of all positions, without selecting the last one, as [:, -1] does",
        )
    if list(outputs.shape) != expected:
        raise ExportError(
            f"{call} returns {tensor} of shape {list(outputs.shape)}, but {classes} classes need {expected}",
            hint="return one value for each class of the model, or of --labels",
        )


def _run_forward(model: torch.nn.Module, example: torch.Tensor, call: str) -> tuple[object, str]:
    """Return the model's outputs, and the name of the type that the user's module returns.

    A `TrainableModel` wraps the user's module, and picks the logits from its tuple or mapping. So only a hook on the
    wrapped module sees the original type. Raises ExportError, whose message begins with `call`, if the model fails.
    """
    types: list[str] = []
    module = model.wrapped if isinstance(model, TrainableModel) else model
    hook = module.register_forward_hook(lambda module, inputs, outputs: types.append(type(outputs).__name__))
    try:
        with torch.no_grad():
            return model(example), types[-1]
    except Exception as error:
        raise forward_error(f"{call} fails", error) from error
    finally:
        hook.remove()
