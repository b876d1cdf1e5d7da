"""A helper speaks only for itself, only about closed rounds of its open runs, and cannot fill the store."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import AsyncMock
from urllib.parse import urlencode

import pytest
from starlette.requests import Request

from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.learning.encodings import REPORT_LENGTH
from fedbus.agents.core.schemas.events import RoundClosed, RunFinished, SealsChecked
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.gateway.routes.helpers import HelperPaths, for_helper
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.bus.interface import DEFAULT_TYPE, JSON_TYPE
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from tests.support.builders import ANY_REF, PARAMETERS, RUN, START, config, run_started

SUM = bytes(8 * (PARAMETERS + REPORT_LENGTH))


@pytest.fixture
def bus() -> MemoryBus:
    protection = {"max_update_norm": 1.0, "protection": {"helpers": ("own", "north"), "min_users": 3}}
    log = EventLog(lambda: START)
    log.append(run_started(RunConfig.model_validate(config(users=4, rounds=2).model_dump() | protection)))
    log.append(RoundClosed(run=RUN, round=1, reason="all", accepted=4, missing=0, rejected=0, through=1))
    return MemoryBus(log, MemoryObjects())


async def _status(
    bus: MemoryBus, body: SealsChecked | bytes, *, path: str = "north", token: str = "north", number: int = 1
) -> int:
    """Post a check of seals, or the bytes of a sum."""
    paths = HelperPaths(SimpleNamespace(bus=bus), None)
    handler, kind = paths.sum, DEFAULT_TYPE
    if isinstance(body, SealsChecked):
        handler, kind, body = paths.check, JSON_TYPE, body.model_dump_json().encode()
    scope = {
        "type": "http",
        "headers": [(b"content-type", kind.encode())],
        "path_params": {"helper": path},
        # The path decides who sends a sum, whatever the query says.
        "query_string": urlencode({"run": RUN, "round": number, "inputs": ANY_REF.sha256, "helper": "own"}).encode(),
        GRANT: Grant("token", "help", helper=token),
    }
    receive = AsyncMock(return_value={"type": "http.request", "body": body})
    return (await for_helper(handler)(Request(scope, receive))).status_code


@pytest.mark.parametrize(
    ("token", "path", "changes", "status"),
    [
        ("north", "north", {}, 201),
        ("north", "own", {"helper": "own"}, 403),
        ("north", "north", {"helper": "own"}, 400),
        ("south", "south", {"helper": "south"}, 400),
        ("north", "north", {"run": "other"}, 400),
        ("north", "north", {"round": 2}, 400),
    ],
)
async def test_a_message_for_another_helper_run_or_round_leaves_no_trace(
    bus: MemoryBus, token: str, path: str, changes: dict, status: int
) -> None:
    checked = SealsChecked(run=RUN, round=1, helper="north").model_copy(update=changes)
    assert await _status(bus, checked, path=path, token=token) == status
    assert [stored.event.data for stored in bus.log][2:] == ([checked] if status == 201 else [])


async def test_only_the_first_sum_of_the_right_size_is_stored_and_none_after_the_end(bus: MemoryBus) -> None:
    assert await _status(bus, SUM, number=2) == 400
    sums = (SUM[1:], SUM + b"1", SUM, SUM, SUM[1:] + b"1")
    assert [await _status(bus, total) for total in sums] == [400, 400, 201, 200, 409]
    _, closed, summed = (stored.event for stored in bus.log)
    assert (summed.data.helper, summed.causationid, bus.objects.read(summed.data.sum)) == ("north", closed.id, SUM)

    await bus.publish(RunFinished(run=RUN, status="cancelled", rounds=0))
    assert await _status(bus, SUM[1:] + b"2", path="own", token="own") == 400
    assert [*bus.objects.contents.values()] == [SUM]
