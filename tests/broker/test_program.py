"""A program starts runs on a running fedbus, follows them to their end, and reads what they left."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import pytest

import fedbus
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.agents.runtime.connection import InstanceInfo
from fedbus.api.session import DisconnectedError
from fedbus.bus.client import Bus
from fedbus.bus.errors import BrokerUnavailableError
from fedbus.bus.schemas.payload import OPERATOR
from fedbus.data.samples import write_images
from fedbus.requests.parsing import RunFileError
from fedbus.runs.lookup import RunUnknownError
from fedbus.runs.steering import RoundRefusedError
from fedbus.starting.begin import RunNameTakenError
from fedbus.system.processes import ProcessFailedError
from tests.support.resolving import resolve_settings

SMALL = {"users": 3, "images_per_user": 2, "rounds": 1}
pytestmark = [pytest.mark.timeout(120), pytest.mark.usefixtures("programs_with_fedbus")]


async def test_events_come_live_and_again_however_late(fedbus_bus: fedbus.Fedbus) -> None:
    run = await fedbus_bus.start(**SMALL)
    live = []
    async for event in run.events():
        # Who reads an event finds it in the view.
        assert run.view.sequence >= event.sequence
        live.append(event)
    assert [live[0].type, live[-1].type] == ["run.started", "run.finished"]
    late = await fedbus_bus.get_run(run.name)
    assert late.view.status == "completed"
    assert [one async for one in late.events()] == live
    assert [one async for one in late.events(since=live[2].sequence)] == live[2:]
    assert [one async for one in late.events(since=live[-1].sequence)] == live[-1:]
    for nothing_yet in (live[-1].sequence + 1, live[-1].sequence + 1_000_000):
        assert [one async for one in late.events(since=nothing_yet)] == []


async def test_a_connection_and_a_run_can_be_constructed_from_a_bus_alone(fedbus_system: InstanceInfo) -> None:
    async with Bus.connect(fedbus_system.settings(), name="program") as bus, asyncio.TaskGroup() as group:
        connection = fedbus.Fedbus(bus, group, "http://dashboard")
        assert connection.dashboard == "http://dashboard"
        followed = await connection.start(go=False, **SMALL)
        waited, watched, reported = (fedbus.Run(bus, followed.name) for _ in range(3))
        assert await waited.obstacles() == []

        await waited.start_round()
        waiting = group.create_task(waited.wait())
        events = [event async for event in watched.events()]
        assert await waiting == await followed.wait() == watched.view.status == "completed"
        assert events == [event async for event in followed.events()]
        assert await reported.report() == await followed.report()
        with pytest.raises(RunUnknownError):
            await fedbus.Run(bus, "nobody").wait()


async def test_a_run_is_reported_tabled_recorded_and_replayed(fedbus_bus: fedbus.Fedbus, tmp_path: Path) -> None:
    run = await fedbus_bus.start(**SMALL)
    assert await run.wait() == "completed"
    report = await run.report()
    assert [one.updates_accepted for one in report.rounds] == [3]
    assert list(run.table("rounds")["accuracy"]) == [report.base and report.base.accuracy, report.final.accuracy]
    recording = await run.record(tmp_path / "run.jsonl.gz")
    assert recording.report() == report
    assert recording.table("users").equals(run.table("users"))
    assert fedbus.replay(recording).differences == []


async def test_a_run_is_told_by_names_a_mapping_a_file_or_a_config(fedbus_bus: fedbus.Fedbus, tmp_path: Path) -> None:
    (tmp_path / "run.toml").write_text("\n".join(f"{name} = {value}" for name, value in SMALL.items()))
    config = resolve_settings(SMALL, tmp_path).config
    runs = [await fedbus_bus.start(one, go=False) for one in (SMALL, tmp_path / "run.toml", config)]
    runs.append(await fedbus_bus.start(go=False, **SMALL))
    assert [run.view.started and run.view.started.config for run in runs] == [config] * 4
    for run in runs:
        await run.cancel("it was a test")
        assert await run.wait() == "cancelled"


async def test_a_run_trains_on_prepared_data(fedbus_bus: fedbus.Fedbus, tmp_path: Path) -> None:
    users, held_out = write_images(tmp_path / "photos")
    for folder in (users, held_out):
        for image in folder.rglob("*.png"):
            # Few examples are enough. Every class needs one, so that the model fits.
            if int(image.stem.rpartition("-")[2]) % 20:
                image.unlink()
    data = fedbus.prepare(users, held_out=held_out)
    run = await fedbus_bus.start(data=data, model=DEFAULT_ARTIFACTS, users=2, rounds=1)
    assert await run.wait() == "completed"
    assert run.view.started is not None
    config = run.view.started.config
    assert (config.users, config.images_per_user) == (2, 50)
    with pytest.raises(TypeError, match="with single settings"):
        await fedbus_bus.start(tmp_path / "run.toml", data=data)


async def test_a_run_begins_with_the_best_model_of_another(fedbus_bus: fedbus.Fedbus, tmp_path: Path) -> None:
    first = await fedbus_bus.start(**SMALL)
    await first.wait()
    with pytest.raises(RoundRefusedError) as refused:
        await first.start_round(2)
    assert f"fedbus run start --from {first.name}" in refused.value.hint
    best = (await first.report()).best
    assert best is not None
    assert first.view.best is not None
    assert best.round == first.view.best.round
    for chosen, expected in (("best", first.view.best.score), (1, (await first.report()).rounds[0])):
        second = await fedbus_bus.start(from_run=first, from_round=chosen, training={"learning_rate": 0.01})
        await second.wait()
        base = second.view.base
        assert base is not None
        assert (base.accuracy, base.loss) == (expected.accuracy, pytest.approx(expected.loss))
    assert fedbus.replay(await second.record(tmp_path / "second.jsonl.gz")).differences == []
    with pytest.raises(TypeError, match="only with from_run"):
        await fedbus_bus.start(from_round="best")


async def test_a_run_waits_for_its_first_round_where_it_is_told_to(fedbus_bus: fedbus.Fedbus) -> None:
    run = await fedbus_bus.start(go=False, **SMALL)
    assert run.view.rounds == {}
    await run.start_round()
    assert await run.wait() == "completed"


async def test_who_waits_for_a_run_that_fails_is_told_why(fedbus_bus: fedbus.Fedbus) -> None:
    run = await fedbus_bus.start(**SMALL, quorum={"deadline_s": 0.001, "extensions": 0})
    with pytest.raises(fedbus.RunFailedError, match="failed: "):
        await run.wait()
    assert (await run.report()).status == "failed"


async def test_what_is_wrong_is_refused_before_anything_starts(fedbus_bus: fedbus.Fedbus) -> None:
    with pytest.raises(RunFileError) as caught:
        await fedbus_bus.start(user=10)
    assert "users" in caught.value.hint
    with pytest.raises(TypeError, match="not both: users"):
        await fedbus_bus.start({}, users=10)
    with pytest.raises(RunUnknownError):
        await fedbus_bus.get_run("nobody-started-this")
    run = await fedbus_bus.start(go=False, **SMALL)
    with pytest.raises(RunNameTakenError):
        await fedbus_bus.start(name=run.name, **SMALL)


async def test_a_program_finds_the_fedbus_of_its_folder_or_environment_and_changes_neither(
    fedbus_system: InstanceInfo, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("NATS_URL", "NATS_USER", "NATS_PASSWORD", "FEDBUS_GATEWAY_URL", "FEDBUS_GATEWAY_JOIN_TOKEN"):
        monkeypatch.delenv(name, raising=False)
    environment = dict(os.environ)
    fedbus_system.write(tmp_path / ".fedbus")
    for url in (None, fedbus_system.nats_url):
        async with fedbus.connect(url) as bus:
            run = await bus.start(go=False, **SMALL)
            assert bus.dashboard.startswith(fedbus_system.gateway_url)
    assert dict(os.environ) == environment
    with pytest.raises(BrokerUnavailableError):
        async with fedbus.connect("nats://127.0.0.1:9"):
            pass
    for name, value in fedbus_system.env(OPERATOR).items():
        monkeypatch.setenv(name, value)
    (tmp_path / ".fedbus" / "connection.json").unlink()
    async with fedbus.connect() as bus:
        assert (await bus.get_run(run.name)).view.status in ("labelling", "waiting")


async def test_after_the_block_a_run_is_what_it_was_and_nobody_waits_for_more(fedbus_system: InstanceInfo) -> None:
    login = fedbus_system.settings()
    assert login.password is not None
    url = fedbus_system.nats_url.replace("://", f"://{login.user}:{login.password.get_secret_value()}@")
    async with fedbus.connect(url) as bus:
        run = await bus.start(go=False, **SMALL)
        waiting = asyncio.create_task(run.wait())
    with pytest.raises(DisconnectedError):
        await waiting
    assert run.view.users == 3
    assert len(run.table("rounds")) == 0


async def test_a_part_that_keeps_ending_ends_the_block_and_says_how_to_see_more(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("FEDBUS_CRASH_AT", "no-such-place")
    monkeypatch.setattr("fedbus.system.processes.MAX_QUICK_EXITS", 1)
    with pytest.raises(ProcessFailedError, match="no-such-place") as caught:
        await asyncio.wait_for(stay(), 60)
    assert "folder=" in caught.value.hint


async def stay() -> None:
    async with fedbus.local("none"):
        await asyncio.Event().wait()
