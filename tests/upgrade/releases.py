"""Run the released commits, so that tests can upgrade them."""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cache, partial
from importlib.metadata import distribution
from pathlib import Path
from uuid import uuid4

import pytest

from tests import warm_python
from tests.commands.conftest import Running, Shell
from tests.commands.program import COMMAND
from tests.conftest import BuiltOnce

ROOT = Path(__file__).parents[2]
COMMITS = ("6a2ee15", "819cc67", "65950f01", "c6f98618", "09d6d0dc", "9026a199", "c3590a83f", "b24d00ce7")
EARLY = COMMITS[:3]
"""The modules of these commits have other names than today's, so the tests cannot fork their commands."""
WITH_STORED_DATA = "c6f98618"
"""From this commit on, users also have datasets, artifacts, label files, helpers and saved models that must open."""
COMMAND_LINES = ("fedbus.tools.cli", "fedbus.agents.tools.cli", "fedbus.agents.cli", "agents.tools.cli", "agents.cli")
"""The names that the package of the command line has had, the newest first."""
RUN_S = 240
"""Seconds for a command. It may have to wait for its fork server, and to build a model."""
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
    forks: Callable[[], warm_python.WarmPython] | None = None

    @property
    def environment(self) -> dict[str, str]:
        # The first process compiles the modules that it imports, and the later ones use its results.
        return {"PYTHONPATH": str(self.source or ""), "PYTHONDONTWRITEBYTECODE": ""}

    @property
    def program(self) -> tuple[str, ...]:
        if self.source is None:
            return (str(self.python.with_name("fedbus")),)
        module = next(name for name in COMMAND_LINES if self.source.joinpath(*name.split(".")).is_dir())
        return (str(self.python), "-m", module)

    async def start(self, shell: Shell, *words: str, **environment: str) -> Running:
        """Start this version's ``fedbus WORDS``."""
        if self.forks is None:
            return await shell.start_program(*self.program, *words, **self.environment, **environment)
        return shell.start_fork(self.forks(), COMMAND, *words, **self.environment, **environment)

    async def run(self, shell: Shell, line: str, **environment: str) -> str:
        """Run this version's ``fedbus LINE``, check that it succeeds, and return its output."""
        running = await self.start(shell, *line.split(), **environment)
        assert await running.ended(within_s=RUN_S) == 0, running.said
        return running.said

    def forking(self, name: str = "") -> Version:
        """Return this version with forked commands. The first starts their server, which workers share by its name."""
        return replace(self, forks=partial(warm_python.of_version, name or uuid4().hex, self.python, self.environment))


TODAY = Version(Path(sys.executable), ROOT, warm_python.of_checkout)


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
    if commit == "9026a199":
        _require_pi_heif(folder)
    if commit in EARLY:
        # Most users have no torch. These commits would import it in each process, which takes seconds.
        (folder / "torch.py").write_text("raise ModuleNotFoundError('No module named torch', name='torch')\n")
    return folder


def _require_pi_heif(folder: Path) -> None:
    """Write today's metadata with that package, from which ``site invite`` packs its wheel."""
    today = distribution("fedbus")
    (info := folder / "fedbus.dist-info").mkdir()
    metadata = today.metadata
    lines = [f"{name}: {metadata[name]}" for name in ("Metadata-Version", "Name", "Version")]
    lines += [f"Requires-Dist: {requirement}" for requirement in (*today.requires, "pi-heif")]
    (info / "METADATA").write_text("\n".join(lines))
    (info / "entry_points.txt").write_text(today.read_text("entry_points.txt"))


@cache
def released(commit: str, built_once: BuiltOnce) -> Version:
    """Return the commit, with today's packages. All tests share its folder, and must not change it."""
    version = Version(TODAY.python, built_once(f"release-{commit}", partial(source_of, commit)))
    return version if commit in EARLY else version.forking(commit)
