"""Clients and commands reach a gateway on this machine although the environment names a proxy."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
import pytest_asyncio

from fedbus.agents.client.objects import ClientObjects
from fedbus.agents.client.runner import Client
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.connection import InstanceInfo
from fedbus.bus.process.tasks import background
from fedbus.cli.server.client import reach
from fedbus.cli.server.client_list import ask_for_clients
from fedbus.cli.shared.gateway_address import address_of
from tests.broker.gateway.conftest import Gateway, granted
from tests.conftest import wait_for
from tests.unit.agents.client.test_verdicts import ImmediateTrainer

NAMES = ("http_proxy", "https_proxy", "all_proxy", "ws_proxy", "no_proxy")


class Proxy:
    """A server that answers every request with an error, and counts the connections."""

    def __init__(self) -> None:
        self.port = 0
        self.connections = 0

    async def answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        await reader.read(1)
        writer.write(b"HTTP/1.1 501 Not Implemented\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        await writer.drain()
        writer.close()


@pytest_asyncio.fixture
async def proxy() -> AsyncIterator[Proxy]:
    """Run a proxy on a free loopback port."""
    server_state = Proxy()
    async with await asyncio.start_server(server_state.answer, "127.0.0.1", 0) as server:
        server_state.port = server.sockets[0].getsockname()[1]
        yield server_state


@pytest.fixture
def use_proxy(monkeypatch: pytest.MonkeyPatch, proxy: Proxy) -> Callable[[str, str], None]:
    """Return a function that sets one variable to the proxy and removes all others."""

    def use(name: str, scheme: str) -> None:
        for known in NAMES:
            monkeypatch.delenv(known, raising=False)
            monkeypatch.delenv(known.upper(), raising=False)
        monkeypatch.setenv(name, f"{scheme}://127.0.0.1:{proxy.port}")

    return use


@pytest.mark.parametrize(
    ("name", "scheme"),
    [
        ("http_proxy", "http"),
        ("https_proxy", "http"),
        ("HTTPS_PROXY", "http"),
        ("ALL_PROXY", "http"),
        ("ALL_PROXY", "socks5"),
        ("all_proxy", "socks5h"),
    ],
)
@pytest.mark.in_ci("http_proxy-http", "HTTPS_PROXY-http", "all_proxy-socks5h")
async def test_no_request_to_this_machine_goes_through_a_proxy(
    gateway: Gateway, proxy: Proxy, use_proxy: Callable[[str, str], None], tmp_path: Path, name: str, scheme: str
) -> None:
    token = await granted(gateway.bus, "admin")
    use_proxy(name, scheme)
    connection = InstanceInfo(nats_url="nats://unused", gateway_url=gateway.url, join_token=token)
    assert await asyncio.wait_for(reach(lambda: connection), 20) == connection

    cache = ClientObjects(address_of(connection), tmp_path / "cache")
    data = await gateway.bus.objects.get(gateway.base)
    assert await cache.get(gateway.base) == data
    await cache.close()

    async def has_joined() -> bool:
        return [client["client"] for client in await ask_for_clients(connection, token, is_fresh=True)] == ["native"]

    async with background(Client(Address(gateway.url, token), "native", ImmediateTrainer()).run()):
        await wait_for(has_joined)
    assert proxy.connections == 0
