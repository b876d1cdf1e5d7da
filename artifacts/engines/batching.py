"""Turn the training step of one user into a step for many users at once, as ``vmap`` does in JAX and torch.

A value that belongs to a user, such as its batch or its trained parameters, gets a further first axis, that of the
users. Most types of ONNX operators have a rule for this, and the others run in a loop over the users. The users share
all other values, such as frozen weights, so that one matrix product serves all of them. Small models gain most: their
steps consist of many operators that each take only microseconds.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
import onnx

from fedbus.artifacts.engines.blocked_convolutions import with_blocked_convolutions
from fedbus.artifacts.engines.graph_builder import GraphBuilder
from fedbus.artifacts.engines.separate_parameters import part_names, separate_parameters
from fedbus.artifacts.engines.static_graph import Array, Node, NotBatchableError, Shape, StaticGraph, with_batch_size
from fedbus.artifacts.graph_names import FEATURES, LOSS, NEW_PARAMETERS, NEW_STATE, PARAMETERS, STATE, TARGETS
from fedbus.artifacts.graphs import needed_nodes

USER_INPUTS = (FEATURES, TARGETS, PARAMETERS, STATE)
"""Inputs that differ between users. The others, such as the learning rate, are the same for all users of a round."""
_UNARY_OPERATORS = (
    "Abs", "Asinh", "Cast", "Ceil", "Celu", "Clip", "Cos", "Elu", "Erf", "Exp", "Floor", "Gelu", "HardSigmoid",
    "HardSwish", "Identity", "IsInf", "IsNaN", "LeakyRelu", "Log", "Neg", "Not", "Reciprocal", "Relu", "Round", "Selu",
    "Sigmoid", "Sign", "Sin", "Softplus", "Softsign", "Sqrt", "Tanh", "ThresholdedRelu",
)  # fmt: skip
"""Operators that work on each element of one input, and so need no change."""
_BROADCAST_OPERATORS = (
    "Add", "And", "Div", "Equal", "Greater", "GreaterOrEqual", "Less", "LessOrEqual", "Max", "Min", "Mod", "Mul", "Or",
    "Pow", "Sub", "Sum", "Where", "Xor",
)  # fmt: skip
"""Operators that combine the elements of several inputs, with broadcasting."""
_REDUCTIONS = ("L1", "L2", "Max", "Mean", "Min", "Prod", "Sum", "SumSquare")


@dataclass(frozen=True)
class FixedStep:
    """A training step for batches of one size.

    Attributes:
        model: the graph. Each of its `USER_INPUTS` and its outputs has a first axis for the users, unless it was made
            for one user.
        sizes: the numbers of values in the trained tensors. The flat vectors `parameters`, `anchor` (FedProx's initial
            parameters) and `new_parameters` are divided into parts with these sizes, named "parameters.0" and so on.
            If there is only one size, they are not divided.
    """

    model: onnx.ModelProto
    sizes: tuple[int, ...]


def step_for(step: onnx.ModelProto, batch: int, *, many: bool) -> FixedStep:
    """Return a training step for batches of this size: with `many` for any number of users, else a faster one for one.

    Raises:
        NotBatchableError: the shape of a value depends on more than the batch size, or the model has a loop.
    """
    available = {output.name for output in step.graph.output}
    outputs = [name for name in (LOSS, NEW_PARAMETERS, NEW_STATE) if name in available]
    graph = with_batch_size(step, batch, outputs)
    sizes = graph.shapes[PARAMETERS]
    # If possible, each trained tensor gets an input and an output of its own, so the step need not cut and join the
    # flat vector. A stateful optimizer needs the whole vector, so a separated step has no state among its outputs.
    if separated := separate_parameters(graph):
        graph, sizes = separated
        outputs = [LOSS, *part_names(NEW_PARAMETERS, len(sizes))]
    user_inputs = set()
    if many:
        # The parts of a divided vector have names such as "parameters.0".
        user_inputs = {name for name in graph.inputs if name.split(".")[0] in USER_INPUTS}
    else:
        graph = with_blocked_convolutions(graph)
    graph = replace(graph, nodes=tuple(needed_nodes(graph.nodes, outputs)))
    return FixedStep(batch_users(graph, user_inputs, outputs), sizes)


def batch_users(graph: StaticGraph, user_inputs: Collection[str], outputs: Collection[str]) -> onnx.ModelProto:
    """Return a graph for many users. The `user_inputs` and all outputs get a first axis for the users.

    Raises:
        NotBatchableError: an operator takes a shape that is computed.
    """
    builder = GraphBuilder(graph.weights, graph.opset)
    # The graph reads the number of users from the first axis of any of their inputs. `min` picks one reproducibly.
    users = builder.add("Shape", [min(user_inputs)], {"start": 0, "end": 1}) if user_inputs else ""
    values = {name: Value(name, graph.shapes[name], name in user_inputs) for name in graph.inputs}
    values |= {name: Value(name, graph.shapes[name], is_per_user=False) for name in graph.weights}

    def value_of(name: str) -> Value | None:
        """Return a node's input in the new graph, and add a constant at its first use. "" is an omitted input."""
        if not name:
            return None
        if name not in values:
            constant = graph.constants[name]
            values[name] = Value(builder.constant(constant), constant.shape, is_per_user=False, constant=constant)
        return values[name]

    for node in graph.nodes:
        inputs = tuple(map(value_of, node.input))
        shapes = tuple(graph.shapes.get(name, ()) for name in node.output)
        call = OperatorCall(builder, node, inputs, shapes, users)
        is_per_user = any(value.is_per_user for value in call.operands)
        rule = RULES.get(node.kind, _user_by_user) if is_per_user else _unchanged
        names = rule(call)
        for name, new, shape in zip(node.output, names, shapes, strict=False):
            values[name] = Value(new, shape, is_per_user)
    input_shapes = {}
    for name in graph.inputs:
        user_axis = ("users",) if name in user_inputs else ()
        input_shapes[name] = (*user_axis, *graph.shapes[name])
    return builder.model(input_shapes, {name: values[name].name for name in outputs})


@dataclass(frozen=True)
class Value:
    """A value in the graph for many users.

    Attributes:
        name: its name in that graph.
        shape: its shape for one user.
        is_per_user: whether it has a first axis for the users. Otherwise, all users share it.
        constant: the value itself if it is a small constant.
    """

    name: str
    shape: Shape
    is_per_user: bool
    constant: Array | None = None


@dataclass(frozen=True)
class OperatorCall:
    """An operator that depends on a value of a user.

    Attributes:
        builder: collects the nodes of the new graph.
        node: the operator in the graph for one user.
        inputs: its inputs. An input that is left out is None.
        shapes: the shapes of its outputs for one user.
        users: the name of a value int64 [1] that contains the number of users.
    """

    builder: GraphBuilder
    node: Node
    inputs: tuple[Value | None, ...]
    shapes: tuple[Shape, ...]
    users: str

    @property
    def operands(self) -> list[Value]:
        """The inputs without those that are left out."""
        return [value for value in self.inputs if value is not None]

    def attribute(self, name: str, default: Any = None) -> Any:
        """Return an attribute of the operator."""
        return self.node.attributes.get(name, default)

    def constant(self, position: int) -> list[int] | None:
        """Return the integers of a constant input, or None if the input is left out.

        Raises:
            NotBatchableError: the input is not a constant.
        """
        value = self.inputs[position] if position < len(self.inputs) else None
        if value is None:
            return None
        if value.constant is None:
            raise NotBatchableError(f"{self.node.kind} takes a computed shape or list of axes")
        return [int(number) for number in value.constant.reshape(-1)]

    def emit(self, inputs: Sequence[str], **changed: Any) -> list[str]:
        """Add the same operator for all users, with some attributes changed."""
        attributes = {**self.node.attributes, **changed}
        return list(self.builder.add_all(self.node.kind, inputs, attributes, len(self.node.output)))

    def with_user_axis(self, value: Value) -> str:
        """Return a value with the users' axis. Copy it for each user if all share it."""
        if value.is_per_user:
            return value.name
        ones = self.builder.constant(np.ones(len(value.shape), np.int64))
        extents = self.builder.add("Concat", [self.users, ones], {"axis": 0})
        return self.builder.add("Expand", [value.name, extents])

    def aligned(self, value: Value, rank: int) -> str:
        """Return a value whose axes fit those of others with `rank` axes for one user, as broadcasting needs."""
        if not value.is_per_user or len(value.shape) >= rank:
            return value.name
        return self.builder.reshape(value.name, (-1, *[1] * (rank - len(value.shape)), *value.shape))

    def reshaped(self, name: str, shape: Sequence[int]) -> str:
        """Return a value with the users' axis and another shape for one user."""
        return self.builder.reshape(name, (-1, *shape))


Rule = Callable[[OperatorCall], list[str]]
"""Adds the nodes that compute an operator for all users, and returns the names of their results.

The users' axis moves all others by one. So rules compute `axis % rank + 1`, which also resolves a negative axis.
Numbers such as that in `call.constant(1)` are the positions of inputs in ONNX's definition of the operator."""


def _unchanged(call: OperatorCall) -> list[str]:
    return call.emit([value.name if value else "" for value in call.inputs])


def _user_by_user(call: OperatorCall) -> list[str]:
    """Run the operator in a loop over the users, inside the graph."""
    per_user = list(dict.fromkeys(value.name for value in call.operands if value.is_per_user))
    inputs = [value.name if value else "" for value in call.inputs]
    return list(call.builder.add_loop(replace(call.node, input=tuple(inputs)), per_user))


def _elementwise(call: OperatorCall) -> list[str]:
    return call.emit([call.aligned(value, len(call.shapes[0])) for value in call.operands])


def _reshape(call: OperatorCall) -> list[str]:
    """Replace any operator that only changes a shape by a Reshape, since the shape of its result is known."""
    return [call.reshaped(call.operands[0].name, call.shapes[0])]


def _transpose(call: OperatorCall) -> list[str]:
    rank = len(call.operands[0].shape)
    order = call.attribute("perm", range(rank)[::-1])
    return call.emit([call.operands[0].name], perm=[0, *(axis + 1 for axis in order)])


def _along_axis(default: int) -> Rule:
    """Return the rule for operators with an attribute `axis` and one data input."""

    def rule(call: OperatorCall) -> list[str]:
        axis = call.attribute("axis", default) % len(call.operands[0].shape)
        return call.emit([call.operands[0].name, *(value.name for value in call.operands[1:])], axis=axis + 1)

    return rule


def _concat(call: OperatorCall) -> list[str]:
    """Concatenate. This operator does not broadcast, so each user needs a copy of the shared inputs."""
    axis = call.attribute("axis") % len(call.shapes[0])
    return call.emit([call.with_user_axis(value) for value in call.operands], axis=axis + 1)


def _expand(call: OperatorCall) -> list[str]:
    """Broadcast to the result's shape. The leading 1 leaves the users' axis as it is."""
    value = call.operands[0]
    shape = call.shapes[0]
    return [call.builder.add("Expand", [call.aligned(value, len(shape)), _integers(call, (1, *shape))])]


def _slice(call: OperatorCall) -> list[str]:
    rank = len(call.operands[0].shape)
    starts = call.constant(1) or []
    ends = call.constant(2) or []
    axes = call.constant(3) or list(range(len(starts)))
    steps = call.constant(4) or [1] * len(axes)
    bounds = [_integers(call, starts), _integers(call, ends)]
    shifted = _integers(call, [axis % rank + 1 for axis in axes])
    return call.emit([call.operands[0].name, *bounds, shifted, _integers(call, steps)])


def _pad(call: OperatorCall) -> list[str]:
    rank = len(call.operands[0].shape)
    pads = call.constant(1) or []
    axes = call.constant(3) or list(range(rank))
    # ONNX lists the widths before all axes, and then those after them. The users' axis gets none.
    before = [0] * (rank + 1)
    after = [0] * (rank + 1)
    for index, axis in enumerate(axes):
        before[axis % rank + 1] = pads[index]
        after[axis % rank + 1] = pads[index + len(axes)]
    widths = before + after
    fill = [call.inputs[2].name] if len(call.inputs) > 2 and call.inputs[2] else []
    return call.emit([call.operands[0].name, _integers(call, widths), *fill])


def _reduce(call: OperatorCall) -> list[str]:
    """Reduce each user's values. ONNX's default of all axes would mix the users, so the axes are always listed."""
    rank = len(call.operands[0].shape)
    axes = call.constant(1)
    if not axes:
        if call.attribute("noop_with_empty_axes", 0):
            return [call.operands[0].name]
        axes = list(range(rank))
    return call.emit([call.operands[0].name, _integers(call, sorted(axis % rank + 1 for axis in axes))])


def _gather(call: OperatorCall) -> list[str]:
    """Look up entries, whether the data, the indices or both belong to the users."""
    data, indices = call.operands
    axis = call.attribute("axis", 0) % len(data.shape)
    if not indices.is_per_user:
        return call.emit([data.name, indices.name], axis=axis + 1)
    # The users' own indices can be handled at once only if they choose along the first axis.
    if axis != 0:
        return _user_by_user(call)
    if not data.is_per_user:
        return call.emit([data.name, indices.name])
    # Each user's indices choose from that user's data.
    index_tuples = call.reshaped(indices.name, (*indices.shape, 1))
    return [call.builder.add("GatherND", [data.name, index_tuples], {"batch_dims": 1})]


def _layer_norm(call: OperatorCall) -> list[str]:
    data, scale, *bias = call.operands
    # An axis that is counted from the end stays the same when the users' axis is added.
    axis = call.attribute("axis", -1) % len(data.shape) - len(data.shape)
    if data.is_per_user and not any(value.is_per_user for value in (scale, *bias)):
        return call.emit([value.name for value in call.operands], axis=axis)
    # The operator has one scale for all rows, so the users' own scales are applied afterwards.
    ones = call.builder.constant(np.ones(data.shape[axis:], np.float32))
    result, *others = call.emit([call.with_user_axis(data), ones], axis=axis)
    result = call.builder.add("Mul", [result, call.aligned(scale, len(data.shape))])
    for value in bias:
        result = call.builder.add("Add", [result, call.aligned(value, len(data.shape))])
    return [result, *others]


def _matmul(call: OperatorCall) -> list[str]:
    left, right = call.operands
    # With the users' axis, a vector would look like a matrix. So it becomes a row or a column.
    left_shape = (1, *left.shape) if len(left.shape) == 1 else left.shape
    right_shape = (*right.shape, 1) if len(right.shape) == 1 else right.shape
    rank = max(len(left_shape), len(right_shape))
    factors = []
    for value, shape in ((left, left_shape), (right, right_shape)):
        if value.is_per_user and value.shape != shape:
            leading_ones = [1] * (rank - len(shape))
            factors.append(call.reshaped(value.name, (*leading_ones, *shape)))
        else:
            factors.append(call.aligned(value, rank))
    product = call.builder.add("MatMul", factors)
    has_vector = 1 in (len(left.shape), len(right.shape))
    return [call.reshaped(product, call.shapes[0]) if has_vector else product]


def _gemm(call: OperatorCall) -> list[str]:
    """Compute alpha * A @ B + beta * C. The operator itself takes only matrices, without an axis for the users."""
    left, right, *added = call.operands
    same_for_all_rows = not added or len(added[0].shape) < 2 or added[0].shape[0] == 1
    are_shared = not any(value.is_per_user for value in (right, *added))
    if not call.attribute("transA", 0) and same_for_all_rows and are_shared:
        # All users' rows are multiplied at once.
        rows = call.builder.reshape(left.name, (-1, left.shape[-1]))
        (product,) = call.emit([rows, *(value.name for value in call.operands[1:])])
        return [call.reshaped(product, call.shapes[0])]

    def transposed_if(attribute: str, value: Value) -> str:
        if not call.attribute(attribute, 0):
            return value.name
        order = [0, 2, 1] if value.is_per_user else [1, 0]
        return call.builder.add("Transpose", [value.name], {"perm": order})

    def scaled_by(attribute: str, name: str) -> str:
        factor = np.array(call.attribute(attribute, 1.0), np.float32)
        return name if factor == 1 else call.builder.add("Mul", [name, call.builder.constant(factor)])

    product = call.builder.add("MatMul", [transposed_if("transA", left), transposed_if("transB", right)])
    result = scaled_by("alpha", product)
    for value in added:
        result = call.builder.add("Add", [result, scaled_by("beta", call.aligned(value, 2))])
    return [result]


def _of_images(call: OperatorCall) -> list[str]:
    """Treat the images of all users as one batch."""
    images, *shared = call.operands
    # The further inputs are the kernels and the bias of a convolution. One batch needs the same ones for all users.
    if any(value.is_per_user for value in shared):
        # Each user trains kernels of their own. A loop is faster here than a convolution written as a matrix product.
        return _user_by_user(call)
    batch = call.builder.reshape(images.name, (-1, *images.shape[1:]))
    results = call.emit([batch, *(value.name for value in shared)])
    return [call.reshaped(name, shape) for name, shape in zip(results, call.shapes, strict=True)]


def _integers(call: OperatorCall, values: Sequence[int]) -> str:
    return call.builder.constant(np.array(values, np.int64))


RULES: dict[str, Rule] = {
    **dict.fromkeys(_UNARY_OPERATORS, _unchanged),
    **dict.fromkeys(_BROADCAST_OPERATORS, _elementwise),
    **dict.fromkeys((f"Reduce{name}" for name in _REDUCTIONS), _reduce),
    **dict.fromkeys(("Flatten", "Reshape", "Squeeze", "Unsqueeze"), _reshape),
    **dict.fromkeys(("ArgMax", "ArgMin"), _along_axis(0)),
    **dict.fromkeys(("LogSoftmax", "Softmax"), _along_axis(-1)),
    **dict.fromkeys(("AveragePool", "Conv", "ConvTranspose", "GlobalAveragePool", "MaxPool"), _of_images),
    "Concat": _concat,
    "Expand": _expand,
    "Gather": _gather,
    "Gemm": _gemm,
    "LayerNormalization": _layer_norm,
    "MatMul": _matmul,
    "Pad": _pad,
    "Slice": _slice,
    "Split": _along_axis(0),
    "Transpose": _transpose,
}
"""The rules by the type of the operator."""
