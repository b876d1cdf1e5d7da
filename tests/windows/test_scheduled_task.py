"""Run the script of the scheduled task, as docs/sites/services.md sets it up."""

from __future__ import annotations

from pathlib import PureWindowsPath
from xml.etree import ElementTree

import pytest

from tests.commands.conftest import ROOT
from tests.commands.federation import Federation
from tests.conftest import wait_for
from tests.windows.conftest import WITHIN_S, Windows, on_windows

START = "import subprocess, sys; sys.exit(subprocess.call(['cmd', '/c', sys.argv[1]]))"


def test_the_task_names_a_script_that_windows_can_read() -> None:
    services = ROOT / "fedbus" / "services"
    command = ElementTree.parse(services / "fedbus-site.xml").findtext(".//{*}Command")
    text = (services / PureWindowsPath(command).name).read_bytes().decode("ascii")
    assert "site join" in text
    assert text.count("\n") == text.count("\r\n")


@pytest.mark.timeout(600)
async def test_the_task_restarts_a_revoked_site_and_then_gives_up(windows: Windows) -> None:
    federation = await Federation.of(windows.shell, "bern")
    services = windows.venv / "Lib/site-packages/fedbus/services"
    command = ElementTree.parse(services / "fedbus-site.xml").findtext(".//{*}Command")
    folder = federation.folder / "our site"
    folder.mkdir()
    (folder / ".venv").symlink_to(windows.venv)
    (folder / "token.txt").write_text(federation.tokens["bern"] + "\r\n", "utf-8-sig")
    script = folder / PureWindowsPath(command).name
    text = (services / script.name).read_bytes().decode("ascii")
    changes = {
        "https://fl.example": federation.url,
        '"patients.csv"': r'"..\bern.csv" --code ..\study.py',
        "STARTS_LEFT=10": "STARTS_LEFT=2",
        "PAUSE_SECONDS=30": "PAUSE_SECONDS=0",
    }
    for old, new in changes.items():
        assert old in text
        text = text.replace(old, new)
    script.write_bytes(text.encode())
    log = folder / "fedbus.log"
    log.touch()

    task = await windows.start("-c", START, on_windows(script), program="python")

    def has_connected() -> bool:
        assert task.process.returncode is None, task.said + log.read_text()
        return "bern is connected" in log.read_text()

    await wait_for(has_connected, within_s=WITHIN_S)
    await federation.shell.run("site", "revoke", "bern")
    assert await task.ended(within_s=WITHIN_S) == 1
    assert log.read_text().count("[gateway_refused]") == 2
    assert "Giving up" in log.read_text()
    assert federation.tokens["bern"] not in log.read_text()
