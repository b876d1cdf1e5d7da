"""Install the site's wheel for Windows' Python, and run its commands under Wine."""

from __future__ import annotations

import contextlib
import signal
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pip
import psutil
import pytest

from fedbus.agents.gateway.site_wheel import pack_site_wheel
from tests.commands.conftest import ROOT, Running, Shell, shell
from tests.commands.federation import Federation
from tests.conftest import BuiltOnce
from tests.support.pypi import installer_variables

__all__ = ["shell"]

INSTALLED = ROOT / "build" / "windows"
WINE = ("sh", str(ROOT / ".ci" / "wine.sh"), "run")
WITHIN_S = 180.0
"""Longest wait for a command. The first one compiles its modules."""
_OWNER = "WINDOWS_TEST_FOLDER"
"""The variable that marks a test's processes. Under Wine, they are not its descendants."""


def on_windows(path: Path) -> str:
    return "Z:" + str(path).replace("/", "\\")


@dataclass
class Windows:
    """Runs the programs of a virtual environment in the folder of a shell."""

    shell: Shell
    venv: Path

    async def start(self, *words: str, program: str = "fedbus", **environment: str) -> Running:
        variables = {
            "PYTHONPATH": "",
            "PYTHONDONTWRITEBYTECODE": "",
            "XDG_CACHE_HOME": on_windows(self.shell.folder / "windows-cache"),
            _OWNER: str(self.shell.folder),
        }
        # Python cannot start under Wine if its output is a file of Linux.
        through_pipe = ("bash", "-o", "pipefail", "-c", '"$@" 2>&1 | cat', "bash")
        executable = on_windows(self.venv / "Scripts" / f"{program}.exe")
        return await self.shell.start_program(*through_pipe, *WINE, executable, *words, **variables, **environment)

    async def run(self, *words: str, code: int = 0, program: str = "fedbus", **environment: str) -> str:
        running = await self.start(*words, program=program, **environment)
        assert await running.ended(within_s=WITHIN_S) == code, running.said
        return running.said

    async def join(self, federation: Federation, name: str, *options: str, asks: bool = False) -> Running:
        if not asks:
            options = ("--no-ask", *options)
        site = await self.start(
            "site", "join", federation.url, "--token", federation.tokens[name], "-o", name, *options
        )
        await site.says("is connected", within_s=WITHIN_S)
        return site

    def pythons(self, word: str = "") -> list[psutil.Process]:
        """Return this test's interpreters with a word in their command line, without the programs that launch them."""
        interpreter = str((INSTALLED / "python" / "python.exe").resolve())
        found = []
        for process in _processes_of(self.shell.folder):
            with contextlib.suppress(psutil.Error):
                # A launcher has the same command line as its interpreter.
                is_interpreter = any(file.path == interpreter for file in process.memory_maps())
                if is_interpreter and word in " ".join(process.cmdline()):
                    found.append(process)
        return found

    def press_ctrl_c(self, word: str) -> None:
        """Send the signal that Wine turns into Ctrl-C."""
        (process,) = self.pythons(word)
        process.send_signal(signal.SIGINT)


def _processes_of(folder: Path) -> Iterator[psutil.Process]:
    for pid in psutil.pids():
        with contextlib.suppress(psutil.Error):
            process = psutil.Process(pid)
            if process.environ().get(_OWNER) == str(folder):
                yield process


def _run(*command: str | Path) -> None:
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, env=installer_variables(), check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr


def _install(folder: Path, extras: str) -> None:
    """Create a virtual environment with the site's wheel."""
    packed = pack_site_wheel()
    wheel = folder / packed.name
    wheel.write_bytes(packed.content)
    _run(*WINE, INSTALLED / "python" / "python.exe", "-m", "venv", "--without-pip", on_windows(folder))
    uv = (sys.executable, "-m", "uv", "pip", "install", "--python", sys.executable, "-c", ROOT / "constraints.txt")
    for_windows = ("--python-platform", "windows", "--only-binary", ":all:")
    _run(*uv, *for_windows, "--target", folder / "Lib" / "site-packages", f"{wheel}{extras}")
    # Only an installer that runs on Windows writes fedbus.exe.
    own_pip = (folder / "Scripts" / "python.exe", "-B", on_windows(Path(pip.__file__).with_name("__pip-runner__.py")))
    options = ("--isolated", "--no-index", "--no-deps", "--no-compile", "--ignore-installed")
    _run(*WINE, *own_pip, "install", *options, on_windows(wheel))


@pytest.fixture
def wine(tmp_path: Path) -> Iterator[None]:
    """Keep Wine's services running during a test, and kill the test's own programs afterwards."""
    if not (INSTALLED / "installed").exists():
        pytest.skip("needs Wine and Windows' Python: sh .ci/wine.sh install")
    # The services inherit the output of the first program, and would keep a pipe open.
    silent = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    with subprocess.Popen([*WINE, "cmd"], stdin=subprocess.PIPE, **silent) as waiting:
        subprocess.run([*WINE, "cmd", "/c", "exit"], stdin=subprocess.DEVNULL, check=True, **silent)
        yield
        for process in _processes_of(tmp_path):
            with contextlib.suppress(psutil.Error):
                process.kill()
        waiting.kill()


@pytest.fixture
def windows(shell: Shell, wine: None, built_once: BuiltOnce) -> Windows:
    """The smallest install, in a folder with a space in its name."""
    return Windows(shell, built_once("windows site", lambda folder: _install(folder, "")))


@pytest.fixture
def windows_with_extras(shell: Shell, wine: None, built_once: BuiltOnce) -> Windows:
    return Windows(shell, built_once("windows extras", lambda folder: _install(folder, "[parquet,photos,texts]")))
