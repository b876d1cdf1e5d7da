"""The event feed of a run: from the first event, live, and resumed after a lost connection."""

from __future__ import annotations

import asyncio
import json
import logging

import httpx2
import pytest

from fedbus.agents.core.schemas.events import Progress, RoundStarted
from fedbus.bus.broker import consumer_slots
from fedbus.bus.schemas.subjects import EVENT_STREAM
from tests.broker.gateway.conftest import Gateway, feed
from tests.conftest import wait_for


async def test_a_feed_starts_with_the_first_event_and_continues_live(
    gateway: Gateway, http: httpx2.AsyncClient
) -> None:
    async with feed(http, "/runs/shop/events") as messages:
        first = await anext(messages)
        assert json.loads(first["data"])["type"] == "fedbus.run.started"
        assert (await anext(messages))["event"] == "caught-up"
        published = await gateway.bus.publish(RoundStarted(run="shop", round=1))
        second = await anext(messages)
        assert second["id"] == str(published.sequence)


@pytest.mark.parametrize("how", ["header", "query"])
async def test_a_feed_resumes_after_the_last_event_that_was_received(
    gateway: Gateway, http: httpx2.AsyncClient, how: str
) -> None:
    for number in (1, 2, 3):
        await gateway.bus.publish(RoundStarted(run="shop", round=number))
    async with feed(http, "/runs/shop/events") as messages:
        seen = [await anext(messages) for _ in range(2)]
    last = seen[-1]["id"]
    path, headers = "/runs/shop/events", {"Last-Event-ID": last}
    if how == "query":
        path, headers = f"{path}?since={last}", {}
    async with feed(http, path, **headers) as messages:
        assert json.loads((await anext(messages))["data"])["data"]["round"] == 2


async def test_a_feed_contains_live_progress(gateway: Gateway, http: httpx2.AsyncClient) -> None:
    progress = Progress(run="shop", round=1, user="u0", client="c", phase="train", images_seen=3)
    async with feed(http, "/runs/shop/events") as messages:
        while (await anext(messages)).get("event") != "caught-up":
            pass
        reading = asyncio.ensure_future(anext(messages))

        async def received() -> bool:
            # Progress that is published before the feed has subscribed is lost, so repeat it.
            await gateway.bus.publish_live(progress)
            return reading.done()

        await wait_for(received)
        message = reading.result()
    assert message["event"] == "progress"
    assert json.loads(message["data"])["user"] == "u0"


async def test_an_invalid_run_name_or_sequence_is_refused(http: httpx2.AsyncClient) -> None:
    assert (await http.get("/runs/no%20run/events")).status_code in (400, 404)
    assert (await http.get("/runs/shop/events?since=minus")).status_code == 400


async def test_a_feed_waits_for_a_run_that_does_not_exist_yet(gateway: Gateway, http: httpx2.AsyncClient) -> None:
    async with feed(http, "/runs/later/events") as messages:
        assert (await anext(messages))["event"] == "caught-up"
        await gateway.bus.publish(gateway.started.model_copy(update={"run": "later"}))
        assert json.loads((await anext(messages))["data"])["type"] == "fedbus.run.started"


async def test_a_reader_that_does_not_wait_gets_an_error_for_an_unknown_run(
    gateway: Gateway, http: httpx2.AsyncClient
) -> None:
    answer = await http.get("/runs/unknown/events?wait=0")
    assert (answer.status_code, answer.text) == (404, "there is no run unknown [run_unknown]\n")
    await gateway.bus.publish(gateway.started.model_copy(update={"run": "unknown"}))
    async with feed(http, "/runs/unknown/events?wait=0") as messages:
        assert json.loads((await anext(messages))["data"])["type"] == "fedbus.run.started"


async def test_readers_who_leave_at_once_do_not_disturb_the_gateway(
    gateway: Gateway, http: httpx2.AsyncClient, caplog: pytest.LogCaptureFixture
) -> None:
    async def consumers() -> int:
        return (await gateway.bus.connection.stream_info(EVENT_STREAM)).state.consumer_count

    async def only_agents_are_left() -> bool:
        return await consumers() <= of_agents

    of_agents, subscriptions = await consumers(), len(gateway.bus.connection.nc._subs)
    for _ in range(100):
        async with http.stream("GET", "/runs/shop/events") as response:
            assert response.status_code == 200
    await wait_for(only_agents_are_left, within_s=20)
    await wait_for(lambda: len(gateway.bus.connection.nc._subs) <= subscriptions)
    assert (gateway.bus.connection.losses, gateway.bus.connection.retries) == (0, 0)
    assert [record.message for record in caplog.records if record.levelno >= logging.WARNING] == []


async def test_a_feed_tells_its_reader_to_come_back_while_the_broker_is_full(
    gateway: Gateway, http: httpx2.AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(consumer_slots, "MAX_CONSUMERS", 1)
    monkeypatch.setattr(consumer_slots, "WATCHER_WAIT_S", 0)
    text = (await http.get("/runs/shop/events")).text
    assert text.endswith("[too_many_watchers]\nretry: 10000\n\n")
    assert "data:" not in text
