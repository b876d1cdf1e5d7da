"""Sites and helpers of the commit 09d6d0dc get only what they can read, whatever later versions add to messages."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import tests.replay
from fedbus.agents.core.client_protocol.vocabulary import STAND_INS, first_vocabulary, own_vocabulary
from fedbus.bus.recording.files import load_recording

FIRST = first_vocabulary()
ANNOTATIONS = {"description", "title", "default"}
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
        assert json.loads(own_vocabulary().reduce_event(later)) == event
        assert FIRST.reduce_event(later) == FIRST.reduce_event(json.dumps(event).encode())
        assert FIRST.reduce_event(later) is not None


def test_later_types_are_left_out() -> None:
    assert FIRST.reduce_event(b'{"type": "fedbus.noise.added", "data": {"run": "heart"}}') is None
    assert FIRST.reduce_frame('[{"type": "approve"}, {"type": "pong", "at": 3}]') == '[{"type":"pong"}]'
    assert FIRST.reduce_frame('{"type": "approve"}') is None


def test_a_later_problem_is_still_a_problem() -> None:
    joined = {"run": "heart", "user": "bern"}
    assert FIRST.reduce("user.joined", joined | {"problem": "not_approved"}) == joined | {"problem": "failed"}


def test_a_value_beyond_an_earlier_limit_is_left_out() -> None:
    evaluated = {"run": "heart", "round": 1, "user": "bern", "model": DIGEST}
    score = {"accuracy": 0.5, "loss": -0.3, "metrics": {"rmse": 2.0, "§": 1.0}}
    reduced = FIRST.reduce("user.evaluated", evaluated | {"score": score})
    assert reduced == evaluated | {"score": {"accuracy": 0.5, "metrics": {"rmse": 2.0}}}


def test_a_part_of_an_object_keeps_its_offset() -> None:
    task = {"run": "heart", "round": 1, "user": "bern", "labels": [], "spec": REF, "seed": 1}
    task["state"] = REF | {"offset": 16}
    assert FIRST.reduce("task.assigned", with_later_fields(task)) == task


@pytest.mark.parametrize(("criterion", "is_known"), [("loss", True), ("recall:a:b", True), ("min:rmse", False)])
def test_an_earlier_site_never_chooses_the_best_round_by_another_criterion(criterion: str, is_known: bool) -> None:
    events = {event["type"]: event for event in recorded_events()}
    started, evaluated = events["fedbus.run.started"], events["fedbus.model.evaluated"]
    started["data"]["config"]["best_by"] = evaluated["data"]["best_by"] = criterion
    reduced = json.loads(FIRST.reduce_event(json.dumps(started).encode()))["data"]
    assert reduced["config"].get("best_by") == (criterion if is_known else None)
    assert reduced["config_digest"] == started["data"]["config_digest"]
    assert (FIRST.reduce_event(json.dumps(evaluated).encode()) is not None) == is_known


def losses(first: dict[str, Any], own: dict[str, Any], path: str) -> Iterator[str]:
    """Yield the required values of revision 1 that this version can omit, or send in an unreadable form."""
    if "$ref" in first and "$ref" in own:
        first = FIRST.document["$defs"][first["$ref"].rpartition("/")[2]]
        own = own_vocabulary().document["$defs"][own["$ref"].rpartition("/")[2]]
    for name in first.get("required", ()):
        if name in own.get("required", ()):
            yield from losses(first["properties"][name], own["properties"][name], f"{path}.{name}")
        else:
            yield f"{path}.{name}"
    if "items" in first and "items" in own:
        yield from losses(first["items"], own["items"], path)
    for choices in zip(first.get("anyOf", ()), own.get("anyOf", ()), strict=False):
        yield from losses(*choices, path)
    free = {"properties", "required", "items", "anyOf", "prefixItems", *ANNOTATIONS}
    if set(first.get("enum", ())) & set(STAND_INS):
        free.add("enum")
    has_other_limits = any(first.get(keyword) != own.get(keyword) for keyword in {*first, *own} - free)
    if has_other_limits or len(first.get("anyOf", ())) != len(own.get("anyOf", ())):
        yield path


def test_no_message_of_the_first_revision_can_be_lost_because_a_required_field_has_changed() -> None:
    # A site that never got run.finished would wait for ever. Add an optional field instead of changing a required one.
    own = own_vocabulary().document["messages"]
    lost = [path for name, first in FIRST.document["messages"].items() for path in losses(first, own[name], name)]
    assert lost == []
