"""A hub and an edge site keep their logins across starts, unless the environment names a token."""

from __future__ import annotations

import pytest

from fedbus.agents.runtime.connection import InstanceInfo
from fedbus.agents.tools.system.local_system import logins_for


def test_the_variable_overrides_the_token_of_an_earlier_start(monkeypatch: pytest.MonkeyPatch) -> None:
    earlier = InstanceInfo(nats_url="nats://127.0.0.1:1", passwords={"operator": "secret"}, join_token="earlier")
    monkeypatch.delenv("FEDBUS_GATEWAY_JOIN_TOKEN", raising=False)
    assert logins_for(earlier) == (earlier.passwords, "earlier")
    monkeypatch.setenv("FEDBUS_GATEWAY_JOIN_TOKEN", "given")
    assert logins_for(earlier) == (earlier.passwords, "given")
