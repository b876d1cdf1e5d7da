"""Define one time step of each recurrent layer, and its gradient, as the bodies of the loops in `loops.py`.

A cell computes one time step with the formulas of ``torch.nn.LSTM``, ``GRU`` or ``RNN``. All its values but the weights
are float32 [n, width].

A forward step takes the transposed recurrent weight, its bias, the states, and `projected`, which is the layer's input
after the input weight and bias. The states are `hidden` and, for an LSTM, its cell state `memory`. The step returns the
new states, the hidden state before the step, and `saved`: the values that the gradient needs, side by side.

A backward step takes the recurrent weight, the gradients of the new states and of the output, and `saved`. The hidden
state is also the output, so its two gradients are added. The step returns the gradients of the earlier states, of
`projected`, and of the product `hidden @ weight + bias`. The last two are equal, except in a GRU.

In the code, `of_x` is the gradient of x. The gates i, f, g and o of torch's LSTM are called write, keep, value and
show. The gates r, z and n of its GRU are called reset, keep and value. The steps may use only the operators that
`loops.py` can translate to ONNX.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from torch import Tensor, cat

CellStep = Callable[..., tuple[Tensor, ...]]


class Cell(NamedTuple):
    """The steps of one type of recurrent layer."""

    forward: CellStep
    backward: CellStep


def _lstm(weight: Tensor, bias: Tensor, hidden: Tensor, memory: Tensor, projected: Tensor) -> tuple[Tensor, ...]:
    write, keep, value, show = (projected + hidden @ weight + bias).chunk(4, 1)
    write = write.sigmoid()
    keep = keep.sigmoid()
    value = value.tanh()
    show = show.sigmoid()
    new_memory = keep * memory + write * value
    squashed = new_memory.tanh()
    return show * squashed, new_memory, hidden, cat([write, keep, value, show, memory, squashed], 1)


def _lstm_backward(
    weight: Tensor, of_hidden: Tensor, of_memory: Tensor, of_output: Tensor, saved: Tensor
) -> tuple[Tensor, ...]:
    write, keep, value, show, memory, squashed = saved.chunk(6, 1)
    of_hidden = of_hidden + of_output
    of_memory = of_memory + _through_tanh(of_hidden * show, squashed)
    of_write = _through_sigmoid(of_memory * value, write)
    of_keep = _through_sigmoid(of_memory * memory, keep)
    of_value = _through_tanh(of_memory * write, value)
    of_show = _through_sigmoid(of_hidden * squashed, show)
    of_gates = cat([of_write, of_keep, of_value, of_show], 1)
    return of_gates @ weight, of_memory * keep, of_gates, of_gates


def _gru(weight: Tensor, bias: Tensor, hidden: Tensor, projected: Tensor) -> tuple[Tensor, ...]:
    reset, keep, value = projected.chunk(3, 1)
    recurrent_reset, recurrent_keep, recurrent_value = (hidden @ weight + bias).chunk(3, 1)
    reset = (reset + recurrent_reset).sigmoid()
    keep = (keep + recurrent_keep).sigmoid()
    value = (value + reset * recurrent_value).tanh()
    # The new state (1 - keep) * value + keep * hidden is rearranged, so that it needs no constant.
    distance = hidden - value
    return value + keep * distance, hidden, cat([reset, keep, value, recurrent_value, distance], 1)


def _gru_backward(weight: Tensor, of_hidden: Tensor, of_output: Tensor, saved: Tensor) -> tuple[Tensor, ...]:
    reset, keep, value, recurrent_value, distance = saved.chunk(5, 1)
    of_hidden = of_hidden + of_output
    kept = of_hidden * keep
    of_value = _through_tanh(of_hidden - kept, value)
    of_reset = _through_sigmoid(of_value * recurrent_value, reset)
    of_keep = _through_sigmoid(of_hidden * distance, keep)
    of_product = cat([of_reset, of_keep, of_value * reset], 1)
    return of_product @ weight + kept, cat([of_reset, of_keep, of_value], 1), of_product


def _plain_cell(activation: Callable[[Tensor], Tensor], through: Callable[[Tensor, Tensor], Tensor]) -> Cell:
    """Return a cell of ``torch.nn.RNN``. `through` takes a gradient back through the activation, as `_through_tanh`."""

    def forward(weight: Tensor, bias: Tensor, hidden: Tensor, projected: Tensor) -> tuple[Tensor, ...]:
        new = activation(projected + hidden @ weight + bias)
        return new, hidden, new

    def backward(weight: Tensor, of_hidden: Tensor, of_output: Tensor, saved: Tensor) -> tuple[Tensor, ...]:
        of_sum = through(of_hidden + of_output, saved)
        return of_sum @ weight, of_sum, of_sum

    return Cell(forward, backward)


def _through_sigmoid(gradient: Tensor, result: Tensor) -> Tensor:
    """Return the gradient of a sigmoid's argument, from its result and the gradient of that result."""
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
