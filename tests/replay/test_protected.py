"""Protected runs replay without any secret, and both ``replay`` and ``verify`` name what was changed."""

from __future__ import annotations

import base64
import dataclasses
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from typer.testing import CliRunner

import fedbus
from fedbus.agents.core.privacy.seals import SealContext
from fedbus.agents.core.schemas.events import (
    HelperJoined,
    MasksSummed,
    ModelPublished,
    RoundFailed,
    RunStarted,
    SealsChecked,
    UpdateSubmitted,
)
from fedbus.bus.recording.files import RecordingContent, load_recording
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.cli.main import app
from fedbus.replays.replay import replay_run
from fedbus.simulation.helpers import SimulatedHelpers
from fedbus.simulation.round_data import Vector
from fedbus.testing import Trial, crash, simulate
from tests.support.builders import ref_of
from tests.support.verified import problems_of

PROTECTION = {"helpers": ["own", "north"], "min_users": 3, "noise": 0.05, "force": True}
ASYNCHRONOUS = {"asynchronous": {"buffer": 4, "staleness_exponent": 0}, "devices": "phones,dropout=0"}


def train(parameters: Vector, task: fedbus.UserTask) -> Vector:
    return parameters + np.random.default_rng(task.seed).normal(0, 0.02, len(parameters)).astype(np.float32)


def trial(**changes: Any) -> Trial:
    settings = {"users": 5, "examples_per_user": 2, "rounds": 2, "protection": PROTECTION, **changes}
    return simulate(train=train, evaluated=10, **settings)


def recorded(run: Trial) -> RecordingContent:
    return run.recording._recorded


def findings(recording: RecordingContent) -> tuple[str, str]:
    """Return what a replay and what ``verify`` report."""
    differences = replay_run(recording.events, recording.objects).differences
    problems = problems_of(recording.events, dict(recording.objects))
    return "\n".join(map(str, differences)), "\n".join(map(str, problems))


def with_data(stored: Stored, data: Payload) -> Stored:
    return dataclasses.replace(stored, event=stored.event.model_copy(update={"data": data}))


def changed(
    recording: RecordingContent, kind: type[Payload], change: Callable[[Any], dict[str, Any]]
) -> RecordingContent:
    """Return the recording with other fields in its last event of this type."""
    events = list(recording.events)
    at = max(index for index, stored in enumerate(events) if isinstance(stored.event.data, kind))
    events[at] = with_data(events[at], events[at].event.data.model_copy(update=change(events[at].event.data)))
    return dataclasses.replace(recording, events=events)


def answering(patch: pytest.MonkeyPatch, change: Callable[[Any, SimulatedHelpers], Payload | None]) -> None:
    """Let the simulated helpers send other answers."""
    original = SimulatedHelpers.next
    patch.setattr(SimulatedHelpers, "next", lambda self: change(original(self), self))


@pytest.fixture(scope="module")
def run() -> Trial:
    return trial(faults=[crash("aggregator", after="seals.checked"), crash("dispatcher", after="masks.summed")])


@pytest.fixture(scope="module")
def file(run: Trial, tmp_path_factory: pytest.TempPathFactory) -> Path:
    run.record(path := tmp_path_factory.mktemp("protected") / "run.jsonl")
    return path


def test_a_recording_gives_the_models_and_the_epsilon(run: Trial, file: Path) -> None:
    last = run.one("model.published", round=2).data
    assert isinstance(last, ModelPublished)
    assert last.privacy is not None
    assert fedbus.replay(file).final_model == last.model.sha256
    for command in ("replay", "verify"):
        result = CliRunner().invoke(app, [command, str(file)])
        assert result.exit_code == 0, result.output
        assert f"at most 2 sums, so ε = {last.privacy.epsilon:g}" in result.output


def test_equal_weights_replay_and_give_the_model_of_a_protected_run_without_noise() -> None:
    plain = trial(protection=False, equal_weights=True, max_update_norm=0.3, over_norm="clip").replay()
    masked = trial(protection={**PROTECTION, "noise": 0}).replay()
    assert (plain.differences, masked.differences, plain.privacy) == ([], [], "")
    assert plain.final_model == masked.final_model


@pytest.mark.parametrize(
    ("settings", "bad", "code"),
    [({}, 1, None), (ASYNCHRONOUS, 1, None), ({}, 3, "too_few"), (ASYNCHRONOUS, 3, "too_few")],
)
def test_bad_seals_replay(
    monkeypatch: pytest.MonkeyPatch, settings: dict[str, Any], bad: int, code: str | None
) -> None:
    original = SimulatedHelpers._seed_of

    def seed_of(self: SimulatedHelpers, update: UpdateSubmitted, context: SealContext) -> bytes | None:
        return None if context.helper == "north" and int(update.user[-1]) < bad else original(self, update, context)

    monkeypatch.setattr(SimulatedHelpers, "_seed_of", seed_of)
    # A simulation adds updates early, and reads them again only after a crash.
    faults = [crash("aggregator", after="update.rejected", round=number) for number in (1, 2) if not (settings or code)]
    run = trial(faults=faults, **settings)
    assert run.find("update.rejected", code="seal")
    assert len(run.find("round.failed", code=code)) == bool(code)
    assert findings(recorded(run)) == ("", "")


def _garbage(answer: Any, helpers: SimulatedHelpers) -> Any:
    if not isinstance(answer, MasksSummed):
        return answer
    return answer.model_copy(update={"sum": helpers._objects.add(bytes(answer.sum.size), answer.sum.media_type)})


FAULTS: dict[str, Callable[[Any, SimulatedHelpers], Any]] = {
    "helper_missing": lambda answer, _: (
        None if isinstance(answer, MasksSummed) and answer.helper == "north" else answer
    ),
    "helper_refused": lambda answer, _: (
        answer.model_copy(update={"refusal": "no"}) if isinstance(answer, SealsChecked) else answer
    ),
    "unusable_sum": _garbage,
}


@pytest.mark.parametrize("code", FAULTS)
def test_a_failed_round_replays_only_with_its_own_code(monkeypatch: pytest.MonkeyPatch, code: str) -> None:
    answering(monkeypatch, FAULTS[code])
    recording = recorded(failed := trial())
    assert failed.one("round.failed", code=code)
    assert findings(recording) == ("", "")
    for found in findings(changed(recording, RoundFailed, lambda _: {"code": "too_few"})):
        assert "it failed with too_few, but its answers do not show that" in found


def test_a_sum_that_arrives_while_the_round_fails_is_no_problem(monkeypatch: pytest.MonkeyPatch) -> None:
    answering(monkeypatch, FAULTS["helper_missing"])
    events = list((recording := recorded(trial())).events)
    own = next(stored.event.data for stored in events if isinstance(stored.event.data, MasksSummed))
    at = next(index for index, stored in enumerate(events) if isinstance(stored.event.data, RoundFailed))
    late = with_data(events[at], own.model_copy(update={"helper": "north"}))
    for seconds, is_valid in ((0, True), (-1, False)):
        moved = dataclasses.replace(late, time=late.time + timedelta(seconds=seconds))
        found = findings(dataclasses.replace(recording, events=[*events[:at], moved, *events[at:]]))
        assert (found == ("", "")) == is_valid


def _privacy(**values: float) -> Callable[[ModelPublished], dict[str, Any]]:
    return lambda data: {"privacy": data.privacy and data.privacy.model_copy(update=values)}


@pytest.mark.parametrize(
    ("kind", "change", "named"),
    [
        (MasksSummed, lambda _: {"inputs": "0" * 64}, "the sum of the helper north in round 2 (inputs)"),
        (MasksSummed, lambda _: {"helper": "south"}, "helpers without a sum for the model of round 2: recorded north"),
        (ModelPublished, _privacy(epsilon=1.0), "the epsilon of round 2: recorded 1.0"),
        (ModelPublished, _privacy(loss=5.0), "loss=5.0"),
        (
            HelperJoined,
            lambda data: {"signed": data.signed.model_copy(update={"statement": data.signed.statement + " "})},
            "the statement of the helper north",
        ),
        (
            RunStarted,
            lambda data: {
                "config": data.config.model_copy(
                    update={"protection": data.config.protection.model_copy(update={"max_participations": 1})}
                )
            },
            "the sums with user-003 up to round 2: recorded 2",
        ),
    ],
)
def test_a_changed_event_is_named(
    run: Trial, kind: type[Payload], change: Callable[[Any], dict[str, Any]], named: str
) -> None:
    for found in findings(changed(recorded(run), kind, change)):
        assert named in found


@pytest.mark.parametrize(
    ("kind", "field", "owner", "replaced"),
    [
        (MasksSummed, "sum", "the sum of the helper north", "the model"),
        (UpdateSubmitted, "update", "the update of user-00", "in round 2 (inputs)"),
    ],
)
def test_a_lost_or_changed_sum_or_upload_is_named(file: Path, kind: Any, field: str, owner: str, replaced: str) -> None:
    recording = load_recording(file)
    ref = [getattr(stored.event.data, field) for stored in recording.events if isinstance(stored.event.data, kind)][-1]
    other = (np.frombuffer(recording.objects[ref.sha256], "<u8") + np.uint64(1 << 24)).tobytes()
    damaged = problems_of(recording.events, {key: data for key, data in recording.objects.items() if key != ref.sha256})
    assert any(f"round 2: {owner}" in str(problem) for problem in damaged)
    # Here, the event refers to the other bytes, so every digest is right.
    forged = dataclasses.replace(recording, objects={**recording.objects, ref_of(other).sha256: other})
    for found in findings(changed(forged, kind, lambda _: {field: ref_of(other)})):
        assert replaced in found
        assert "round 2" in found


def test_a_damaged_sum_in_a_file_is_named(run: Trial, file: Path, tmp_path: Path) -> None:
    answer = run.one("masks.summed", round=2, helper="north").data
    assert isinstance(answer, MasksSummed)
    total = base64.b64encode(recorded(run).objects[answer.sum.sha256])
    (damaged := tmp_path / "run.jsonl").write_bytes(file.read_bytes().replace(total[:40], b"A" * 40))
    with pytest.raises(fedbus.FedbusError, match=r"refers to them: \S*masks.summed\S*north"):
        load_recording(damaged)


def test_another_strategy_uses_the_recorded_sums(run: Trial) -> None:
    same, other = (run.recording.what_if(strategy=name) for name in ("fedavg", "fedavgm"))
    assert same["loss"].tolist() == same["recorded_loss"].tolist() != other["loss"].tolist()


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        ("replay --without user-001", "no_single_updates"),
        ("replay --without each", "no_single_updates"),
        ("replay --clip-to-median 2", "no_single_updates"),
        ("replay --attack sign-flip", "no_single_updates"),
        ("replay --strategy median", "protection_conflict"),
        ("users --alone", "no_user_results"),
    ],
)
def test_what_needs_single_updates_is_refused(file: Path, arguments: str, code: str) -> None:
    result = CliRunner().invoke(app, [*arguments.split(), str(file)])
    assert getattr(result.exception, "code", None) == code or f"[{code}]" in result.output
