"""Visitors come and go at random while the gateway is killed. No update is lost or counted twice."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import itertools
import os
import random
import signal
from collections import Counter

import httpx2
import numpy as np
import pytest
from websockets.exceptions import WebSocketException

from fedbus.agents.core.client_protocol.messages import UploadAccepted
from fedbus.agents.core.schemas.events import ModelPublished, UpdateSubmitted
from fedbus.bus.schemas.tokens import new_token
from fedbus.replays.verify import verify_run
from tests.chaos.system import chaos_system, events_so_far
from tests.conftest import wait_for
from tests.support.visitors import Visitor, start_visitor_run

pytestmark = pytest.mark.chaos
PLACES, AT_ONCE = 5, 12
STEP = 0.25
"""The L2 norm of each update. It is below `max_update_norm`, so the aggregator does not clip."""
UNREACHABLE = (OSError, EOFError, WebSocketException, httpx2.HTTPError)


class Crowd:
    """Each upload moves its own parameter by `STEP`, so the last model shows how often each has counted."""

    def __init__(self, url: str, token: str, parameters: int) -> None:
        self.url, self.token, self.parameters = url, token, parameters
        self.sent: dict[str, tuple[str, int]] = {}
        """The visitor and the parameter of each upload, by its digest."""
        self.acknowledged: set[str] = set()
        self.have_left: set[int] = set()
        self._numbers, self._axes = itertools.count(), itertools.count()

    async def is_admitted(self) -> bool:
        with contextlib.suppress(httpx2.HTTPStatusError):
            return bool(await Visitor(self.url, self.token, "reader").get("/runs"))
        return False

    async def come_and_go(self) -> None:
        for number in self._numbers:
            chance = random.Random(number)
            tabs = [Visitor(self.url, self.token, f"v{number}") for _ in range(chance.choice([1, 1, 1, 2]))]
            for _ in range(chance.randint(1, 2)):
                habits = chance.choices(["stays", "leaves with a place", "leaves unanswered"], [6, 1, 1], k=len(tabs))
                await asyncio.gather(*map(self.visit, tabs, habits, [True, False], strict=False))
            self.have_left.add(number)

    async def visit(self, visitor: Visitor, habit: str, is_first_tab: bool) -> None:
        """Take one place. After a lost connection, try to resume it and send the same update again, as a tab does."""
        place = upload = None
        while True:
            with contextlib.suppress(*UNREACHABLE):
                async with visitor.connected(*([place.lease] if place else [])) as welcome:
                    if not welcome.resumed:
                        place, upload = await visitor.place(), None
                    if habit == "leaves with a place":
                        return
                    if upload is None:
                        axis = next(self._axes)
                        upload = await visitor.encoded(place, delta=STEP * np.eye(1, self.parameters, axis)[0])
                        self.sent[digest := hashlib.sha256(upload.data).hexdigest()] = visitor.name, axis
                    if habit == "leaves unanswered":
                        await asyncio.gather(
                            visitor.upload(place, upload), visitor.socket.close(), return_exceptions=True
                        )
                    elif isinstance(await visitor.upload(place, upload), UploadAccepted):
                        self.acknowledged.add(digest)
                    return
            if not is_first_tab:
                # The gateway keeps one connection for each name. Two tabs that both return would displace each other.
                return
            await asyncio.sleep(0.2)


@pytest.mark.timeout(1_800)
@pytest.mark.parametrize("visitors", [24, pytest.param(300, marks=pytest.mark.full)])
async def test_no_update_is_lost_or_counted_twice(tmp_path, visitors):
    async with chaos_system(tmp_path, variables={"FEDBUS_GATEWAY_HEARTBEAT_S": "20"}) as chaos:
        bus, processes = chaos.bus, chaos.system.processes
        token, record = new_token("train", run=chaos.run)
        await bus.tokens.put(record)
        settings = {"strategy": "fedavg", "rounds": 10_000, "quorum": {"fraction": 1}}
        started = await start_visitor_run(bus, chaos.run, PLACES, **settings)
        crowd = Crowd(chaos.system.connection.gateway_url, token, started.base_model.size // 4)
        await wait_for(crowd.is_admitted, within_s=120)
        async with asyncio.TaskGroup() as group:
            streams = [group.create_task(crowd.come_and_go()) for _ in range(AT_ONCE)]
            for kill in (1, 2):
                enough = len(crowd.acknowledged) + visitors // 3
                await wait_for(lambda enough=enough: len(crowd.acknowledged) >= enough, within_s=600)
                os.kill(processes.pids()["gateway"], signal.SIGKILL)
                await wait_for(lambda kill=kill: processes.restarts.get("gateway") == kill, within_s=120)
            enough = len(crowd.acknowledged) + PLACES
            await wait_for(
                lambda: crowd.have_left >= set(range(visitors)) and len(crowd.acknowledged) >= enough, within_s=600
            )
            # Further visitors fill the round of the last acknowledged update.
            acknowledged = set(crowd.acknowledged)
            last = await chaos.until(ModelPublished, count=(await events_so_far(chaos, UpdateSubmitted))[-1].round)
            for stream in streams:
                stream.cancel()
        updates = [update for update in await events_so_far(chaos, UpdateSubmitted) if update.round <= last.round]
        after, before = [np.frombuffer(await bus.objects.get(ref), "<f4") for ref in (last.model, started.base_model)]
        verdict = await verify_run(bus, chaos.run)

    stored = {update.update.sha256 for update in updates}
    assert acknowledged <= stored
    assert len(stored) == len(updates) == PLACES * last.round
    expected = np.zeros(crowd.parameters)
    expected[[crowd.sent[digest][1] for digest in stored]] = 1
    np.testing.assert_allclose(PLACES * (after - before) / STEP, expected, atol=1e-3)
    assert max(Counter((update.round, crowd.sent[update.update.sha256][0]) for update in updates).values()) == 1
    assert (verdict.problems, dict(processes.restarts)) == ([], {"gateway": 2})
    print(f"{last.round} rounds, {len(crowd.sent)} uploads, {len(stored)} counted, {len(acknowledged)} acknowledged")
