"""Messages that would take long to parse are rejected first. The largest valid ones are accepted."""

from __future__ import annotations

import json

import pytest

from fedbus.agents.core.client_protocol.frames import (
    encode_whole,
    frames_of,
    parse_client_message,
    parse_server_messages,
    parse_whole,
)
from fedbus.agents.core.client_protocol.messages import (
    MAX_SLOTS,
    Assignment,
    Hello,
    ProtocolError,
    TaskFailed,
    UploadCommit,
    WholeUpdate,
)
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.core.schemas.results import LARGEST_COUNT, LARGEST_FLOAT, LONGEST_S, MAX_LOSSES, UpdateMetrics
from fedbus.bus.schemas.values import MAX_CLASSES, MAX_EXAMPLES_PER_USER
from tests.support.builders import assigned

LARGEST = UpdateMetrics(
    predictions=(MAX_CLASSES - 1,) * MAX_EXAMPLES_PER_USER,
    examples=MAX_EXAMPLES_PER_USER,
    mismatched_images=MAX_EXAMPLES_PER_USER,
    trained_images=LARGEST_COUNT,
    losses=(-LARGEST_FLOAT / 3,) * MAX_LOSSES,
    train_s=LONGEST_S,
)


@pytest.mark.parametrize(
    "message",
    [
        Hello(
            protocol=PROTOCOL_VERSION,
            client="c" * 64,
            token="1" * 256,
            engine="e" * 64,
            resume=("7" * 250,) * MAX_SLOTS,
        ),
        UploadCommit(lease="a", upload=1, metrics=LARGEST),
        TaskFailed(lease="a", reason="1,:" * 166),
    ],
)
def test_the_largest_messages_are_accepted(message: Hello | UploadCommit | TaskFailed) -> None:
    assert parse_client_message(message.model_dump_json()) == message


def test_messages_that_share_a_frame_can_be_parsed() -> None:
    task = assigned("u0").model_copy(update={"labels": (7,) * 20})
    messages = [Assignment(lease=f"run.1.u{number}.1", task=task) for number in range(MAX_SLOTS)]
    frames = [frame for frame in frames_of(messages, several=True) if isinstance(frame, str)]
    assert len(frames) < len(messages) / 8
    assert [message for frame in frames for message in parse_server_messages(frame)] == messages


def test_the_largest_whole_update_is_accepted() -> None:
    update = WholeUpdate(lease="a", upload=1, sha256="1" * 64, metrics=LARGEST)
    assert parse_whole(encode_whole(update, b"1,:" * 9_999)) == (update, b"1,:" * 9_999)


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({f"a{number}": 1 for number in range(5_000)}, "too many fields"),
        ({"resume": ["!"] * 60_000}, "too many fields"),
        ({"resume": ["!"] * 50_000}, "resume"),
        ({"speed": 10**4_200}, "too many digits"),
        ({f"a{number}": 1 for number in range(900)}, "it has 900 errors"),
    ],
)
def test_messages_that_take_long_to_parse_are_rejected(fields: dict[str, object], problem: str) -> None:
    text = json.dumps({"type": "hello", "protocol": PROTOCOL_VERSION, "client": "one", "engine": "test"} | fields)
    with pytest.raises(ProtocolError, match=problem):
        parse_client_message(text)


@pytest.mark.parametrize(
    "excessive",
    [{"trained_images": LARGEST_COUNT + 1}, {"train_s": LONGEST_S * 1.01}, {"loss_last": LARGEST_FLOAT * 1.01}],
)
def test_metrics_outside_their_bounds_are_rejected(excessive: dict[str, float]) -> None:
    metrics = LARGEST.model_dump() | excessive
    with pytest.raises(ProtocolError) as caught:
        parse_client_message(json.dumps({"type": "upload.commit", "lease": "a", "upload": 1, "metrics": metrics}))
    assert caught.value.code == "bad_message"
