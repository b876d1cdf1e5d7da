"""Inviting sites takes requests in proportion to their number."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime

import pytest

from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.broker.tokens import TokenStore
from fedbus.bus.client import Bus
from fedbus.bus.schemas.tokens import TokenRecord
from fedbus.tools.cli.sites import site_invite


async def test_the_tokens_are_read_once_however_many_sites_get_a_new_one(
    empty_broker: EmbeddedServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    read_all, reads = TokenStore.all, []

    async def counted(store: TokenStore) -> list[TokenRecord]:
        reads.append(store)
        return await read_all(store)

    monkeypatch.setattr(TokenStore, "all", counted)
    monkeypatch.setattr(site_invite, "connected", lambda *_, **__: Bus.connect(empty_broker.settings, name="invite"))
    names = [f"site{number}" for number in range(20)]
    for _ in range(2):
        await asyncio.to_thread(site_invite.invite, names)
    assert len(reads) == 2
    async with Bus.connect(empty_broker.settings, name="test") as bus:
        valid = [record.site for record in await bus.tokens.all() if not record.ended(datetime.now(UTC))]
    assert sorted(valid) == sorted(names)
