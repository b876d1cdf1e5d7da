"""Tokens that admit the pages of their own origins."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from typer.testing import CliRunner
from websockets.exceptions import InvalidStatus

from fedbus.agents.core.client_protocol.messages import ErrorMessage
from fedbus.agents.gateway.driver.run_documents import RunDocuments
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.gateway.transport.access import Access
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.schemas.tokens import MAX_ORIGINS, id_of, new_token
from fedbus.cli.main import app
from tests.broker.gateway.conftest import granted, reading, serving, talking
from tests.broker.gateway.test_other_origins import ALLOW, ASKING, DEFENDED, FROM_ELSEWHERE, FROM_SHOP, SHOP
from tests.conftest import wait_for

LISTED = "https://listed.example"


async def test_an_origin_is_admitted_only_with_its_token_and_until_that_is_revoked(bus: Bus, tmp_path: Path) -> None:
    other = await granted(bus, "train", run="shop")
    async with serving(bus, tmp_path, DEFENDED, origins=LISTED) as gateway, reading(gateway, other) as http:

        async def is_allowed() -> bool:
            return bool((await http.get("/client.json", headers=FROM_SHOP)).json()["origin_allowed"])

        assert not await is_allowed()
        token, record = new_token("train", run="shop", origins=(SHOP,))
        await bus.tokens.put(record)
        await wait_for(is_allowed)
        bearer = {"Authorization": f"Bearer {token}"}
        assert (await http.options("/runs", headers=FROM_SHOP | ASKING)).headers[ALLOW] == SHOP
        for origin in (SHOP, LISTED):
            answer = await http.get("/runs", headers=bearer | {"Origin": origin})
            assert (answer.status_code, answer.headers[ALLOW]) == (200, origin)
        assert ALLOW not in (await http.get("/runs", headers=bearer | FROM_ELSEWHERE)).headers
        assert "--origin" in (await http.options("/runs", headers=FROM_ELSEWHERE | ASKING)).text

        for path in ("/me", "/runs/shop/events", f"/objects/{gateway.started.base_model.sha256}"):
            refused = await http.get(path, headers=FROM_SHOP)
            assert (refused.status_code, refused.headers[ALLOW]) == (403, SHOP)
            assert f"--run shop --origin {SHOP} [origin_refused]" in refused.text
        async with talking(gateway, token=other, origin=SHOP, welcome=False) as talk:
            assert f"--origin {SHOP}" in (await talk.receive_a(ErrorMessage)).message
            assert await talk.closed_with() == 1008

        of_later_gateway = Access(GatewaySettings(), RunDocuments(bus).scope_of)
        async with of_later_gateway.following(bus):
            assert of_later_gateway.origins.is_named_by(SHOP, record.id)

        async with talking(gateway, token=token, origin=SHOP) as talk:
            await bus.tokens.revoke(id_of(token))
            assert (await talk.receive_a(ErrorMessage)).message == "the token is revoked"
        assert not await is_allowed()
        with pytest.raises(InvalidStatus, match="403"):
            async with talking(gateway, token=token, origin=SHOP):
                pass


async def test_the_command_takes_addresses_of_pages_and_prints_their_code(nats: EmbeddedServer, bus: Bus) -> None:
    async def create(*options: str) -> str:
        login = {"NATS_URL": nats.url, "NATS_TOKEN": nats.token}
        command = ["token", "create", "--role", "train", *options]
        return (await asyncio.to_thread(CliRunner().invoke, app, command, env=login)).stderr

    too_many = [f"--origin=localhost:{8000 + number}" for number in range(MAX_ORIGINS + 1)]
    assert "at most" in await create("--run=shop", *too_many)
    assert "--origin needs --run" in await create("--origin", SHOP)
    said = await create("--run=shop", f"--origin={SHOP}/help?a=1", "--origin=Shop.example", "--origin=localhost:5173")
    assert 'owner="shop.example" policy=""></fedbus-client>' in said
    assert "HTTPS address" in said
    (record,) = await bus.tokens.all()
    assert record.origins == (SHOP, "http://localhost:5173")


def test_a_token_without_origins_is_stored_without_the_field() -> None:
    _, record = new_token("train", run="shop")
    assert "origins" not in record.model_dump_json()


async def test_only_administrators_get_code_for_a_page_and_only_for_visitors(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path) as gateway, reading(gateway) as http:

        async def answer(token: str, path: str = "/runs/shop/pages") -> str:
            page = {"address": SHOP, "owner": "Shop", "gateway": gateway.url}
            return (await http.post(path, json=page, headers={"Authorization": f"Bearer {token}"})).text

        async def needs_token() -> bool:
            return "[token]" in await answer("none")

        assert "would lock you out" in await answer("none")
        trainer, admin = await granted(bus, "train"), await granted(bus, "admin")
        await wait_for(needs_token)
        assert "[role]" in await answer(trainer)
        assert "[role]" in await answer(trainer, "/visitor-runs")
        assert "has no visitors" in await answer(admin)
        assert len(await bus.tokens.all()) == 2
