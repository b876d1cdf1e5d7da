"""Files and folders of killed processes are deleted when another process starts, and no others are."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from fedbus.bus.process.files import remove_half_written, write_atomically, write_private
from fedbus.bus.process.temporary_folders import remove_left_behind, temporary_folder

HOLDER = """
import sys
from fedbus.bus.process.temporary_folders import temporary_folder
with temporary_folder("test") as folder:
    (folder / "file").write_bytes(b"x")
    print(folder, flush=True)
    sys.stdin.read()
"""


@pytest.fixture(autouse=True)
def temporary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    return tmp_path


def test_a_killed_processs_folder_is_removed_at_the_next_start_and_a_living_ones_is_not(temporary: Path) -> None:
    with subprocess.Popen(
        [sys.executable, "-c", HOLDER], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as holder:
        assert holder.stdout is not None
        folder = Path(holder.stdout.readline().strip())
        foreign, linked = temporary / "other-tool-x", temporary / "precious"
        for other in (foreign, linked):
            other.mkdir()
        (temporary / "fedbus-tmp-link").symlink_to(linked)
        (temporary / "fedbus-tmp-file").write_text("not a folder")
        assert remove_left_behind() == 0
        with temporary_folder("other") as mine:
            assert remove_left_behind() == 0
            assert folder.is_dir()
            assert mine.is_dir()
        assert not mine.exists()
        holder.send_signal(signal.SIGKILL)
        holder.wait()
    assert (folder / "file").exists()
    with temporary_folder("next") as mine:
        assert not folder.exists()
    assert foreign.is_dir()
    assert linked.is_dir()


def test_a_half_written_file_goes_when_its_writer_is_dead(tmp_path: Path) -> None:
    writer = subprocess.Popen([sys.executable, "-c", "pass"])
    writer.wait()
    stale = tmp_path / f".lease.json.{writer.pid}.tmp"
    earlier = tmp_path / f".lease.json.{os.getpid()}.tmp"
    living = [tmp_path / f".lease.json.{os.getppid()}.tmp", tmp_path / f".url.{os.getpid()}.tmp"]
    others = [tmp_path / "lease.json", tmp_path / ".hidden.tmp", tmp_path / f"{writer.pid}.tmp"]
    for path in (stale, earlier, *living, *others):
        path.write_text("x")
    # An earlier process had the same id, as happens in containers.
    os.utime(earlier, (1, 1))
    remove_half_written(tmp_path)
    assert sorted(tmp_path.iterdir()) == sorted([*living, *others])


def test_an_atomic_write_leaves_no_temporary_file(tmp_path: Path) -> None:
    write_atomically(tmp_path / "a", b"1")
    write_private(tmp_path / "b", "2")
    assert sorted(path.name for path in tmp_path.iterdir()) == ["a", "b"]


FORKING = """
import atexit, contextlib, multiprocessing
from fedbus.bus.process.temporary_folders import temporary_folder
stack = contextlib.ExitStack()
atexit.register(stack.close)
folder = stack.enter_context(temporary_folder("test"))
del stack
child = multiprocessing.get_context("fork").Process(target=int)
child.start()
child.join()
print(folder.exists())
"""


def test_a_forked_process_leaves_the_folder_of_its_parent(temporary: Path) -> None:
    assert subprocess.check_output([sys.executable, "-c", FORKING], text=True) == "True\n"
    assert list(temporary.iterdir()) == []
