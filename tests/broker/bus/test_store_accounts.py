"""The store of a single broker moves to separate accounts, and that of a cluster stays as it is."""

import contextlib
import shutil
from pathlib import Path

import pytest

from fedbus.agents.core.schemas.events import RoundStarted, UserJoined
from fedbus.bus.broker import server
from fedbus.bus.broker.accounts import authorization, new_passwords, single_account
from fedbus.bus.broker.cluster import choose_members, embedded_cluster
from fedbus.bus.broker.stream_setup import account_of
from fedbus.bus.client import Bus
from fedbus.system.migration.folder import open_store
from tests.broker.bus.test_usual_tools import STREAM_NAMES, logged_in, restore, snapshot
from tests.conftest import wait_for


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
    await open_store(tmp_path)
    assert await use(2) == (account, 2)


@pytest.mark.full
async def test_a_backup_moves_a_cluster_as_the_manual_says(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    passwords = new_passwords()
    joined = UserJoined(run="run", user="lyon", examples=7)
    with monkeypatch.context() as earlier:
        earlier.setattr(server, "separate_accounts", single_account)
        async with (
            embedded_cluster(tmp_path / "old/nats", choose_members(3), passwords=passwords) as cluster,
            Bus.connect(cluster.settings_for(), name="cli", wait_s=60),
            Bus.connect(cluster.settings_for("gateway"), name="gateway") as gateway,
            logged_in(cluster.servers[0], "cli") as nc,
        ):
            await gateway.publish(joined)
            ref = await gateway.objects.put(b"an update", bucket="updates")
            infos = [await gateway.connection.describe_stream(name, {}) for name in STREAM_NAMES]
            backups = [await snapshot(nc, name) for name in STREAM_NAMES]
    async with (
        embedded_cluster(tmp_path / "new/nats", choose_members(3), passwords=passwords) as cluster,
        logged_in(cluster.servers[0], "cli") as nc,
    ):

        async def is_first_restored() -> bool:
            # A new cluster refuses until all its servers have joined.
            with contextlib.suppress(TimeoutError, AssertionError):
                await restore(nc, infos[0], backups[0])
                return True
            return False

        await wait_for(is_first_restored, within_s=60)
        for info, backup in zip(infos[1:], backups[1:], strict=True):
            await restore(nc, info, backup)
        async with Bus.connect(cluster.settings_for(), name="cli", wait_s=60) as bus:
            assert await account_of(bus.connection) == "FEDBUS"
            assert (await bus.find("ev.run.user.joined.lyon.1")).event.data == joined
            assert await bus.objects.get(ref) == b"an update"
