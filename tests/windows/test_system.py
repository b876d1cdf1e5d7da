"""Files, processes, certificates and commands keep their guarantees on Windows."""

from __future__ import annotations

import asyncio
import shutil
import ssl
import stat
from pathlib import Path

import pytest

from tests.broker.conftest import authority
from tests.commands.conftest import ROOT
from tests.installed.test_site_wheel import OWN_CODE_MB
from tests.windows import checks
from tests.windows.conftest import Windows, on_windows

__all__ = ["authority"]


async def run_check(windows: Windows, name: str, *, before: str = "") -> None:
    shutil.copy(checks.__file__, windows.shell.folder)
    await windows.run("-c", f"{before}\nimport checks\nchecks.{name}()", program="python")


@pytest.mark.parametrize("name", [name for name in vars(checks) if name.startswith("check_")])
async def test_on_windows(name: str, windows: Windows) -> None:
    await run_check(windows, name)


@pytest.mark.full
async def test_the_modules_of_the_whole_fedbus_name_wsl_too(windows: Windows) -> None:
    # With such a variable, each command loads the settings of all agents.
    before = f"import os, sys; sys.path.insert(0, {on_windows(ROOT)!r}); os.environ['FEDBUS_SITE_TOKEN'] = ''"
    await run_check(windows, "check_each_command_works_or_names_wsl", before=before)


def test_the_smallest_install_keeps_the_limit_of_its_size(windows: Windows) -> None:
    # Other tests leave compiled modules in this environment, and the downloaded wheel lies beside Lib.
    installed = (path for path in windows.venv.glob("Lib/**/*") if "__pycache__" not in path.parts)
    size = sum(path.stat().st_size for path in installed if path.is_file())
    assert size / 1e6 <= OWN_CODE_MB


async def test_other_accounts_cannot_read_the_key_of_a_helper(windows: Windows) -> None:
    await windows.run("helper", "--name", "graz", "--folder", "keys", "--print-key")
    # Wine turns the permissions of Windows into modes.
    for name in ("keys", "keys/identity.key"):
        assert not (windows.shell.folder / name).stat().st_mode & stat.S_IRWXO


CONNECTING = """
import asyncio, os, pathlib, ssl, sys
from fedbus.bus.process.tls import client_context

async def attempt(authority, name="127.0.0.1"):
    try:
        await asyncio.open_connection("127.0.0.1", sys.argv[1], ssl=client_context(authority), server_hostname=name)
        print("trusted")
    except ssl.SSLCertVerificationError:
        print("refused")

asyncio.run(attempt(None))
asyncio.run(attempt(pathlib.Path(sys.argv[2])))
os.environ["SSL_CERT_FILE"] = sys.argv[2]
asyncio.run(attempt(None))
asyncio.run(attempt(None, "other.example"))
"""


async def test_a_certificate_needs_a_trusted_authority_and_the_right_name(windows: Windows, authority: Path) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(authority / "cert.pem", authority / "key.pem")
    async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0, ssl=context) as server:
        _, port = server.sockets[0].getsockname()
        arguments = (str(port), on_windows(authority / "ca.pem"))
        said = await windows.run("-c", CONNECTING, *arguments, program="python", SSL_CERT_FILE="")
    assert said.split() == ["refused", "trusted", "trusted", "refused"]
