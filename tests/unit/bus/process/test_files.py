"""Files are replaced whole, copies overwrite nothing, and a refused write is found behind any error."""

from __future__ import annotations

import errno
import os
import shutil
import stat
from pathlib import Path
from types import SimpleNamespace

import pytest

from fedbus.bus.process.batches import in_batches
from fedbus.bus.process.disks import LEAST_FREE_BYTES, is_full, lacks_space, refuses_writes
from fedbus.bus.process.failed_writes import failed_write, naming_failed_write
from fedbus.bus.process.files import is_temporary, kept_aside, replacing, temporary_beside, write_private
from fedbus.bus.process.large_files import IN_MEMORY_BYTES, joined


def _contents(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir()}


def _after(earlier: BaseException, *, link: str = "__context__") -> RuntimeError:
    error = RuntimeError("later")
    setattr(error, link, earlier)
    return error


def test_a_failed_replacement_keeps_the_old_file_and_names_it(tmp_path: Path) -> None:
    path = tmp_path / "state"
    path.write_bytes(b"old")

    def write_until_full() -> None:
        with replacing(path) as stream:
            stream.write(b"new")
            raise OSError(errno.ENOSPC, "full")

    with pytest.raises(OSError, match="state"):
        write_until_full()
    assert _contents(tmp_path) == {"state": b"old"}


def test_a_private_file_does_not_inherit_the_permissions_of_the_one_that_it_replaces(tmp_path: Path) -> None:
    path = tmp_path / "token"
    path.write_text("earlier and longer")
    path.chmod(0o644)
    write_private(path, "é")
    assert (_contents(tmp_path), stat.S_IMODE(path.stat().st_mode)) == ({"token": "é".encode()}, 0o600)


def test_each_content_is_kept_aside_once(tmp_path: Path) -> None:
    path = tmp_path / "labels"
    copies = []
    for content in (b"a", b"b", b"a", b"c", b"b"):
        path.write_bytes(content)
        copies.append(kept_aside(path).suffix)
    assert copies == [".1", ".2", ".1", ".3", ".2"]
    assert _contents(tmp_path) == {"labels": b"b", "labels.1": b"a", "labels.2": b"b", "labels.3": b"c"}


def test_only_our_own_names_count_as_temporary(tmp_path: Path) -> None:
    first, second = temporary_beside(tmp_path / "a"), temporary_beside(tmp_path / "a")
    assert (first != second, first.parent, is_temporary(first)) == (True, tmp_path, True)
    assert not any(is_temporary(Path(name)) for name in ("a.12.tmp", ".a.tmp", ".a.x.tmp", ".a.12.tmp.txt"))


@pytest.mark.parametrize(
    ("error", "number"),
    [
        *((OSError(code, "no"), code) for code in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EROFS)),
        (_after(OSError(errno.EDQUOT, "no")), errno.EDQUOT),
        (_after(OSError(errno.EROFS, "no"), link="__cause__"), errno.EROFS),
        (ExceptionGroup("both", [ValueError(), OSError(errno.EFBIG, "no")]), errno.EFBIG),
        (RuntimeError("database or disk is full"), errno.ENOSPC),
        (RuntimeError(f"I/O error: {os.strerror(errno.EFBIG)}"), errno.EFBIG),
        (OSError(errno.ENOENT, "missing", os.strerror(errno.ENOSPC)), None),
        (_after(OSError(errno.EACCES, "no")), None),
    ],
)
def test_a_refused_write_is_found_in_causes_groups_and_words(error: Exception, number: int | None) -> None:
    assert getattr(failed_write(error), "errno", None) == number


@pytest.mark.parametrize(
    ("number", "file", "always", "named"),
    [
        (errno.ENOSPC, None, False, "outer"),
        (errno.ENOSPC, "inner", False, "inner"),
        (errno.ENOSPC, "inner", True, "outer"),
        (errno.EACCES, "inner", True, "inner"),
    ],
)
def test_a_refused_write_names_its_file(number: int, file: str | None, always: bool, named: str) -> None:
    with pytest.raises(OSError, match=named) as raised, naming_failed_write(Path("outer"), always=always):
        raise OSError(number, "no", file)
    assert (raised.value.errno, raised.value.filename) == (number, named)


def test_only_a_full_disk_or_quota_is_a_lack_of_space(tmp_path: Path) -> None:
    errors = [_after(OSError(number, "no")) for number in (errno.ENOSPC, errno.EDQUOT, errno.EROFS)]
    assert [*map(lacks_space, errors)] == [True, True, False]
    assert not any([refuses_writes(tmp_path), refuses_writes(tmp_path / "missing"), is_full(tmp_path / "missing")])
    assert _contents(tmp_path) == {}


@pytest.mark.parametrize(
    ("total", "free", "full"),
    [(1 << 30, LEAST_FREE_BYTES - 1, True), (1 << 30, LEAST_FREE_BYTES, False), (0, 0, False)],
)
def test_a_disk_without_a_size_is_never_full(
    monkeypatch: pytest.MonkeyPatch, total: int, free: int, full: bool
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=total, free=free))
        assert is_full(Path()) == full


def test_a_batch_is_filled_up_to_both_limits() -> None:
    batches = [[12], [4, 6], [1, 2, 3], [4], [7, 3], [11], [5]]
    sizes = [size for batch in batches for size in batch]
    assert list(in_batches(sizes, int, most=3, most_bytes=10)) == batches
    assert list(in_batches([], int, most=3, most_bytes=10)) == []


@pytest.mark.parametrize(("size", "kind"), [(IN_MEMORY_BYTES, bytes), (IN_MEMORY_BYTES + 1, memoryview)])
def test_pieces_are_joined_alike_in_memory_and_in_a_file(size: int, kind: type) -> None:
    whole = joined([b"ab", memoryview(b"c")], size)
    assert (type(whole), bytes(whole)) == (kind, b"abc")
