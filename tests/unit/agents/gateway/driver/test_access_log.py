"""The audit trail gets each token's reads of a site's data once in a period, and loses none."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.client_protocol.site_data import SiteData, SiteDataIndex
from fedbus.agents.gateway.driver import access_log

UPDATES, SCORES = SiteData("bern", "heart", "updates"), SiteData("lyon", "heart", "scores")


async def test_a_read_is_written_again_for_another_token_or_period_and_after_a_failure(monkeypatch) -> None:
    add, clock = AsyncMock(), SimpleNamespace()
    monkeypatch.setattr(access_log, "AuditTrail", lambda _: SimpleNamespace(add=add))
    monkeypatch.setattr(access_log, "time", clock)
    log = access_log.AccessLog(SimpleNamespace(connection=None), SiteDataIndex())

    async def written(token: str, periods: float, *data: SiteData, site: str | None = None) -> list[tuple]:
        add.reset_mock()
        clock.time = lambda: periods * access_log.PERIOD_S
        await log.read(Grant("name", "research", researcher="ada", token_id=token, site=site), data)
        entries = [call.args[0] for call in add.await_args_list]
        assert all((entry.action, entry.by, entry.token) == ("read", "ada", token) for entry in entries)
        return [(*entry.sites, entry.run, entry.detail) for entry in entries]

    assert await written("first", 5, UPDATES) == [UPDATES]
    assert await written("first", 5.99, UPDATES, SCORES) == [SCORES]
    assert await written("second", 5.99, UPDATES) == [UPDATES]
    assert await written("own", 5.99, UPDATES, site="bern") == []
    add.side_effect = [TimeoutError, None]
    with pytest.raises(TimeoutError):
        await written("first", 6, UPDATES)
    assert [await written("first", 6, UPDATES) for _ in range(2)] == [[UPDATES], []]
