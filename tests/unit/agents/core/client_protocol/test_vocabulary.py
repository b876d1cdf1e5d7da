"""Sites and helpers skip what later versions add to messages."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import tests.replay
from fedbus.agents.core.client_protocol.vocabulary import own_vocabulary
from fedbus.bus.recording.files import load_recording

OWN = own_vocabulary()
DIGEST = "0" * 64
REF = {"name": f"sha256-{DIGEST}", "size": 8, "sha256": DIGEST}


def with_later_fields(value: Any) -> Any:
    """Add a field to each object, at any depth. A list is no valid entry of the dictionaries in messages."""
    if isinstance(value, dict):
        return {name: with_later_fields(each) for name, each in value.items()} | {"later": [1]}
    return [with_later_fields(each) for each in value] if isinstance(value, list) else value


def recorded_events() -> list[dict[str, Any]]:
    recording = load_recording(Path(tests.replay.__file__).with_name("small_run.jsonl.gz"))
    return [json.loads(stored.event.to_json()) for stored in recording.events]


def test_later_fields_are_left_out_at_any_depth_and_nothing_else_is() -> None:
    events = recorded_events()
    assert len({event["type"] for event in events}) >= 8
    for event in events:
        later = json.dumps(event | {"data": with_later_fields(event["data"])}).encode()
        assert json.loads(OWN.reduce_event(later)) == event


def test_later_types_are_left_out() -> None:
    assert OWN.reduce_event(b'{"type": "fedbus.noise.added", "data": {"run": "heart"}}') is None
    assert OWN.reduce_frame('[{"type": "approve"}, {"type": "pong", "at": 3}]') == '[{"type":"pong"}]'
    assert OWN.reduce_frame('{"type": "approve"}') is None


def test_a_later_problem_is_still_a_problem() -> None:
    joined = {"run": "heart", "user": "bern"}
    assert OWN.reduce("user.joined", joined | {"problem": "later"}) == joined | {"problem": "failed"}


def test_a_value_beyond_an_earlier_limit_is_left_out() -> None:
    evaluated = {"run": "heart", "round": 1, "user": "bern", "model": DIGEST}
    score = {"accuracy": 0.5, "loss": "later", "metrics": {"rmse": 2.0, "§": 1.0}}
    reduced = OWN.reduce("user.evaluated", evaluated | {"score": score})
    assert reduced == evaluated | {"score": {"accuracy": 0.5, "metrics": {"rmse": 2.0}}}


def test_a_part_of_an_object_keeps_its_offset() -> None:
    task = {"run": "heart", "round": 1, "user": "bern", "labels": [], "spec": REF, "seed": 1}
    task["state"] = REF | {"offset": 16}
    assert OWN.reduce("task.assigned", with_later_fields(task)) == task
