"""Let a training step take and return each trained tensor by itself, instead of one vector with all of them.

This saves several passes over all parameters, which can take as long as the arithmetic of a small model.

The given ONNX graph takes the flat vector ``PARAMETERS``, and slices each tensor out of it. It concatenates the
tensors' gradients, applies the optimizer to whole vectors, and returns ``NEW_PARAMETERS``. With FedProx, it also takes
the initial parameters as ``ANCHOR``. The new graph never assembles such a vector, but repeats each operation on its
*parts*, one for each tensor. As in ONNX, a string stands for the value with that name.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import accumulate
from math import prod

import numpy as np

from fedbus.artifacts.engines.static_graph import Array, Node, Shape, StaticGraph
from fedbus.artifacts.graph_names import ANCHOR, NEW_PARAMETERS, PARAMETERS


@dataclass(frozen=True)
class _Vector:
    """A vector as long as that of the parameters: the concatenated parts, multiplied by the scalar `factor`."""

    parts: tuple[str, ...]
    factor: str | None = None


class _NeedsVectorError(Exception):
    """An operator needs the whole vector."""


def part_names(name: str, count: int) -> tuple[str, ...]:
    """Return the names of a vector's parts."""
    return tuple(f"{name}.{index}" for index in range(count))


def separate_parameters(graph: StaticGraph) -> tuple[StaticGraph, tuple[int, ...]] | None:
    """Return the graph with an input and an output for each trained tensor, and the numbers of values in the tensors.

    The inputs are vectors, and the outputs have any shape.
    Return None if an operator needs the whole vector, as those of a stateful optimizer do.
    """
    # The inputs of the node that concatenates the gradients show the size of each tensor.
    vector_shape = graph.shapes[PARAMETERS]
    concatenations = [node for node in graph.nodes if node.kind == "Concat"]
    gradients = [node for node in concatenations if graph.shapes[node.output[0]] == vector_shape]
    if not gradients:
        return None
    sizes = tuple(prod(graph.shapes[name]) for name in gradients[0].input)
    try:
        return _Separation(graph, sizes).result(), sizes
    except _NeedsVectorError:
        return None


def separate_inputs(graph: StaticGraph, sizes: Sequence[int]) -> StaticGraph | None:
    """Return a graph that only reads the parameters, with an input for each tensor, or None if it needs the vector."""
    try:
        return _Separation(graph, sizes).result()
    except _NeedsVectorError:
        return None


class _Separation:
    """Rewrites one graph node by node."""

    def __init__(self, graph: StaticGraph, sizes: Sequence[int]) -> None:
        self._graph = graph
        self._sizes = sizes
        self._shapes: dict[str, Shape] = dict(graph.shapes)
        self._constants: dict[str, Array] = dict(graph.constants)
        self._makers: dict[str, Node] = {}
        """The nodes of the new graph by their first output, in order."""
        self._renamed: dict[str, str] = {}
        """The part that replaces the result of each removed Slice node."""
        self._inputs = [name for name in (PARAMETERS, ANCHOR) if name in graph.inputs]
        self._vectors = {name: _Vector(part_names(name, len(sizes))) for name in self._inputs}
        """The whole vectors of the old graph by name, each with the parts that stand for it in the new graph."""
        for vector in self._vectors.values():
            self._shapes |= {name: (size,) for name, size in zip(vector.parts, sizes, strict=True)}

    def result(self) -> StaticGraph:
        for node in self._graph.nodes:
            self._add(replace(node, input=tuple(self._renamed.get(name, name) for name in node.input)))
        if NEW_PARAMETERS in self._vectors:
            self._emit_new_tensors()
        other_inputs = [name for name in self._graph.inputs if name not in self._inputs]
        parts = [part for name in self._inputs for part in self._vectors[name].parts]
        return replace(
            self._graph,
            nodes=tuple(self._makers.values()),
            inputs=(*other_inputs, *parts),
            shapes=self._shapes,
            constants=self._constants,
        )

    def _emit_new_tensors(self) -> None:
        new = self._vectors[NEW_PARAMETERS]
        for part, name in zip(self._values(new), part_names(NEW_PARAMETERS, len(self._sizes)), strict=True):
            # Skip a final Reshape, which would copy the tensor. The outputs may have any shape.
            maker = self._makers[part]
            source = maker.input[0] if maker.kind == "Reshape" else part
            self._emit("Identity", (source,), self._shapes[source], name)

    def _add(self, node: Node) -> None:
        """Copy a node that uses no whole vector. Replace one that does by the same operation on each of its parts."""
        output = node.output[0]
        vectors = [self._vectors[name] for name in node.input if name in self._vectors]
        if node.kind == "Concat" and self._shapes[output] == (sum(self._sizes),):
            # This node would assemble the gradient. Drop it, and remember its inputs as the parts.
            self._vectors[output] = _Vector(node.input)
        elif not vectors:
            self._makers[output] = node
        elif node.kind == "Slice":
            # This node cuts out one tensor, which is now an input of its own.
            self._renamed[output] = self._sliced(node)
        elif node.kind == "ReduceSum" and prod(self._shapes[output]) == 1:
            # A sum over a whole vector, as for the gradient's norm, becomes the sum of the parts' sums.
            self._makers[output] = Node("Sum", tuple(self._sums(vectors[0])), node.output, {})
        elif node.kind in ("Add", "Sub", "Mul") and len(vectors) == 2:
            # An elementwise operation on two vectors is repeated for each pair of parts.
            self._vectors[output] = _Vector(tuple(self._combined(node.kind, *vectors)))
        elif node.kind == "Mul":
            # A scalar, such as the learning rate, is only noted here, and applied when the values are needed.
            self._vectors[output] = self._scaled(node, vectors[0])
        else:
            raise _NeedsVectorError

    def _sliced(self, node: Node) -> str:
        """Return the part that a Slice cuts out of an input. Raise _NeedsVectorError unless it is exactly one part."""
        start, end = (int(self._constants[name].reshape(-1)[0]) for name in node.input[1:3])
        bounds = [0, *accumulate(self._sizes)]
        if node.input[0] not in self._inputs or start not in bounds[:-1]:
            raise _NeedsVectorError
        index = bounds.index(start)
        if bounds[index + 1] != end:
            raise _NeedsVectorError
        return self._vectors[node.input[0]].parts[index]

    def _sums(self, vector: _Vector) -> list[str]:
        return [self._emit("ReduceSum", (part,), (), attributes={"keepdims": 0}) for part in self._values(vector)]

    def _scaled(self, node: Node, vector: _Vector) -> _Vector:
        """Return the vector times a scalar. Only its factor changes, so that several scalars cost a single pass."""
        (scalar,) = (name for name in node.input if name not in self._vectors)
        if prod(self._shapes[scalar]) != 1:
            raise _NeedsVectorError
        if vector.factor:
            scalar = self._emit("Mul", (vector.factor, scalar), ())
        return replace(vector, factor=scalar)

    def _combined(self, kind: str, left: _Vector, right: _Vector) -> list[str]:
        """Return the parts of the sum, difference or product of two vectors."""
        pairs = zip(self._values(left), right.parts, strict=True)
        if right.factor is None or kind == "Mul":
            pairs = zip(self._values(left), self._values(right), strict=True)
            return [self._emit(kind, pair, self._shapes[pair[0]]) for pair in pairs]
        # This is the update, parameters - rate * gradient, where the factor can often be applied more cheaply.
        factor = self._emit("Neg", (right.factor,), ()) if kind == "Sub" else right.factor
        return [self._plus_scaled(*pair, factor) for pair in pairs]

    def _plus_scaled(self, part: str, gradient: str, factor: str) -> str:
        """Return `part` + `factor` * `gradient`.

        The gradient of a linear layer is a flattened product A @ B. In that case, scale the smaller of A and B instead,
        which saves a pass over the whole gradient.
        """
        shape = self._shapes[part]
        flattening = self._makers.get(gradient)
        product = None
        if flattening and flattening.kind == "Reshape":
            product = self._makers.get(flattening.input[0])
        if product is None or product.kind != "MatMul" or len(self._shapes[product.output[0]]) != 2:
            return self._emit("Add", (part, self._emit("Mul", (gradient, factor), shape)), shape)
        sides = list(product.input)
        smaller = min((0, 1), key=lambda side: prod(self._shapes[sides[side]]))
        sides[smaller] = self._emit("Mul", (sides[smaller], factor), self._shapes[sides[smaller]])
        extents = self._shapes[product.output[0]]
        change = self._emit("MatMul", tuple(sides), extents)
        updated = self._emit("Add", (change, self._reshape(part, extents)), extents)
        return self._reshape(updated, shape)

    def _values(self, vector: _Vector) -> tuple[str, ...]:
        """Return the parts of a vector, multiplied by its factor."""
        if vector.factor is None:
            return vector.parts
        return tuple(self._emit("Mul", (part, vector.factor), self._shapes[part]) for part in vector.parts)

    def _reshape(self, name: str, shape: Shape) -> str:
        extents = f"separate.{len(self._constants)}"
        self._constants[extents] = np.array(shape, np.int64)
        return self._emit("Reshape", (name, extents), shape)

    def _emit(
        self,
        kind: str,
        inputs: tuple[str, ...],
        shape: Shape,
        output: str | None = None,
        attributes: dict[str, int] | None = None,
    ) -> str:
        """Append a node to the new graph, and return the name of its result."""
        output = output or f"separate.{kind}.{len(self._makers)}"
        self._makers[output] = Node(kind, inputs, (output,), attributes or {})
        self._shapes[output] = shape
        return output
