"""Which addresses are public, and which ones may get a token."""

from __future__ import annotations

import pytest

from fedbus.agents.runtime.network import keeps_secrets, network_addresses
from fedbus.agents.runtime.public_runs import is_public


@pytest.mark.parametrize(
    ("url", "is_local", "gets_token"),
    [
        *((f"http://{host}:8000", True, True) for host in ("localhost", "a.localhost.", "127.8.0.1", "[::1]")),
        *((f"http://{host}", False, False) for host in ("localhost.example", "notlocalhost", "localhost@a.example")),
        ("http://0.0.0.0", False, False),
        ("https://fl.example", False, True),
        ("ftp://localhost", True, False),
        ("http://localhost:0", True, False),
        ("https://", False, False),
        ("https://[::1", False, False),
        ("null", False, False),
    ],
)
def test_only_loopback_is_local_and_a_token_needs_that_or_https(monkeypatch, url, is_local, gets_token) -> None:
    monkeypatch.delenv("FEDBUS_LOCAL_HOST", raising=False)
    assert (not is_public(url), keeps_secrets(url)) == (is_local, gets_token)


def test_a_server_on_one_address_is_reached_only_there() -> None:
    found = [network_addresses(host) for host in ("127.0.0.1", "192.0.2.7", "2001:db8::7")]
    assert found == [[], ["192.0.2.7"], ["[2001:db8::7]"]]
