"""The messages between fedbus and the child process of own code arrive as they were sent."""

from __future__ import annotations

import socket

import numpy as np
import pytest

from fedbus.own_code.child import messages
from fedbus.own_code.child.wire import Message, Wire


def sent(message: Message) -> Message:
    sender, receiver = socket.socketpair()
    with sender, receiver:
        Wire(sender).send(message)
        return Wire(receiver).receive()


def test_nested_messages_keep_their_types_and_shapes_stay_tuples():
    layout = messages.Layout({"w": (2, 3), "n": ()}, {"w": "float32", "n": "int64"})
    # The keys of a user's parameters can be those of the wire's own head.
    run = messages.RunFacts("a", ["a", "b"], {"type": "Done", "arrays": 1.5}, layout)
    call = messages.Import(messages.Seeds(1, 2**255), "/code", {"/code/study.py": "\xff"}, "", {}, run)
    assert sent(call) == call


def test_arrays_in_an_answer_keep_their_values_and_can_be_changed():
    every_other = np.arange(6, dtype=np.float32)[::2]
    trained = messages.TrainedModel(every_other, np.zeros(0, np.uint8), messages.Measured({"loss": [0.5]}, 7))
    answer = sent(messages.Succeeded(trained, cpu_s=0.1)).result
    np.testing.assert_array_equal(answer.parameters, every_other, strict=True)
    np.testing.assert_array_equal(answer.state, trained.state, strict=True)
    assert answer.measured == trained.measured
    assert answer.parameters.flags.writeable


def test_a_closed_connection_is_an_error():
    sender, receiver = socket.socketpair()
    sender.close()
    with receiver, pytest.raises(ConnectionError):
        Wire(receiver).receive()
