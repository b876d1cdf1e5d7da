"""A store of a later version is refused and left untouched: its folder, its streams and its logins."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.broker.store_format import MARK
from fedbus.bus.client import Bus
from fedbus.bus.formats import LaterFormatError
from fedbus.bus.schemas.subjects import EVENT_STREAM
from fedbus.system.local_system import running_system
from fedbus.system.migration.streams import open_streams
from fedbus.system.own_server import CONFIG, write_logins
from tests.commands.conftest import Shell
from tests.commands.conftest import shell as shell
from tests.conftest import wait_for
from tests.stored.unpacking import contents, unpack_sample

LATER = MARK | {"fedbus_format": "3"}


async def make_later(bus: Bus) -> None:
    """Give the event stream a later number, and a setting that this version would change."""
    config = (await bus.connection.stream_info(EVENT_STREAM)).config
    await bus.connection.js.update_stream(replace(config, metadata=LATER, duplicate_window=60))


async def test_nothing_starts_in_a_later_folder(shell: Shell) -> None:
    store = unpack_sample("store", "819cc67", shell.folder) / ".fedbus"
    (store / ".fedbus-format").write_text("3\n")
    before = contents(store)
    for line in ("up --port 0 --nats-port 0", "broker --nats-port 0", "agent evaluator", "run list"):
        assert "[later_format]" in await shell.run(*line.split(), code=1)
    with pytest.raises(LaterFormatError):
        async with running_system(store, store / "logs", gateway_port=0):
            pass
    assert contents(store) == before


async def test_later_streams_are_neither_read_nor_updated(tmp_path: Path) -> None:
    async with embedded_server(tmp_path) as server, Bus.connect(server.settings, name="later") as later:
        await make_later(later)
        before = (await later.connection.stream_info(EVENT_STREAM)).config
        for create_streams in (True, False):
            with pytest.raises(LaterFormatError, match="has format 3"):
                async with Bus.connect(server.settings, name="test", create_streams=create_streams):
                    pass
        with pytest.raises(LaterFormatError):
            await open_streams(server.settings, wait_s=10)
        assert (await later.connection.stream_info(EVENT_STREAM)).config == before


async def test_a_process_that_kept_running_does_not_go_on_with_later_streams(tmp_path: Path) -> None:
    async with embedded_server(tmp_path) as server, Bus.connect(server.settings, name="test") as bus:
        await make_later(bus)
        await bus.connection.nc.force_reconnect()
        await wait_for(lambda: bus.connection.losses > 0)
        with pytest.raises(LaterFormatError):
            await bus.publish(RoundStarted(run="shop", round=1))


@pytest.mark.parametrize("force", [False, True])
def test_later_logins_are_not_rewritten(tmp_path: Path, force: bool) -> None:
    write_logins(tmp_path)
    (tmp_path / CONFIG).write_text((tmp_path / CONFIG).read_text().replace("# fedbus format 2", "# fedbus format 3"))
    before = contents(tmp_path)
    with pytest.raises(LaterFormatError):
        write_logins(tmp_path, force=force)
    assert contents(tmp_path) == before
