"""A site speaks only for itself, only in its open runs, and cannot fill the store."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from starlette.exceptions import HTTPException
from starlette.requests import Request

from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.schemas.events import ModelPublished, RunFinished, SiteEvaluation, UserEvaluated, UserJoined
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.gateway.routes import sites
from fedbus.agents.gateway.routes.site_presence import SitePresence
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.values import Frozen
from tests.support.builders import ANY_REF, BASE_REF, RUN, START, config, run_started


class Gateway:
    """The paths of sites on a bus in memory. Its run has two classes, and the sites bern and lyon."""

    def __init__(self, **settings: object) -> None:
        self.bus = MemoryBus(EventLog(lambda: START), MemoryObjects())
        self.bus.log.append(run_started(config(rounds=2).model_copy(update={"sites": ("bern", "lyon"), **settings})))
        documents = SimpleNamespace(dataset_of=AsyncMock(return_value=SimpleNamespace(classes=("no", "yes"))))
        driver = SimpleNamespace(bus=self.bus, documents=documents)
        self.presence = SitePresence(driver)
        self._paths = sites.SitePaths(driver, self.presence, None)

    async def status(self, path: str, body: Frozen | bytes, site: str | None = "bern") -> int:
        content = body if isinstance(body, bytes) else body.model_dump_json().encode()
        scope = {"type": "http", "method": "POST", "headers": [(b"content-type", b"application/json")]}
        receive = AsyncMock(return_value={"type": "http.request", "body": content})
        request = Request(scope | {GRANT: Grant("token", "site", site=site)}, receive)
        try:
            return (await self._paths.served(getattr(self._paths, path))(request)).status_code
        except HTTPException as error:
            return error.status_code

    def events[P](self, kind: type[P]) -> list[P]:
        return [stored.event.data for stored in self.bus.log if isinstance(stored.event.data, kind)]


def scores(number: int = 0, model: str = BASE_REF.sha256, *, user: str = "bern", predicted: int = 1) -> SiteEvaluation:
    event = {"run": RUN, "round": number, "user": user, "model": model, "examples": 20, "score": {"accuracy": 0.5}}
    part = {"examples": 20, "means": {}, "cells": [(0, predicted, 20)]}
    return SiteEvaluation.model_validate({"event": event, "sums": {"parts": [part]}})


@pytest.mark.parametrize(
    ("token_of", "user", "run", "status"),
    [
        ("bern", "lyon", RUN, 400),
        ("oslo", "oslo", RUN, 400),
        ("bern", "bern", "other", 400),
        (None, "bern", RUN, 403),
    ],
)
async def test_a_message_for_another_site_or_run_leaves_no_trace(token_of, user, run, status) -> None:
    gateway, evaluation = Gateway(), scores(user=user)
    evaluation = evaluation.model_copy(update={"event": evaluation.event.model_copy(update={"run": run})})
    assert await gateway.status("joined", UserJoined(run=run, user=user), token_of) == status
    assert await gateway.status("evaluation", evaluation, token_of) == status
    assert (gateway.bus.log.last_sequence, gateway.bus.objects.contents) == (1, {})


async def test_each_changed_answer_of_a_site_gets_the_next_number_until_the_limit_or_the_end(monkeypatch) -> None:
    monkeypatch.setattr(sites, "MAX_JOINS", 3)
    gateway = Gateway()

    async def join(examples: int, site: str = "bern") -> int:
        return await gateway.status("joined", UserJoined(run=RUN, user=site, examples=examples, attempt=9), site)

    assert [await join(examples) for examples in (50, 50, 60, 50, 70, 50)] == [201, 200, 201, 201, 400, 200]
    assert await join(80, "lyon") == 201
    gateway.bus.log.append(RunFinished(run=RUN, status="cancelled", rounds=0))
    assert await join(90, "lyon") == 410
    assert [(each.attempt, each.examples) for each in gateway.events(UserJoined)] == [
        (1, 50),
        (2, 60),
        (3, 50),
        (1, 80),
    ]


async def test_a_site_scores_each_published_model_once_and_in_order() -> None:
    gateway, trained = Gateway(), ANY_REF.sha256
    facts = {"inputs_digest": trained, "strategy": "fedavg", "updates": 2, "examples": 9}
    gateway.bus.log.append(ModelPublished(run=RUN, round=1, model=ANY_REF, parent=BASE_REF, **facts))
    steps = [
        ("another site is first", scores(user="lyon"), 201),
        ("skipped round", scores(1, trained), 400),
        ("other model", scores(0, trained), 400),
        ("unknown class", scores(predicted=2), 400),
        ("base model", scores(), 201),
        ("repeated", scores(), 200),
        ("changed", scores(predicted=0), 409),
        ("earlier model", scores(1), 400),
        ("next model", scores(1, trained), 201),
        ("unpublished model", scores(2, trained), 400),
    ]
    for name, evaluation, status in steps:
        assert await gateway.status("evaluation", evaluation, evaluation.event.user) == status, name
    published = gateway.events(UserEvaluated)
    assert [(each.user, each.round) for each in published] == [("lyon", 0), ("bern", 0), ("bern", 1)]
    assert gateway.bus.objects.contents == {published[0].sums.sha256: scores().sums.model_dump_json().encode()}


async def test_a_run_takes_only_its_own_kind_of_scores() -> None:
    counts = {"measure": "accuracy", "photos": 20, "teacher": 10, "own": 15, "shared": 18}
    event = {"run": RUN, "round": 0, "user": "bern", "model": BASE_REF.sha256, "side_by_side": counts}
    side_by_side = SiteEvaluation.model_validate({"event": event})
    taught = Gateway(strategy="class-sums", labelling=LabellingSpec(provider="model", model="siglip"))
    for gateway, wrong, right in ((Gateway(), side_by_side, scores()), (taught, scores(), side_by_side)):
        assert await gateway.status("evaluation", wrong) == 400
        assert (gateway.events(UserEvaluated), gateway.bus.objects.contents) == ([], {})
        assert await gateway.status("evaluation", right) == 201


async def test_only_new_summaries_count_towards_the_limit_of_their_site(monkeypatch) -> None:
    monkeypatch.setattr(sites, "MAX_SUMMARIES", 2)
    gateway = Gateway()
    statuses = [await gateway.status("summary", content) for content in (b"1", b"1", b"2", b"3", b"2")]
    assert (statuses, await gateway.status("summary", b"4", "lyon")) == ([201, 201, 201, 400, 201], 201)
    offered = {site: gateway.bus.objects.read(ref) for site, ref in gateway.presence.summaries.items()}
    assert (offered, len(gateway.bus.objects.contents)) == ({"bern": b"2", "lyon": b"4"}, 3)
