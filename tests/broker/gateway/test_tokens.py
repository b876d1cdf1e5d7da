"""Tokens of the operator: what each role may do, which client a task belongs to, and limits."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from datetime import UTC, datetime, timedelta
from pathlib import Path

import httpx2
import pytest
from typer.testing import CliRunner

from fedbus.agents.client.handshake import GatewayRefusedError
from fedbus.agents.client.runner import Client
from fedbus.agents.core.client_protocol.messages import ErrorMessage, Welcome
from fedbus.agents.runtime.address import Address
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.broker.tokens import TokenUnknownError
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.subjects import token_subject
from fedbus.bus.schemas.tokens import Role, TokenLimits, new_token
from fedbus.cli.main import app
from tests.broker.gateway.conftest import DEADLINE_S, JOIN, granted, id_of, reading, refused, serving, talking, update
from tests.broker.gateway.test_client import ScriptedTrainer
from tests.conftest import wait_for
from tests.support import builders


@pytest.mark.parametrize(
    ("role", "statuses"),
    [
        (None, (401, 401, 401, 401)),
        ("watch", (200, 200, 404, 403)),
        ("train", (200, 200, 200, 403)),
        ("admin", (200, 200, 200, 200)),
    ],
)
async def test_each_role_can_read_its_paths(
    bus: Bus, tmp_path: Path, role: Role | None, statuses: tuple[int, ...]
) -> None:
    token = await granted(bus, role) if role else "fb_000000000000_wrong"
    async with serving(bus, tmp_path, join_token=JOIN) as gateway, reading(gateway, token) as http:
        paths = ("/runs", "/metrics", f"/objects/{gateway.base.sha256}", "/clients")
        answers = [await http.get(path) for path in paths]
        assert tuple(answer.status_code for answer in answers) == statuses
        assert all("Bearer" in answer.headers["www-authenticate"] for answer in answers if answer.status_code == 401)
        events = await http.get("/runs/shop/events?since=minus")
        assert events.status_code == (400 if role else 401)
        assert (await http.get("/healthz")).status_code == 200


async def test_an_administrator_sees_the_connected_clients_and_their_tokens(bus: Bus, tmp_path: Path) -> None:
    admin, train = await granted(bus, "admin"), await granted(bus, "train")
    async with serving(bus, tmp_path) as gateway, reading(gateway, admin) as http:
        await gateway.assign("u0")
        async with talking(gateway, token=train) as talk:
            await talk.task()
            (listed,) = (await http.get("/clients")).json()
    assert (listed["client"], listed["engine"], listed["token"], listed["leases"]) == ("one", "test", id_of(train), 1)


async def test_a_client_with_a_token_for_watching_is_refused(bus: Bus, tmp_path: Path) -> None:
    token = await granted(bus, "watch")
    async with serving(bus, tmp_path) as gateway:
        assert await refused(gateway, token) == "role"
        with pytest.raises(GatewayRefusedError, match="watch"):
            await asyncio.wait_for(Client(Address(gateway.url, token), "native", ScriptedTrainer()).run(), 20)


async def test_the_first_token_works_immediately_and_closes_an_open_gateway(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path) as gateway, talking(gateway) as early:
        token = await granted(bus, "train")
        assert (await early.receive_a(ErrorMessage)).code == "token"
        assert await early.closed_with() == 1008
        assert await refused(gateway, "") == "token"
        async with talking(gateway, token=token):
            pass


async def test_revoking_a_token_disconnects_its_clients_and_frees_their_tasks(bus: Bus, tmp_path: Path) -> None:
    token = await granted(bus, "train")
    async with (
        serving(bus, tmp_path, join_token=JOIN, lease_s=600.0) as gateway,
        talking(gateway, token=token) as talk,
        talking(gateway, "two", token=JOIN) as other,
    ):
        await gateway.assign("u0")
        held = await talk.task()
        record = await bus.tokens.revoke(id_of(token))
        assert record.revoked is not None
        assert await bus.tokens.revoke(id_of(token)) == record
        assert (await talk.receive_a(ErrorMessage)).message == "the token is revoked"
        assert await talk.closed_with() == 1008
        assert (await other.task()).task == held.task
        assert await refused(gateway, token) == "token"


async def test_a_token_that_expires_disconnects_its_clients(bus: Bus, tmp_path: Path) -> None:
    token = await granted(bus, "train", expires=datetime.now(UTC) + timedelta(seconds=3))
    async with serving(bus, tmp_path) as gateway, talking(gateway, token=token) as talk:
        assert (await talk.receive_a(ErrorMessage)).message == "the token has expired"
        assert await refused(gateway, token) == "token"


async def test_revoking_a_token_ends_its_event_feeds(bus: Bus, tmp_path: Path) -> None:
    token = await granted(bus, "watch")
    async with (
        serving(bus, tmp_path, join_token=JOIN) as gateway,
        reading(gateway, token) as http,
        http.stream("GET", "/runs/shop/events") as answer,
    ):
        lines = answer.aiter_lines()
        async with asyncio.timeout(DEADLINE_S):
            while not (await anext(lines)).startswith("data:"):
                pass
            await bus.tokens.revoke(id_of(token))
            async for _ in lines:
                pass


async def test_revoking_a_token_aborts_its_downloads(bus: Bus, tmp_path: Path) -> None:
    token, big = await granted(bus, "admin"), await bus.objects.put(os.urandom(32 << 20))
    async with serving(bus, tmp_path, join_token=JOIN) as gateway, reading(gateway, token) as http:
        async with http.stream("GET", f"/objects/{big.sha256}") as answer:
            blocks = answer.aiter_raw()
            assert await anext(blocks)
            await bus.tokens.revoke(id_of(token))

            async def ended() -> bool:
                return (await http.get("/runs")).status_code == 401

            await wait_for(ended)
            # Only data that was already in the socket buffers arrives.
            with pytest.raises(httpx2.TransportError):
                async for _ in blocks:
                    pass
        assert await refused(gateway, token) == "token"


async def test_a_token_limits_the_number_of_connected_clients(bus: Bus, tmp_path: Path) -> None:
    token = await granted(bus, "train", TokenLimits(clients=2))
    async with serving(bus, tmp_path) as gateway, talking(gateway, "one", token=token):
        async with talking(gateway, "two", token=token) as second:
            assert await refused(gateway, token, "three") == "token_full"
            async with talking(gateway, "two", token=token):
                assert await second.closed_with() == 4001
                assert await refused(gateway, token, "three") == "token_full"

        async def free() -> bool:
            with contextlib.suppress(AssertionError):
                async with talking(gateway, "three", token=token):
                    return True
            return False

        await wait_for(free)


async def test_a_client_with_another_token_cannot_take_a_clients_name_or_tasks(bus: Bus, tmp_path: Path) -> None:
    own, foreign = await granted(bus, "train"), await granted(bus, "train")
    async with serving(bus, tmp_path) as gateway:
        await gateway.assign("u0")
        async with talking(gateway, token=own) as talk:
            lease = (await talk.task()).lease
            assert await refused(gateway, foreign, "one") == "name_taken"
        assert await refused(gateway, foreign, "one") == "name_taken"
        async with talking(gateway, token=own, resume=(lease,)) as again:
            assert (await again.upload(lease, update())).type == "upload.accepted"
        async with talking(gateway, token=foreign):
            pass


async def test_after_a_restart_only_its_client_can_resume_a_lease(bus: Bus, tmp_path: Path) -> None:
    own, foreign = await granted(bus, "train"), await granted(bus, "train")
    async with serving(bus, tmp_path) as gateway, talking(gateway, token=own) as talk:
        await gateway.assign("u0")
        lease = (await talk.task()).lease
    forged = lease[:-1] + ("0" if lease[-1] != "0" else "1")
    async with serving(bus, tmp_path) as gateway:
        for name, token, held in (("one", foreign, lease), ("two", own, lease), ("one", own, forged)):
            async with talking(gateway, name, token=token, resume=(held,), welcome=False) as talk:
                assert (await talk.receive_a(Welcome)).resumed == ()
        async with talking(gateway, token=own, resume=(lease,), welcome=False) as talk:
            assert (await talk.receive_a(Welcome)).resumed == (lease,)
            assert (await talk.upload(lease, update())).type == "upload.accepted"


@pytest.mark.parametrize("run", ["shop", "not-begun"])
async def test_a_token_limits_the_number_of_event_feeds(bus: Bus, tmp_path: Path, run: str) -> None:
    one, other = await granted(bus, "watch"), await granted(bus, "watch")
    path = f"/runs/{run}/events"
    async with (
        serving(bus, tmp_path, join_token=JOIN, max_token_watchers=2) as gateway,
        reading(gateway, one) as http,
        contextlib.AsyncExitStack() as stack,
    ):
        feeds = [await stack.enter_async_context(http.stream("GET", path)) for _ in range(2)]
        assert [feed.status_code for feed in feeds] == [200, 200]
        refused = await http.get(path)
        assert (refused.status_code, "[too_many_feeds]" in refused.text) == (429, True)
        async with http.stream("GET", path, headers={"Authorization": f"Bearer {other}"}) as answer:
            assert answer.status_code == 200
        await feeds[0].aclose()

        async def again() -> bool:
            async with http.stream("GET", path) as answer:
                return answer.status_code == 200

        await wait_for(again)


async def test_the_operator_creates_lists_and_revokes_tokens_and_the_secret_is_never_stored(
    nats: EmbeddedServer, bus: Bus, tmp_path: Path
) -> None:
    async def fedbus(*arguments: str) -> tuple[int, str]:
        login = {"NATS_URL": nats.url, "NATS_TOKEN": nats.token}
        result = await asyncio.to_thread(CliRunner().invoke, app, ["token", *arguments], env=login)
        if isinstance(result.exception, FedbusError):
            return result.exit_code, result.exception.code
        return result.exit_code, result.stdout if result.exit_code == 0 else result.stderr

    _, token = await fedbus("create", "--role", "train", "--note", "lab 3", "--clients", "4", "--expires", "7d")
    assert re.fullmatch(r"fb_[0-9a-f]{12}_[A-Za-z0-9_-]{43}\n", token)
    token = token.strip()
    (record,) = await bus.tokens.all()
    assert (record.id, record.role, record.limits.clients) == (id_of(token), "train", 4)
    listed = " ".join((await fedbus("list"))[1].split())
    assert all(text in listed for text in (record.id, "train", "valid", "4 clients", "lab 3"))
    stored = await bus.connection.js.get_last_msg("TOKENS", token_subject(record.id))
    assert stored.data is not None
    assert token.split("_", 2)[2] not in listed + stored.data.decode()
    assert (await fedbus("revoke", record.id))[0] == 0
    assert record.id not in (await fedbus("list"))[1]
    assert "revoked" in (await fedbus("list", "--all"))[1]
    for arguments, code, text in (
        (("revoke", "0" * 12), 1, "token_unknown"),
        (("create", "--role", "king"), 2, "watch, train, admin"),
        (("create", "--role", "train", "--expires", "0s"), 2, "7d"),
    ):
        returned, output = await fedbus(*arguments)
        assert (returned, text in output) == (code, True), output


@pytest.mark.parametrize(
    ("settings", "is_told"),
    [
        (None, False),
        ({}, True),
        ({"outlier_factor": 2}, False),
        ({"clip_to_median": 1.5, "strategy": "fednova"}, True),
        ({"clip_to_median": 1.5}, False),
        ({"strategy": "median"}, False),
    ],
    ids=str,
)
async def test_a_training_token_comes_with_a_warning_unless_its_run_is_defended(
    nats: EmbeddedServer, bus: Bus, settings: dict[str, object] | None, is_told: bool
) -> None:
    arguments = ["token", "create", "--role", "train"]
    if settings is not None:
        started = builders.run_started(builders.config().model_copy(update=settings))
        await bus.publish(started)
        arguments += ["--run", started.run]
    login = {"NATS_URL": nats.url, "NATS_TOKEN": nats.token}
    result = await asyncio.to_thread(CliRunner().invoke, app, arguments, env=login)
    assert (result.exit_code, "can ruin the model" in result.stderr) == (0, is_told)


async def test_a_token_with_an_unreadable_record_is_refused(bus: Bus, tmp_path: Path) -> None:
    token, record = new_token("train")
    await bus.tokens.put(record)
    for name, body in ((record.id, b"{}"), ("0" * 12, record.model_dump_json().encode())):
        await bus.connection.js.publish(token_subject(name), body)
    assert await bus.tokens.all() == []
    with pytest.raises(TokenUnknownError):
        await bus.tokens.revoke(record.id)
    async with serving(bus, tmp_path, join_token=JOIN) as gateway:
        assert await refused(gateway, token) == "token"
