"""Let a model's torch graph skip the tokens that its result does not need.

A transformer's classifier reads one token, as in `hidden[:, 0]`, but the last layer computes all of them. An operator
that treats tokens separately computes the same result for a token with or without the others. So the selection of a
token, such as the one that a classifier reads, can move from the end of the graph towards its beginning. It stops at
operators that combine tokens, such as the products with an attention layer's keys.

Axes are negative throughout, because broadcasting aligns tensors at their last axis.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

import torch
from torch.fx import Graph, Node

aten = torch.ops.aten
# Operators with the sizes of the result as an argument.
_RESHAPES = (aten.view.default, aten.reshape.default)
# Operators that return the values of their input. Dropout is off in these graphs.
_IDENTITIES = (aten.dropout.default, aten.contiguous.default, aten.clone.default)
_Sources = Mapping[Node, int | None]
"""The inputs of an operator, and which axis of each input corresponds to a given axis of the result. None means that
the whole input is needed."""


class _Position(NamedTuple):
    """A position along an axis. Axes are negative, counted from the end."""

    axis: int
    position: int


def prune_positions(graph: Graph) -> None:
    """Change a model's graph in place, so that it skips unneeded positions. It computes the same results afterwards.

    Each node's `meta` must contain a fake tensor of its result, as it does in exported graphs.
    """
    # From the end, find the nodes of which all users need the same single position.
    selected: dict[Node, tuple[_Position, _Sources]] = {}
    for node in reversed(graph.nodes):
        needed = {_needed_position(node, user, selected) for user in node.users}
        selection = needed.pop() if len(needed) == 1 else None
        if selection is None:
            continue
        sources = _sources(node, selection.axis)
        if sources is not None:
            selected[node] = selection, sources
    # From the beginning, shrink these nodes. An input that has already shrunk to one position then needs no slice.
    for node in graph.nodes:
        if node in selected:
            with graph.inserting_before(node):
                _compute_one(graph, node, *selected[node])


def _needed_position(node: Node, user: Any, selected: Mapping[Node, tuple[_Position, _Sources]]) -> _Position | None:
    """Return the position of a node's result that the dependent node `user` needs, or None if it needs several."""
    if user.target is aten.select.int:
        _, axis, position = user.args
        extents = _extents(node)
        axis = axis % len(extents) - len(extents)
        return _Position(axis, position % extents[axis]) if _has_several(extents[axis]) else None
    if user in selected:
        # The user computes only one position itself. It needs the same one of this input, unless it needs all of it.
        (_, position), sources = selected[user]
        if source_axis := sources[node]:
            return _Position(source_axis, position)
    return None


def _compute_one(graph: Graph, node: Any, selection: _Position, sources: _Sources) -> None:
    """Let a node compute only the selected position, from slices of its inputs."""
    position = selection.position
    for source, axis in sources.items():
        if axis and _has_several(_extents(source)[axis]):
            part = graph.call_function(aten.slice.Tensor, (source, axis, position, position + 1))
            part.meta["val"] = source.meta["val"].narrow(axis, position, 1)
            node.replace_input_with(source, part)
    if node.target in _RESHAPES:
        sizes = list(node.args[1])
        sizes[selection.axis] = 1
        node.args = (node.args[0], sizes)
    node.meta["val"] = node.meta["val"].narrow(selection.axis, position, 1)
    # The only remaining position now has the index 0.
    for user in list(node.users):
        if user.target is aten.select.int:
            user.args = (node, user.args[1], 0)


def _sources(node: Any, axis: int) -> _Sources | None:
    """Return the input axes that correspond to an axis of the result.

    Return None if one position of the result depends on several positions of an input, or the operator is unknown.
    """
    inputs = node.all_input_nodes
    ndim = len(_extents(node))
    if node.op != "call_function" or not inputs:
        return None
    # The usual case: the same axis of the first input, and all of the other inputs, such as weights.
    of_first = {**dict.fromkeys(inputs), inputs[0]: axis}
    # Linear layers and layer norms mix values along the last axis, and a softmax along the axis in its argument.
    if node.target in (aten.linear.default, aten.layer_norm.default):
        return of_first if axis != -1 else None
    if node.target is aten.softmax.int:
        return of_first if node.args[1] % ndim != axis % ndim else None
    if node.target is aten.matmul.default:
        are_matrices = len(inputs) == 2 and min(len(_extents(value)) for value in inputs) > 1
        # A row of a product needs one row of the left factor, and a column needs one column of the right factor.
        if are_matrices and axis == -2:
            return of_first
        if are_matrices and axis == -1:
            return {inputs[0]: None, inputs[1]: -1}
        return None
    if node.target is aten.transpose.int:
        first, second = (argument % ndim - ndim for argument in node.args[1:])
        swapped = {first: second, second: first}
        return {inputs[0]: swapped.get(axis, axis)}
    if node.target is aten.permute.default:
        return {inputs[0]: node.args[1][axis] % ndim - ndim}
    if node.target in (*_RESHAPES, aten.flatten.using_ints):
        # A reshape keeps the axis if all sizes up to it stay the same.
        before = _extents(inputs[0])
        end = ndim + axis + 1
        keeps_axis = list(map(str, before[:end])) == list(map(str, _extents(node)[:end]))
        input_axis = end - 1 - len(before)
        return of_first | {inputs[0]: input_axis} if keeps_axis else None
    if node.target in _IDENTITIES or torch.Tag.pointwise in getattr(node.target, "tags", ()):
        return {value: None if _is_broadcast(value, axis) else axis for value in inputs}
    return None


def _is_broadcast(node: Node, axis: int) -> bool:
    extents = _extents(node)
    return len(extents) < -axis or not _has_several(extents[axis])


def _has_several(extent: Any) -> bool:
    """Return whether an axis has a fixed size above 1. The symbolic batch size does not count."""
    return isinstance(extent, int) and extent > 1


def _extents(node: Node) -> Any:
    value = node.meta.get("val")
    return value.shape if isinstance(value, torch.Tensor) else ()
