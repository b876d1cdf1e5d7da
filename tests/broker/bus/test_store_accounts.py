"""The store of a single broker moves to separate accounts, and that of a cluster stays as it is."""

import shutil
from pathlib import Path

import pytest

from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.bus.broker import server
from fedbus.bus.broker.accounts import authorization, new_passwords
from fedbus.bus.broker.cluster import choose_members, embedded_cluster
from fedbus.bus.broker.stream_setup import account_of
from fedbus.bus.client import Bus


@pytest.mark.parametrize(("brokers", "account"), [(1, "FEDBUS"), (3, "$G")])
async def test_the_events_are_there_after_an_upgrade(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, brokers: int, account: str
) -> None:
    passwords = new_passwords()

    async def use(number: int) -> tuple[str, int]:
        async with (
            embedded_cluster(tmp_path / "nats", choose_members(brokers), passwords=passwords) as cluster,
            Bus.connect(cluster.settings_for(), name="cli", wait_s=60) as bus,
        ):
            return await account_of(bus.connection), (await bus.publish(RoundStarted(run="run", round=number))).sequence

    with monkeypatch.context() as earlier:
        earlier.setattr(server, "separate_accounts", authorization)
        assert await use(1) == ("$G", 1)
    # A member that has lost its store must not choose another account than its cluster has.
    shutil.rmtree(tmp_path / "nats-fedbus-1", ignore_errors=True)
    assert await use(2) == (account, 2)
