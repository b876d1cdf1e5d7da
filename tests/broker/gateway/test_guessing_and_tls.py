"""Protection from clients without a token: guessing, caching of responses, and TLS."""

from __future__ import annotations

import re
import secrets
import time
from pathlib import Path
from typing import cast

import httpx2
import pytest

from fedbus.agents.client.objects import ClientObjects
from fedbus.agents.client.runner import Client
from fedbus.agents.core.client_protocol.rate_limits import BURST_S
from fedbus.agents.gateway.service import TlsFilesError, running_gateway
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.gateway.transport.access import LOOKUPS_PER_S
from fedbus.agents.runtime.address import Address, AuthorityUnusableError, GatewayUnreachableError
from fedbus.agents.runtime.connection import InstanceInfo
from fedbus.bus.broker.tokens import TokenStore
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.tokens import Role, TokenRecord, new_token
from fedbus.cli.server.client_list import ask_for_clients
from fedbus.dashboard.routes import with_dashboard
from tests.broker.gateway.conftest import JOIN, granted, id_of, reading, refused, serving, talking
from tests.broker.gateway.test_client import ScriptedTrainer, submitted
from tests.conftest import wait_for


async def test_after_many_wrong_tokens_a_short_join_token_is_refused_too(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path, join_token=JOIN, max_failures=3) as gateway, reading(gateway, JOIN) as http:
        for _ in range(4):
            assert await refused(gateway, "") == "token"
        for _ in range(2):
            assert await refused(gateway, "wrong") == "token"
        assert (await http.get("/runs")).status_code == 200
        assert (await http.get("/runs", headers={"Authorization": "Bearer wrong"})).status_code == 401
        answer = await http.get("/runs")
        assert (answer.status_code, answer.headers["retry-after"]) == (429, "60")
        for token in (JOIN, "wrong"):
            assert await refused(gateway, token) == "too_many_failures"


async def test_long_tokens_still_work_after_many_wrong_ones_and_all_wrong_ones_get_the_same_answer(
    bus: Bus, tmp_path: Path
) -> None:
    join, made, ended = secrets.token_urlsafe(16), await granted(bus, "train"), await granted(bus, "train")
    await bus.tokens.revoke(id_of(ended))
    async with serving(bus, tmp_path, join_token=join, max_failures=2) as gateway, reading(gateway, join) as http:
        for _ in range(2):
            assert await refused(gateway, "wrong") == "token"
        answers = set[str]()
        # The answer must not reveal whether a token is malformed, has a wrong secret, was revoked, or is unknown.
        for token in ("wrong", f"fb_{id_of(made)}_{'x' * 43}", ended, new_token("train")[0]):
            assert await refused(gateway, token) == "too_many_failures"
            answer = await http.get("/runs", headers={"Authorization": f"Bearer {token}"})
            assert answer.status_code == 429
            answers.add(re.sub(r"\d+", "", answer.text))
        assert len(answers) == 1
        for token in (join, made):
            assert (await http.get("/runs", headers={"Authorization": f"Bearer {token}"})).status_code == 200
            async with talking(gateway, token=token, name=f"x{token[:8]}"):
                pass


async def test_a_new_token_works_immediately_and_wrong_ones_cause_a_limited_number_of_lookups(
    bus: Bus, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Prevent the regular update of the tokens during this test.
    monkeypatch.setattr("fedbus.bus.broker.tokens.POLL_S", 600.0)
    monkeypatch.setattr("fedbus.bus.broker.tokens.TokenStore.changes.__defaults__", (600.0,))
    lookups = 0
    find = TokenStore.find

    async def counted(self: TokenStore, name: str) -> TokenRecord | None:
        nonlocal lookups
        lookups += 1
        return await find(self, name)

    monkeypatch.setattr(TokenStore, "find", counted)
    async with (
        serving(bus, tmp_path, join_token=JOIN, max_failures=100_000) as gateway,
        reading(gateway, JOIN) as http,
    ):
        for role, status in (("watch", 404), ("train", 200)):
            token = await granted(bus, cast(Role, role))
            answer = await http.get(f"/objects/{gateway.base.sha256}", headers={"Authorization": f"Bearer {token}"})
            assert answer.status_code == status
        token = await granted(bus, "train")
        async with talking(gateway, token=token):
            pass
        assert lookups == 3
        began = time.monotonic()
        for _ in range(100):
            guess = new_token("admin")[0]
            assert (await http.get("/runs", headers={"Authorization": f"Bearer {guess}"})).status_code == 401
        assert lookups <= 4 + LOOKUPS_PER_S * (BURST_S + time.monotonic() - began)
        assert (await http.get("/runs", headers={"Authorization": f"Bearer {token}"})).status_code == 200


async def test_responses_for_a_token_are_not_cached_for_others(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path, join_token=JOIN) as gateway, reading(gateway, JOIN) as http:
        path = f"/objects/{gateway.base.sha256}"
        whole = await http.get(path)
        for answer in (
            whole,
            await http.head(path),
            await http.get(path, headers={"Range": "bytes=0-3"}),
            await http.get(path, headers={"If-None-Match": whole.headers["etag"]}),
            await http.get("/runs"),
            await http.get("/runs", headers={"Authorization": ""}),
            await http.get("/objects/" + "0" * 64),
        ):
            assert "Authorization" in answer.headers["vary"], answer
            assert "public" not in answer.headers["cache-control"]
            assert "private" in answer.headers["cache-control"]


async def test_a_gateway_that_other_machines_can_reach_requires_a_token(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path, host="0.0.0.0") as gateway, reading(gateway) as http:
        assert gateway.url.startswith("http://127.0.0.1:")
        assert (await http.get("/runs")).status_code == 401
        assert await refused(gateway, "") == "token"


async def test_over_tls_a_client_trains_and_trusts_only_its_authority(
    bus: Bus, tmp_path: Path, authority: Path
) -> None:
    trainer = ScriptedTrainer()
    trainer.may_finish.set()
    files = {"tls_cert": authority / "cert.pem", "tls_key": authority / "key.pem"}
    async with serving(bus, tmp_path, join_token=JOIN, **files) as gateway:
        assert gateway.url.startswith("https://127.0.0.1:")
        await gateway.assign("u0")
        address = Address(gateway.url, JOIN, authority / "ca.pem")
        objects = ClientObjects(address, tmp_path / "cache")
        try:
            async with background(Client(address, "native", trainer).run()):
                (found,) = await submitted(gateway, 1)
            assert found.client == "native"
            assert len(await objects.get(gateway.base)) == gateway.base.size
        finally:
            await objects.close()
        async with httpx2.AsyncClient(base_url=gateway.url, verify=address.tls() or True) as trusting:
            assert (await trusting.get("/healthz")).status_code == 200
        async with httpx2.AsyncClient(base_url=gateway.url) as distrusting:
            with pytest.raises(httpx2.ConnectError, match="CERTIFICATE_VERIFY_FAILED"):
                await distrusting.get("/healthz")
        async with httpx2.AsyncClient(base_url=gateway.url.replace("https", "http")) as plain:
            with pytest.raises(httpx2.HTTPError):
                await plain.get("/healthz")
    with pytest.raises(AuthorityUnusableError, match=r"nowhere\.pem"):
        Address("https://127.0.0.1:1", "", tmp_path / "nowhere.pem").tls()


async def test_https_to_a_gateway_without_tls_is_explained(
    bus: Bus, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async with serving(bus, tmp_path, join_token=JOIN) as gateway:
        address = Address(gateway.url.replace("http:", "https:"), JOIN)
        async with background(Client(address, "native", ScriptedTrainer()).run()):
            await wait_for(lambda: "trying again" in caplog.text)
    assert "it answers without TLS" in caplog.text


async def test_a_refused_certificate_is_reported_with_what_to_change(
    bus: Bus, tmp_path: Path, authority: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    files = {"tls_cert": authority / "cert.pem", "tls_key": authority / "key.pem"}
    async with serving(bus, tmp_path, join_token=JOIN, **files) as gateway:
        # The certificate has the address 127.0.0.1 and no name.
        named = gateway.url.replace("127.0.0.1", "localhost")
        for url, ca, message in (
            (gateway.url, None, "set FEDBUS_GATEWAY_CA to"),
            (named, authority / "ca.pem", "certificate is not valid for 'localhost'"),
        ):
            async with background(Client(Address(url, JOIN, ca), "native", ScriptedTrainer()).run()):
                await wait_for(lambda message=message: message in caplog.text)  # type: ignore[misc]
            monkeypatch.setenv("FEDBUS_GATEWAY_CA", str(ca or ""))
            with pytest.raises(GatewayUnreachableError, match=message):
                await ask_for_clients(InstanceInfo(nats_url="nats://unused", gateway_url=url), JOIN, is_fresh=False)


@pytest.mark.parametrize(
    ("hsts_s", "tls", "header"),
    [(None, True, None), (0, True, "max-age=0"), (3600, True, "max-age=3600"), (3600, False, None)],
)
async def test_the_hsts_header_is_sent_only_if_the_operator_sets_it_and_with_tls(
    bus: Bus, tmp_path: Path, authority: Path, hsts_s: int | None, tls: bool, header: str | None
) -> None:
    files = {"tls_cert": authority / "cert.pem", "tls_key": authority / "key.pem"} if tls else {}
    async with serving(bus, tmp_path, join_token=JOIN, hsts_s=hsts_s, **files) as gateway:
        verify = Address(gateway.url, JOIN, authority / "ca.pem").tls() or True
        async with httpx2.AsyncClient(base_url=gateway.url, verify=verify) as http:
            assert (await http.get("/healthz")).headers.get("strict-transport-security") == header


@pytest.mark.parametrize(
    ("cert", "key"), [("cert.pem", "ca.key"), ("nowhere.pem", "key.pem"), ("san", "key.pem"), ("", "key.pem")]
)
async def test_an_invalid_certificate_or_key_is_reported_at_the_start(
    bus: Bus, tmp_path: Path, authority: Path, cert: str, key: str
) -> None:
    files = {"tls_cert": authority / cert if cert else None, "tls_key": authority / key}
    settings = GatewaySettings.model_validate({"port": 0, "spool_dir": tmp_path / "spool", **files})
    with pytest.raises(TlsFilesError) as caught:
        await running_gateway(bus, settings, with_dashboard).__aenter__()
    assert "FEDBUS_GATEWAY_TLS" in caught.value.hint


async def test_the_key_needs_its_own_setting_unless_the_certificate_file_contains_it(
    bus: Bus, tmp_path: Path, authority: Path
) -> None:
    both = tmp_path / "both.pem"
    both.write_bytes((authority / "cert.pem").read_bytes() + (authority / "key.pem").read_bytes())
    settings = GatewaySettings(port=0, spool_dir=tmp_path / "spool", tls_cert=both)
    async with running_gateway(bus, settings, with_dashboard) as url:
        assert url.startswith("https://")
    alone = settings.model_copy(update={"tls_cert": authority / "cert.pem"})
    with pytest.raises(TlsFilesError, match="FEDBUS_GATEWAY_TLS_KEY is not set"):
        await running_gateway(bus, alone, with_dashboard).__aenter__()


def test_the_representation_of_an_address_does_not_contain_its_token() -> None:
    assert JOIN not in repr(Address("http://127.0.0.1:1", JOIN))
