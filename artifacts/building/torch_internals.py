"""Reach the private parts of torch that a build needs. Look here first when a new version of torch breaks builds."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import torch
from torch._C import _current_autograd_node as current_autograd_node
from torch._decomp import core_aten_decompositions, get_decompositions
from torch._dispatch.python import enable_python_dispatcher
from torch._ops import OpOverload
from torch._subclasses import FakeTensor, FakeTensorMode
from torch.nn.modules.batchnorm import _BatchNorm as AnyBatchNorm
from torch.nn.modules.dropout import _DropoutNd as AnyDropout
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._python_dispatch import _disable_current_modes as disable_current_modes
from torch.utils._pytree import tree_leaves, tree_map_only

__all__ = [
    "CAUSAL_MASK_CHECK",
    "AnyBatchNorm",
    "AnyDropout",
    "FakeTensor",
    "FakeTensorMode",
    "OpOverload",
    "TorchDispatchMode",
    "constant_source",
    "core_aten_decompositions",
    "current_autograd_node",
    "disable_current_modes",
    "enable_python_dispatcher",
    "get_decompositions",
    "mutates",
    "onnx_node",
    "sequence_number",
    "tree_leaves",
    "tree_map_only",
    "uncompiled",
]

CAUSAL_MASK_CHECK = "_detect_is_causal_mask"
"""The function in which torch's transformers read the values of a mask, as tracebacks name it."""


def sequence_number(operation: Any) -> int:
    """Return the number of a node of autograd. Later operations of the forward pass have larger ones."""
    return int(operation._sequence_nr())


def mutates(node: torch.fx.Node) -> bool:
    """Return whether an operator changes one of its arguments in place."""
    schema = getattr(node.target, "_schema", None)
    return schema is not None and schema.is_mutable


def uncompiled(module: torch.nn.Module) -> object:
    """Return the module that `torch.compile` has wrapped, or None for any other module."""
    return getattr(module, "_orig_mod", None)


def constant_source(name: str) -> Any:
    """Return the origin that a fake tensor needs for its symbolic sizes."""
    # Tracer and exporter take seconds to import, and code that only loads a model needs neither.
    from torch._dynamo.source import ConstantSource

    return ConstantSource(name)


def onnx_node(operator: str, *inputs: Any, outputs: int, **attributes: Any) -> Sequence[Any]:
    """Add a node with this many outputs to the graph that torch is exporting, and return them."""
    from torch.onnx._internal.exporter._torchlib.ops.hop import call_op

    return call_op(operator, *inputs, _num_outputs=outputs, **attributes)
