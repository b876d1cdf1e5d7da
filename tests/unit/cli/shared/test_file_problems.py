"""A refused write gives one error with its cause and its file, also if a library has wrapped it."""

from __future__ import annotations

import contextlib
import errno
import os
import resource
import signal
import sqlite3
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest
from safetensors.numpy import save_file

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.outputs import Output
from fedbus.cli.shared.file_problems import FileProblemError, explaining_file_problems

LIMIT = 1 << 14


@contextlib.contextmanager
def limited_command() -> Iterator[None]:
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (LIMIT, limits[1]))
    try:
        with explaining_file_problems():
            yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
        signal.signal(signal.SIGXFSZ, signal.SIG_IGN)


def test_the_error_of_safetensors_names_the_folder_of_the_result(tmp_path: Path) -> None:
    out = tmp_path / "out"
    with (
        pytest.raises(FileProblemError, match=f"cannot write {out}.*: File too large"),
        limited_command(),
        Output("model").staging(out) as staged,
    ):
        save_file({"weights": np.zeros(LIMIT)}, staged / "model.safetensors")
    assert os.listdir(tmp_path) == []


def test_the_error_of_sqlite_gets_its_cause(tmp_path: Path) -> None:
    path = tmp_path / "labels.sqlite"
    with (
        contextlib.closing(sqlite3.connect(path)) as database,
        pytest.raises(FileProblemError, match="File too large") as caught,
        limited_command(),
    ):
        database.execute(f"CREATE TABLE labels AS SELECT zeroblob({2 * LIMIT})")
    assert "ulimit -f" in caught.value.hint


def test_a_full_disk_is_found_in_a_group_of_errors() -> None:
    full = OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), "report.html")
    with pytest.raises(FileProblemError, match=r"cannot write report\.html: No space"), explaining_file_problems():
        raise ExceptionGroup("tasks", [KeyError(), full])


def test_an_error_that_is_raised_from_its_own_group_stays_as_it_is() -> None:
    error = KeyError()
    with pytest.raises(KeyError), explaining_file_problems():
        raise error from ExceptionGroup("tasks", [error, ValueError()])


def test_a_full_device_is_named() -> None:
    with pytest.raises(FileProblemError, match="cannot write /dev/full: No space"), explaining_file_problems():
        Output("table").write(Path("/dev/full"), b"rows")


@pytest.mark.parametrize("error", [KeyError("bug"), ConnectionResetError(), FedbusError("disk I/O error")], ids=repr)
def test_other_errors_stay_as_they_are(error: Exception) -> None:
    with pytest.raises(type(error)) as caught, limited_command():
        raise error
    assert caught.value is error
