"""Run an ONNX graph with torch, so that simulations can train on a GPU.

Reading a value back from a GPU makes the program wait for it. So shapes and other small constants stay on the CPU. The
first call with inputs of some shapes computes everything that follows from shapes and constants, and records the
remaining operators as the *program* for those shapes. Later calls only run the program, whose constants are on the
device.

Throughout, `fixed` contains the tensors that do not depend on the examples, and `values` those that do, by name. To
*fold* an operator is to compute it in advance, because all its inputs are fixed.
"""

from __future__ import annotations

import hashlib
import inspect
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

import numpy as np
import torch
from onnx import GraphProto, NodeProto, TensorProto, numpy_helper
from torch import Tensor

from fedbus.artifacts.graphs import attributes_of, needed_nodes
from fedbus.artifacts.torch_engine.operators import OPERATORS, PLAIN_INPUTS, USUAL_ATTRIBUTES, type_on
from fedbus.bus.errors import FedbusError

_SMALL_BYTES = 1024
"""Largest size of a constant that begins on the CPU. It can be a shape."""


class OperatorUnknownError(FedbusError):
    """The model has an ONNX operator that the engine torch cannot compute. Simulate it with the default engine."""

    code = "operator_unknown"


class DeviceWeights:
    """The frozen tensors of a model on a device. Graphs that contain the same tensor share it.

    `folder` contains the files of tensors that ONNX stores outside the graph.
    """

    def __init__(self, device: torch.device, folder: str) -> None:
        self.device = device
        self._folder = folder
        self._loaded: dict[tuple[Any, ...], Tensor] = {}

    def load(self, stored: TensorProto) -> Tensor:
        """Return a tensor of a graph. A small one stays on the CPU."""
        values = np.array(numpy_helper.to_array(stored, self._folder))
        if values.nbytes <= _SMALL_BYTES:
            return torch.from_numpy(values)
        key = (values.dtype, values.shape, hashlib.sha256(values.data).digest())
        if key not in self._loaded:
            self._loaded[key] = self.moved(torch.from_numpy(values))
        return self._loaded[key]

    def moved(self, tensor: Tensor) -> Tensor:
        """Return a tensor on the device, in a type that the device supports."""
        return tensor.to(type_on(self.device, tensor.dtype)).to(self.device)


class _Operator(NamedTuple):
    """An ONNX node as a function with its attributes bound. An omitted optional input has an empty name."""

    kind: str
    function: Callable[..., Any]
    input: tuple[str, ...]
    output: tuple[str, ...]


class _BoundOperator(NamedTuple):
    """One step of a program.

    Attributes:
        constants: all arguments in order, with None for those that are variable or omitted.
        variables: the names of the variable arguments, by their position.
        finished: the names of the values that can be freed after this step.
    """

    node: _Operator
    constants: list[Any]
    variables: dict[int, str]
    finished: list[str]

    def run(self, values: dict[str, Tensor]) -> None:
        """Add the operator's results to the values."""
        arguments = self.constants.copy()
        for position, name in self.variables.items():
            arguments[position] = values[name]
        results = self.node.function(*arguments)
        values.update(zip(self.node.output, results if isinstance(results, tuple) else (results,), strict=False))


class Graph:
    """A function from a graph's inputs by name to some of its values, which ``torch.func.vmap`` can map.

    Raises:
        OperatorUnknownError: the graph has an operator or an attribute that ``operators.py`` does not have.
    """

    def __init__(self, graph: GraphProto, outputs: Sequence[str], weights: DeviceWeights) -> None:
        if unknown := sorted(set(_unknown_operators(graph))):
            raise _operator_error(", ".join(unknown))
        self._outputs = outputs
        self._weights = weights
        fixed = {tensor.name: weights.load(tensor) for tensor in graph.initializer}
        nodes = needed_nodes([_read(node, weights) for node in graph.node], outputs)
        self._nodes = [node for node in nodes if not self._fold(node, fixed)]
        # The last node that reads each value, after which the value can be freed.
        self._last_use: dict[str, _Operator] = {}
        for node in self._nodes:
            for name in filter(None, node.input):
                if name not in outputs:
                    self._last_use[name] = node
        self._fixed = {name: value for name, value in fixed.items() if name in self._last_use}
        self._programs: dict[tuple[torch.Size, ...], list[_BoundOperator]] = {}

    def __call__(self, inputs: Mapping[str, Tensor]) -> list[Tensor]:
        """Return the outputs. The inputs are on the device, and have the same order in each call."""
        values = dict(inputs)
        shapes = tuple(value.shape for value in inputs.values())
        if shapes in self._programs:
            for call in self._programs[shapes]:
                call.run(values)
                for name in call.finished:
                    del values[name]
        else:
            self._programs[shapes] = self._run_first(values)
        return [values[name] for name in self._outputs]

    def _run_first(self, values: dict[str, Tensor]) -> list[_BoundOperator]:
        """Add the outputs to the values, and return the calls that compute them for other inputs of these shapes."""
        fixed = dict(self._fixed)
        program: list[_BoundOperator] = []
        for node in self._nodes:
            if node.kind == "Shape" and node.input[0] in values:
                # A program serves only inputs of these shapes, so the shape of any value is a constant.
                fixed[node.output[0]] = node.function(values[node.input[0]])
            # Fold what can be folded, except an Expand of floats. Its result is a view that takes no memory, but as a
            # constant it would be copied to the device in full, once for each program.
            elif _expands_floats(node, fixed) or not self._fold(node, fixed):
                program.append(self._bind(node, fixed, on_device=True))
                program[-1].run(values)
            for name in node.input:
                if self._last_use.get(name) is node and name in values:
                    del values[name]
                    if program:
                        program[-1].finished.append(name)
        return program

    def _fold(self, node: _Operator, fixed: dict[str, Tensor]) -> bool:
        """Compute an operator now if all its inputs are fixed, and add its results to them. Return whether it did."""
        inputs = [name for name in node.input if name]
        if any(name not in fixed for name in inputs):
            return False
        on_device = not all(fixed[name].is_cpu for name in inputs)
        self._bind(node, fixed, on_device=on_device).run(fixed)
        return True

    def _bind(self, node: _Operator, fixed: Mapping[str, Tensor], *, on_device: bool) -> _BoundOperator:
        """Fill in an operator's fixed arguments: as Python lists if they are shapes or axes, or else as tensors."""
        constants: list[Any] = [fixed.get(name) for name in node.input]
        variables = {}
        for position, name in enumerate(node.input):
            if name and name not in fixed:
                variables[position] = name
        list_positions = PLAIN_INPUTS.get(node.kind, ())
        if variables.keys() & list_positions:
            raise _operator_error(f"{node.kind} with sizes that depend on the examples")
        for position, value in enumerate(constants):
            if value is not None and position in list_positions:
                constants[position] = value.tolist()
            elif value is not None and on_device:
                constants[position] = self._weights.moved(value)
        return _BoundOperator(node, constants, variables, finished=[])


def _expands_floats(node: _Operator, fixed: Mapping[str, Tensor]) -> bool:
    return node.kind == "Expand" and node.input[0] in fixed and fixed[node.input[0]].is_floating_point()


def _operator_error(operators: str) -> OperatorUnknownError:
    return OperatorUnknownError(
        f"the engine torch cannot compute these operators of the model: {operators}",
        hint="omit --engine and --device to simulate with onnxruntime",
    )


def _settings(node: NodeProto) -> dict[str, Any]:
    """Return a node's attributes, without those at the one value that the functions assume and take no argument for."""
    named = {name: value.decode() if isinstance(value, bytes) else value for name, value in attributes_of(node).items()}
    return {name: value for name, value in named.items() if USUAL_ATTRIBUTES.get(name) != value}


def _unknown_operators(graph: GraphProto) -> Iterator[str]:
    """Yield a description of each operator, or use of one, that this engine cannot compute."""
    for node in graph.node:
        kind = node.op_type
        settings = _settings(node)
        if kind == "Scan":
            yield from _unknown_operators(settings["body"])
        elif node.domain or kind not in (*OPERATORS, "Constant"):
            yield kind
        elif kind == "MaxPool" and any(node.output[1:]):
            yield "MaxPool with indices"
        elif settings.get("reduction", "none") not in ("none", "add"):
            yield f"{kind} with the reduction {settings['reduction']}"
        elif kind != "Constant":
            # Look inside a `partial`. The built-in functions of torch have no signature to check.
            function = getattr(OPERATORS[kind], "func", OPERATORS[kind])
            if inspect.isfunction(function):
                taken = inspect.signature(function).parameters
                yield from (f"{kind} with {name}" for name in settings if name not in taken)


def _read(node: NodeProto, weights: DeviceWeights) -> _Operator:
    """Convert a node of ONNX into a function of torch that already has the node's attributes."""
    settings: dict[str, Any] = {
        name: weights.load(value) if isinstance(value, TensorProto) else value
        for name, value in _settings(node).items()
    }
    inputs = tuple(node.input)
    if node.op_type == "Constant":
        ((name, value),) = settings.items()
        if name != "value":
            # Attributes such as value_float and value_ints have plain numbers instead of a tensor.
            value = torch.from_numpy(np.array(value, np.float32 if "float" in name else np.int64))
        return _Operator("Constant", lambda: value, (), tuple(node.output))
    if node.op_type == "Scan":
        body = settings.pop("body")
        # The body may read values of the graph around it. They become further inputs of the operator.
        defined = {value.name for value in (*body.input, *body.initializer)}
        defined |= {name for inner in body.node for name in inner.output}
        used = {name for inner in body.node for name in filter(None, inner.input)}
        outer = sorted(used - defined)
        step = Graph(body, [value.name for value in body.output], weights)
        function = partial(_scan, step, [*outer, *(value.name for value in body.input)], len(outer), **settings)
        return _Operator("Scan", function, (*outer, *inputs), tuple(node.output))
    return _Operator(node.op_type, partial(OPERATORS[node.op_type], **settings), inputs, tuple(node.output))


def _scan(
    body: Graph, names: Sequence[str], shared: int, *inputs: Tensor, num_scan_inputs: int,
    scan_input_directions: Sequence[int], **_: Sequence[int],
) -> tuple[Tensor, ...]:  # fmt: skip
    """Run ONNX's Scan for a recurrent layer. fedbus exports it with time as the second axis, and a single direction.

    The inputs are the ``shared`` values of the outer graph, the states, and the sequences. ``names`` has their names.
    """
    weights = inputs[:shared]
    states = inputs[shared:-num_scan_inputs]
    sequences = inputs[-num_scan_inputs:]
    direction = -1 if scan_input_directions[0] else 1
    collected = []
    time_steps = list(zip(*(sequence.unbind(1) for sequence in sequences), strict=True))
    for elements in time_steps[::direction]:
        results = body(dict(zip(names, (*weights, *states, *elements), strict=True)))
        states = tuple(results[: len(states)])
        collected.append(results[len(states) :])
    return *states, *(torch.stack(parts, 1) for parts in zip(*collected[::direction], strict=True))
