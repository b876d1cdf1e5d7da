"""HTTP and WebSocket choose their proxy by one rule."""

from __future__ import annotations

import asyncio
import os

import httpx2
import pytest
import websockets

from fedbus.agents.client.handshake import check_reachable
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.connection_failures import PROXY_LOGIN, why_unreachable
from fedbus.agents.runtime.gateway_connection import http_client
from fedbus.agents.runtime.network import is_this_machine
from fedbus.agents.runtime.proxy_rule import ProxyUnusableError, proxy_for

PROXY = "http://proxy.example:3128"


@pytest.fixture(autouse=True)
def one_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("all_proxy", PROXY)


@pytest.mark.parametrize(
    "host",
    [
        "127.0.0.1",
        "127.0.0.2",
        "127.0.0.1.",
        "[::1]",
        "[::ffff:127.0.0.1]",
        "localhost",
        "localhost.",
        "LOCALHOST",
        "fedbus.localhost",
    ],
)
@pytest.mark.parametrize("form", ["http://{}:8700", "https://{}", "ws://{}:8700/ws", "wss://user:password@{}/ws"])
def test_a_loopback_url_uses_no_proxy(host: str, form: str) -> None:
    url = form.format(host)
    assert is_this_machine(url)
    assert proxy_for(url) is None


@pytest.mark.parametrize(
    "url",
    [
        "http://fedbus.example",
        "http://localhost.example:8700",
        "http://mylocalhost",
        "http://127.0.0.1.example",
        "http://127.0.0.1@fedbus.example",
        "http://10.0.0.1:8700",
        "http://0.0.0.0:8700",
        "http://[fe80::1]",
        "http://[::ffff:10.0.0.1]",
        "",
    ],
)
def test_any_other_url_uses_the_proxy_of_the_environment(url: str) -> None:
    assert not is_this_machine(url)
    assert proxy_for(url) == PROXY


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("https_proxy", "other:80", "http://other:80"),
        ("http_proxy", "other:80", PROXY),
        ("no_proxy", "a, .example", None),
        ("no_proxy", "fl.example:443", None),
        ("no_proxy", "https://fl.example", None),
        ("no_proxy", "a,*", None),
        ("no_proxy", "l.example", PROXY),
    ],
)
def test_variables_hold_for_both_protocols(
    name: str, value: str, expected: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(name, value)
    assert proxy_for("https://fl.example") == proxy_for("wss://fl.example/ws") == expected


@pytest.mark.parametrize("proxy", ["http://me:secret@wpad/proxy.pac", "ftp://me:secret@proxy", "me:secret", "http://["])
def test_an_unusable_proxy_is_refused_without_its_password(proxy: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("https_proxy", proxy)
    with pytest.raises(ProxyUnusableError) as caught:
        proxy_for("https://fl.example")
    assert "secret" not in str(caught.value)


@pytest.mark.parametrize("is_exception", [False, True])
async def test_both_libraries_obey_the_systems_exceptions_and_explain_a_login(
    is_exception: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked_as_proxy = []

    async def demand_ntlm(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        asked_as_proxy.append((await reader.read(1 << 16)).startswith(b"CONNECT"))
        writer.write(b"HTTP/1.1 407 Login\r\nProxy-Authenticate: NTLM\r\nContent-Length: 0\r\n\r\n")
        writer.close()

    # One server on loopback stands for both the proxy and a distant gateway.
    monkeypatch.setattr("fedbus.agents.runtime.proxy_rule.is_this_machine", lambda url: False)
    # On Windows and macOS, this function reads the system's exceptions.
    monkeypatch.setattr("urllib.request.proxy_bypass", lambda host: is_exception)
    async with await asyncio.start_server(demand_ntlm, "127.0.0.1", 0) as server:
        host = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        monkeypatch.setenv("all_proxy", host)
        gateway = Address(f"https://{host}")
        with pytest.raises((OSError, websockets.WebSocketException)) as of_socket:
            await check_reachable(gateway)
        async with http_client(gateway) as http:
            with pytest.raises(httpx2.HTTPError) as of_http:
                await http.get("/")
    assert asked_as_proxy == [not is_exception] * 2
    if not is_exception:
        assert why_unreachable(of_socket.value) == why_unreachable(of_http.value) == PROXY_LOGIN
