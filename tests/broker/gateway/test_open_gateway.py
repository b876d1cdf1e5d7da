"""A gateway without tokens serves only the programs and pages of its own machine."""

from __future__ import annotations

import httpx2
import pytest
from websockets.exceptions import InvalidStatus

from fedbus.agents.core.schemas.events import RunFinished
from tests.broker.gateway.conftest import Gateway, granted, talking
from tests.conftest import wait_for

CANCEL = "/runs/shop/cancel"


async def test_forwarded_requests_are_refused_until_there_is_a_token(
    gateway: Gateway, http: httpx2.AsyncClient
) -> None:
    for name in ("Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-IP"):
        refused = await http.get("/runs", headers={name: "127.0.0.2"})
        assert (refused.status_code, refused.text.split()[-1]) == (401, "[token]")
    forwarded = {"X-Forwarded-For": "127.0.0.2"}
    with pytest.raises(InvalidStatus, match="401"):
        async with talking(gateway, additional_headers=forwarded):
            pass
    headers = forwarded | {"Authorization": f"Bearer {await granted(gateway.bus, 'watch')}"}

    async def is_served() -> bool:
        return (await http.get("/runs", headers=headers)).is_success

    await wait_for(is_served)


async def test_only_its_own_pages_can_write(gateway: Gateway, http: httpx2.AsyncClient) -> None:
    for origin in ("https://shop.example", "http://127.0.0.1:1", "null"):
        refused = await http.post(CANCEL, json={"reason": "foreign"}, headers={"Origin": origin})
        assert (refused.status_code, refused.text.split()[-1]) == (403, "[origin_refused]")
    assert await gateway.events(RunFinished) == []
    assert (await http.post(CANCEL, json={"reason": "own"}, headers={"Origin": gateway.url})).is_success
