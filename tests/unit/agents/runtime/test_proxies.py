"""Requests to this machine bypass the proxies of the environment."""

from __future__ import annotations

import pytest

from fedbus.agents.runtime.network import is_this_machine, uses_proxy, websocket_proxy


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
    assert not uses_proxy(url)
    assert websocket_proxy(url) is None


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
    assert uses_proxy(url)
    assert websocket_proxy(url) is True
