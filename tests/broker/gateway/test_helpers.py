"""The gateway publishes a helper's messages once, and only with the token of this helper."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import httpx2
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from fedbus.agents.core.privacy.signed_statements import sign
from fedbus.agents.core.rounds.helper_rules import SummedRound, statement_for
from fedbus.agents.core.schemas.events import HelperJoined, MasksSummed, RoundClosed, RunFinished, SealsChecked
from fedbus.agents.core.schemas.protection import HelpedRuns
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.helper import gateway as helper
from fedbus.agents.helper import service
from fedbus.agents.helper.folder import HelperFolder, stored_runs
from fedbus.agents.helper.gateway import connected
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.gateway_connection import RequestRefusedError
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.subjects import filter_of
from fedbus.bus.schemas.tokens import TokenRecord, new_token
from tests.broker.gateway.conftest import Gateway, granted, reading, refused, serving
from tests.conftest import wait_for
from tests.support.builders import config
from tests.unit.agents.core.privacy.protected_run import protected_config

SUM = bytes(8 * (4 + 3))
RECORD = SummedRound(round=1, inputs="0" * 64, tasks={})
CLOSED = RoundClosed(run="shop", round=1, reason="all", accepted=4, missing=0, rejected=0, through=1)


@pytest.fixture
async def gateway(bus: Bus, tmp_path: Path) -> AsyncIterator[Gateway]:
    async with serving(bus, tmp_path, protected_config(), parameters=4) as running, reading(running):
        yield running


def joined(gateway: Gateway, name: str = "north", **changes: float) -> HelperJoined:
    statement = statement_for(gateway.started, name, "A" * 43).model_copy(update=changes)
    return HelperJoined(run="shop", helper=name, signed=sign(statement, Ed25519PrivateKey.generate()))


async def test_a_message_is_published_once_if_it_fits_the_run(gateway: Gateway) -> None:
    bus, first, check = gateway.bus, joined(gateway), SealsChecked(run="shop", round=1, helper="north")
    async with connected(Address(gateway.url), "north") as north:
        with pytest.raises(RequestRefusedError, match=r"400: .* does not have the terms of shop \[statement_invalid\]"):
            await north.send(joined(gateway, noise=0.0))
        with pytest.raises(RequestRefusedError, match="400: the message is that of the helper own"):
            await north.send(joined(gateway, "own"))
        with pytest.raises(RequestRefusedError, match="400: round 1 of shop is not closed"):
            await north.send(check)
        await bus.publish(CLOSED)
        for size, problem in ((55, "has 56 bytes, not 55"), (57, "at most 56 bytes")):
            with pytest.raises(RequestRefusedError, match=f"400: .*{problem}"):
                await north.send_sum("shop", RECORD, bytes(size))
        for _ in range(2):
            await north.send(first)
            await north.send(check)
            await north.send_sum("shop", RECORD, SUM)
        with pytest.raises(RequestRefusedError, match=r"409: the run already has another helper\.joined"):
            await north.send(joined(gateway))
        with pytest.raises(RequestRefusedError, match=r"409: the run already has another masks\.summed"):
            await north.send_sum("shop", RECORD, b"\1" + SUM[1:])
        await bus.publish(RunFinished(run="shop", status="cancelled", rounds=0))
        with pytest.raises(RequestRefusedError, match="400: the run shop is over"):
            await north.send(check)
    assert (await gateway.events(HelperJoined), await gateway.events(SealsChecked)) == ([first], [check])
    (summed,) = await gateway.events(MasksSummed)
    unused = await bus.objects.put(b"unused")
    assert [ref.sha256 async for ref in bus.delete_expired_objects(0.0, dry_run=True)] == [unused.sha256]
    assert await bus.objects.get(summed.sum) == SUM


async def test_the_list_of_runs_waits_for_a_change(gateway: Gateway) -> None:
    async with connected(Address(gateway.url), "north") as north, connected(Address(gateway.url), "south") as south:
        known = await north.runs(None)
        assert (known.runs, await south.runs(None)) == (("shop",), HelpedRuns(runs=()))
        waiting = asyncio.create_task(north.runs(known))
        await gateway.bus.publish(gateway.started.model_copy(update={"run": "plain", "config": config()}))
        await gateway.bus.publish(gateway.started.model_copy(update={"run": "next"}))
        assert (await waiting).runs == ("shop", "next")


async def test_a_run_above_the_helpers_limit_waits_until_another_has_finished(
    gateway: Gateway, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(service, "MAX_RUNS", 1)
    bus, folder = gateway.bus, HelperFolder(tmp_path / "north", "north")
    await bus.publish(gateway.started.model_copy(update={"run": "next"}))
    async with background(service.Helper(lambda: Address(gateway.url), folder).serve()):
        await wait_for(lambda: gateway.events(HelperJoined))
        await wait_for(lambda: "next waits, because a helper follows 1 runs at most" in caplog.text)
        assert list(stored_runs(folder.path).values()) == ["shop"]
        await bus.publish(RunFinished(run="shop", status="cancelled", rounds=0))
        await wait_for(lambda: bus.find(filter_of(HelperJoined, run="next", helper="north")))
        assert list(stored_runs(folder.path).values()) == ["next"]


async def test_a_helpers_token_allows_only_its_own_part(bus: Bus, tmp_path: Path) -> None:
    token, record = new_token("help", helper="north")
    await bus.tokens.put(record)
    others = [await granted(bus, role) for role in ("watch", "train", "admin")]
    of_no_run = await bus.objects.put(b"{}", media_type="application/json")
    async with serving(bus, tmp_path, protected_config(), parameters=4) as gateway, reading(gateway, token) as http:
        await bus.publish(gateway.started.model_copy(update={"run": "plain", "config": config()}))
        statuses = {
            f"/helpers/north/runs?protocol={PROTOCOL_VERSION}": 200,
            "/runs/shop/events": 200,
            f"/objects/{gateway.started.artifacts.sha256}": 200,
            f"/objects/{of_no_run.sha256}": 404,
            "/runs/plain/events": 404,
            f"/helpers/own/runs?protocol={PROTOCOL_VERSION}": 403,
            f"/objects/{gateway.base.sha256}": 404,
            **dict.fromkeys(("/runs", "/clients", "/metrics", "/runs/shop/schema"), 403),
        }
        assert {path: (await http.head(path)).status_code for path in statuses} == statuses
        assert await refused(gateway, token) == "role"
        await helper.Gateway(http, "north").send(joined(gateway))
        with pytest.raises(RequestRefusedError, match="403: this token belongs to the helper north"):
            await helper.Gateway(http, "own").send(joined(gateway, "own"))
        for other in others:
            http.headers = httpx2.Headers(Address(gateway.url, other).headers)
            with pytest.raises(RequestRefusedError, match=r"403: .* but help is required"):
                await helper.Gateway(http, "own").send(joined(gateway, "own"))


def test_tokens_of_other_roles_are_stored_as_before() -> None:
    stored = new_token("train")[1].model_dump(mode="json")
    assert set(stored) == {"id", "role", "sha256", "note", "limits", "created", "expires", "revoked"}
    assert TokenRecord.model_validate(stored).helper is None
    with pytest.raises(ValueError, match="name of a helper"):
        TokenRecord.model_validate(stored | {"role": "help"})
