"""Archives are unpacked into the given folder only, and damaged or dangerous ones are refused with the cause."""

from __future__ import annotations

import io
import random
import re
import stat
import tarfile
import zipfile
from pathlib import Path
from typing import Any

import pytest

from fedbus.data.errors import ArchiveError
from fedbus.data.formats import archives
from fedbus.data.formats.archives import unpack
from fedbus.data.formats.child_process import one_child


def packed(path: Path, files: dict[str, bytes], *, method: int = zipfile.ZIP_DEFLATED) -> Path:
    with zipfile.ZipFile(path, "w", method) as archive:
        for name, content in files.items():
            archive.writestr(name, content)
    return path


def unpack_here(archive: Path, folder: Path) -> None:
    """Unpack in this process, because a child process does not have the limits that a test has changed."""
    archives._unpack(archive, folder, lambda step, done, total: None)


def with_flags(archive: bytes, flags: bytes) -> bytes:
    """Set the first flags of every file, which its header has, and again the archive's directory."""
    return re.sub(rb"(PK\x03\x04..|PK\x01\x02....)..", lambda found: found[1] + flags, archive, flags=re.S)


def files_in(folder: Path) -> set[str]:
    return {path.relative_to(folder).as_posix() for path in folder.rglob("*") if path.is_file()}


PHOTOS = {"photos/coat/1.png": b"a", "photos/bag/1.png": b"b", "__MACOSX/photos/._coat": b"x", "photos/.DS_Store": b"x"}


@pytest.mark.parametrize(
    ("files", "content"),
    [
        (PHOTOS, "photos"),
        ({"coat/1.png": b"a", "bag/1.png": b"b"}, "."),
        ({"heart.csv": b"a", "__MACOSX/._heart.csv": b"x"}, "heart.csv"),
        ({"export/2024/heart.csv": b"a"}, "export/2024/heart.csv"),
        ({"coat/1.png": b"a", "coat/2.png": b"b"}, "."),
        ({"photos\\coat\\1.png": b"a", "photos\\bag\\1.png": b"b"}, "photos"),
    ],
)
def test_the_content_is_found_below_outer_folders(tmp_path: Path, files: dict[str, bytes], content: str) -> None:
    shares: list[float] = []

    def progress(step: str, done: int, total: Any) -> None:
        shares.append(done / total)

    unpacked = unpack(packed(tmp_path / "a.zip", files), tmp_path / "out", progress=progress)
    assert files_in(tmp_path / "out") == {name.replace("\\", "/") for name in files}
    assert unpacked.content == tmp_path / "out" / content
    assert unpacked.left_out == ()
    assert shares == sorted(shares)
    assert shares[-1] == 1


def test_names_keep_their_accents_however_they_are_encoded(tmp_path: Path) -> None:
    path = packed(tmp_path / "a.zip", {"Ärmel/1.png": b"a", "Mütze/1.png": b"b"})
    unpack(path, tmp_path / "marked")
    path.write_bytes(with_flags(path.read_bytes(), b"\0\0"))
    unpack(path, tmp_path / "unmarked")
    assert files_in(tmp_path / "marked") == files_in(tmp_path / "unmarked") == {"Ärmel/1.png", "Mütze/1.png"}


@pytest.mark.parametrize("name", ["/tmp/x", "../x", "a/../../x", "..\\x", "C:\\x", "\\\\host\\share\\x"])
def test_files_outside_the_folder_are_refused(tmp_path: Path, name: str) -> None:
    path = packed(tmp_path / "a.zip", {"good.csv": b"a", name: b"b"})
    with pytest.raises(ArchiveError, match="outside its folder"):
        unpack(path, tmp_path / "below" / "out")
    assert files_in(tmp_path) == {"a.zip"}


def test_links_are_left_out_and_named(tmp_path: Path) -> None:
    path = packed(tmp_path / "a.zip", {"good.csv": b"a"})
    link = zipfile.ZipInfo("link.csv")
    link.external_attr = (stat.S_IFLNK | 0o777) << 16
    with zipfile.ZipFile(path, "a") as archive:
        archive.writestr(link, "/etc/hostname")
    assert unpack(path, tmp_path / "out").left_out == ("link.csv",)
    assert files_in(tmp_path / "out") == {"good.csv"}


def test_limits_and_passwords_are_checked_before_anything_is_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = packed(tmp_path / "a.zip", {"1": b"0" * 40_000, "2": b""})
    with monkeypatch.context() as patched:
        patched.setattr(archives, "MAX_FILES", 1)
        with pytest.raises(ArchiveError, match=r"2 files.*at most 1 "):
            unpack_here(path, tmp_path / "out")
    with monkeypatch.context() as patched:
        patched.setattr(archives, "MAX_BYTES", 39_999)
        with pytest.raises(ArchiveError, match=r"has 40\.0 kB when unpacked"):
            unpack_here(path, tmp_path / "out")
    unpack(path, tmp_path / "small")
    monkeypatch.setattr(archives, "HARMLESS_BYTES", 1_000)
    with pytest.raises(ArchiveError, match="made to fill disks"):
        unpack_here(path, tmp_path / "out")
    path.write_bytes(with_flags(path.read_bytes(), b"\1\0"))
    with pytest.raises(ArchiveError, match="protected by a password"):
        unpack(path, tmp_path / "out")
    assert not (tmp_path / "out").exists()


def test_a_file_that_is_also_a_folder_is_refused(tmp_path: Path) -> None:
    for index, names in enumerate((("a", "a/b"), ("a/b", "a"))):
        path = packed(tmp_path / "a.zip", dict.fromkeys(names, b"x"))
        with pytest.raises(ArchiveError, match=r"a file and a folder|cannot be unpacked"):
            unpack(path, tmp_path / str(index))


@one_child()
def test_damaged_archives_give_an_error_that_says_so(tmp_path: Path) -> None:
    whole = packed(tmp_path / "whole.zip", {f"photos/{n}.txt": bytes(range(n, 200)) * 3 for n in range(8)}).read_bytes()
    path, draw, messages = tmp_path / "a.zip", random.Random(0), []
    for attempt in range(160):
        changed = bytearray(whole)
        if attempt % 4 == 0:
            del changed[draw.randrange(len(changed)) :]
        else:
            for _ in range(draw.randrange(1, 4)):
                changed[draw.randrange(len(changed))] = draw.randrange(256)
        path.write_bytes(changed)
        out = tmp_path / str(attempt)
        try:
            unpack(path, out / "inner")
        except ArchiveError as error:
            messages.append(error.message)
        if out.exists():
            assert [child.name for child in out.iterdir()] == ["inner"]
    assert len(messages) > 80
    assert [message for message in messages if not message.startswith("a.zip ")] == []


def tar_of(path: Path, *names: str, kind: bytes = tarfile.REGTYPE) -> Path:
    with tarfile.open(path, "w:gz") as archive:
        for name in ("data/first", *names):
            entry = tarfile.TarInfo(name)
            entry.type = kind if name in names else tarfile.REGTYPE
            entry.size, entry.linkname = (3, "") if entry.isfile() else (0, "data/first")
            archive.addfile(entry, io.BytesIO(b"abc"))
    return path


@one_child()
def test_a_tar_file_is_unpacked_with_the_same_limits(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path, out = tmp_path / "a.tar.gz", tmp_path / "out"
    assert archives.is_archive(tar_of(path, "./data/neg/1"))
    assert (unpack(path, out).content / "neg" / "1").read_bytes() == b"abc"
    with monkeypatch.context() as patched:
        patched.setattr(archives, "MAX_FILES", 1)
        with pytest.raises(ArchiveError, match="at least 2 files"):
            unpack_here(path, out)
    with monkeypatch.context() as patched:
        patched.setattr(archives, "MAX_BYTES", 5)
        with pytest.raises(ArchiveError, match="when unpacked"):
            unpack_here(path, out)
    path.write_bytes(path.read_bytes()[:-8] + bytes(8))
    with pytest.raises(ArchiveError, match="damaged"):
        unpack(path, out)
    with pytest.raises(ArchiveError, match="outside its folder"):
        unpack(tar_of(path, "../above"), out)
    with pytest.raises(ArchiveError, match="hard links"):
        unpack(tar_of(path, "link", kind=tarfile.LNKTYPE), out)
    assert unpack(tar_of(path, "link", kind=tarfile.SYMTYPE), out).left_out == ("link",)
    assert files_in(tmp_path) == {"a.tar.gz", "out/data/first", "out/data/neg/1"}
