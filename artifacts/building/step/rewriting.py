"""Simplify torch graphs without changing their results, so that the exported step is smaller and faster.

``simplify_graph`` changes a model's forward pass: it folds constants, replaces operators whose gradient cannot be
exported, and skips positions that the result does not need. ``simplify_shapes`` removes most reshapes from a traced
training step.

Native runtimes hide most unnecessary operators, but WebAssembly does not, and each runtime would remove other ones. The
rules depend on operators and shapes, not on the model, so an unknown operator only costs speed.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from operator import attrgetter, getitem
from typing import Any, NamedTuple

import torch
from torch.fx import Graph, GraphModule, Node
from torch.fx.node import map_arg

from fedbus.artifacts.manifest import FOLDED_PREFIX

aten = torch.ops.aten
_GLOBAL_POOLS = {aten.adaptive_avg_pool1d.default: [-1], aten.adaptive_avg_pool2d.default: [-2, -1]}
"""Pooling operators that are a plain mean if their output size is 1, with the axes of that mean."""
_CASTS = (aten.to.dtype, aten.to.dtype_layout, aten.to.other)
_RESIZES = (aten.upsample_bilinear2d.vec, aten.upsample_bicubic2d.vec, aten.upsample_nearest2d.vec)
# Operators with the sizes of the result as an argument.
_RESHAPES = (aten.view.default, aten.reshape.default)
# Operators that return the values of their input. Dropout is off in these graphs.
_IDENTITIES = (aten.dropout.default, aten.contiguous.default, aten.clone.default)
_VIEWS = (aten.view.default, aten._unsafe_view.default, aten.reshape.default)
_COPIES = (aten.alias.default, aten.clone.default, aten.detach.default)
_NORM = aten.native_layer_norm.default
_REDUCTIONS = (aten.sum.dim_IntList, aten.mean.dim, aten.amax.default)
"""Reductions. They treat all rows alike if they reduce only the last axis."""
_SOFTMAX = aten._softmax.default
_Sources = Mapping[Node, int | None]
"""The inputs of an operator, and which axis of each input corresponds to a given axis of the result. None means that
the whole input is needed."""


def simplify_graph(graph: GraphModule) -> None:
    """Simplify a graph in place. Its results stay the same except for rounding."""
    _fold_constants(graph)
    for position, node in enumerate(list(graph.graph.nodes)):
        if node.target in _GLOBAL_POOLS and set(node.args[1]) == {1}:
            # For channels-last tensors, torch implements this pooling with an in-place operator.
            node.target, node.args = aten.mean.dim, (node.args[0], _GLOBAL_POOLS[node.target], True)
        elif node.target in _RESIZES:
            _resize_by_matmul(graph, node, f"{FOLDED_PREFIX}resizing_{position}")
        elif node.target is aten.max_pool2d.default:
            _pool_before_relu(node)
        elif node.target in _CASTS and node.meta["val"].dtype == node.args[0].meta["val"].dtype:
            node.replace_all_uses_with(node.args[0])
        elif node.target is aten._assert_tensor_metadata.default:
            graph.graph.erase_node(node)
    graph.graph.eliminate_dead_code()
    _prune_positions(graph.graph)
    graph.recompile()


def _pool_before_relu(pool: Any) -> None:
    """Exchange a ReLU with the max pooling after it, so that the ReLU and its gradient get fewer values."""
    relu = pool.args[0]
    if relu.target is aten.relu.default and len(relu.users) == len(relu.args[0].users) == 1:
        pool.replace_all_uses_with(relu)
        pool.replace_input_with(relu, relu.args[0])
        pool.append(relu)
        relu.args, relu.meta = (pool,), dict(pool.meta)


def _resize_by_matmul(graph: GraphModule, node: Any, name: str) -> None:
    """Resize one axis after the other with a matrix product. The matrix is the resized identity matrix."""
    before, after = node.args[0].meta["val"].shape[2:], node.meta["val"].shape[2:]
    result = node.args[0]
    with graph.graph.inserting_before(node):
        for axis, (old, new) in enumerate(zip(before, after, strict=True)):
            if old == new:
                continue
            # Take over the settings of the interpolation mode, but not the last argument, the scale factors.
            single = torch.eye(old).reshape(1, old, old, 1)
            matrix = node.target(single, [new, 1], *node.args[2:-1], None).reshape(old, new)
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
        fixed = all(value in folded for value in node.all_input_nodes)
        if node.op == "get_attr":
            value = attrgetter(str(node.target))(graph)
            # An attribute can also be a subgraph.
            if isinstance(value, torch.Tensor) and not isinstance(value, torch.nn.Parameter):
                folded[node] = value.clone()
        elif node.op == "call_function" and fixed and not _is_random(node):
            args, kwargs = map_arg((node.args, node.kwargs), folded.__getitem__)
            with torch.no_grad():
                folded[node] = node.target(*args, **kwargs)
        elif not fixed and mutates(node) and node.args[0] in folded:
            # The model writes computed values into a constant tensor, so its value is not known here. Fold nothing.
            return
    calls = [node for node in folded if node.op == "call_function"]
    for number, node in enumerate(calls):
        if remaining := [user for user in node.users if user not in folded]:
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


def mutates(node: Node) -> bool:
    """Return whether an operator changes one of its arguments in place."""
    schema = getattr(node.target, "_schema", None)
    return schema is not None and schema.is_mutable


class _Position(NamedTuple):
    """A position along an axis. Axes are negative, counted from the end."""

    axis: int
    position: int


def _prune_positions(graph: Graph) -> None:
    """Change a model's graph in place, so that it skips unneeded positions. It computes the same results afterwards.

    An operator that treats tokens separately computes the same result for a token with or without the others. So the
    selection of a token, such as the one that a classifier reads, can move from the end of the graph towards its
    beginning. It stops at operators that combine tokens, such as the products with an attention layer's keys.

    Each node's `meta` must contain a fake tensor of its result, as it does in exported graphs.
    """
    selected: dict[Node, tuple[_Position, _Sources]] = {}
    for node in reversed(graph.nodes):
        needed = {_needed_position(node, user, selected) for user in node.users}
        if len(needed) == 1 and (selection := needed.pop()) and (sources := _sources(node, selection.axis)) is not None:
            selected[node] = selection, sources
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
    for user in list(node.users):
        if user.target is aten.select.int:
            user.args = (node, user.args[1], 0)


def _sources(node: Any, axis: int) -> _Sources | None:
    """Return the input axes that correspond to an axis of the result.

    Return None if one position of the result depends on several positions of an input, or the operator is unknown.
    """
    inputs, ndim = node.all_input_nodes, len(_extents(node))
    if node.op != "call_function" or not inputs:
        return None
    of_first = {**dict.fromkeys(inputs), inputs[0]: axis}
    if node.target in (aten.linear.default, aten.layer_norm.default):
        return of_first if axis != -1 else None
    if node.target is aten.softmax.int:
        return of_first if node.args[1] % ndim != axis % ndim else None
    if node.target is aten.matmul.default:
        are_matrices = len(inputs) == 2 and min(len(_extents(value)) for value in inputs) > 1
        return {-2: of_first, -1: {inputs[0]: None, inputs[1]: -1}}.get(axis) if are_matrices else None
    if node.target is aten.transpose.int:
        first, second = (argument % ndim - ndim for argument in node.args[1:])
        return {inputs[0]: {first: second, second: first}.get(axis, axis)}
    if node.target is aten.permute.default:
        return {inputs[0]: node.args[1][axis] % ndim - ndim}
    if node.target in (*_RESHAPES, aten.flatten.using_ints):
        # A reshape keeps the axis if all sizes up to it stay the same.
        before, end = _extents(inputs[0]), ndim + axis + 1
        same = list(map(str, before[:end])) == list(map(str, _extents(node)[:end]))
        return of_first | {inputs[0]: end - 1 - len(before)} if same else None
    if node.target in _IDENTITIES or torch.Tag.pointwise in getattr(node.target, "tags", ()):
        # An input of size 1 is broadcast along this axis.
        return {
            value: axis if len(_extents(value)) >= -axis and _has_several(_extents(value)[axis]) else None
            for value in inputs
        }
    return None


def _has_several(extent: Any) -> bool:
    return isinstance(extent, int) and extent > 1


def _extents(node: Node) -> Any:
    value = node.meta.get("val")
    return value.shape if isinstance(value, torch.Tensor) else ()


def simplify_shapes(graph: GraphModule) -> None:
    """Simplify a graph of core operators in place. It computes the same results afterwards.

    torch reshapes activations to a matrix of rows before it multiplies them by a weight matrix, and back afterwards.
    Operators that treat all rows alike can work on the matrix of rows too. Batched products can keep their axes.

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
    for node in graph.find_nodes(op="call_function", target=aten.reshape.default):
        while _is_view(node.args[0]):
            node.args = (node.args[0].args[0], node.args[1])
        if _shape(node) == _shape(node.args[0]):
            node.replace_all_uses_with(node.args[0])


def _keep_axes_of_products(graph: Graph) -> None:
    """Multiply [n, m, i, k] by [n, m, k, j] directly, instead of reshaping both to [n * m, ...] first."""
    for node in graph.find_nodes(op="call_function", target=aten.bmm.default):
        with graph.inserting_before(node):
            left, right = (_with_axes(graph, factor) for factor in node.args)
            if left and right:
                product = graph.call_function(aten.matmul.default, (left, right))
                product.meta["val"] = left.meta["val"] @ right.meta["val"]
                node.replace_all_uses_with(_add_view(graph, product, node.meta["val"].shape[1:]))


def _with_axes(graph: Graph, factor: Any) -> Node | None:
    """Return a factor [n * m, ...] with its original axes [n, m, ...], or None if it was not reshaped from these."""
    source = factor.args[0] if factor.args else None
    if _is_view(factor) and len(_shape(source)) == 4 and _shape(source)[2:] == _shape(factor)[1:]:
        return source
    transposed = factor.target is aten.permute.default and list(factor.args[1]) == [0, 2, 1]
    if transposed and (inner := _with_axes(graph, source)):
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
            group = [node]
            for other in {
                id(groups[value]): groups[value] for value in node.all_input_nodes if value in groups
            }.values():
                group = other + group
            groups.update(dict.fromkeys(group, group))
    order = {node: position for position, node in enumerate(graph.nodes)}
    for group in {id(group): group for group in groups.values()}.values():
        yield sorted(group, key=order.__getitem__)


def _treats_rows_alike(node: Any) -> bool:
    source = node.args[0] if node.args else None
    if node.target is getitem:
        return isinstance(source, Node) and source.target is _NORM and _treats_rows_alike(source)
    shape = _shape(source if node.target is _NORM else node)
    if len(shape) < 3 or shape[0].isdigit():
        return False
    if node.target is _NORM:
        return len(node.args[1]) == 1
    if node.target is _SOFTMAX:
        return node.args[1] in (-1, len(shape) - 1)
    if node.target in _REDUCTIONS:
        return list(node.args[1]) in ([-1], [len(shape) - 1]) and node.args[2:3] == (True,)
    pointwise = isinstance(node.target, torch._ops.OpOverload) and torch.Tag.pointwise in node.target.tags
    input_shapes = [_shape(value) for value in node.all_input_nodes]
    return pointwise and all(len(other) < 2 or other[:-1] == shape[:-1] for other in input_shapes)


def _saves_reshapes(region: Sequence[Node]) -> bool:
    """Return whether the graph needs fewer reshapes if these operators work on matrices of rows."""
    members = set(region)
    inputs = {
        value for node in region for value in node.all_input_nodes if value not in members and len(_shape(value)) > 2
    }
    users = {user for node in region for user in node.users if user not in members}
    before = sum(_is_view(value) and len(_shape(value.args[0])) == 2 for value in inputs)
    before += sum(_is_view(user) and len(_shape(user)) == 2 for user in users)
    after = sum(not _is_view(value) for value in inputs)
    after += sum(any(user in users and not _is_view(user) for user in node.users) for node in region)
    return before > after


def _compute_on_rows(graph: Graph, region: Sequence[Any]) -> None:
    """Let connected operators work on matrices of rows. Reshape only values that enter or leave the region."""
    members, rows = set(region), dict[Node, Node]()

    def as_rows(value: Node) -> Node:
        if value not in rows:
            rows[value] = _add_view(graph, value, _extents(value)[-1:]) if len(_shape(value)) > 2 else value
        return rows[value]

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
    for node in reversed(region):
        if isinstance(node.meta["val"], torch.Tensor) and set(node.users) - members:
            with graph.inserting_before(node):
                original_shape = _add_view(graph, rows[node], _extents(node)[1:])
            node.replace_all_uses_with(original_shape, lambda user: user not in members)


def _add_view(graph: Graph, value: Node, extents: Sequence[int]) -> Node:
    view = graph.call_function(aten.reshape.default, (value, [-1, *extents]))
    view.meta["val"] = value.meta["val"].reshape(-1, *extents)
    return view


def _is_view(value: Any) -> bool:
    return isinstance(value, Node) and value.target is aten.reshape.default


def _shape(value: Any) -> tuple[str, ...]:
    """Return a tensor's shape as text, because the batch size is a symbol. Return () for anything but a tensor."""
    tensor = value.meta.get("val") if isinstance(value, Node) else None
    return tuple(str(extent) for extent in tensor.shape) if isinstance(tensor, torch.Tensor) else ()
