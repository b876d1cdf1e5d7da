"""Simplify the torch graph of a model's forward pass, so that the training step derived from it is smaller and faster.

``simplify_graph`` folds constants, and replaces operators whose gradient cannot be exported. With ``prune_positions``,
it also skips tokens that the result does not need, such as all but the class token in a transformer's last layer.

This work is not left to the runtimes. Unnecessary operators cost little in native ones but much in WebAssembly, and
each runtime would remove different ones. The rules depend on operators and shapes, not on the model. An operator
without a rule stays as it is, which only costs speed.
"""

from __future__ import annotations

from operator import attrgetter
from typing import Any

import torch
from torch.fx import GraphModule, Node
from torch.fx.node import map_arg

from fedbus.artifacts.building.step.positions import prune_positions
from fedbus.artifacts.building.torch_internals import mutates
from fedbus.artifacts.manifest import FOLDED_PREFIX

aten = torch.ops.aten
_GLOBAL_POOLS = {aten.adaptive_avg_pool1d.default: [-1], aten.adaptive_avg_pool2d.default: [-2, -1]}
"""Pooling operators that are a plain mean if their output size is 1, with the axes of that mean."""
_CASTS = (aten.to.dtype, aten.to.dtype_layout, aten.to.other)
_RESIZES = (aten.upsample_bilinear2d.vec, aten.upsample_bicubic2d.vec, aten.upsample_nearest2d.vec)


def simplify_graph(graph: GraphModule) -> None:
    """Simplify a graph in place. Its results stay the same except for rounding."""
    _fold_constants(graph)
    for position, node in enumerate(list(graph.graph.nodes)):
        if node.target in _GLOBAL_POOLS and set(node.args[1]) == {1}:
            # For channels-last tensors, torch implements this pooling with an in-place operator. Avoid that by using
            # mean(input, axes, keepdim=True).
            node.args = (node.args[0], _GLOBAL_POOLS[node.target], True)
            node.target = aten.mean.dim
        elif node.target in _RESIZES:
            _resize_by_matmul(graph, node, f"{FOLDED_PREFIX}resizing_{position}")
        elif node.target is aten.max_pool2d.default:
            _pool_before_relu(node)
        elif node.target in _CASTS and node.meta["val"].dtype == node.args[0].meta["val"].dtype:
            # A cast to the same type does nothing. Without readers, it is removed as dead code below.
            node.replace_all_uses_with(node.args[0])
        elif node.target is aten._assert_tensor_metadata.default:
            # torch's exporter inserts these checks, which compute nothing.
            graph.graph.erase_node(node)
    graph.graph.eliminate_dead_code()
    prune_positions(graph.graph)
    graph.recompile()


def _pool_before_relu(pool: Any) -> None:
    """Exchange a ReLU with the max pooling after it, so that the ReLU and its gradient get fewer values."""
    relu = pool.args[0]
    # The two operators commute, because a ReLU keeps the order of its values.
    if relu.target is aten.relu.default and len(relu.users) == len(relu.args[0].users) == 1:
        pool.replace_all_uses_with(relu)
        pool.replace_input_with(relu, relu.args[0])
        pool.append(relu)
        relu.args = (pool,)
        relu.meta = dict(pool.meta)


def _resize_by_matmul(graph: GraphModule, node: Any, name: str) -> None:
    """Replace the resizing of images [n, channels, height, width] by a matrix product for each axis.

    Resizing is linear, so its matrix is the resized identity matrix. The matrices are stored under the prefix `name`.
    """
    before = node.args[0].meta["val"].shape[2:]
    after = node.meta["val"].shape[2:]
    result = node.args[0]
    with graph.graph.inserting_before(node):
        for axis, (old, new) in enumerate(zip(before, after, strict=True)):
            if old == new:
                continue
            # Take over the settings of the interpolation mode, but not the last argument, the scale factors.
            identity = torch.eye(old).reshape(1, old, old, 1)
            matrix = node.target(identity, [new, 1], *node.args[2:-1], None).reshape(old, new)
            # The height (axis 0) is resized from the left, and the width from the right.
            graph.register_buffer(f"{name}_{axis}", matrix if axis else matrix.T.contiguous())
            factor = graph.graph.get_attr(f"{name}_{axis}")
            factors = (result, factor) if axis else (factor, result)
            result = graph.graph.call_function(aten.matmul.default, factors)
            result.meta = dict(node.meta)
    node.replace_all_uses_with(result)


def _fold_constants(graph: GraphModule) -> None:
    """Replace nodes that depend on no input and no parameter by their values, such as masks and index tables."""
    folded: dict[Node, Any] = {}
    for node in graph.graph.nodes:
        has_constant_inputs = all(value in folded for value in node.all_input_nodes)
        if node.op == "get_attr":
            value = attrgetter(str(node.target))(graph)
            # An attribute can also be a subgraph.
            if isinstance(value, torch.Tensor) and not isinstance(value, torch.nn.Parameter):
                folded[node] = value.clone()
        elif node.op == "call_function" and has_constant_inputs and not _is_random(node):
            args, kwargs = map_arg((node.args, node.kwargs), folded.__getitem__)
            with torch.no_grad():
                folded[node] = node.target(*args, **kwargs)
        elif not has_constant_inputs and mutates(node) and node.args[0] in folded:
            # The model writes computed values into a constant tensor, so its value is not known here. Fold nothing.
            return
    # Only the constants that a remaining node reads are stored in the graph.
    calls = [node for node in folded if node.op == "call_function"]
    for number, node in enumerate(calls):
        remaining = [user for user in node.users if user not in folded]
        if remaining:
            value = folded[node]
            if isinstance(value, torch.Tensor):
                graph.register_buffer(f"{FOLDED_PREFIX}{number}", value.clone(memory_format=torch.contiguous_format))
                with graph.graph.inserting_before(node):
                    value = graph.graph.get_attr(f"{FOLDED_PREFIX}{number}")
                value.meta = dict(node.meta)
            for user in remaining:
                _replace_argument(user, node, value)
    for node in reversed(calls):
        graph.graph.erase_node(node)


def _replace_argument(user: Node, old: Node, new: Any) -> None:
    user.args, user.kwargs = map_arg((user.args, user.kwargs), lambda node: new if node is old else node)


def _is_random(node: Node) -> bool:
    return torch.Tag.nondeterministic_seeded in getattr(node.target, "tags", ())
