"""``fedbus client`` waits for the token of a gateway that is just starting."""

from pathlib import Path

import pytest

from fedbus.agents.client.handshake import GatewayRefusedError
from fedbus.agents.runtime.connection import InstanceInfo
from fedbus.bus.client import Bus
from fedbus.cli.server import client
from tests.broker.gateway.conftest import serving

TOKEN = "a token that is long enough"


async def test_only_a_refusal_that_lasts_is_reported(
    bus: Bus, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(client, "RETRY_S", 0)
    async with serving(bus, tmp_path, join_token=TOKEN) as gateway:
        early = InstanceInfo(nats_url="nats://unused", gateway_url=gateway.url, join_token="")
        known = early.model_copy(update={"join_token": TOKEN})
        assert await client.reach(iter([early, known]).__next__, max_refusals=2) == known
        assert "waiting" not in capsys.readouterr().err
        with pytest.raises(GatewayRefusedError, match="token"):
            await client.reach(iter([early, early, known]).__next__, max_refusals=2)
