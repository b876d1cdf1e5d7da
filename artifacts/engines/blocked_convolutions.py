"""Run the convolutions of trained layers with the kernels that onnxruntime uses for frozen ones.

Those kernels take *blocked* images, [n, channels / block, height, width, block], where a block of channels fills a
vector register. onnxruntime chooses them only for constant weights. For trained weights, it first copies each pixel
once for every window that covers it, and wider registers do not make that faster. Here, the graph itself rearranges
the weights, which are few.

The operators are not part of ONNX, and the size of a block depends on the processor. So a process first compares them
with an ordinary convolution, and leaves all graphs as they are if that fails.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import cache
from math import prod

import numpy as np

from fedbus.artifacts.engines.graph_builder import GraphBuilder
from fedbus.artifacts.engines.sessions import OPEN_ERRORS, Floats, InferenceSession, ort, session_options
from fedbus.artifacts.engines.static_graph import Node, StaticGraph

DOMAIN = "com.microsoft.nchwc"
_FEWEST_PIXELS = 400
"""Fewest pixels in a convolution's result. With fewer, each weight is used too rarely to be worth rearranging."""
_TRIAL_OPSET = 18


def with_blocked_convolutions(graph: StaticGraph) -> StaticGraph:
    """Return a graph that has the same results except for rounding. Some of its nodes may no longer be needed."""
    has_convolutions = any(node.kind == "Conv" for node in graph.nodes)
    if has_convolutions and (block := block_size()):
        return _Blocking(graph, block).result()
    return graph


@cache
def block_size() -> int | None:
    """Return the number of channels in a block, or None if blocked convolutions do not work on this machine."""
    try:
        # The operator takes at least four channels, and pads them to a whole block.
        reorder = Node(f"{DOMAIN}.ReorderInput", ("images",), ("result",), {})
        padded = _try_node(reorder, {"images": np.zeros((1, 4, 1, 1), np.float32)})
        block: int = padded.shape[1]
        # Sums of small integers are exact in any order.
        random = np.random.default_rng(0)
        feeds = {
            "images": random.integers(8, size=(1, 2 * block, 3, _FEWEST_PIXELS + 2)).astype(np.float32),
            "weight": random.integers(8, size=(3 * block, 2 * block, 3, 3)).astype(np.float32),
        }
        convolution = Node("Conv", tuple(feeds), ("result",), {})
        expected = _try_node(convolution, feeds)
        shapes = {name: value.shape for name, value in feeds.items()} | {"result": expected.shape}
        graph = StaticGraph((convolution,), tuple(feeds), shapes, {}, {}, _TRIAL_OPSET)
        computed = _try_graph(_Blocking(graph, block).result(), feeds)
    except (*OPEN_ERRORS, ort.InvalidArgument, ort.RuntimeException):
        return None
    return block if np.array_equal(computed, expected) else None


def _try_node(node: Node, feeds: dict[str, Floats]) -> Floats:
    return _try_graph(StaticGraph((node,), tuple(feeds), {}, {}, {}, _TRIAL_OPSET), feeds)


def _try_graph(graph: StaticGraph, feeds: dict[str, Floats]) -> Floats:
    """Return the value "result" of a graph whose nodes have one output each."""
    builder = GraphBuilder({}, graph.opset)
    names = {name: name for name in feeds}
    names |= {name: builder.constant(value) for name, value in graph.constants.items()}
    for node in graph.nodes:
        names[node.output[0]] = builder.add(node.kind, [names[name] for name in node.input], node.attributes)
    shapes = {name: value.shape for name, value in feeds.items()}
    model = builder.model(shapes, {"result": names["result"]})
    result: Floats = InferenceSession(model.SerializeToString(), session_options(1)).run(None, feeds)[0]
    return result


class _Blocking:
    """Rewrites one graph node by node. The blocked version of a value has the name that `_blocked` returns."""

    def __init__(self, graph: StaticGraph, block: int) -> None:
        self._graph = graph
        self._block = block
        self._constants = dict(graph.constants)
        self._read = {name for node in graph.nodes for name in node.input}
        self._has_blocked: set[str] = set()

    def result(self) -> StaticGraph:
        nodes: list[Node] = []
        for node in self._graph.nodes:
            if node.kind == "Conv" and self._gains(node):
                nodes += self._convolution(node)
            elif node.kind == "MaxPool" and self._can_pool(node):
                nodes += self._on_blocks(node)
            else:
                nodes.append(node)
        return replace(self._graph, nodes=tuple(nodes), constants=self._constants)

    def _gains(self, convolution: Node) -> bool:
        """Return whether a convolution can be blocked, and is faster then."""
        weight = convolution.input[1]
        outputs, channels, *kernel = self._graph.shapes[weight]
        is_frozen = weight in self._graph.constants or weight in self._graph.weights
        has_windows = len(kernel) == 2 and prod(kernel) > 1
        if is_frozen or not has_windows or convolution.attributes.get("group", 1) != 1:
            return False
        fills_blocks = outputs % self._block == channels % self._block == 0
        pixels = prod(self._graph.shapes[convolution.output[0]][2:])
        return fills_blocks and pixels >= _FEWEST_PIXELS

    def _can_pool(self, pool: Node) -> bool:
        """Return whether a pooling's images are blocked already, and the positions of its maxima are not needed."""
        return pool.input[0] in self._has_blocked and self._read.isdisjoint(pool.output[1:])

    def _convolution(self, node: Node) -> Iterator[Node]:
        images, weight, *bias = node.input
        if images not in self._has_blocked:
            self._has_blocked.add(images)
            yield Node(f"{DOMAIN}.ReorderInput", (images,), (_blocked(images),), {})
        # The kernels read weights in the order [output blocks, input blocks, window, input, output].
        shape = self._graph.shapes[weight]
        _, channels, height, width = shape
        window = height * width
        block = self._block
        name = f"{node.output[0]}.weight"
        # onnxruntime transposes quickly only if a single axis moves.
        yield from self._transpose(weight, (-1, block, channels * window), [0, 2, 1], f"{name}.by_input")
        yield from self._transpose(f"{name}.by_input", (-1, block, window, block), [0, 2, 1, 3], f"{name}.ordered")
        yield self._reshape(f"{name}.ordered", shape, name)
        yield from self._on_blocks(replace(node, input=(images, name, *bias)))

    def _on_blocks(self, node: Node) -> Iterator[Node]:
        """Yield the operator for blocked images, and a node that gives its result the ordinary layout again."""
        images, *others = node.input
        result = node.output[0]
        self._has_blocked.add(result)
        yield Node(f"{DOMAIN}.{node.kind}", (_blocked(images), *others), (_blocked(result),), node.attributes)
        channels = self._graph.shapes[result][1]
        yield Node(f"{DOMAIN}.ReorderOutput", (_blocked(result),), (result,), {"channels": channels})

    def _transpose(self, name: str, shape: tuple[int, ...], order: list[int], result: str) -> Iterator[Node]:
        yield self._reshape(name, shape, f"{result}.cut")
        yield Node("Transpose", (f"{result}.cut",), (result,), {"perm": order})

    def _reshape(self, name: str, shape: tuple[int, ...], result: str) -> Node:
        self._constants[f"{result}.shape"] = np.array(shape, np.int64)
        return Node("Reshape", (name, f"{result}.shape"), (result,), {})


def _blocked(name: str) -> str:
    return f"{name}.blocked"
