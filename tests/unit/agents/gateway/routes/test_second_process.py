"""A second process with a site's token is refused, or waits, until the first one has lost its seat."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from starlette.datastructures import Headers
from starlette.requests import Request
from starlette.responses import Response

from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.client_protocol.seats import Holder
from fedbus.agents.gateway.routes import second_process
from fedbus.agents.gateway.routes.second_process import IN_FLIGHT_S, WAIT_S, for_first_process
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.agents.runtime.address import PROCESS_HEADER

ARRIVAL = 100.0


@pytest.mark.parametrize(
    ("process", "heard_s", "freed_s", "end_reason", "status", "waited_s"),
    [
        ("mine", 9, 99, "", 200, 0),
        ("other", IN_FLIGHT_S + 1, 99, "", 403, IN_FLIGHT_S + 1),
        ("other", IN_FLIGHT_S, 5, "", 200, 5),
        ("other", IN_FLIGHT_S, 99, "", 503, WAIT_S + 1),
        ("other", 0, 5, "revoked", 401, 5),
    ],
)
async def test_only_a_later_sign_of_life_proves_that_the_seat_is_taken(
    monkeypatch: pytest.MonkeyPatch,
    process: str,
    heard_s: float,
    freed_s: float,
    end_reason: str,
    status: int,
    waited_s: float,
) -> None:
    """The holder sends until ``heard_s`` after the request has arrived, and loses its seat at ``freed_s``."""
    second = AsyncMock()
    monkeypatch.setattr(second_process, "asyncio", SimpleNamespace(sleep=second))
    monkeypatch.setattr(second_process, "time", SimpleNamespace(monotonic=lambda: ARRIVAL + second.await_count))

    def holder(_: Grant, now: float) -> Holder | None:
        return Holder(process, min(now, ARRIVAL + heard_s)) if now < ARRIVAL + freed_s else None

    driver = SimpleNamespace(seats=Mock(holder=holder), access_log=AsyncMock())
    grant = Grant("site-bern", "site", site="bern", token_id="id", end_reason=end_reason)
    request = Request({"type": "http", "headers": Headers({PROCESS_HEADER: "mine"}).raw, GRANT: grant})
    response = await for_first_process(driver, AsyncMock(return_value=Response()))(request)

    assert (response.status_code, second.await_count) == (status, waited_s)
    assert driver.access_log.refused.await_count == (status == 403)
    now = ARRIVAL + waited_s
    kept = [call.args for call in driver.seats.keep.call_args_list]
    assert kept == ([("id", Holder("mine", now), now)] if status == 200 else [])
