"""Run the released commits, so that tests can upgrade them."""

from __future__ import annotations

import atexit
import shutil
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cache, partial
from pathlib import Path

import pytest

from tests.commands.conftest import Running, Shell, command_environment, shared_forks
from tests.commands.forked import CommandForks
from tests.commands.program import COMMAND
from tests.conftest import BuiltOnce

ROOT = Path(__file__).parents[2]
COMMITS = ("6a2ee15", "819cc67", "65950f01", "c6f98618", "09d6d0dc", "9026a199")
EARLY = COMMITS[:3]
"""The modules of these commits have other names than today's, so the tests cannot fork their commands."""
WITH_STORED_DATA = "c6f98618"
"""From this commit on, users also have datasets, artifacts, label files, helpers and saved models that must open."""
FOLDERS = {"agents", "artifacts", "bus", "data", "fedbus"}
FILES = {"pyproject.toml", "setup.py", "constraints.txt", "README.md", "LICENSE"}


@dataclass(frozen=True)
class Version:
    """A version of fedbus.

    Attributes:
        python: its interpreter.
        source: the folder to import, unless fedbus is installed.
        forks: returns the server that forks its commands. Without one, each command is a new process.
    """

    python: Path
    source: Path | None = None
    forks: Callable[[], CommandForks] | None = None

    @property
    def environment(self) -> dict[str, str]:
        # The first process compiles the modules that it imports, and the later ones use its results.
        return {"PYTHONPATH": str(self.source or ""), "PYTHONDONTWRITEBYTECODE": ""}

    @property
    def program(self) -> tuple[str, ...]:
        if self.source is None:
            return (str(self.python.with_name("fedbus")),)
        package = "fedbus.agents" if (self.source / "fedbus" / "agents").exists() else "agents"
        return (
            str(self.python),
            "-m",
            f"{package}.tools.cli" if (self.source / "agents/tools").exists() else f"{package}.cli",
        )

    async def start(self, shell: Shell, *words: str, **environment: str) -> Running:
        """Start this version's ``fedbus WORDS``."""
        if self.forks is None:
            return await shell.start_program(*self.program, *words, **self.environment, **environment)
        return shell.start_fork(self.forks(), COMMAND, *words, **self.environment, **environment)

    def forking(self) -> Version:
        """Return this version with commands that are forked, from a server that the first of them starts."""

        @cache
        def forks() -> CommandForks:
            server = CommandForks(command_environment() | self.environment, python=self.python)
            atexit.register(server.close)
            return server

        return replace(self, forks=forks)


TODAY = Version(Path(sys.executable), ROOT, shared_forks)


def is_known(commit: str) -> bool:
    """Return whether this checkout has the commit. Shallow clones and archives do not."""
    if shutil.which("git") is None:
        return False
    done = subprocess.run(["git", "cat-file", "-e", f"{commit}^{{commit}}"], cwd=ROOT, capture_output=True)
    return done.returncode == 0


def unpack(commit: str, folder: Path, *paths: str) -> None:
    """Write files and folders of the commit into a folder. Skip the test if this checkout lacks the commit."""
    if not is_known(commit):
        pytest.skip(f"this checkout lacks the history: git fetch --unshallow brings {commit}")
    tree = subprocess.run(
        ["git", "ls-tree", "--name-only", commit], cwd=ROOT, check=True, capture_output=True, text=True
    )
    wanted = set(paths) & set(tree.stdout.split())
    packed = subprocess.run(["git", "archive", commit, *sorted(wanted)], cwd=ROOT, check=True, capture_output=True)
    # tarfile of Debian 12's Python 3.11.2 has no filters, and later versions warn without one.
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-C", str(folder)], input=packed.stdout, check=True)


def source_of(commit: str, folder: Path) -> Path:
    """Write the commit's packages into a folder, with an empty web page."""
    unpack(commit, folder, *FOLDERS, *FILES)
    page = folder / "browser_client" / "dist" / "index.html"
    page.parent.mkdir(parents=True)
    page.write_text("<!doctype html><title>an earlier page</title>")
    # Releases read HEIC photos with pi-heif. Today's packages have pillow-heif, with the same functions.
    (folder / "pi_heif.py").write_text("from pillow_heif import register_heif_opener\n")
    if commit in EARLY:
        # Most users have no torch. These commits would import it in each process, which takes seconds.
        (folder / "torch.py").write_text("raise ModuleNotFoundError('No module named torch', name='torch')\n")
    return folder


@cache
def released(commit: str, built_once: BuiltOnce) -> Version:
    """Return the commit, with today's packages. All tests share its folder, and must not change it."""
    version = Version(TODAY.python, built_once(f"release-{commit}", partial(source_of, commit)))
    return version if commit in EARLY else version.forking()
