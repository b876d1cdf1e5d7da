"""Replaying a recorded run must give the same models in every version of fedbus.

``small_run.jsonl.gz`` is the recording of
``fedbus demo --users 4 --examples 5 --rounds 2 --quorum 0.75 --clients browser:1,native:1``.
"""

from __future__ import annotations

import dataclasses
import gzip
import json
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from fedbus.agents.core.schemas.events import (
    ImagesLabelled,
    ModelEvaluated,
    ModelPublished,
    OpenRunsCheckpoint,
    RoundClosed,
    RoundPlanned,
    RunFinished,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.results import OpenRun, Score
from fedbus.bus.recording.files import RecordingContent
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Frozen
from fedbus.cli.main import app
from fedbus.replays.outcome import ROLES, Replay, Role
from fedbus.replays.replay import replay_run
from tests.conftest import SMALL_RUN
from tests.support.verified import problems_of


def published(recording: RecordingContent) -> list[ModelPublished]:
    return events_of(recording, ModelPublished)


def events_of[P: Payload](recording: RecordingContent, kind: type[P]) -> list[P]:
    return [stored.event.data for stored in recording.events if isinstance(stored.event.data, kind)]


def without(recording: RecordingContent, kind: type[Payload]) -> list[Stored]:
    """Return the run's events except those of one type."""
    return [stored for stored in recording.events if not isinstance(stored.event.data, kind)]


def test_the_recorded_run_replays_to_the_same_models(recorded_run: RecordingContent) -> None:
    outcome = replay_run(recorded_run.events, recorded_run.objects)
    assert outcome.differences == []
    assert list(outcome.models.values()) == [event.model.sha256 for event in published(recorded_run)]


def test_a_checkpoint_of_open_runs_does_not_change_a_replay(recorded_run: RecordingContent) -> None:
    last = recorded_run.events[-1]
    data = OpenRunsCheckpoint(run=recorded_run.run, sequence=last.sequence, open=(OpenRun(run="another", sequence=1),))
    event = last.event.model_copy(update={"data": data, "type": "fedbus.runs.settled"})
    checkpoint = dataclasses.replace(last, sequence=last.sequence + 1, event=event)
    outcome = replay_run([*recorded_run.events, checkpoint], recorded_run.objects)
    assert outcome.differences == []
    assert problems_of([*recorded_run.events, checkpoint], recorded_run.objects) == []


def test_browser_and_native_client_both_took_part(recorded_run: RecordingContent) -> None:
    engines = {update.engine for update in events_of(recorded_run, UpdateSubmitted)}
    assert any("native" in engine for engine in engines)
    assert any("web" in engine for engine in engines)


def test_the_order_of_the_updates_does_not_change_the_model(recorded_run: RecordingContent) -> None:
    """Swap two updates of a round. The aggregated model must have the same bits."""
    events = list(recorded_run.events)
    first, second = [i for i, stored in enumerate(events) if isinstance(stored.event.data, UpdateSubmitted)][:2]
    events[first], events[second] = (
        type(events[first])(events[first].sequence, events[first].time, events[second].event),
        type(events[second])(events[second].sequence, events[second].time, events[first].event),
    )
    outcome = replay_run(events, recorded_run.objects)
    assert outcome.models[1] == published(recorded_run)[0].model.sha256


def test_fedbus_replay_ends_with_the_recorded_models_digest(recorded_run: RecordingContent) -> None:
    done = subprocess.run(
        [sys.executable, "-m", "fedbus", "replay", str(SMALL_RUN)],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert done.returncode == 0
    assert published(recorded_run)[-1].model.sha256 in done.stdout.splitlines()[-1]


def test_replay_reports_models_that_it_cannot_run_and_checks_the_rest(tmp_path: Path) -> None:
    """The recording declares that it contains the model's files, but its manifest is too old to run the model."""
    header, _, rest = gzip.decompress(SMALL_RUN.read_bytes()).partition(b"\n")
    recording = tmp_path / "run.jsonl"
    recording.write_bytes(json.dumps({**json.loads(header), "include": "all"}).encode() + b"\n" + rest)
    result = CliRunner().invoke(app, ["replay", str(recording)])
    assert result.exit_code == 0
    assert "The models were not evaluated again; only their scores were checked" in result.stdout
    assert "another version of fedbus wrote the recorded model's manifest" in result.stdout
    assert "evaluator       3 replayed, none differ" in result.stdout


def test_an_update_with_one_other_byte_is_noticed(recorded_run: RecordingContent) -> None:
    update = events_of(recorded_run, UpdateSubmitted)[0]
    objects = dict(recorded_run.objects)
    data = bytearray(objects[update.update.sha256])
    data[1] ^= 0x40
    objects[update.update.sha256] = bytes(data)
    outcome = replay_run(recorded_run.events, objects)
    assert outcome.differences[0].what == "the model of round 1"


def test_replay_checks_every_event_except_those_of_the_operator(recorded_run: RecordingContent) -> None:
    outcome = replay_run(recorded_run.events, recorded_run.objects)
    assert set(outcome.checked) == set(ROLES) - {"helper"}
    assert sum(outcome.checked.values()) == len(recorded_run.events) - 2


def changed(recording: RecordingContent, kind: type[Payload], change: Callable[[Any], Payload]) -> tuple[int, Replay]:
    """Change the last event of a type and replay the run. Return the event's sequence and the result."""
    events = list(recording.events)
    index = max(i for i, stored in enumerate(events) if isinstance(stored.event.data, kind))
    event = events[index].event
    other = event.model_copy(update={"data": change(event.data)})
    events[index] = dataclasses.replace(events[index], event=other)
    return events[index].sequence, replay_run(events, recording.objects)


def put(data: Frozen, **fields: object) -> Any:
    return data.model_copy(update=fields)


def other_class(data: ImagesLabelled) -> ImagesLabelled:
    first = data.labels[0]
    assert first is not None
    return put(data, labels=((first + 1) % 10, *data.labels[1:]))  # type: ignore[no-any-return]


def better_accuracy(data: ModelEvaluated) -> ModelEvaluated:
    return put(data, updated=Score(accuracy=min(1.0, data.updated.accuracy + 0.001), loss=data.updated.loss))  # type: ignore[no-any-return]


@pytest.mark.parametrize(
    ("role", "kind", "change"),
    [
        pytest.param("labeller", ImagesLabelled, other_class, id="label"),
        pytest.param("labeller", ImagesLabelled, lambda data: put(data, provider="openai"), id="provider"),
        pytest.param("dispatcher", RoundPlanned, lambda data: put(data, learning_rate=1.0), id="learning rate"),
        pytest.param("dispatcher", TaskAssigned, lambda data: put(data, seed=data.seed + 1), id="seed"),
        pytest.param("dispatcher", RunFinished, lambda data: put(data, status="failed"), id="status"),
        pytest.param(
            "gateway",
            UpdateSubmitted,
            lambda data: put(data, metrics=put(data.metrics, examples=data.metrics.examples + 1)),
            id="weight",
        ),
        pytest.param("gateway", UpdateSubmitted, lambda data: put(data, encoding="float16"), id="encoding"),
        pytest.param("gateway", UpdateSubmitted, lambda data: put(data, base_model="0" * 64), id="base"),
        pytest.param("aggregator", RoundClosed, lambda data: put(data, reason="deadline"), id="reason"),
        pytest.param("aggregator", ModelPublished, lambda data: put(data, inputs_digest="0" * 64), id="inputs"),
        pytest.param("aggregator", ModelPublished, lambda data: put(data, strategy="median"), id="strategy"),
        pytest.param("aggregator", ModelPublished, lambda data: put(data, server_state=data.model), id="state"),
        pytest.param("dispatcher", RoundPlanned, lambda data: put(data, server_state=data.spec), id="kept state"),
        pytest.param("evaluator", ModelEvaluated, better_accuracy, id="accuracy"),
        pytest.param("evaluator", ModelEvaluated, lambda data: put(data, images=data.images + 1), id="images"),
        pytest.param("evaluator", ModelEvaluated, lambda data: put(data, model="0" * 64), id="model"),
    ],
)
def test_whatever_an_agent_did_not_say_is_found_at_its_event(
    recorded_run: RecordingContent, role: Role, kind: type[Payload], change: Callable[[Any], Payload]
) -> None:
    sequence, outcome = changed(recorded_run, kind, change)
    assert (sequence, role) in {(difference.sequence, difference.role) for difference in outcome.differences}
    assert f"event {sequence}, {role}: " in "\n".join(map(str, outcome.differences))


def test_replay_detects_a_changed_task_spec(recorded_run: RecordingContent) -> None:
    plan = events_of(recorded_run, RoundPlanned)[0]
    objects = dict(recorded_run.objects)
    spec = json.loads(objects[plan.spec.sha256])
    objects[plan.spec.sha256] = json.dumps({**spec, "epochs": spec["epochs"] + 1}).encode()
    differences = replay_run(recorded_run.events, objects, roles=["dispatcher"]).differences
    assert [difference.what for difference in differences] == ["the spec of round 1"]


def test_replay_detects_an_update_wrongly_rejected_as_late(recorded_run: RecordingContent) -> None:
    (rejected,) = [stored for stored in recorded_run.events if isinstance(stored.event.data, UpdateRejected)]
    events = without(recorded_run, RoundClosed)
    (difference,) = replay_run(events, recorded_run.objects, roles=["gateway"]).differences
    assert (difference.sequence, difference.recorded, difference.replayed) == (rejected.sequence, "stale", "accepted")


def test_replay_detects_an_evaluation_of_an_unpublished_model(recorded_run: RecordingContent) -> None:
    events = without(recorded_run, ModelPublished)
    differences = replay_run(events, recorded_run.objects, roles=["evaluator"]).differences
    assert [(difference.what, difference.replayed) for difference in differences] == [
        ("the evaluation's model of round 1", "nothing"),
        ("the evaluation's model of round 2", "nothing"),
    ]


def test_only_the_requested_roles_are_replayed(recorded_run: RecordingContent) -> None:
    outcome = replay_run(without(recorded_run, RoundClosed), recorded_run.objects, roles=["labeller"])
    assert outcome.differences == []
    assert set(outcome.checked) == {"labeller"}
    assert outcome.models == {}


def test_replay_detects_evaluation_details_of_another_model(recorded_run: RecordingContent) -> None:
    evaluated = events_of(recorded_run, ModelEvaluated)
    objects = dict(recorded_run.objects)
    details = json.loads(objects[evaluated[-1].details.sha256])
    details["updated"], details["base"] = details["base"], details["updated"]
    objects[evaluated[-1].details.sha256] = json.dumps(details).encode()
    outcome = replay_run(recorded_run.events, objects)
    assert {difference.role for difference in outcome.differences} == {"evaluator"}
