"""Commands on a machine whose Chromium does not start say so before they start anything."""

from __future__ import annotations

import pytest

from fedbus.cli.server.doctor import examine
from tests.commands.conftest import Shell

HINT = "on Debian, apt-get install -y chromium-sandbox; or train with --clients native:2"


@pytest.fixture
def broken(shell: Shell) -> str:
    """Return a Chromium that an ordinary user has where user namespaces are forbidden."""
    program = shell.folder / "chromium"
    program.write_text("#!/bin/sh\necho 'No usable sandbox! If this is a Debian system' >&2\nexit 1\n")
    program.chmod(0o755)
    return str(program)


@pytest.mark.parametrize("command", ["up --nats-port 0 --port 0", "demo"])
async def test_browsers_that_cannot_start_are_refused_before_anything_starts(
    command: str, shell: Shell, broken: str
) -> None:
    said = await shell.run(*command.split(), "--clients", "browser:1", code=1, FEDBUS_CHROMIUM=broken)
    assert said == f"fedbus: {broken} finds no usable sandbox [chromium_unusable]\n  {HINT}\n"
    assert not (shell.folder / ".fedbus").exists()
    assert not (shell.folder / "runs").exists()


def test_doctor_starts_the_browser_and_names_proxies_without_their_logins(
    broken: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FEDBUS_CHROMIUM", broken)
    monkeypatch.setenv("HTTPS_PROXY", "http://ada:secret@proxy.example.test:3128")
    found = {finding.name: finding for finding in examine()}
    assert not found["Chromium"].good
    assert "sandbox" in found["Chromium"].result
    assert "proxy.example.test:3128" in found["proxy in the environment"].result
    assert not any("secret" in finding.result for finding in found.values())
    assert not found["proxy in the environment"].needed
