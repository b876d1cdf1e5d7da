"""How commands find the gateway."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.agents.runtime.connection import GATEWAY_FILE, shared_connection
from fedbus.cli.shared.gateway_address import find_gateway


@pytest.mark.parametrize(("port", "expected"), [("8702", 8702), ("65535", 65535), ("65536", 8700), ("0", 8700)])
def test_the_gateways_port_variable_replaces_the_default_port(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, port: str, expected: int
) -> None:
    monkeypatch.setenv("FEDBUS_GATEWAY_PORT", port)
    assert find_gateway("", "", tmp_path).gateway_url == f"http://127.0.0.1:{expected}"


def test_a_known_address_counts_more_than_the_port_variable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FEDBUS_GATEWAY_PORT", "8702")
    token = shared_connection(tmp_path).join_token
    assert find_gateway("http://127.0.0.1:8700", "", tmp_path).gateway_url == "http://127.0.0.1:8700"
    assert not find_gateway("", "", tmp_path).join_token
    (tmp_path / GATEWAY_FILE).write_text("http://127.0.0.1:9000")
    found = find_gateway("", "", tmp_path)
    assert (found.gateway_url, found.join_token) == ("http://127.0.0.1:9000", token)
