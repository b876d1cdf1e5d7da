"""Sites and helpers tell the gateway's answers from those of a proxy and of another version."""

from __future__ import annotations

import hashlib
import json
import logging
from collections.abc import AsyncIterator, Callable

import httpx2
import pytest

from fedbus.agents.core.client_protocol.grants import AccessRefusedError
from fedbus.agents.core.schemas.events import RunFinished, UpdateRejected, UserJoined
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.gateway.routes.party_responses import HelperMessageError, error_response
from fedbus.agents.gateway.transport.access import refusal
from fedbus.agents.helper.gateway import Gateway
from fedbus.agents.runtime.address import GatewayUnreachableError
from fedbus.agents.runtime.gateway_connection import OtherVersionError, RequestRefusedError
from fedbus.bus.errors import ConflictingEventError
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import new_event
from fedbus.bus.schemas.payload import Payload
from fedbus.sites.connection import SiteGateway
from fedbus.sites.following.run_feed import RunFeed, RunRewoundError

PAGE = b"<html><body>Your token has expired [token]</body></html>"
JOINED = UserJoined(run="heart", user="bern")
FINISHED = RunFinished(run="heart", status="completed", rounds=1)


def response(status: int, body: bytes, media_type: str = "text/plain") -> httpx2.Response:
    async def blocks() -> AsyncIterator[bytes]:
        yield body

    return httpx2.Response(status, content=blocks(), headers={"Content-Type": media_type, "Location": "/login"})


def mocked(respond: Callable[[httpx2.Request], httpx2.Response]) -> httpx2.AsyncClient:
    return httpx2.AsyncClient(base_url="http://gateway", transport=httpx2.MockTransport(respond))


def site_gateway(respond: Callable[[httpx2.Request], httpx2.Response]) -> SiteGateway:
    return SiteGateway(mocked(respond), [].append)


def event_json(data: Payload) -> dict:
    return json.loads(new_event(data, source="test").to_json())


def feed_of(events: list[dict]) -> httpx2.Response:
    lines = [f"id: {sequence}\ndata: {json.dumps(event)}\n\n" for sequence, event in enumerate(events, 1)]
    return response(200, "".join([*lines, "event: caught-up\ndata: 0\n\n"]).encode(), "text/event-stream")


@pytest.mark.parametrize("status", [200, 204, 301, 302, 400, 401, 403, 404, 405, 409, 410, 413, 421, 429, 502])
@pytest.mark.parametrize(("body", "media_type"), [(PAGE, "text/html"), (b"denied [policy-7]\n", "text/plain")])
async def test_no_answer_of_a_proxy_is_a_refusal_or_a_receipt(status: int, body: bytes, media_type: str) -> None:
    gateway = site_gateway(lambda _: response(status, body, media_type))
    with pytest.raises(GatewayUnreachableError):
        await gateway.site_runs()
    with pytest.raises(GatewayUnreachableError):
        await gateway.post("/site/joined", b"{}", "application/json", {})
    with pytest.raises(GatewayUnreachableError):
        await anext(gateway.events("heart"))


async def test_the_refusals_of_the_gateway_are_recognised_however_long_they_are() -> None:
    for written in (
        refusal(AccessRefusedError("token", "the token is revoked")),
        refusal(AccessRefusedError("role", "this token has the role watch")),
        error_response(HelperMessageError("wrong\n" * 500)),
        error_response(ConflictingEventError("there is another one")),
    ):
        gateway = site_gateway(lambda _, written=written: response(written.status_code, written.body))
        with pytest.raises(RequestRefusedError) as raised:
            await gateway.site_runs()
        assert raised.value.status == written.status_code


async def test_a_site_waits_for_a_change_of_its_list() -> None:
    body, known = b'{"site":"bern","runs":["heart"],"protocol":%d}' % PROTOCOL_VERSION, []

    def respond(request: httpx2.Request) -> httpx2.Response:
        known.append(request.url.params.get("known"))
        return response(200, body, "application/json")

    gateway = site_gateway(respond)
    assert (await gateway.site_runs()).runs == (await gateway.site_runs(waits=True)).runs == ("heart",)
    assert known == [None, hashlib.sha256(body).hexdigest()]


async def test_a_site_reads_past_unreadable_events_and_logs_each_rejection_once(
    caplog: pytest.LogCaptureFixture,
) -> None:
    rejected = UpdateRejected(
        run="heart", round=3, user="bern", attempt="s17", code="norm", reason="it is absurdly large", client="bern"
    )
    events = [event_json(JOINED) | {"type": "fedbus.noise.added"}, event_json(rejected), event_json(FINISHED)]
    feed = RunFeed(site_gateway(lambda _: feed_of(events)), "heart")
    with caplog.at_level(logging.INFO):
        async with background(feed.read()):
            await feed.caught_up.wait()
        feed.log_rejection(3, "norm", "it is absurdly large")
    assert feed.finished == FINISHED
    assert caplog.messages.count("heart: the update of round 3 was rejected: it is absurdly large (norm)") == 1


async def test_a_site_notices_that_another_event_has_the_sequence_of_its_newest_one() -> None:
    events = [event_json(JOINED)]
    feed = RunFeed(site_gateway(lambda _: feed_of(events)), "heart")
    async with background(feed.read()):
        await feed.caught_up.wait()
    events.append(event_json(FINISHED))
    await feed.check_history()
    events[0] = event_json(JOINED)
    with pytest.raises(RunRewoundError):
        await feed.check_history()


async def test_a_released_gateway_which_refuses_nobody_is_told_to_upgrade() -> None:
    site = site_gateway(lambda _: response(200, b'{"site":"bern","runs":[],"summary":null,"revision":3}'))
    helper = Gateway(mocked(lambda _: response(200, b'{"runs":[]}')), "north")
    for request in (site.site_runs(), helper.runs(None)):
        with pytest.raises(OtherVersionError, match="the coordinator must upgrade"):
            await request
