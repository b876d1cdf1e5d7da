"""Export recurrent layers and their gradients as loops (ONNX's operator Scan), instead of a copy for each time step.

A cell computes one time step with the formulas of ``torch.nn.LSTM``, ``GRU`` or ``RNN``. All its values but the weights
are float32 [n, width].

A forward step takes the transposed recurrent weight, its bias, the states, and the input after its own weight and
bias. It returns the new states, the hidden state before the step, and the values that the gradient needs.

A backward step takes the recurrent weight, the gradients of the new states and of the output, and those values. It
returns the gradients of the earlier states, of the input, and of the product with the recurrent weight.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import onnx_ir as ir
import torch
from torch import Tensor, cat
from torch.onnx._internal.exporter._torchlib.ops.hop import call_op
from torch.overrides import TorchFunctionMode

CellStep = Callable[..., tuple[Tensor, ...]]
_OPERATORS = {
    "add": "Add", "sub": "Sub", "mul": "Mul", "matmul": "MatMul",
    "sigmoid": "Sigmoid", "tanh": "Tanh", "relu": "Relu", "sign": "Sign",
}  # fmt: skip
"""ONNX's operators without attributes, by the names of the functions that cells use."""


class Cell(NamedTuple):
    """The steps of one type of recurrent layer."""

    forward: CellStep
    backward: CellStep


def _lstm(weight: Tensor, bias: Tensor, hidden: Tensor, memory: Tensor, given: Tensor) -> tuple[Tensor, ...]:
    write, keep, value, show = (given + hidden @ weight + bias).chunk(4, 1)
    write, keep, value, show = write.sigmoid(), keep.sigmoid(), value.tanh(), show.sigmoid()
    new_memory = keep * memory + write * value
    squashed = new_memory.tanh()
    return show * squashed, new_memory, hidden, cat([write, keep, value, show, memory, squashed], 1)


def _lstm_backward(
    weight: Tensor, of_hidden: Tensor, of_memory: Tensor, of_output: Tensor, saved: Tensor
) -> tuple[Tensor, ...]:
    write, keep, value, show, memory, squashed = saved.chunk(6, 1)
    of_hidden = of_hidden + of_output
    of_memory = of_memory + _through_tanh(of_hidden * show, squashed)
    of_write, of_keep = _through_sigmoid(of_memory * value, write), _through_sigmoid(of_memory * memory, keep)
    of_value, of_show = _through_tanh(of_memory * write, value), _through_sigmoid(of_hidden * squashed, show)
    of_gates = cat([of_write, of_keep, of_value, of_show], 1)
    return of_gates @ weight, of_memory * keep, of_gates, of_gates


def _gru(weight: Tensor, bias: Tensor, hidden: Tensor, given: Tensor) -> tuple[Tensor, ...]:
    reset, keep, value = given.chunk(3, 1)
    own_reset, own_keep, own_value = (hidden @ weight + bias).chunk(3, 1)
    reset, keep = (reset + own_reset).sigmoid(), (keep + own_keep).sigmoid()
    value = (value + reset * own_value).tanh()
    distance = hidden - value
    return value + keep * distance, hidden, cat([reset, keep, value, own_value, distance], 1)


def _gru_backward(weight: Tensor, of_hidden: Tensor, of_output: Tensor, saved: Tensor) -> tuple[Tensor, ...]:
    reset, keep, value, own_value, distance = saved.chunk(5, 1)
    of_hidden = of_hidden + of_output
    kept = of_hidden * keep
    of_value = _through_tanh(of_hidden - kept, value)
    of_reset, of_keep = _through_sigmoid(of_value * own_value, reset), _through_sigmoid(of_hidden * distance, keep)
    of_product = cat([of_reset, of_keep, of_value * reset], 1)
    return of_product @ weight + kept, cat([of_reset, of_keep, of_value], 1), of_product


def _plain_cell(activation: Callable[[Tensor], Tensor], through: Callable[[Tensor, Tensor], Tensor]) -> Cell:
    def forward(weight: Tensor, bias: Tensor, hidden: Tensor, given: Tensor) -> tuple[Tensor, ...]:
        new = activation(given + hidden @ weight + bias)
        return new, hidden, new

    def backward(weight: Tensor, of_hidden: Tensor, of_output: Tensor, saved: Tensor) -> tuple[Tensor, ...]:
        of_sum = through(of_hidden + of_output, saved)
        return of_sum @ weight, of_sum, of_sum

    return Cell(forward, backward)


def _through_sigmoid(gradient: Tensor, result: Tensor) -> Tensor:
    return gradient * (result - result * result)


def _through_tanh(gradient: Tensor, result: Tensor) -> Tensor:
    return gradient - gradient * result * result


CELLS = {
    "lstm": Cell(_lstm, _lstm_backward),
    "gru": Cell(_gru, _gru_backward),
    "rnn_tanh": _plain_cell(lambda values: values.tanh(), _through_tanh),
    "rnn_relu": _plain_cell(lambda values: values.relu(), lambda gradient, result: gradient * result.sign()),
}
"""Cells by the name of torch's function for the whole layer."""


def _step(cell: str, backward: bool) -> CellStep:
    """Return the step of a cell, or of its gradient."""
    return CELLS[cell].backward if backward else CELLS[cell].forward


def _stacked(results: Sequence[Any], states: int, backward: bool) -> list[Any]:
    """Return the results of a step that the loop collects. A forward loop also collects its new hidden states."""
    return [*([] if backward else results[:1]), *results[states:]]


@torch.library.custom_op("fedbus::loop", mutates_args=())
def _loop(
    weights: list[Tensor], states: list[Tensor], sequences: list[Tensor], cell: str, backward: bool, reverse: bool
) -> list[Tensor]:
    """Take a step for each position of the sequences [n, steps, width]. Return the last states and `_stacked`."""
    collected, direction = [], -1 if reverse else 1
    for position in range(sequences[0].shape[1])[::direction]:
        results = _step(cell, backward)(*weights, *states, *(sequence[:, position] for sequence in sequences))
        states = list(results[: len(states)])
        collected.append(_stacked(results, len(states), backward))
    return [*states, *(torch.stack(parts, 1) for parts in zip(*collected[::direction], strict=True))]


@_loop.register_fake
def _shapes(
    weights: list[Tensor], states: list[Tensor], sequences: list[Tensor], cell: str, backward: bool, reverse: bool
) -> list[Tensor]:
    first = sequences[0]
    results = _step(cell, backward)(*weights, *states, *(sequence[:, 0] for sequence in sequences))
    stacked = [first.new_empty(*first.shape[:2], part.shape[1]) for part in _stacked(results, len(states), backward)]
    return [*(first.new_empty(state.shape) for state in states), *stacked]


def _remember(ctx: Any, inputs: Any, output: Any) -> None:
    weights, _, _, ctx.cell, _, ctx.reverse = inputs
    ctx.save_for_backward(weights[0], *output[-2:])


def _gradients(ctx: Any, gradients: list[Tensor]) -> tuple[Any, ...]:
    """Return the gradients of a forward loop's arguments. Those of the weights take one product for all steps."""
    transposed, earlier, saved = ctx.saved_tensors
    *of_states, of_outputs, _, _ = gradients
    *of_states, of_given, of_products = _loop(
        [transposed.t()], of_states, [of_outputs, saved], ctx.cell, True, not ctx.reverse
    )
    rows = of_products.flatten(0, 1)
    return [(rows.t() @ earlier.flatten(0, 1)).t(), rows.sum(0)], of_states, [of_given], None, None, None


_loop.register_autograd(_gradients, setup_context=_remember)
LOOP = torch.ops.fedbus.loop.default


class RecurrentLayersAsLoops(TorchFunctionMode):
    """Computes ``torch.nn.LSTM``, ``GRU`` and ``RNN`` with `LOOP`, unless they have projections or packed inputs."""

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        name = getattr(func, "__name__", "")
        if name in CELLS and len(args) == 9 and isinstance(args[3], bool):
            states = list(args[1]) if name == "lstm" else [args[1]]
            if states[0].shape[-1] == states[-1].shape[-1]:
                return _layers(name, args[0], states, *args[2:])
        return func(*args, **(kwargs or {}))


def _layers(
    cell: str, values: Tensor, states: Sequence[Tensor], parameters: Sequence[Tensor], has_biases: bool, layers: int,
    _dropout: float, _training: bool, bidirectional: bool, batch_first: bool,
) -> tuple[Tensor, ...]:  # fmt: skip
    """Return the outputs and the last states, for the arguments of ``torch.lstm``. Dropout is off."""
    values = values if batch_first else values.transpose(0, 1)
    count, last = 4 if has_biases else 2, list[list[Tensor]]()
    for _ in range(layers):
        outputs = []
        for reverse in (False, True)[: 1 + bidirectional]:
            at = len(last)
            of_input, recurrent, *biases = parameters[count * at : count * (at + 1)]
            given = torch.nn.functional.linear(values, of_input, *biases[:1])
            weights = [recurrent.t(), biases[1] if biases else recurrent.new_zeros(len(recurrent))]
            results = _loop(weights, [state[at] for state in states], [given], cell, False, reverse)
            last.append(results[: len(states)])
            outputs.append(results[len(states)])
        values = torch.cat(outputs, 2) if bidirectional else outputs[0]
    return values if batch_first else values.transpose(0, 1), *map(torch.stack, zip(*last, strict=True))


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
    for number, value in enumerate([*inputs, *(value for node in (*nodes, *copies) for value in node.outputs)]):
        value.name = f"{sequences[0].name}.{states[0].name}.{number}"
    for value in (*inputs, *outputs):
        value.dtype, value.shape = ir.DataType.FLOAT, ir.Shape([None, None])
    return call_op(
        "Scan", *states, *sequences, _num_outputs=len(outputs), num_scan_inputs=len(sequences),
        body=ir.Graph(inputs, outputs, nodes=[*nodes, *copies], name=cell),
        scan_input_axes=[1] * len(sequences), scan_input_directions=[int(reverse)] * len(sequences),
        scan_output_axes=[1] * len(stacked), scan_output_directions=[int(reverse)] * len(stacked),
    )  # fmt: skip


def _translate(step: CellStep, arguments: Sequence[ir.Value], nodes: list[ir.Node]) -> Sequence[ir.Value]:
    """Append the operators of a step to `nodes`, and return its results."""
    graph = torch.fx.symbolic_trace(step).graph
    values: dict[torch.fx.Node, Any] = dict(zip(graph.find_nodes(op="placeholder"), arguments, strict=True))
    for node in list(graph.nodes)[len(arguments) : -1]:
        name = getattr(node.target, "__name__", node.target)
        given: Any = torch.fx.node.map_arg(node.args, values.__getitem__)
        if name == "getitem":
            values[node] = given[0][given[1]]
            continue
        if name == "chunk":
            nodes.append(ir.node("Split", given[:1], {"num_outputs": given[1], "axis": given[2]}, num_outputs=given[1]))
        elif name == "cat":
            nodes.append(ir.node("Concat", given[0], {"axis": given[1]}))
        else:
            nodes.append(ir.node(_OPERATORS[name], given))
        values[node] = nodes[-1].outputs if name == "chunk" else nodes[-1].outputs[0]
    results: Any = graph.output_node().args[0]
    return [values[result] for result in results]
