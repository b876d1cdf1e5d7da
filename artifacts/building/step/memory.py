"""Estimate from a model's graph how much memory it needs, so that clients can choose the size of their batches."""

from __future__ import annotations

import torch
from torch.fx import GraphModule

from fedbus.artifacts.building.step.loops import LOOP
from fedbus.artifacts.building.step.model_parts import SplitModel
from fedbus.artifacts.manifest import MemoryEstimate

_FLOAT_BYTES = 4
_FREE_OPERATORS = (
    "view", "reshape", "expand", "unsqueeze", "flatten", "contiguous", "dropout", "permute", "transpose", "add",
)  # fmt: skip
"""Operators that the memory estimate ignores: their results are views, or no gradient needs them."""
_VECTORS_OF_TRAINING = 3
"""Further values for each trained parameter: its gradient, and the two moments of AdamW."""


def estimate_memory(parts: SplitModel) -> MemoryEstimate:
    """Estimate the memory that an engine needs to predict and to train, in bytes.

    A forward pass needs the inputs and the result of its largest operator. A training step also keeps the results of
    the operators after the frozen backbone (`parts.trained`) for the backward pass. Operators in `_FREE_OPERATORS` do
    not count.
    """
    peak = max(result + sum(inputs) for result, inputs in _sizes(parts.whole))
    parameters = sum(parameter.numel() for parameter in parts.model.parameters())
    kept = sum(result for result, _ in _sizes(parts.trained))
    if parts.statistics:
        # The model trains the statistics of its batch norms. In that mode, each of them also keeps its centred input.
        norms = parts.trained.graph.find_nodes(op="call_function", target=torch.ops.aten.batch_norm.default)
        kept += sum(_values_per_example(node.meta.get("val")) for node in norms)
    trained_parameters = parts.layout.count
    return MemoryEstimate(
        parameters=_FLOAT_BYTES * (parameters + _VECTORS_OF_TRAINING * trained_parameters),
        forward_per_image=_FLOAT_BYTES * peak,
        step_per_image=_FLOAT_BYTES * (peak + kept),
    )


def _sizes(graph: GraphModule) -> list[tuple[int, list[int]]]:
    """Return the number of values per example in the result and in the inputs of each operator."""
    sizes = {node: _values_per_example(node.meta.get("val")) for node in graph.graph.nodes}
    for node in graph.graph.find_nodes(op="call_function", target=LOOP):
        # A loop is a recurrent layer. onnxruntime holds its results twice while it puts the batch on their first axis.
        sizes[node] = 2 * sum(map(_values_per_example, node.meta["val"]))
    ignored = tuple(f"aten.{name}." for name in _FREE_OPERATORS)
    operators = []
    for node, size in sizes.items():
        if size and not str(node.target).startswith(ignored):
            operators.append((size, [sizes[value] for value in node.all_input_nodes]))
    return operators


def _values_per_example(result: object) -> int:
    """Return the number of values per example, or 0 for anything but a tensor with a batch axis."""
    if not isinstance(result, torch.Tensor) or not result.ndim or isinstance(result.shape[0], int):
        return 0
    return result.shape[1:].numel()
