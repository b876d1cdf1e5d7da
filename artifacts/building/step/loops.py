"""Export recurrent layers and their gradients as loops (ONNX's operator Scan), instead of a copy for each time step.

`cells.py` defines a time step, its gradient and the names of their values. This module takes both steps to ONNX in
three stages:

1. While a model is exported, `RecurrentLayersAsLoops` replaces its recurrent layers by the custom operator `LOOP`.
2. The gradient of `LOOP` is another `LOOP`, which takes the cell's `backward` step in the opposite direction.
3. `write_scan` translates each `LOOP` into a Scan.

`backward` means that a loop computes gradients. `reverse` means that it goes from the last position to the first, as
one half of a bidirectional layer does.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import onnx_ir as ir
import torch
from torch import Tensor
from torch.overrides import TorchFunctionMode

from fedbus.artifacts.building.step.cells import CELLS, CellStep
from fedbus.artifacts.building.torch_internals import onnx_node

_OPERATORS = {
    "add": "Add", "sub": "Sub", "mul": "Mul", "matmul": "MatMul",
    "sigmoid": "Sigmoid", "tanh": "Tanh", "relu": "Relu", "sign": "Sign",
}  # fmt: skip
"""ONNX's operators without attributes, by the names of the functions that cells use."""


def _step(cell: str, backward: bool) -> CellStep:
    return CELLS[cell].backward if backward else CELLS[cell].forward


def _stacked(results: Sequence[Any], state_count: int, backward: bool) -> list[Any]:
    """Return the results of a step that the loop collects for all positions: those that follow the states.

    A forward loop puts the new hidden state before them, because that is the layer's output.
    """
    if backward:
        return list(results[state_count:])
    new_hidden = results[0]
    return [new_hidden, *results[state_count:]]


@torch.library.custom_op("fedbus::loop", mutates_args=())
def _loop(
    weights: list[Tensor], states: list[Tensor], sequences: list[Tensor], cell: str, backward: bool, reverse: bool
) -> list[Tensor]:
    """Take a step for each position of the sequences [n, steps, width].

    Return the last states, followed by a sequence for each result that `_stacked` selects. `weights` are the transposed
    recurrent weight and its bias, or in a backward loop, only the recurrent weight.
    """
    collected = []
    direction = -1 if reverse else 1
    for position in range(sequences[0].shape[1])[::direction]:
        results = _step(cell, backward)(*weights, *states, *(sequence[:, position] for sequence in sequences))
        states = list(results[: len(states)])
        collected.append(_stacked(results, len(states), backward))
    return [*states, *(torch.stack(parts, 1) for parts in zip(*collected[::direction], strict=True))]


@_loop.register_fake
def _shapes(
    weights: list[Tensor], states: list[Tensor], sequences: list[Tensor], cell: str, backward: bool, reverse: bool
) -> list[Tensor]:
    """Return empty results with the shapes of those of `_loop`, for tracing."""
    first = sequences[0]
    results = _step(cell, backward)(*weights, *states, *(sequence[:, 0] for sequence in sequences))
    stacked = [first.new_empty(*first.shape[:2], part.shape[1]) for part in _stacked(results, len(states), backward)]
    return [*(first.new_empty(state.shape) for state in states), *stacked]


def _remember(ctx: Any, inputs: Any, output: Any) -> None:
    """Save the tensors that `_gradients` needs. torch's autograd calls this after a forward loop."""
    weights, _states, _sequences, ctx.cell, _backward, ctx.reverse = inputs
    *_, earlier_hidden, saved = output
    ctx.save_for_backward(weights[0], earlier_hidden, saved)


def _gradients(ctx: Any, gradients: list[Tensor]) -> tuple[Any, ...]:
    """Return the gradients of a forward loop's arguments, from those of its results. torch's autograd calls this."""
    transposed, earlier_hidden, saved = ctx.saved_tensors
    *of_states, of_outputs, _of_earlier_hidden, _of_saved = gradients
    backward = True
    *of_states, of_projected, of_products = _loop(
        [transposed.t()], of_states, [of_outputs, saved], ctx.cell, backward, not ctx.reverse
    )
    # With a row for each example and position, one matrix product sums the weight's gradient over all steps.
    rows = of_products.flatten(0, 1)
    of_weight = (rows.t() @ earlier_hidden.flatten(0, 1)).t()
    of_bias = rows.sum(0)
    return [of_weight, of_bias], of_states, [of_projected], None, None, None


_loop.register_autograd(_gradients, setup_context=_remember)
LOOP = torch.ops.fedbus.loop.default


class RecurrentLayersAsLoops(TorchFunctionMode):
    """Computes ``torch.nn.LSTM``, ``GRU`` and ``RNN`` with `LOOP`, unless they have projections or packed inputs.

    An LSTM with ``proj_size`` is therefore exported as a copy for each time step, which can take minutes.
    """

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        name = getattr(func, "__name__", "")
        # The nine arguments are those of `_layers` after `cell`. For packed inputs, the fourth one is the parameters
        # instead of `has_biases`.
        is_unpacked_layer = name in CELLS and len(args) == 9 and isinstance(args[3], bool)
        if is_unpacked_layer:
            values, state, *settings = args
            states = list(state) if name == "lstm" else [state]
            # A projection makes an LSTM's hidden state narrower than its cell state.
            has_projection = states[0].shape[-1] != states[-1].shape[-1]
            if not has_projection:
                return _layers(name, values, states, *settings)
        return func(*args, **(kwargs or {}))


def _layers(
    cell: str, values: Tensor, states: Sequence[Tensor], parameters: Sequence[Tensor], has_biases: bool, layers: int,
    _dropout: float, _training: bool, bidirectional: bool, batch_first: bool,
) -> tuple[Tensor, ...]:  # fmt: skip
    """Return the outputs and the last states, for the arguments of ``torch.lstm``. Dropout is off."""
    if not batch_first:
        values = values.transpose(0, 1)
    # Each loop has an input weight and a recurrent weight, and may have a bias for each of them.
    per_loop = 4 if has_biases else 2
    directions = (False, True) if bidirectional else (False,)
    last_states: list[list[Tensor]] = []
    for _ in range(layers):
        outputs = []
        for reverse in directions:
            # Parameters and states are listed by layer, and within a layer by direction.
            index = len(last_states)
            input_weight, recurrent, *biases = parameters[per_loop * index : per_loop * (index + 1)]
            projected = torch.nn.functional.linear(values, input_weight, *biases[:1])
            transposed = recurrent.t()
            bias = biases[1] if has_biases else recurrent.new_zeros(len(recurrent))
            first_states = [state[index] for state in states]
            results = _loop([transposed, bias], first_states, [projected], cell, False, reverse)
            last_states.append(results[: len(states)])
            outputs.append(results[len(states)])
        values = torch.cat(outputs, 2) if bidirectional else outputs[0]
    if not batch_first:
        values = values.transpose(0, 1)
    return values, *map(torch.stack, zip(*last_states, strict=True))


def write_scan(
    weights: Sequence[ir.Value], states: Sequence[ir.Value], sequences: Sequence[ir.Value],
    cell: str, backward: bool, reverse: bool,
) -> Sequence[ir.Value]:  # fmt: skip
    """Translate `LOOP` to ONNX. The body of the loop reads the weights from the graph around it."""
    nodes: list[ir.Node] = []
    inputs = [ir.Value() for _ in (*states, *sequences)]
    results = _translate(_step(cell, backward), [*weights, *inputs], nodes)
    stacked = _stacked(results, len(states), backward)
    # Each output of a graph needs a name of its own.
    copies = [ir.node("Identity", [result]) for result in (*results[: len(states)], *stacked)]
    outputs = [copy.outputs[0] for copy in copies]
    computed = [value for node in (*nodes, *copies) for value in node.outputs]
    # Names must be unique in the whole model, so they begin with those of this loop's inputs.
    for number, value in enumerate([*inputs, *computed]):
        value.name = f"{sequences[0].name}.{states[0].name}.{number}"
    for value in (*inputs, *outputs):
        value.dtype = ir.DataType.FLOAT
        value.shape = ir.Shape([None, None])
    return onnx_node(
        "Scan", *states, *sequences, outputs=len(outputs), num_scan_inputs=len(sequences),
        body=ir.Graph(inputs, outputs, nodes=[*nodes, *copies], name=cell),
        scan_input_axes=[1] * len(sequences), scan_input_directions=[int(reverse)] * len(sequences),
        scan_output_axes=[1] * len(stacked), scan_output_directions=[int(reverse)] * len(stacked),
    )  # fmt: skip


def _translate(step: CellStep, arguments: Sequence[ir.Value], nodes: list[ir.Node]) -> Sequence[ir.Value]:
    """Append the operators of a step to `nodes`, and return its results."""
    graph = torch.fx.symbolic_trace(step).graph
    values: dict[torch.fx.Node, Any] = dict(zip(graph.find_nodes(op="placeholder"), arguments, strict=True))
    operations = [node for node in graph.nodes if node.op not in ("placeholder", "output")]
    for node in operations:
        name = getattr(node.target, "__name__", node.target)
        operands: Any = torch.fx.node.map_arg(node.args, values.__getitem__)
        if name == "getitem":
            chunks, index = operands
            values[node] = chunks[index]
            continue
        if name == "chunk":
            whole, count, axis = operands
            nodes.append(ir.node("Split", [whole], {"num_outputs": count, "axis": axis}, num_outputs=count))
        elif name == "cat":
            chunks, axis = operands
            nodes.append(ir.node("Concat", chunks, {"axis": axis}))
        else:
            nodes.append(ir.node(_OPERATORS[name], operands))
        values[node] = nodes[-1].outputs if name == "chunk" else nodes[-1].outputs[0]
    results: Any = graph.output_node().args[0]
    return [values[result] for result in results]
