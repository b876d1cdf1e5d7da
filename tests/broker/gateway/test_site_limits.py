"""A site cannot fill the gateway's memory with requests that it never finishes."""

import asyncio
import contextlib

from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.gateway.routes.sites import MAX_POSTS
from fedbus.agents.gateway.transport import access
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.tokens import new_token
from tests.broker.gateway.conftest import reading, serving
from tests.support.builders import config

SUMMARY = f"/site/summary?protocol={PROTOCOL_VERSION}"


async def test_open_downloads_and_messages_of_a_site_are_limited(bus, tmp_path, monkeypatch):
    monkeypatch.setattr(access, "MAX_SITE_STREAMS", 2)
    token, record = new_token("site", site="bern")
    await bus.tokens.put(record)
    settings = config(users=1).model_copy(update={"sites": ("bern",)})

    async def endless():
        yield b"{"
        await asyncio.Event().wait()

    async with (
        serving(bus, tmp_path, settings, parameters=8_000_000) as gateway,
        reading(gateway, token) as http,
        contextlib.AsyncExitStack() as stack,
    ):
        path = f"/objects/{gateway.started.base_model.sha256}"
        downloads = [await stack.enter_async_context(http.stream("GET", path)) for _ in range(3)]
        assert [each.status_code for each in downloads] == [200, 200, 429]

        async def is_refused():
            post = http.post(SUMMARY, content=endless(), headers={"Content-Type": "application/json"})
            await stack.enter_async_context(background(post))
            return (await http.post(SUMMARY, json={})).status_code == 429

        assert (await http.post(SUMMARY, json={})).status_code == 201
        assert any([await is_refused() for _ in range(5 * MAX_POSTS)])
