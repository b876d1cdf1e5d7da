"""Valid events of other programs work in every view, and impossible ones reach nobody.

``tests/browser/test_foreign_events.py`` gives the same events to the dashboard.
"""

from __future__ import annotations

import asyncio
import random
import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from typer.testing import CliRunner

import fedbus
from fedbus.agents.core.schemas.events import (
    EvaluationFailed,
    ImagesLabelled,
    ModelEvaluated,
    ModelPublished,
    RoundClosed,
    RoundExtended,
    RoundFailed,
    RoundPlanned,
    RoundStarted,
    RunDeleted,
    RunFinished,
    RunStarted,
    SiteWithdrawn,
    TaskAssigned,
    TaskDropped,
    UpdateRejected,
    UserJoined,
)
from fedbus.agents.runtime.foreign_events import RunRules
from fedbus.bus.broker.server import EmbeddedServer, embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.interface import stored_events
from fedbus.bus.recording.files import RecordingContent, bus_of, load_recording, record
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import EVENTS, event_subject
from fedbus.cli.main import app
from fedbus.replays.verify import verify_run
from tests.conftest import SMALL_RUN, examples
from tests.replay.test_outputs import export_outputs, report_outputs, watch_outputs
from tests.support.builders import START, Stream
from tests.support.foreign_events import (
    ALL_TYPES,
    NOWHERE,
    USUAL_TYPES,
    impossible_variants,
    publish_plainly,
    publish_sparse_run,
    simulated_run,
    store_objects,
)

SEEDS = range(examples(2))


@pytest_asyncio.fixture
async def nats(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[EmbeddedServer]:
    """Run an empty broker for the test and its commands. Events then get the sequences of their simulation."""
    async with embedded_server(tmp_path / "nats") as server:
        monkeypatch.setenv("NATS_URL", server.url)
        monkeypatch.setenv("NATS_TOKEN", server.token)
        yield server


def output_of(*words: object) -> str:
    result = CliRunner().invoke(app, list(map(str, words)), catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.output


def all_views(run: str, recording: Path) -> dict[str, str]:
    commands = {
        "run list": output_of("run", "list"),
        "run show": output_of("run", "show", run),
        "live watch": output_of("watch", run),
    }
    reports = report_outputs(recording, recording.with_name("report"))
    return commands | reports | watch_outputs(recording) | export_outputs(recording)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("replaces_all_agents", [False, True])
async def test_sparse_events_work_in_every_view(bus: Bus, tmp_path: Path, seed: int, replaces_all_agents: bool) -> None:
    run = await asyncio.to_thread(simulated_run)
    await publish_sparse_run(bus, run, ALL_TYPES if replaces_all_agents else USUAL_TYPES, seed)
    path = tmp_path / "run.jsonl"
    await record(bus, run.run, path)
    assert await bus.dead_letters() == []
    assert all(stored.event.time for stored in load_recording(path).events)

    views = await asyncio.to_thread(all_views, run.run, path)
    for name, text in views.items():
        assert not re.search(r"\b(nan|NaN|None|inf)\b", text), f"{name}: {text}"
    assert "completed" in views["run show"]

    replay = await asyncio.to_thread(fedbus.replay, path)
    assert replay.models == fedbus.Recording(run).replay().models
    if not replaces_all_agents:
        assert replay.differences == []
        assert (await verify_run(bus, run.run)).problems == []


@pytest.mark.parametrize("seed", SEEDS)
async def test_impossible_events_become_dead_letters_and_leave_their_subjects_free(
    nats: EmbeddedServer, bus: Bus, seed: int
) -> None:
    run = await asyncio.to_thread(simulated_run, is_protected=bool(seed % 2))
    await store_objects(bus, run)
    chance = random.Random(seed)
    valid = [stored.event.data for stored in run.events]
    first_of_type = {type(data): data for data in reversed(valid)}
    expected = {}
    for data in valid:
        for variant in impossible_variants(data, run, chance) if data in first_of_type.values() else ():
            if variant.document:
                await bus.objects.put(variant.document)
            expected[await publish_plainly(bus, type(data), variant.data)] = variant.reason
        assert await bus.find(event_subject(data)) is None
        assert (await bus.publish(data)).created

    # This reader starts late, when the events that the impossible ones lacked are there.
    async with Bus.connect(nats.settings, name="late") as late:
        assert [stored.event.data async for stored in stored_events(late, EVENTS)] == valid
    reasons = {letter.sequence: letter.reason for letter in await bus.dead_letters()}
    assert reasons.keys() == expected.keys()
    for sequence, words in expected.items():
        assert words in reasons[sequence]


async def test_the_events_that_a_successful_run_lacks_are_checked_too() -> None:
    run = await asyncio.to_thread(simulated_run)
    just_started = bus_of(RecordingContent(run.run, "all", run.events[:1], run.objects))
    name = run.run
    cases = {
        "the model of round 0": EvaluationFailed(run=name, round=0, model=NOWHERE.sha256, reason=""),
        "no round.started": RoundFailed(run=name, round=1, reason=""),
        "no round.planned of round 1": RoundExtended(run=name, round=1, extension=1, deadline=START),
        "no round.planned of round 2": TaskDropped(run=name, round=2, user="u"),
        "no task.assigned": UpdateRejected(
            run=name, round=1, user="u", attempt="a", code="size", reason="", client="c"
        ),
        "no site lyon": UserJoined(run=name, user="lyon"),
        "no site oslo": SiteWithdrawn(run=name, user="oslo"),
        "no run.finished": RunDeleted(run=name),
    }
    for words, data in cases.items():
        assert words in str(await RunRules().why_impossible(just_started, data))


async def test_a_reference_or_a_count_that_is_only_slightly_wrong_is_impossible() -> None:
    """The wrong objects are in the store, and each count is one above the largest possible."""
    run = await asyncio.to_thread(simulated_run)
    valid = [stored.event.data for stored in run.events]

    def first(kind: type[Payload]) -> Payload:
        return next(data for data in valid if isinstance(data, kind))

    base, trained = first(RunStarted).base_model, first(ModelPublished).model
    own_shard, other_shard, _ = (data.shard for data in valid if isinstance(data, ImagesLabelled))
    cases = [
        (RunStarted, {"users": 2}, "users"),
        (ImagesLabelled, {"shard": own_shard.model_copy(update={"media_type": "other/type"})}, None),
        (ImagesLabelled, {"shard": other_shard}, "shard"),
        (ImagesLabelled, {"weights": ((0, 1),)}, "weights"),
        (RoundStarted, {"round": 2}, None),
        (RoundStarted, {"round": 3}, "no round 3"),
        (RoundStarted, {"base_model": trained}, None),
        (RoundStarted, {"base_model": own_shard}, "base_model"),
        (RoundPlanned, {"round": 2}, "no round.started"),
        (RoundPlanned, {"users": 4}, "4 users"),
        (RoundPlanned, {"users": 2, "carried": 1, "quorum": 3}, None),
        (RoundPlanned, {"users": 2, "quorum": 3}, "quorum"),
        (RoundPlanned, {"users": 0, "quorum": 1}, None),
        (RoundPlanned, {"spec": first(RunStarted).dataset}, "spec"),
        (RoundPlanned, {"server_state": NOWHERE}, "server_state"),
        (TaskAssigned, {"spec": base}, "spec"),
        (TaskAssigned, {"shard": None}, "shard"),
        (RoundClosed, {"accepted": 1, "missing": 1, "rejected": 1}, None),
        (RoundClosed, {"accepted": 1, "missing": 2, "rejected": 1}, "4 users"),
        (ModelPublished, {"updates": 4}, "4 updates"),
        (ModelPublished, {"parent": trained}, "parent"),
        (ModelPublished, {"server_state": NOWHERE}, "server_state"),
        (RunFinished, {"final_model": trained}, "final_model"),
        (RunFinished, {"rounds": 1, "final_model": trained}, None),
        (RunFinished, {"rounds": 0, "final_model": base}, None),
    ]
    rules = RunRules()
    for kind, changes, words in cases:
        before = bus_of(RecordingContent(run.run, "all", run.events[: valid.index(first(kind))], run.objects))
        reason = await rules.why_impossible(before, first(kind).model_copy(update=changes))
        assert reason is None if words is None else words in str(reason), (kind, changes, reason)
    # The rules remember the run, but this history has no start.
    assert await rules.why_impossible(bus_of(RecordingContent(run.run, "all", [], {})), first(ImagesLabelled))


@pytest.mark.parametrize("erasure", [SiteWithdrawn, RunDeleted])
async def test_an_event_stays_possible_when_its_objects_are_erased_later(erasure: type[Payload]) -> None:
    run = await asyncio.to_thread(simulated_run)
    stream = Stream([*run.events])
    plan = next(stored.event.data for stored in run.events if isinstance(stored.event.data, RoundPlanned))

    async def why_impossible() -> str | None:
        return await RunRules().why_impossible(bus_of(RecordingContent(run.run, "all", stream.events, {})), plan)

    assert await why_impossible()
    stream.add(erasure(run=run.run, **({"user": "lyon"} if erasure is SiteWithdrawn else {})))
    assert await why_impossible() is None


@pytest.mark.parametrize("path", sorted(SMALL_RUN.parent.rglob("*.jsonl.gz")), ids=lambda path: path.name)
async def test_what_fedbus_has_published_itself_is_possible(path: Path) -> None:
    run = load_recording(path)
    rules = RunRules()
    for index, stored in enumerate(run.events):
        data = stored.event.data
        # A summary lacks the models, to which other events refer.
        if run.include != "summary" or isinstance(data, ImagesLabelled | ModelEvaluated):
            before = bus_of(RecordingContent(run.run, run.include, run.events[:index], run.objects))
            assert await rules.why_impossible(before, data) is None
