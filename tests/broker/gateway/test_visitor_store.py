"""Runs with visitors replay to the same bits, also after their old rounds were deleted."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest
from typer.testing import CliRunner

from fedbus.agents.core.schemas.events import (
    MasksSummed,
    ModelEvaluated,
    ModelPublished,
    RoundFailed,
    RoundPlanned,
    RoundStarted,
    UpdateSubmitted,
)
from fedbus.agents.helper.folder import HelperFolder
from fedbus.agents.helper.service import Helper
from fedbus.agents.runtime import retention
from fedbus.agents.runtime.address import Address
from fedbus.bus.process.tasks import background
from fedbus.bus.recording.files import load_recording
from fedbus.bus.schemas.payload import GC
from fedbus.bus.schemas.tokens import new_token
from fedbus.cli.main import app
from fedbus.replays.recorded import recorded_start
from fedbus.replays.replay import replay_run
from fedbus.replays.summary_recording import record_run
from fedbus.replays.what_if import OtherAggregation, WhatIf, aggregate_again
from fedbus.runs.models import ModelUnknownError, find_models
from fedbus.runs.undo import go_back
from fedbus.system import pruning
from tests.broker.gateway import test_visitors
from tests.chaos.system import chaos_system, events_so_far
from tests.conftest import wait_for
from tests.support.small_data import few_held_out
from tests.support.visitors import Visitor, start_visitor_run

site = test_visitors.site


@pytest.fixture
def two_kept_rounds(monkeypatch):
    monkeypatch.setattr(retention, "KEPT_ROUNDS", 2)
    monkeypatch.setattr(pruning, "KEPT_ROUNDS", 2)


async def fill(site, number: int, visitors: int = 2) -> None:
    await asyncio.gather(
        *(site.visitor(f"v{at}").visit(1 + 9 * (at % 2), delta=1e-5 * (number + at / 20)) for at in range(visitors))
    )
    await site.event(RoundPlanned, number + 1)


async def prune(site) -> set[str]:
    rule = retention.Retention(spare_rounds=0)
    return {ref.name async for ref in site.system.bus.delete_expired_objects(0, rule=rule)}


async def printed(*arguments) -> str:
    result = await asyncio.to_thread(CliRunner().invoke, app, list(map(str, arguments)))
    assert result.exit_code == 0, (result.output, result.exception)
    return result.output


async def replayed(site, path, include="replay") -> str:
    await site.verify()
    await record_run(site.system.bus, site.run, path, include=include)
    return await printed("replay", path) + await printed("verify", path)


async def test_an_open_run_with_a_period_replays_after_going_back(site, tmp_path):
    await site.start(5, strategy="fedavgm", asynchronous={"period_s": 0.001})
    await fill(site, 1)
    await fill(site, 2)
    await site.visitor("late").visit()
    await go_back(site.system.bus, site.run, 1)
    await site.model_when(lambda model: model.places.round == 4)
    await fill(site, 4)

    text = await replayed(site, path := tmp_path / "run.jsonl")

    assert f"{(await site.event(ModelPublished, 3)).model.sha256}: identical" in text
    assert "scores" not in text
    recording = load_recording(path)
    events, objects = recording.events, recording.objects
    assert [each.is_recorded for each in aggregate_again(events, objects, recorded_start(events))] == [True] * 3
    unasked = [it for it in events if not (isinstance(it.event.data, RoundStarted) and it.event.data.base_model)]
    assert "nobody has asked" in replay_run(unasked, objects).differences[0].replayed


@pytest.mark.usefixtures("two_kept_rounds")
async def test_the_kept_rounds_replay_also_without_a_visitor(site, tmp_path):
    await site.start(2, strategy="fedavgm", sources={"held_out": few_held_out()})
    for number in range(1, 5):
        await fill(site, number)
    await site.event(ModelEvaluated, 5)
    first = await site.event(UpdateSubmitted)

    assert {first.update.name, (await site.event(ModelPublished)).server_state.name} <= await prune(site)

    await replayed(site, path := tmp_path / "run.jsonl", "summary")
    assert (await replayed(site, path, "all")).count("from round 3 on") == 2
    recording = load_recording(path)
    again = aggregate_again(recording.events, recording.objects, recorded_start(recording.events))
    assert [each.is_recorded for each in again] == [True, True]
    rows = WhatIf(recording).by_round(OtherAggregation(without=[first.client]))
    assert [(row.round, row.updates) for row in rows] == [(3, 1), (4, 1)]


@pytest.mark.usefixtures("two_kept_rounds")
async def test_a_helper_restarts_without_old_rounds_and_a_dropped_round_replays(site, tmp_path):
    token, record = new_token("help", helper="north")
    await site.system.bus.tokens.put(record)

    def helper():
        return background(Helper(lambda: Address(site.url, token), HelperFolder(tmp_path / "north", "north")).serve())

    async with helper():
        await site.start(10, protection={"helpers": ["north"], "epsilon": 8, "force": True})
        await fill(site, 1, 10)
        await fill(site, 2, 10)
        hostile = site.visitor("hostile")
        async with hostile.connected():
            upload = await hostile.encoded(place := await hostile.place())
            await hostile.upload(place, replace(upload, data=upload.data[::-1]))
        await fill(site, 3, 9)
    assert (await site.event(RoundFailed)).round == 3
    assert {(await site.event(MasksSummed)).sum.name, (await site.event(RoundPlanned)).spec.name} <= await prune(site)
    async with helper():
        await fill(site, 4, 10)

    text, last = await replayed(site, tmp_path / "run.jsonl"), await site.event(ModelPublished, 3)

    assert f"{last.model.sha256}: identical" in text
    assert f"at most 3 sums, so ε = {last.privacy.epsilon:g} " in text


@pytest.mark.usefixtures("two_kept_rounds")
@pytest.mark.usefixtures("programs_with_fedbus")
async def test_a_running_system_deletes_only_old_rounds(tmp_path):
    async with chaos_system(tmp_path, variables={"FEDBUS_GATEWAY_HEARTBEAT_S": "60"}) as chaos:
        bus, connection = chaos.bus, chaos.system.connection
        unused = await bus.objects.put(b"no event names this")
        started = await start_visitor_run(bus, chaos.run, 1)
        for number in range(1, 25):
            await Visitor(connection.gateway_url, connection.join_token, "v").visit(delta=1e-5 * number)
        await chaos.until(RoundPlanned, count=25)
        models = {data.round: data.model for data in await events_so_far(chaos, ModelPublished)}
        updates = {data.round: data.update for data in await events_so_far(chaos, UpdateSubmitted)}
        await bus.publish(RoundStarted(run="another", round=1, base_model=models[3]))

        async def is_pruned() -> bool:
            return await bus.objects.info(updates[12].name) is None

        async with background(pruning.keep_pruning(connection.settings(GC), every_s=0.1, older_than_s=0)):
            await wait_for(is_pruned, within_s=120)

        assert [number for number, ref in models.items() if not await bus.objects.info(ref.name)] == [1, 5, 7]
        for ref in (unused, updates[13], *(await find_models(bus, started)).models.values()):
            await bus.objects.check(ref)
        with pytest.raises(ModelUnknownError, match="no longer keeps the model of round 5") as refused:
            await go_back(bus, chaos.run, 5)
        assert refused.value.hint == "it has 0 (its base), 4, 8, 10, 12, 14, 16, 18 to 24"
