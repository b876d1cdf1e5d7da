"""What an invitation prints, and that its requests grow in proportion to the number of sites."""

from __future__ import annotations

import asyncio
import re
from datetime import UTC, datetime

import pytest
import segno

from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.broker.tokens import TokenStore
from fedbus.bus.client import Bus
from fedbus.bus.schemas.tokens import TokenRecord
from fedbus.cli.sites import site_invite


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


@pytest.mark.parametrize(
    ("url", "problem"),
    [
        ("https://fl.example", None),
        ("http://localhost:1", "only on this machine"),
        ("http://fl.example", "needs HTTPS"),
    ],
)
async def test_an_invitation_for_photos_has_a_link_and_its_qr_code(
    empty_broker: EmbeddedServer,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    url: str,
    problem: str | None,
) -> None:
    async def no_instructions(*_: str) -> str:
        return ""

    monkeypatch.setenv("FEDBUS_GATEWAY_URL", url)
    # The real ones would ask the gateway at this address.
    monkeypatch.setattr(site_invite, "install_instructions", no_instructions)
    monkeypatch.setattr(site_invite, "connected", lambda *_, **__: Bus.connect(empty_broker.settings, name="invite"))
    await asyncio.to_thread(site_invite.invite, ["lyon"], photos=True)
    printed, advice = capsys.readouterr()
    (token,) = re.findall(r"site join \S+ --token (\S+)", printed)
    link = f"{url}/site.html#token={token}"
    lines = [line.removeprefix("# ") for line in printed.partition(f"# {link}\n")[2].splitlines()]
    cells = [[character in dark for character in line] for line in lines for dark in ("▀█", "▄█")]
    assert cells[:-1] == [list(row) for row in segno.make_qr(link).matrix_iter()]
    assert problem in advice if problem else "The links" not in advice
