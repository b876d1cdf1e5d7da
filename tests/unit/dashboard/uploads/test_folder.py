"""Uploaded files stay within their folder and the gateway's limits, and are deleted when they expire."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.dashboard.uploads.folder import DataFolder, DataUnknownError, UploadError, UploadsUnavailableError


def folder_in(path: Path, **settings: object) -> DataFolder:
    return DataFolder(GatewaySettings.model_validate({"data_dir": path / "data", **settings}))


def part(path: str, content: bytes, offset: int = 0) -> bytes:
    return json.dumps({"path": path, "offset": offset, "size": len(content)}).encode() + b"\n" + content


def test_files_arrive_in_parts_which_may_be_repeated(tmp_path: Path) -> None:
    folder = folder_in(tmp_path)
    entry = folder.begin("photos", files=3, size=9)
    folder.write(entry.id, part("photos/a/1.png", b"1234") + part("photos/empty", b""))
    for _ in range(2):
        folder.write(entry.id, part("photos/a/1.png", b"56\n", offset=4))
    with pytest.raises(UploadError, match=r"2 of 3 files.* 7 of 9 bytes"):
        folder.complete(entry.id)
    # After a restart, the gateway counts what is there.
    folder = folder_in(tmp_path)
    with pytest.raises(UploadError, match="more files or bytes"):
        folder.write(entry.id, part("photos/b/2.png", b"123"))
    folder.write(entry.id, part("photos/b/2.png", b"12"))
    assert folder.complete(entry.id).is_complete
    assert (folder.folder(entry.id) / "source" / "photos" / "a" / "1.png").read_bytes() == b"123456\n"
    with pytest.raises(UploadError, match="complete"):
        folder.write(entry.id, part("photos/b/2.png", b"12"))
    assert [found.name for found in folder.entries()] == ["photos"]
    folder.delete(entry.id)
    assert folder.entries() == []
    assert list((tmp_path / "data").iterdir()) == []


@pytest.mark.parametrize(
    "path", ["../x", "a/../../x", "/etc/x", "", "a//b", ".", "a/.", "a\0b", "x" * 256, "/".join("a" * 33)]
)
def test_a_path_outside_the_folder_is_refused(tmp_path: Path, path: str) -> None:
    folder = folder_in(tmp_path)
    entry = folder.begin("x", files=1, size=1)
    with pytest.raises(UploadError, match="under the name"):
        folder.write(entry.id, part(path, b"1"))
    assert list((tmp_path / "data" / entry.id / "source").iterdir()) == []


@pytest.mark.parametrize(
    "body", [b"1234", b"{}\n", b'{"path":"a","offset":0,"size":5}\n1234', b'{"path":"a","offset":1,"size":1}\n1']
)
def test_a_malformed_request_is_refused(tmp_path: Path, body: bytes) -> None:
    folder = folder_in(tmp_path)
    with pytest.raises(UploadError, match=r"malformed|missing"):
        folder.write(folder.begin("x", files=1, size=9).id, body)


def test_a_file_cannot_replace_a_folder(tmp_path: Path) -> None:
    folder = folder_in(tmp_path)
    entry = folder.begin("x", files=2, size=2)
    folder.write(entry.id, part("a/b", b"1"))
    with pytest.raises(UploadError, match="cannot store"):
        folder.write(entry.id, part("a", b"1"))


def test_too_much_is_refused_before_it_is_sent(tmp_path: Path) -> None:
    folder = folder_in(tmp_path, max_data_files=10, max_data_bytes=1_000_000_000)
    with pytest.raises(UploadError, match=r"11 files.* 10"):
        folder.begin("x", files=11, size=1)
    folder.begin("x", files=1, size=700_000_000)
    with pytest.raises(UploadError, match=r"0\.4 GB.* 1\.0 GB.* 0\.7 GB"):
        folder.begin("x", files=1, size=400_000_000)
    with pytest.raises(UploadError, match=r"disk.*left"):
        folder_in(tmp_path, max_data_bytes=1 << 62).begin("x", files=1, size=1 << 61)


def test_data_expire_after_their_last_use(tmp_path: Path) -> None:
    folder = folder_in(tmp_path, data_days=2)
    old, unfinished, used = (folder.begin(name, files=1, size=0) for name in ("old", "unfinished", "used"))
    for entry in (old, used):
        folder.write(entry.id, part("x", b""))
        folder.complete(entry.id)
    now = datetime.now(UTC)
    # The entries are written as they were two days ago, because `update` sets the time of the last use.
    for entry, age in ((old, 49), (unfinished, 25), (used, 47)):
        earlier = folder.entry(entry.id).model_copy(update={"used": now - timedelta(hours=age)})
        (folder.folder(entry.id) / "entry.json").write_text(earlier.model_dump_json())
    assert [entry.name for entry in folder.entries()] == ["used"]
    with pytest.raises(DataUnknownError):
        folder.entry(old.id)
    with pytest.raises(DataUnknownError):
        folder.entry("../" + used.id)


def test_a_folder_that_cannot_be_written_is_explained(tmp_path: Path) -> None:
    # A file in the place of the folder gives an error for every account, also for root.
    (tmp_path / "data").write_text("")
    with pytest.raises(UploadsUnavailableError, match="cannot store files"):
        folder_in(tmp_path).begin("x", files=1, size=1)


def test_an_upload_may_reach_its_limits_and_what_it_has_announced(tmp_path: Path) -> None:
    folder = folder_in(tmp_path, max_data_files=2, max_data_bytes=10)
    folder.begin("earlier", files=1, size=3)
    entry = folder.begin("x", files=2, size=7)
    folder.write(entry.id, part("/".join("a" * 32), b"12") + part("x" * 255, b"345"))
    # Sending the beginning of a file again neither shortens it, nor makes room.
    folder.write(entry.id, part("x" * 255, b"3"))
    for body in (part("third", b""), part("x" * 255, b"678", offset=3)):
        with pytest.raises(UploadError, match="more files or bytes"):
            folder.write(entry.id, body)
    with pytest.raises(UploadError, match="5 of 7 bytes"):
        folder.complete(entry.id)
    folder.write(entry.id, part("x" * 255, b"67", offset=3))
    assert folder.complete(entry.id).is_complete


def test_data_of_a_run_stay_and_an_interrupted_deletion_is_finished(tmp_path: Path) -> None:
    folder = folder_in(tmp_path)
    with_run, deleted, newest = (folder.begin(name, files=1, size=0) for name in ("with run", "deleted", "newest"))
    folder.update(with_run, runs=("heart",), used=datetime(2020, 1, 1, tzinfo=UTC))
    folder.folder(deleted.id).rename(tmp_path / "data" / f"{deleted.id}.deleted")
    folder.delete("..")
    assert [entry.name for entry in folder.entries()] == ["newest", "with run"]
    assert {path.name for path in (tmp_path / "data").iterdir()} == {with_run.id, newest.id}
    folder.update(folder.entry(with_run.id), runs=())
    assert [entry.name for entry in folder.entries()] == ["with run", "newest"]
