"""Compute one time step of a recurrent layer, or of its gradient, with the formulas of ``torch.nn.LSTM`` and its kin.

A forward step takes the transposed recurrent weight, its bias, the states, and the input after its own weight and
bias. It returns the new states, the hidden state before the step, and the values that the gradient needs.

A backward step takes the recurrent weight, the gradients of the new states and of the output, and those values. It
returns the gradients of the earlier states, of the input, and of the product with the recurrent weight.

All but the weights are float32 [n, width]. `fedbus.artifacts.step.loops` translates the operators to ONNX.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from torch import Tensor, cat

Step = Callable[..., tuple[Tensor, ...]]


class Cell(NamedTuple):
    """The steps of one kind of recurrent layer."""

    forward: Step
    backward: Step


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


def _plain(activation: Callable[[Tensor], Tensor], through: Callable[[Tensor, Tensor], Tensor]) -> Cell:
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
    "rnn_tanh": _plain(lambda values: values.tanh(), _through_tanh),
    "rnn_relu": _plain(lambda values: values.relu(), lambda gradient, result: gradient * result.sign()),
}
"""Cells by the name of torch's function for the whole layer."""
