"""A folder has one claim at a time, which leaves no trace."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from fedbus.bus.process.folder_locks import FolderBusyError, claimed

HOLDER = """
import os, pathlib, sys
from fedbus.bus.process.folder_locks import claimed
with claimed(pathlib.Path(sys.argv[1])):
    if os.fork() == 0:
        print(flush=True)
    sys.stdin.read()
"""


def assert_refused(folder: Path) -> None:
    with pytest.raises(FolderBusyError, match=str(folder)), claimed(folder):
        pass


def test_a_claim_of_a_missing_folder_creates_nothing_that_stays(tmp_path: Path) -> None:
    out = tmp_path / "runs" / "today" / "out"
    with claimed(out), claimed(out.with_name("other")):
        assert_refused(out)
        assert not out.exists()
    assert os.listdir(tmp_path) == []


def test_a_claim_holds_once_its_folder_exists_and_under_every_name(tmp_path: Path) -> None:
    out = tmp_path / "out"
    (tmp_path / "link").symlink_to(out)
    for _ in ("missing", "existing"):
        with claimed(out):
            out.mkdir(exist_ok=True)
            for name in ("out", "link", "out/../out"):
                assert_refused(tmp_path / name)
    assert sorted(path.name for path in tmp_path.rglob("*")) == ["link", "out"]


@pytest.mark.parametrize("name", ["", "missing"])
def test_a_claim_ends_with_its_process_although_a_fork_lives_on(tmp_path: Path, name: str) -> None:
    out = tmp_path / name
    with subprocess.Popen([sys.executable, "-c", HOLDER, out], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline()
        assert_refused(out)
        holder.kill()
        holder.wait()
        # Its fork still waits for input.
        with claimed(out):
            pass
    assert os.listdir(tmp_path) == []
