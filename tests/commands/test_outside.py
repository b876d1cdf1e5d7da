"""What a command leaves outside the folder that it writes to: nothing but what docs/start/install.md lists."""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

import pytest

from tests.commands.conftest import Shell


@pytest.mark.large
async def test_a_demo_leaves_nothing_but_fetched_objects_in_the_home(shell: Shell) -> None:
    # A short path, because Chromium opens a socket below it.
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        home, temporary = Path(folder) / "h", Path(folder)
        home.mkdir()
        for name in [name for name in shell.environment if name.startswith("XDG_")]:
            del shell.environment[name]
        shell.environment |= {"HOME": str(home), "TMPDIR": str(temporary)}
        small = ["--users", "2", "--examples", "2", "--rounds", "1", "--quorum", "1"]
        command = [sys.executable, "-m", "fedbus", "demo", *small, "--clients", "browser:1,native:1"]
        # A new process, because a forked one may have chosen its temporary folder before.
        demo = await shell.start_program(*command, "--out", "out")
        assert await demo.ended(within_s=90) == 0, demo.said
        assert "completed" in demo.said
        objects = home / ".cache" / "fedbus" / "objects"
        assert {path for path in home.rglob("*") if path.is_file() and path.parent != objects} == set()
        assert [path.name for path in temporary.iterdir()] == ["h"]
    assert {path.name for path in shell.folder.iterdir()} <= {"out", "said-0.txt"}
