"""``fedbus doctor`` checks what the other commands would use."""

import socket

import pytest

from fedbus.cli.server.doctor import examine


def test_the_doctor_checks_the_ports_that_fedbus_up_would_use(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        monkeypatch.setenv("FEDBUS_GATEWAY_PORT", str(port))
        monkeypatch.setenv("FEDBUS_BROKER_PORT", "0")
        ports = {finding.name: finding.result for finding in examine() if finding.name.startswith("port ")}
    assert ports == {f"port {port} (dashboard)": "in use"}
