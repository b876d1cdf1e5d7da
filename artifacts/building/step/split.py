"""Split a model into a frozen backbone and a trained part, so that the backbone runs only once for each example.

This works on the exported `torch.fx` graph, so it needs no knowledge of the architecture. `source` is the node of the
model's input.
"""

from __future__ import annotations

from collections.abc import Set
from typing import Any

import torch
from torch.fx import Graph, GraphModule, Node
from torch.fx.node import map_arg

aten = torch.ops.aten


def split_frozen_prefix(whole: GraphModule, trainable: Set[str]) -> tuple[GraphModule, GraphModule] | None:
    """Split an exported model with one input where its `trainable` parameters begin. Return None if it has no backbone.

    The two results, the frozen backbone and the trained part, share the model's parameters.

    A backbone must have weights, because otherwise there is nothing to gain. It must pass exactly one tensor to the
    trained part, and the tensor's first axis must be the batch. See `_pack_token_ids` for texts.
    """
    (source,) = whole.graph.find_nodes(op="placeholder")
    frozen, trained = _sides(whole.graph, source, trainable)
    passed_on = _pack_token_ids(whole, source, frozen, trained)
    if len(passed_on) != 1 or source in passed_on:
        return None
    (features,) = passed_on
    if not _has_batch_axis(features, source):
        return None
    prefix = _prefix(whole, features)
    if next(prefix.parameters(), None) is None:
        return None
    return prefix, _suffix(whole, features, frozen)


def _sides(graph: Graph, source: Node, trainable: Set[str]) -> tuple[set[Node], set[Node]]:
    """Return the nodes that depend on the input but on no trained parameter, and those that depend on a trained one.

    Other nodes, such as a mask that depends only on the batch size, are in neither set.
    """
    frozen = {source}
    trained: set[Node] = set()
    for node in graph.nodes:
        inputs = node.all_input_nodes
        is_trained_parameter = node.op == "get_attr" and node.target in trainable
        if is_trained_parameter or not trained.isdisjoint(inputs):
            trained.add(node)
        elif not _is_size(node) and any(value in frozen for value in inputs):
            frozen.add(node)
    for node in graph.find_nodes(op="call_function", target=aten.slice.Tensor):
        # If only trained nodes read a slice, and trained nodes also read the tensor that it is cut from, move the slice
        # to the trained part. The backbone then passes on one tensor instead of two.
        if (
            node in frozen
            and all(user in trained for user in node.users)
            and not trained.isdisjoint(node.args[0].users)
        ):
            frozen.remove(node)
            trained.add(node)
    return frozen, trained


def _prefix(whole: GraphModule, features: Node) -> GraphModule:
    """Copy the nodes that compute the features into a graph of their own."""
    graph = Graph()
    copies: dict[Node, Node] = {}
    for node in whole.graph.nodes:
        copies[node] = graph.node_copy(node, copies.__getitem__)
        if node is features:
            graph.output(copies[node])
            break
    graph.eliminate_dead_code()
    return GraphModule(whole, graph)


def _suffix(whole: GraphModule, features: Node, frozen: Set[Node]) -> GraphModule:
    """Copy all nodes that are not frozen into a graph whose input is the features."""
    graph = Graph()
    placeholder = graph.placeholder("features")
    placeholder.meta = dict(features.meta)
    copies = {features: placeholder}

    def copy(node: Node) -> Node:
        """Copy a node and its inputs into the new graph. Read sizes of frozen tensors from the features instead."""
        if node not in copies:
            if _is_size(node) and node.all_input_nodes[0] in frozen:
                copies[node] = _size_of(graph, placeholder, features, node)
            else:
                copies[node] = graph.node_copy(node, copy)
        return copies[node]

    (output,) = whole.graph.find_nodes(op="output")
    # Copy in the original order, which is topological. Nodes without users are left out.
    for node in whole.graph.nodes:
        if node not in frozen and node is not output and node.users:
            copy(node)
    ((result,),) = output.args
    graph.output(copy(result))
    graph.eliminate_dead_code()
    return GraphModule(whole, graph)


def _size_of(graph: Graph, placeholder: Node, features: Node, size: Node) -> Node:
    """Return a node in the new graph that reads a size from the features' axis of the same size."""
    value = size.meta["val"]
    shape = features.meta["val"].shape
    axis = next((axis for axis, extent in enumerate(shape) if str(extent) == str(value)), None)
    if axis is None:
        raise ValueError(f"the trained part needs the size {size}, which no axis of the backbone's activations has")
    copy = graph.call_function(aten.sym_size.int, (placeholder, axis))
    copy.meta = dict(size.meta)
    return copy


def _is_size(node: Node) -> bool:
    """Return whether a node only reads the size of a tensor's axis, such as the batch size, and none of its values."""
    return node.target is aten.sym_size.int


def _has_batch_axis(features: Node, source: Node) -> bool:
    """Return whether the features are floats [n, ...], where n is the batch size of the model's input."""
    value = features.meta["val"]
    if not isinstance(value, torch.Tensor):
        return False
    return bool(
        value.ndim > 1 and value.is_floating_point() and str(value.shape[0]) == str(source.meta["val"].shape[0])
    )


def _pack_token_ids(whole: GraphModule, source: Node, frozen: set[Node], trained: set[Node]) -> set[Node]:
    """Return the frozen nodes that trained ones read, after packing them into one tensor if the model encodes texts.

    The trained layers of a text encoder need the activations and an attention mask, which follows from the token ids.
    But a backbone can have only one result. So the ids [n, tokens] are appended to the activations [n, tokens, width],
    which gives [n, tokens, width + 1]. The trained part takes the two apart again, and computes the mask itself.

    Packing changes the graph and both sets in place. For other models, nothing changes.
    """
    graph = whole.graph
    weighted = _dependent_on_weights(whole)
    passed_on = {node for node in frozen if not trained.isdisjoint(node.users)}
    activations = passed_on & weighted
    if len(passed_on) < 2 or len(activations) != 1:
        return passed_on
    (hidden,) = activations
    position = {node: index for index, node in enumerate(graph.nodes)}
    readers = {user for node in passed_on for user in node.users} & trained
    # The packed tensor is computed right after the activations, so no trained node may need it earlier.
    is_in_time = all(position[reader] > position[hidden] for reader in readers)
    if not is_in_time or not _is_text(source, hidden):
        return passed_on
    width = hidden.meta["val"].shape[2]
    with graph.inserting_before(hidden.next):
        # In plain torch: packed = cat([hidden, source[..., None]], -1). The copies are packed[..., :width] and
        # packed[..., width].
        column = _add_call(graph, aten.unsqueeze.default, source, -1)
        packed = _add_call(graph, aten.cat.default, [hidden, column], -1)
        copies = {
            hidden: _add_call(graph, aten.slice.Tensor, packed, -1, 0, width),
            source: _add_call(graph, aten.select.int, packed, -1, width),
        }
    # Copy the nodes that depend on the ids but on no weights, such as those of the mask. The copies read the unpacked
    # ids. `latest` is the end of the new nodes that directly follow the packed tensor.
    latest = copies[source]
    for node in sorted(frozen - weighted - {source}, key=position.__getitem__):
        # A copy comes after the packed tensor, and after everything that its original uses.
        is_late = position[node] > position[hidden]
        with graph.inserting_after(node if is_late else latest):
            copies[node] = graph.node_copy(node, lambda used: copies.get(used, used))
        if not is_late:
            latest = copies[node]
    for node in trained:
        for used in node.all_input_nodes:
            if used in copies:
                node.replace_input_with(used, copies[used])
    frozen |= {column, packed}
    trained |= {*copies.values()}
    return {packed}


def _is_text(source: Node, hidden: Node) -> bool:
    """Return whether the input has one value for each token, and the activations have several."""
    tokens, activations = (list(map(str, node.meta["val"].shape)) for node in (source, hidden))
    return len(tokens) == 2 and len(activations) == 3 and activations[:2] == tokens


def _add_call(graph: Graph, target: Any, *arguments: Any) -> Node:
    """Add a node and compute its fake result, which later passes over the graph read."""
    node = graph.call_function(target, arguments)
    node.meta["val"] = target(*map_arg(arguments, lambda argument: argument.meta["val"]))
    return node


def _dependent_on_weights(whole: GraphModule) -> set[Node]:
    """Return the nodes that are parameters or follow from one, whether it is trained or frozen."""
    parameters = {name for name, _ in whole.named_parameters()}
    weighted: set[Node] = set()
    for node in whole.graph.nodes:
        if (node.op == "get_attr" and node.target in parameters) or not weighted.isdisjoint(node.all_input_nodes):
            weighted.add(node)
    return weighted
