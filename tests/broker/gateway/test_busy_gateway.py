"""A client begins its upload again when the gateway cannot take it, without waiting for a timeout."""

from __future__ import annotations

import errno

import pytest

from fedbus.agents.client import uploader
from fedbus.agents.client.runner import Client
from fedbus.agents.gateway.driver import spool
from fedbus.agents.runtime.address import Address
from fedbus.bus.process.tasks import background
from tests.broker.gateway.conftest import Gateway
from tests.broker.gateway.test_client import ScriptedTrainer, submitted


@pytest.mark.parametrize("step", ["open", "write"])
async def test_an_upload_continues_when_the_spool_has_room_again(
    gateway: Gateway, monkeypatch: pytest.MonkeyPatch, step: str
) -> None:
    owner, name = (spool.Spool, "_open") if step == "open" else (spool, "_write")
    works, failures = getattr(owner, name), [OSError(errno.ENOSPC, "No space left on device")] * 2

    def fail_twice(*arguments: object) -> object:
        if failures:
            raise failures.pop()
        return works(*arguments)

    monkeypatch.setattr(owner, name, fail_twice)
    monkeypatch.setattr(uploader, "FIRST_PAUSE_S", 0.01)
    # The test would fail long before the client's timeout.
    monkeypatch.setattr(uploader, "REPLY_S", 600)
    trainer = ScriptedTrainer()
    trainer.may_finish.set()
    await gateway.assign("u0")
    async with background(Client(Address(gateway.url), "native", trainer).run()):
        assert [event.user for event in await submitted(gateway, 1)] == ["u0"]
    assert not failures
