"""Remove most reshapes from a traced training step, without changing its results.

torch reshapes activations [n, tokens, width] to a matrix of rows [n * tokens, width] before it multiplies them by a
weight matrix, and back afterwards. Native runtimes hide most of that work, but WebAssembly does not. Operators that
treat all rows alike can work on the matrix of rows too. A "region" is a connected group of such operators.

A "view" is a reshape, with the arguments (input, shape).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from operator import getitem
from typing import Any

import torch
from torch.fx import Graph, GraphModule, Node
from torch.fx.node import map_arg

from fedbus.artifacts.building.torch_internals import OpOverload

aten = torch.ops.aten
_VIEWS = (aten.view.default, aten._unsafe_view.default, aten.reshape.default)
_COPIES = (aten.alias.default, aten.clone.default, aten.detach.default)
_NORM = aten.native_layer_norm.default
_REDUCTIONS = (aten.sum.dim_IntList, aten.mean.dim, aten.amax.default)
"""Reductions. They treat all rows alike if they reduce only the last axis."""
_SOFTMAX = aten._softmax.default


def simplify_shapes(graph: GraphModule) -> None:
    """Simplify a graph of core operators in place. It computes the same results afterwards.

    All sizes in the graph must be fixed numbers, except the batch size on the first axis.
    """
    whole = graph.graph
    for node in list(whole.nodes):
        if node.target in _COPIES:
            node.replace_all_uses_with(node.args[0])
        elif node.target in _VIEWS:
            # Without the copies, a tensor may be non-contiguous. A view of it can fail, a reshape cannot.
            node.target = aten.reshape.default
    _keep_axes_of_products(whole)
    for region in _regions(whole):
        if _saves_reshapes(region):
            _compute_on_rows(whole, region)
    _join_views(whole)
    graph.graph.eliminate_dead_code()
    graph.recompile()


def _join_views(graph: Graph) -> None:
    """Replace each chain of reshapes by its last one, and skip that if it changes nothing."""
    for node in graph.find_nodes(op="call_function", target=aten.reshape.default):
        while _is_view(node.args[0]):
            node.args = (node.args[0].args[0], node.args[1])
        if _shape(node) == _shape(node.args[0]):
            node.replace_all_uses_with(node.args[0])


def _keep_axes_of_products(graph: Graph) -> None:
    """Multiply [n, m, i, k] by [n, m, k, j] directly, instead of reshaping both to [n * m, ...] first.

    Such products occur in attention, where n is the batch size and m the number of heads.
    """
    for node in graph.find_nodes(op="call_function", target=aten.bmm.default):
        with graph.inserting_before(node):
            left, right = (_with_axes(graph, factor) for factor in node.args)
            if left and right:
                product = graph.call_function(aten.matmul.default, (left, right))
                product.meta["val"] = left.meta["val"] @ right.meta["val"]
                node.replace_all_uses_with(_add_view(graph, product, node.meta["val"].shape[1:]))


def _with_axes(graph: Graph, factor: Any) -> Node | None:
    """Return a factor [n * m, ...] with its original axes [n, m, ...], or None if it was not reshaped from these.

    If the factor was transposed after the reshape, add the same transposition of the original to the graph.
    """
    source = factor.args[0] if factor.args else None
    if _is_view(factor) and len(_shape(source)) == 4 and _shape(source)[2:] == _shape(factor)[1:]:
        return source
    is_transposed = factor.target is aten.permute.default and list(factor.args[1]) == [0, 2, 1]
    inner = _with_axes(graph, source) if is_transposed else None
    if inner:
        result = graph.call_function(aten.permute.default, (inner, [0, 1, 3, 2]))
        result.meta["val"] = inner.meta["val"].transpose(2, 3)
        return result
    return None


def _regions(graph: Graph) -> Iterator[list[Node]]:
    """Yield connected groups of operators that treat all rows alike, each in the order of the graph.

    Operators on tensors with fewer than three axes are left out, because they need no reshapes.
    """
    groups: dict[Node, list[Node]] = {}
    for node in graph.nodes:
        if _treats_rows_alike(node):
            # The node joins the groups of all its inputs into one.
            group = [node]
            for other in _distinct(groups[value] for value in node.all_input_nodes if value in groups):
                group = other + group
            groups.update(dict.fromkeys(group, group))
    order = {node: position for position, node in enumerate(graph.nodes)}
    for group in _distinct(groups.values()):
        yield sorted(group, key=order.__getitem__)


def _distinct(groups: Iterable[list[Node]]) -> Iterable[list[Node]]:
    return {id(group): group for group in groups}.values()


def _treats_rows_alike(node: Any) -> bool:
    """Return whether an operator on a batch with three or more axes computes each row from that row alone."""
    source = node.args[0] if node.args else None
    if node.target is getitem:
        # Layer norm returns a tuple. The nodes that unpack it belong to the same region.
        return isinstance(source, Node) and source.target is _NORM and _treats_rows_alike(source)
    shape = _shape(source if node.target is _NORM else node)
    # The batch size is a symbol. A tensor whose first extent is a plain number, such as a weight, is not a batch.
    if len(shape) < 3 or shape[0].isdigit():
        return False
    # Layer norm, softmax and reductions qualify only if they work along the last axis alone.
    if node.target is _NORM:
        normalised_shape = node.args[1]
        return len(normalised_shape) == 1
    if node.target is _SOFTMAX:
        axis = node.args[1]
        return axis in (-1, len(shape) - 1)
    if node.target in _REDUCTIONS:
        # The arguments are (input, axes, keepdim).
        keeps_axis = node.args[2:3] == (True,)
        return list(node.args[1]) in ([-1], [len(shape) - 1]) and keeps_axis
    is_pointwise = isinstance(node.target, OpOverload) and torch.Tag.pointwise in node.target.tags
    if not is_pointwise:
        return False
    # Scalars and vectors apply to every row. Other inputs must have the same rows as the result.
    input_shapes = [_shape(value) for value in node.all_input_nodes]
    return all(len(other) < 2 or other[:-1] == shape[:-1] for other in input_shapes)


def _saves_reshapes(region: Sequence[Node]) -> bool:
    """Return whether the graph needs fewer reshapes if these operators work on matrices of rows."""
    members = set(region)
    entering = {value for node in region for value in node.all_input_nodes} - members
    inputs = {value for value in entering if len(_shape(value)) > 2}
    users = {user for node in region for user in node.users} - members
    # Reshapes from and to matrices at the border of the region disappear.
    removed = sum(_is_view(value) and len(_shape(value.args[0])) == 2 for value in inputs)
    removed += sum(_is_view(user) and len(_shape(user)) == 2 for user in users)
    # Values that cross the border without a reshape need one.
    plain_users = {user for user in users if not _is_view(user)}
    added = sum(not _is_view(value) for value in inputs)
    added += sum(not plain_users.isdisjoint(node.users) for node in region)
    return removed > added


def _compute_on_rows(graph: Graph, region: Sequence[Any]) -> None:
    """Let connected operators work on matrices of rows. Reshape only values that enter or leave the region."""
    members = set(region)
    rows: dict[Node, Node] = {}

    def as_rows(value: Node) -> Node:
        if value not in rows:
            rows[value] = _add_view(graph, value, value.meta["val"].shape[-1:]) if len(_shape(value)) > 2 else value
        return rows[value]

    # Add a copy of each node that works on rows. Its result has fewer axes, so the last one is now addressed as -1.
    for node in region:
        with graph.inserting_before(node):
            args = map_arg(node.args, as_rows)
            if node.target in _REDUCTIONS:
                args = (args[0], [-1], *args[2:])
            elif node.target is _SOFTMAX:
                args = (args[0], -1, *args[2:])
            rows[node] = graph.call_function(node.target, args, map_arg(node.kwargs, as_rows))
            value = node.meta["val"]
            if isinstance(value, torch.Tensor):
                rows[node].meta["val"] = value.reshape(-1, value.shape[-1])
    # Let users outside the region read the copies, in the original shape. The old nodes become dead code.
    for node in reversed(region):
        if isinstance(node.meta["val"], torch.Tensor) and set(node.users) - members:
            with graph.inserting_before(node):
                original_shape = _add_view(graph, rows[node], node.meta["val"].shape[1:])
            node.replace_all_uses_with(original_shape, lambda user: user not in members)


def _add_view(graph: Graph, value: Node, extents: Sequence[int]) -> Node:
    """Add a node that reshapes a value to [-1, *extents], and return it."""
    view = graph.call_function(aten.reshape.default, (value, [-1, *extents]))
    view.meta["val"] = value.meta["val"].reshape(-1, *extents)
    return view


def _is_view(value: Any) -> bool:
    return isinstance(value, Node) and value.target is aten.reshape.default


def _shape(value: Any) -> tuple[str, ...]:
    """Return a tensor's shape as text, because the batch size is a symbol. Return () for anything but a tensor."""
    tensor = value.meta.get("val") if isinstance(value, Node) else None
    return tuple(str(extent) for extent in tensor.shape) if isinstance(tensor, torch.Tensor) else ()
