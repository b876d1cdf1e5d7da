"""Owners who are there only for a moment request rounds themselves. A script stands in for each one's tab."""

from __future__ import annotations

import asyncio
import contextlib
import io
from collections.abc import AsyncIterator
from dataclasses import dataclass
from zipfile import ZipFile

import httpx2
import numpy as np
import pytest
from websockets.asyncio.client import connect

from fedbus.agents.core.client_protocol.messages import Hello
from fedbus.agents.core.learning.class_sums import ClassSums
from fedbus.agents.core.schemas.events import (
    EvaluationFailed,
    ModelEvaluated,
    ModelPublished,
    RoundFailed,
    RunStarted,
    TaskAssigned,
    UserJoined,
)
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.runtime.address import PROCESS_HEADER
from fedbus.class_sums.taught import TaughtSums
from tests.broker.gateway.conftest import Talk
from tests.commands.conftest import Shell
from tests.commands.federation import only
from tests.commands.photo_federation import PhotoFederation
from tests.support.photo_sites import CLASSES

pytestmark = pytest.mark.large
RUN = "parts"
PHOTOS = 30
SAME_PROCESS = {PROCESS_HEADER: "tab"}
"""Otherwise a tab that comes back at once would find its seat taken."""


@dataclass
class Tab:
    site: str
    http: httpx2.AsyncClient
    talk: Talk

    async def post(self, path: str, **body: object) -> httpx2.Response:
        return await self.http.post(f"/site/{path}?protocol={PROTOCOL_VERSION}", json=body, headers=SAME_PROCESS)

    async def join(self, **fields: object) -> None:
        (await self.post("joined", run=RUN, user=self.site, **fields)).raise_for_status()

    async def request(self) -> int:
        return (await self.post("rounds", run=RUN)).status_code

    async def answer(self, started: RunStarted) -> None:
        labels = np.arange(PHOTOS) % len(CLASSES)
        features = np.random.default_rng(len(self.site)).normal(size=(PHOTOS, started.head.features))
        sums = ClassSums.of(features, labels, len(CLASSES), with_gram=True)
        data = TaughtSums(sums, np.zeros(len(CLASSES)), PHOTOS, PHOTOS / 2).integers().astype("<i8").tobytes()
        counts = {"examples": PHOTOS, "mismatched_images": 0, "trained_images": 0}
        metrics = UpdateMetrics(predictions=(), own_examples=True, **counts)
        reply = await self.talk.upload((await self.talk.task()).lease, data, metrics)
        assert reply.type == "upload.accepted", reply

    async def score(self, model: ModelPublished) -> None:
        counts = {"measure": "accuracy", "photos": 20, "teacher": 10, "own": 15, "shared": 18}
        event = {"run": RUN, "round": model.round, "user": self.site, "model": model.model.sha256}
        assert (await self.post("evaluations", event=event | {"side_by_side": counts})).status_code == 201


@contextlib.asynccontextmanager
async def tab_of(federation: PhotoFederation, site: str) -> AsyncIterator[Tab]:
    token = federation.tokens[site]
    url = f"{federation.url.replace('http', 'ws', 1)}/ws"
    async with federation.http(token) as http, connect(url, additional_headers=SAME_PROCESS) as socket:
        talk = Talk(socket)
        await talk.send(Hello(protocol=PROTOCOL_VERSION, token=token, client=site, engine="browser", class_sums=True))
        assert (await talk.receive()).type == "welcome"
        yield Tab(site, http, talk)


async def test_each_owner_gets_a_model_at_once_and_one_who_vanishes_blocks_nobody(shell: Shell) -> None:
    federation = await PhotoFederation.with_photos(shell, bern=(), lyon=(), zurich=())
    await federation.teach(RUN, "--rounds", "20")
    (started,) = await federation.until(RUN, RunStarted)

    async with tab_of(federation, "bern") as bern, tab_of(federation, "zurich") as zurich:
        await zurich.join(problem="undecided")
        assert await zurich.request() == 400
        await bern.join()
        assert await bern.request() == 409
        await bern.answer(started)
        await bern.score(await federation.model(RUN, 1))
        await federation.until(RUN, ModelEvaluated, round=1)

    async with tab_of(federation, "zurich") as zurich:
        await zurich.join()
        async with tab_of(federation, "lyon") as lyon:
            await lyon.join()
            assert sorted(await asyncio.gather(lyon.request(), lyon.request())) == [202, 409]
            assert await zurich.request() == 409
            assert "round 3 of parts started" in await shell.run("round", "start", RUN)
        await federation.until(RUN, RoundFailed, round=2)
        await zurich.answer(started)
        await federation.model(RUN, 3)
        assert await zurich.request() == 202
        await zurich.answer(started)
        assert (await federation.model(RUN, 4)).head.sites == ("bern", "zurich")
        assert await zurich.request() == 429
        archive = ZipFile(io.BytesIO((await zurich.http.get(f"/runs/{RUN}/rounds/1/model.zip")).content))
    assert "inference.onnx" in archive.namelist()
    assert "90.0%" not in archive.read("README.md").decode()

    seen = await federation.until(RUN, EvaluationFailed, token=federation.tokens["zurich"], round=4)
    assert {event.user for event in seen if hasattr(event, "user")} == {"zurich"}
    assert (only(ModelEvaluated, seen), seen[-1].reason) == ([], "")
    assert [task.round for task in only(TaskAssigned, seen)] == [1, 3, 4]
    assert len(only(UserJoined, seen)) == 2

    shown = await shell.run("watch", RUN)
    assert "bern, round 1" in shown
    assert "the model of round 4 is ready" in shown
    assert "No problems found" in await shell.run("verify", RUN)
