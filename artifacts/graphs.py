"""Read and change ONNX graphs in place."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Protocol

from onnx import GraphProto, ModelProto, NodeProto, helper

IR_VERSION = 10
"""The newest ONNX IR version that onnxruntime 1.19 reads."""


class _Connected(Protocol):
    """A node, with the names of the values that it reads and writes."""

    @property
    def input(self) -> Iterable[str]: ...

    @property
    def output(self) -> Iterable[str]: ...


def needed_nodes[N: _Connected](nodes: Iterable[N], values: Iterable[str]) -> list[N]:
    """Return the nodes that these values depend on. The nodes are in topological order, and stay in it."""
    needed = set(values)
    kept: list[N] = []
    for node in reversed(list(nodes)):
        if needed.intersection(node.output):
            kept.append(node)
            needed.update(node.input)
    return kept[::-1]


def inputs_of(nodes: Iterable[NodeProto]) -> set[str]:
    """Return the names of the values that nodes read, also in the bodies of their loops."""
    names: set[str] = set()
    for node in nodes:
        names.update(node.input, *(inputs_of(attribute.g.node) for attribute in node.attribute))
    return names


def opset_of(model: ModelProto) -> int:
    """Return the version of the standard operators in a model."""
    return max(int(opset.version) for opset in model.opset_import if not opset.domain)


def replace_all(field: Any, items: Iterable[Any]) -> None:
    """Replace the content of a list in a graph, such as its nodes. The items may come from this list."""
    items = list(items)
    del field[:]
    field.extend(items)


def rename_values(graph: GraphProto, names: Mapping[str, str]) -> None:
    """Give values new names, everywhere in the graph."""
    for value in (*graph.input, *graph.output, *graph.initializer):
        value.name = names.get(value.name, value.name)
    for node in graph.node:
        for values in (node.input, node.output):
            values[:] = [names.get(name, name) for name in values]


def attributes_of(node: NodeProto) -> dict[str, Any]:
    """Return the attributes of a node by name."""
    return {attribute.name: helper.get_attribute_value(attribute) for attribute in node.attribute}
