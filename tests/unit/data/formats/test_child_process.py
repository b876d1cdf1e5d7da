"""A file that crashes or stalls its reader, or fills the memory, is refused, and the reader's process always ends."""

from __future__ import annotations

import asyncio
import gzip
import io
import os
import signal
import struct
import subprocess
import sys
import tarfile
import zipfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np
import polars
import psutil
import pytest
from scipy.io import savemat

from fedbus.data.errors import ArchiveError, TableError
from fedbus.data.formats import child_process
from fedbus.data.formats.arrays import read_arrays
from fedbus.data.formats.child_process import one_child, read_in_child
from fedbus.data.formats.table_files import read_table
from fedbus.data.preparing.options import Preparation, SourceOptions
from fedbus.data.preparing.sources import read_source
from fedbus.data.tables.size_limits import check_shape
from fedbus.preparing.datasets.from_files import prepare_data
from tests.conftest import wait_for

DEEP_KEY = b"\x80\x02})" + b"\x85" * 10**6 + b"K\x01s."
"""A pickle whose key is a tuple in a million tuples. Its hash overflows the stack."""
WIDE_KEY = b"\x80\x02})" + b"2\x86" * 60 + b"K\x01s."
"""A pickle whose key has 2**60 leaves. Its hash never ends, and lets no other Python code run."""


def written(path: Path, content: bytes) -> Path:
    path.write_bytes(content)
    return path


def prepare(source: Path) -> None:
    prepare_data(Preparation(source, source.with_name("out")))


def new_children(before: list[psutil.Process]) -> set[psutil.Process]:
    return {*psutil.Process().children()} - {*before}


def test_after_a_crash_the_next_file_is_read(tmp_path: Path) -> None:
    np.save(tmp_path / "a.npy", [1, 2])
    before = psutil.Process().children()
    with one_child():
        with pytest.raises(TableError, match=r"a\.pkl.*crashed.*Segmentation fault"):
            prepare(written(tmp_path / "a.pkl", DEEP_KEY))
        assert read_arrays(tmp_path / "a.npy")["x"].tolist() == [1, 2]
    assert not new_children(before)


def test_an_endless_computation_is_stopped_also_in_a_thread(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(child_process, "CPU_S", 1.0)
    with ThreadPoolExecutor() as threads, pytest.raises(TableError, match=r" 1 s.*processor time"):
        threads.submit(prepare, written(tmp_path / "a.pkl", WIDE_KEY)).result()


def test_a_reader_that_waits_without_end_is_stopped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(child_process, "IDLE_S", 0.2)
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(ChildProcessError, match="made no progress"):
        read_in_child(Path.read_bytes, tmp_path / "pipe", growth=0)


def test_declared_sizes_cannot_fill_the_memory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(child_process, "MEMORY_BYTES", 50_000_000)
    savemat(tmp_path / "a.mat", {"cells": np.zeros((3, 7), object)})
    content = (tmp_path / "a.mat").read_bytes().replace(struct.pack("2i", 3, 7), struct.pack("2i", 20_000, 20_000))
    with pytest.raises(TableError, match=r" 5\d\.\d MB of memory"):
        prepare(written(tmp_path / "a.mat", content))
    name = tarfile.TarInfo("long name")
    name.type, name.size = tarfile.GNUTYPE_LONGNAME, 1_500_000_000
    content = gzip.compress(name.tobuf(tarfile.GNU_FORMAT)) + gzip.compress(b"a" * 1_000_000) * 1_500
    with pytest.raises(ArchiveError, match=r"a\.tar\.gz.* 50\.0 MB of memory"):
        prepare(written(tmp_path / "a.tar.gz", content))


def test_shapes_that_no_file_of_this_size_can_fill_are_refused(tmp_path: Path) -> None:
    with one_child():
        for type_, shape in (("<f4", (10**10, 0)), ("<f4", (2, 0, 10**10)), ("<U0", (10**9, 2))):
            header = io.BytesIO()
            np.lib.format.write_array_header_1_0(header, {"descr": type_, "fortran_order": False, "shape": shape})
            with zipfile.ZipFile(tmp_path / "a.npz", "w") as archive:
                for name in ("x.npy", "y.npy"):
                    archive.writestr(name, header.getvalue())
            with pytest.raises(TableError, match=rf"shape \[{shape[0]}, .* 1,00\d,\d+ rows"):
                prepare(tmp_path / "a.npz")
        polars.DataFrame({"label": np.zeros(3_000_000, np.int8)}).write_parquet(tmp_path / "a.parquet")
        with pytest.raises(TableError, match=r"label has the shape \[3000000\]"):
            read_table(tmp_path / "a.parquet")
    path = written(tmp_path / "a", b"abc")
    check_shape(path, "x", (1_000_030, 1_000_030))
    with pytest.raises(TableError, match="at most 1,000,030 rows"):
        check_shape(path, "x", (1_000_031, 1))


def test_the_files_of_a_folder_share_one_process(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for number in range(101):
        (tmp_path / "ab"[number % 2]).mkdir(exist_ok=True)
        np.save(tmp_path / "ab"[number % 2] / f"{number}.npy", [number, 1.5])
    started: list[object] = []
    monkeypatch.setattr(psutil, "Process", lambda pid, real=psutil.Process: started.append(pid) or real(pid))
    assert len(read_source(tmp_path, SourceOptions())) == 101
    assert len(started) == 1
    written(tmp_path / "b" / "7.npy", b"cut")
    with pytest.raises(TableError, match=r"cannot read .*/b/7.npy as NPY"):
        read_source(tmp_path, SourceOptions())


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_the_reader_ends_with_a_script_that_has_no_main_guard(number: int, tmp_path: Path) -> None:
    written(tmp_path / "a.pkl", WIDE_KEY)
    program = """
import pathlib, signal
from fedbus.data.formats import arrays, child_process
signal.signal(signal.SIGINT, signal.default_int_handler)
child_process.CPU_S = 100
exchange = child_process._ReaderProcess._exchange
def announcing(*arguments):
    answer = exchange(*arguments)
    print(answer[0], flush=True)
    return answer
child_process._ReaderProcess._exchange = announcing
arrays.read_arrays(pathlib.Path("a.pkl"))
"""
    command = [sys.executable, written(tmp_path / "script.py", program.encode())]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as script:
        assert script.stdout is not None
        assert script.stdout.readline() == b"started\n"
        (reader,) = psutil.Process(script.pid).children()
        script.send_signal(number)

    def has_ended() -> bool:
        # A container may have no process that collects orphans.
        try:
            return reader.status() == psutil.STATUS_ZOMBIE
        except psutil.NoSuchProcess:
            return True

    asyncio.run(wait_for(has_ended))
