"""Each process gets only the secrets of its role, and only for the broker that they belong to."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from fedbus.agents.runtime.connection import (
    BrokerDiscovery,
    InstanceInfo,
    misleading_variables,
    read_connection,
    shared_connection,
)
from fedbus.bus.schemas.payload import GATEWAY, OPERATOR, READER

PASSWORDS = {role: f"of-{role}" for role in (OPERATOR, GATEWAY, READER, "labeller")}
INSTANCE = InstanceInfo(nats_url="nats://127.0.0.1:4222", passwords=PASSWORDS, join_token="join")


@pytest.fixture(autouse=True)
def no_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [name for name in os.environ if name.startswith("NATS_")]:
        monkeypatch.delenv(name)


@pytest.mark.parametrize(
    ("role", "secrets"),
    [
        (None, {"join"}),
        (READER, {"of-reader"}),
        ("labeller", {"of-labeller", "join"}),
        (GATEWAY, {"of-gateway", PASSWORDS[OPERATOR], "join"}),
    ],
)
def test_a_role_gets_only_its_secrets(role: str | None, secrets: set[str]) -> None:
    assert {*INSTANCE.env(role).values()} & {"join", *PASSWORDS.values()} == secrets


@pytest.mark.parametrize(
    ("variables", "gets_login", "misleads"),
    [
        ({}, True, False),
        ({"NATS_URL": ""}, True, False),
        ({"NATS_URL": "localhost"}, True, False),
        ({"NATS_URL": "nats://[::1]:4222"}, True, False),
        ({"NATS_URL": "nats://127.0.0.1:4223"}, False, True),
        ({"NATS_URL": "nats://other.example:4222"}, False, True),
        ({"NATS_URL": "nats://eve:own@127.0.0.1:4222"}, False, True),
        ({"NATS_URL": "nats://127.0.0.1:port"}, False, True),
        ({"NATS_URL": "localhost", "NATS_TOKEN": "own"}, False, True),
        ({"NATS_URL": "localhost", "NATS_USER": OPERATOR}, False, False),
        ({"NATS_USER": OPERATOR, "NATS_PASSWORD": "earlier"}, False, True),
    ],
)
def test_the_stored_password_is_used_only_for_its_broker(tmp_path, monkeypatch, variables, gets_login, misleads):
    INSTANCE.write(tmp_path)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    assert (PASSWORDS[OPERATOR] in BrokerDiscovery(OPERATOR, tmp_path).known().values()) == gets_login
    assert misleading_variables(INSTANCE) == ([*variables] if misleads else [])


def test_the_first_passwords_stay_unless_the_file_has_none(tmp_path: Path) -> None:
    INSTANCE.model_copy(update={"passwords": {}}).write(tmp_path)
    first = shared_connection(tmp_path)
    INSTANCE.write(tmp_path, replace=False)
    assert first.passwords
    assert shared_connection(tmp_path) == read_connection(tmp_path) == first
    assert [(path.name, path.stat().st_mode & 0o077) for path in tmp_path.iterdir()] == [("connection.json", 0)]
