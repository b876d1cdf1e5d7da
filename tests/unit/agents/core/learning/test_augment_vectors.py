"""The vectors that TypeScript is tested with are what the Python side computes today."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any, get_args

import pytest

from fedbus.agents.core.client_protocol.frames import parse_client_message, parse_server_message
from fedbus.agents.core.client_protocol.messages import ClientMessage, ServerMessage
from tests.vectors.make_vectors import FOLDER, all_vectors


def test_vectors_are_up_to_date() -> None:
    for name, cases in all_vectors().items():
        recorded = json.loads((FOLDER / f"{name}.json").read_text(encoding="utf-8"))
        advice = f"{name}: run `python -m tests.vectors.make_vectors` and have the browser client follow"
        assert recorded == json.loads(json.dumps(cases)), advice


@pytest.mark.parametrize(
    ("side", "parse", "union"),
    [("client", parse_client_message, ClientMessage), ("server", parse_server_message, ServerMessage)],
)
def test_every_message_has_a_sample_that_is_understood(side: str, parse: Callable[[str], Any], union: Any) -> None:
    samples = json.loads((FOLDER / "protocol.json").read_text(encoding="utf-8"))[side]
    messages = get_args(get_args(union)[0])
    assert len(messages) >= 7
    assert {type(parse(json.dumps(sample))) for sample in samples} == set(messages)
