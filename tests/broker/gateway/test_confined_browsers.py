"""A browser that cannot read fedbus's files either joins in another way, or gives an error."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from fedbus.agents.runtime.bundled_files import PAGE
from fedbus.agents.runtime.connection import InstanceInfo
from fedbus.bus.client import Bus
from fedbus.cli.server.client_list import ask_for_clients
from fedbus.system import browser_joining, chromium
from fedbus.system.browser_joining import BrowserNotJoinedError
from fedbus.system.processes import Command, supervisor
from fedbus.system.snaps import snap_folder
from tests.broker.gateway.conftest import Gateway, granted, serving
from tests.conftest import wait_for
from tests.unit.system.test_chromium import fake_browser

CONFINED = f"""
for word; do
    shift
    case $word in "file://$HOME/snap/chromium/common/"*) ;; file://*) word=file:///not-in-the-snap ;; esac
    set -- "$@" "$word"
done
exec {shutil.which("chromium")} "$@"
"""
"""Starts the real Chromium, which finds only the pages in the folder of its snap."""


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(browser_joining, "POLL_S", 0.1)


@pytest_asyncio.fixture
async def gateway(bus: Bus, tmp_path: Path) -> AsyncIterator[Gateway]:
    async with serving(bus, tmp_path, static_dir=PAGE) as running:
        yield running


def install_snap(folder: Path) -> Path:
    link = folder / "snap" / "bin" / "chromium"
    link.parent.mkdir(parents=True)
    link.symlink_to(fake_browser(link.parent, CONFINED, "snap"))
    return link


def command_for(url: str, token: str, folder: Path) -> Command:
    """Return the command of a demo's browser, which reaches the gateway under an origin that lasts."""
    return chromium.browser_clients(
        ["tab"], url, token, profile=folder / "profile", log_path=folder / "log", features=folder / "features"
    )


async def test_a_snap_joins(gateway: Gateway, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FEDBUS_CHROMIUM", str(install_snap(tmp_path)))
    monkeypatch.setattr(browser_joining, "LASTING_S", 0.2)
    token = await granted(gateway.bus, "admin")
    instance = InstanceInfo(nats_url="nats://unused", gateway_url=gateway.url, join_token=token)
    command = await asyncio.to_thread(command_for, gateway.url, token, tmp_path)
    async with supervisor() as processes:
        processes.start(command)
        await wait_for(lambda: ask_for_clients(instance, token, is_fresh=True), within_s=60)
        await command.check(processes.pids()["tab"])
        (link,) = (tmp_path / "snap/chromium/common").glob("*/*/Default/IndexedDB")
        assert link.resolve().parent == tmp_path / "snap/chromium/common", "a snap cannot read the cache folder"
    assert not link.is_symlink()


def test_links_and_scripts_that_lead_to_a_snap_are_recognised(tmp_path: Path) -> None:
    snap = install_snap(tmp_path)
    (tmp_path / "chrome").symlink_to(snap)
    script = fake_browser(tmp_path, 'exec /snap/bin/chromium "$@"', "chromium-browser")
    assert snap_folder(script) == snap_folder(tmp_path / "chrome") == tmp_path / "snap/chromium/common"
    assert snap_folder(fake_browser(tmp_path, "true")) is None


def test_another_confined_browser_is_refused_at_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FEDBUS_CHROMIUM", str(fake_browser(tmp_path, CONFINED)))
    with pytest.raises(chromium.ChromiumUnusableError, match=chromium.CONFINED):
        chromium.find_chromium()


async def test_a_browser_that_never_joins_is_an_error_once_the_gateway_answers(
    gateway: Gateway, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(chromium, "find_chromium", lambda: fake_browser(tmp_path, 'exec tail -f "$0"'))
    monkeypatch.setattr(browser_joining, "JOIN_S", 0.05)
    outage = [False] * 3
    answers = browser_joining._responds

    async def answers_after_the_outage(url: str) -> bool:
        return outage.pop() if outage else await answers(url)

    async def supervise() -> None:
        async with supervisor() as processes, asyncio.timeout(30):
            processes.start(command_for(gateway.url, "", tmp_path))
            await asyncio.Future()

    monkeypatch.setattr(browser_joining, "_responds", answers_after_the_outage)
    with pytest.raises(BrowserNotJoinedError, match="tab has started, but has not joined"):
        await supervise()
    assert not outage
