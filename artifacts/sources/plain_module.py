"""Bring a user's torch module into the form that can be exported: unwrapped, initialised, in float32 on the CPU."""

from __future__ import annotations

import torch
from torch import nn

from fedbus.artifacts.building.diagnosis import forward_error
from fedbus.artifacts.building.torch_internals import uncompiled
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.sources.declared_model import Images, Text, Vectors

_PARALLEL_WRAPPERS = (nn.DataParallel, nn.parallel.DistributedDataParallel)
_LazyModule = nn.modules.lazy.LazyModuleMixin


def make_plain(module: nn.Module, described: Images | Vectors | Text) -> nn.Module:
    """Return a module without `torch.compile` and `DataParallel`, on the CPU, in float32 and with all its parameters.

    A forward pass with the `described` input creates the parameters of lazy layers. This changes the module itself.

    Raises ExportError for TorchScript, if a parameter has no values, or if the forward pass for lazy layers fails.
    """
    module = _unwrap(module)
    if any(isinstance(part, torch.jit.ScriptModule) for part in module.modules()):
        raise ExportError(
            "the gradient of a TorchScript module cannot be exported",
            hint="pass the module itself, as it is before torch.jit.script or torch.jit.trace",
        )
    tensors = [*module.named_parameters(), *module.named_buffers()]
    without_values = [name for name, value in tensors if value.is_meta]
    if without_values:
        raise ExportError(
            f"{without_values[0]} is on the device meta, so it has no values",
            hint="create the module without torch.device('meta'), or load its weights with assign=True",
        )
    if any(value.device.type != "cpu" for _, value in tensors):
        module = module.cpu()
    if any(value.is_floating_point() and value.dtype != torch.float32 for value in module.parameters()):
        module = module.float()
    if any(isinstance(layer, _LazyModule) for layer in module.modules()):
        _initialise(module, described)
    return module


def _unwrap(module: nn.Module) -> nn.Module:
    """Return a module without the wrappers around it and around its parts. They change the names of parameters."""
    while (inner := _wrapped_module(module)) is not None:
        module = inner
    for parent in list(module.modules()):
        for name, child in parent.named_children():
            if _wrapped_module(child) is not None:
                setattr(parent, name, _unwrap(child))
    return module


def _wrapped_module(module: nn.Module) -> nn.Module | None:
    """Return the module in a wrapper, or None for any other module."""
    inner = module.module if isinstance(module, _PARALLEL_WRAPPERS) else uncompiled(module)
    return inner if isinstance(inner, nn.Module) else None


def _initialise(module: nn.Module, described: Images | Vectors | Text) -> None:
    """Create the parameters of lazy layers with a forward pass."""
    # Only the input's shape is needed, so the other fields of the spec are placeholders.
    shape = described.spec(architecture="", classes=(), parameters_total=1, licence="").input_shape
    example = torch.zeros(2, *shape, dtype=torch.int64 if isinstance(described, Text) else torch.float32)
    was_training = module.training
    try:
        with torch.no_grad():
            module.eval()(example)
    except Exception as error:
        cause = f"lazy layers take their sizes from a batch of shape {list(example.shape)}"
        raise forward_error(f"{cause}, and {type(module).__name__} fails with it", error) from error
    module.train(was_training)
