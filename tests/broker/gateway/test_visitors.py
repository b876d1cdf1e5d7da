"""Runs with visitors, with real agents and scripted visitors."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, replace

import httpx2
import numpy as np
import pytest
import pytest_asyncio

from fedbus.agents.core.client_protocol.messages import Assignment, Ping, Pong, Ready, UploadAccepted
from fedbus.agents.core.privacy.accounting import epsilon_of
from fedbus.agents.core.schemas.events import (
    ModelEvaluated,
    ModelPublished,
    RoundClosed,
    RoundFailed,
    RoundPlanned,
    RunFinished,
    UpdateSubmitted,
)
from fedbus.agents.helper.folder import HelperFolder
from fedbus.agents.helper.service import Helper
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.bundled_files import DEFAULT_HELD_OUT_DATA
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.tokens import new_token
from fedbus.replays.verify import verify_run
from fedbus.runs.models import ModelUnknownError
from fedbus.runs.undo import go_back
from tests.browser.system import System, whole_system
from tests.conftest import wait_for
from tests.support.visitors import Visitor, start_visitor_run


@dataclass
class Site:
    """One run, and its public token."""

    system: System
    url: str
    run: str
    token: str

    async def start(self, places, **settings):
        return await start_visitor_run(self.system.bus, self.run, places, **{"strategy": "fedavg", **settings})

    def visitor(self, name: str, address: str = "127.0.0.1") -> Visitor:
        return Visitor(self.url, self.token, name, address)

    async def event(self, kind, count: int = 1):
        return (await self.system.events_until(self.run, kind, count=count))[-1]

    async def change(self, count: int = 1) -> np.ndarray:
        published, objects = await self.event(ModelPublished, count), self.system.bus.objects
        after, before = [np.frombuffer(await objects.get(ref), "<f4") for ref in (published.model, published.parent)]
        return after - before

    async def model_when(self, condition):
        async def found():
            return condition(model := await self.visitor("reader").model(self.run)) and model

        return await wait_for(found, within_s=120)

    async def verify(self) -> None:
        assert not (await verify_run(self.system.bus, self.run)).problems


@pytest_asyncio.fixture
async def site(tmp_path):
    token, record = new_token("train", run="birds")
    async with whole_system(tmp_path, tmp_path) as system:
        await system.bus.tokens.put(record)
        async with system.gateway(heartbeat_s=60) as url:
            yield Site(system, url, "birds", token)


def along(axis: int, length: float, started) -> np.ndarray:
    return length * np.eye(1, started.base_model.size // 4, axis)[0]


async def queue_up(visitor: Visitor) -> None:
    await visitor.send(Ready())
    await visitor.send(Ping())
    assert isinstance(await visitor.receive(Pong, Assignment), Pong)


async def test_a_round_needs_different_visitors_and_weighs_them_by_their_examples(site):
    started = await site.start(3)
    first = site.visitor("first")
    await first.visit(7, delta=along(0, 0.25, started))
    async with first.connected():
        await queue_up(first)
        assert (await site.model_when(lambda model: model.places.taken)).round == 0
        await site.visitor("second").visit(11, delta=along(1, 0.25, started))
        await site.visitor("third").visit(13, delta=along(2, 0.25, started))
        assert (await first.receive(Assignment)).task.round == 2

    assert (await site.change())[:3] == pytest.approx(0.25 * np.array([7, 11, 13]) / 31, abs=1e-6)
    assert (await first.model(site.run)).weights == (await site.event(ModelPublished)).model
    assert "first" not in (await site.event(UpdateSubmitted)).client
    await site.verify()


async def test_neither_a_claimed_number_of_examples_nor_a_large_update_wins_a_round(site):
    started = await site.start(5)
    hostile = site.visitor("hostile")
    async with hostile.connected():
        place = await hostile.place()
        assert "1 to 20 own examples" in (await hostile.upload(place, await hostile.encoded(place, 21))).reason
    await hostile.visit(20, delta=along(0, -1024, started))
    for name in "abcd":
        await site.visitor(name).visit(1, delta=along(0, 0.3, started))

    assert (await site.change())[0] == pytest.approx(0.3 * (4 - 2) / 6, abs=1e-6)
    await site.verify()


async def test_one_address_gets_a_minority_of_the_places(site):
    await site.start(3)
    await site.visitor("one", "127.0.0.2").visit()
    twin = site.visitor("twin", "127.0.0.2")
    async with twin.connected():
        await queue_up(twin)
        assert [await site.visitor(f"at-{host}", f"127.0.0.{host}").visit() for host in (3, 4)] == [1, 1]
        assert (await twin.receive(Assignment)).task.round == 2


async def test_a_school_fills_a_round_and_a_run_without_scores_completes(site):
    await site.start({"places": 3, "per_address": 3}, rounds=1)
    await asyncio.gather(*(site.visitor(name, "127.0.0.2").visit() for name in "abc"))

    finished = await site.event(RunFinished)
    model = await site.model_when(lambda model: not model.is_open)
    assert (finished.status, model.weights, model.round, model.places) == ("completed", finished.final_model, 1, None)
    with pytest.raises(httpx2.HTTPStatusError, match="403"):
        await site.visitor("a").model("another")


async def test_a_period_closes_a_round_of_two_and_held_out_examples_measure_it(site):
    await site.start(5, asynchronous={"period_s": 0.001}, sources={"held_out": DEFAULT_HELD_OUT_DATA})
    assert [await site.visitor(name).visit() for name in "ab"] == [1, 1]

    closed = await site.event(RoundClosed)
    assert (closed.reason, closed.accepted) == ("period", 2)
    assert (await site.event(ModelEvaluated, 2)).round == 1


async def test_the_operator_goes_back_without_waiting_for_visitors(site):
    await site.start(2)
    for name in "abcde":
        await site.visitor(name).visit()
    with pytest.raises(ModelUnknownError):
        await go_back(site.system.bus, site.run, 3)

    assert await go_back(site.system.bus, site.run, 1) == (1, 4)

    good, model = await site.event(ModelPublished), await site.model_when(lambda model: model.places.round == 4)
    assert (model.round, model.weights, model.places.taken) == (1, good.model, 0)
    assert [await site.visitor(name).visit() for name in "ef"] == [4, 4]
    assert (await site.event(ModelPublished, 3)).parent == good.model
    await site.verify()


async def test_a_protected_run_survives_a_spoilt_sum_and_outlives_the_budget_of_a_visitor(site, tmp_path):
    token, record = new_token("help", helper="north")
    await site.system.bus.tokens.put(record)
    async with background(Helper(lambda: Address(site.url, token), HelperFolder(tmp_path / "north", "north")).serve()):
        protection = {"helpers": ["north"], "epsilon": 8, "max_participations": 1, "force": True}
        await site.start(10, protection=protection)
        hostile = site.visitor("hostile")
        async with hostile.connected():
            upload = await hostile.encoded(place := await hostile.place())
            assert isinstance(await hostile.upload(place, replace(upload, data=upload.data[::-1])), UploadAccepted)
        await asyncio.gather(*(site.visitor(f"v{number}").visit(3, 1) for number in range(29)))
        published = await site.event(ModelPublished, 2)

    assert ((await site.event(RoundFailed)).code, published.round) == ("unusable_sum", 3)
    assert (await site.event(RoundPlanned, 2)).base_model == (await site.event(RoundPlanned)).base_model
    # Another visitor would take the place, so the sums differ by up to two clip norms.
    assert 7.9 < published.privacy.epsilon == epsilon_of(published.privacy.noise / 2, 1, 1e-5) <= 8
    assert (await site.event(UpdateSubmitted, 30)).metrics.judged == 0
    await site.verify()
