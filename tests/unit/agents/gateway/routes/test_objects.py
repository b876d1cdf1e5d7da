"""Who gets an object, and which of its bytes. The gateway's driver is a stand-in with one run at two sites."""

from __future__ import annotations

from collections.abc import AsyncIterator
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from starlette.datastructures import Headers
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse

from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.client_protocol.recent_objects import RecentObjects
from fedbus.agents.core.client_protocol.rights import RunScope
from fedbus.agents.core.client_protocol.site_data import SiteData
from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.agents.gateway.driver.object_cache import ObjectCache
from fedbus.agents.gateway.routes import objects
from fedbus.agents.gateway.routes.objects import ObjectPaths
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.values import Ref
from tests.support.builders import RUN, assigned, config, ref_of, run_started

MODEL = b"0123456789"
CONTENTS = (MODEL, b"state", b"summary", b"offered", b"update", b"secret")
TAG = f'"{ref_of(MODEL).sha256}"'
ADMIN = Grant("admin", "admin")


class Store(MemoryObjects):
    async def stream(self, ref: Ref, *, start: int, end: int) -> AsyncIterator[bytes]:
        for byte in self.read(ref)[start:end]:
            yield bytes([byte])


@pytest.fixture
def driver() -> SimpleNamespace:
    store, recent = Store(), RecentObjects()
    model, state, _, offered, _, secret = map(store.add, CONTENTS)
    recent.fold(run_started(config()).model_copy(update={"base_model": model, "dataset": secret}))
    recent.fold(assigned("bern").model_copy(update={"state": state}))
    scope = RunScope(RUN, ("bern", "oslo"), (), "ada")
    return SimpleNamespace(
        bus=SimpleNamespace(objects=store),
        object_cache=ObjectCache(store),
        core=SimpleNamespace(is_caught_up=True),
        runs=SimpleNamespace(objects=recent, scope_of=lambda _: scope, scopes=list, is_secret=secret.sha256.__eq__),
        offered_objects={offered.sha256},
        location=SimpleNamespace(find=lambda _: None),
        earlier_objects=SimpleNamespace(find=lambda _: []),
        access_log=AsyncMock(),
        catch_up=AsyncMock(),
        wait_for_recall=AsyncMock(),
    )


@pytest.fixture
def paths(driver: SimpleNamespace) -> ObjectPaths:
    site = SiteState(site="bern", state="connected", summary=ref_of(b"summary"))
    return ObjectPaths(driver, SimpleNamespace(summaries={"bern": site.summary}, states=lambda: [site]))


async def _get(paths: ObjectPaths, content: bytes, grant: Grant = ADMIN, headers: dict | None = None) -> Response:
    scope = {"type": "http", "method": "GET", "path_params": {"sha256": ref_of(content).sha256}, GRANT: grant}
    return await paths(Request(scope | {"headers": Headers(headers or {}).raw}))


@pytest.mark.parametrize(
    ("grant", "served"),
    [
        (ADMIN, {MODEL, b"state", b"summary", b"offered", b"update"}),
        (Grant("a", "site", site="bern"), {MODEL, b"state", b"offered"}),
        (Grant("a", "site", site="oslo"), {MODEL, b"offered"}),
        (Grant("a", "site", site="rome"), {b"offered"}),
        (Grant("a", "research", researcher="ada"), {MODEL, b"summary", b"offered"}),
        (Grant("a", "research", researcher="bob"), {b"summary", b"offered"}),
        (Grant("a", "train"), {b"offered"}),
        (Grant("a", "watch"), set()),
    ],
)
async def test_a_hidden_object_looks_like_a_missing_one(paths: ObjectPaths, grant: Grant, served: set[bytes]) -> None:
    missing = await _get(paths, b"missing", grant)
    for content in CONTENTS:
        response = await _get(paths, content, grant)
        assert (response.status_code, response.body) == ((200, content) if content in served else (404, missing.body))


@pytest.mark.parametrize("is_streamed", [False, True])
@pytest.mark.parametrize(
    ("headers", "status", "body", "part"),
    [
        ({"if-none-match": '"other"'}, 200, MODEL, None),
        ({"if-none-match": f'"other", {TAG}'}, 304, b"", None),
        ({"range": "bytes=2-4", "if-range": TAG}, 206, b"234", "bytes 2-4/10"),
        ({"range": "bytes=2-4", "if-range": '"other"'}, 200, MODEL, None),
        ({"range": "bytes=10-"}, 416, b"", "bytes */10"),
    ],
)
async def test_cached_and_streamed_objects_answer_ranges_alike(
    paths: ObjectPaths,
    monkeypatch: pytest.MonkeyPatch,
    is_streamed: bool,
    headers: dict,
    status: int,
    body: bytes,
    part: str | None,
) -> None:
    monkeypatch.setattr(objects, "MAX_OBJECT_BYTES", len(MODEL) - is_streamed)
    response = await _get(paths, MODEL, headers=headers)
    assert isinstance(response, StreamingResponse) == (is_streamed and bool(body))
    sent = b"".join([chunk async for chunk in response.body_iterator]) if is_streamed and body else response.body
    assert (response.status_code, sent, response.headers.get("content-range")) == (status, body, part)
    assert int(response.headers.get("content-length", 0)) == paths.served_bytes == len(body)
    assert response.headers["cache-control"].startswith("private")


async def test_a_download_is_recorded_and_an_erased_object_is_forgotten(
    paths: ObjectPaths, driver: SimpleNamespace
) -> None:
    await _get(paths, b"summary")
    driver.access_log.read.assert_awaited_once_with(ADMIN, [SiteData("bern", None, "summary")])
    driver.access_log.read_object.assert_awaited_once_with(ADMIN, ref_of(b"summary").sha256)
    driver.bus.objects.contents.clear()
    paths.forget()
    assert (
        await _get(paths, b"summary", headers={"if-none-match": ref_of(b"summary").sha256.join('""')})
    ).status_code == 404


async def test_nothing_is_served_before_the_gateway_knows_what_is_secret(
    paths: ObjectPaths, driver: SimpleNamespace
) -> None:
    driver.core.is_caught_up = False
    assert (await _get(paths, MODEL)).status_code == 503
    driver.core.is_caught_up = True
    driver.runs.is_secret = lambda _: True if driver.wait_for_recall.await_count else None
    assert (await _get(paths, MODEL)).status_code == 404
    driver.catch_up.side_effect = TimeoutError
    assert (await _get(paths, MODEL, Grant("a", "train"))).status_code == 503
