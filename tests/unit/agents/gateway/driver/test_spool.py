"""The spool keeps the bytes of unfinished uploads for the next process, and deletes abandoned ones."""

from __future__ import annotations

import hashlib
import os
import time
from pathlib import Path

import pytest

from fedbus.agents.core.client_protocol.connections import ClientSession, Upload
from fedbus.agents.core.client_protocol.leases import Lease
from fedbus.agents.core.client_protocol.rate_limits import TokenBucket
from fedbus.agents.core.client_protocol.upload_rules import Progression
from fedbus.agents.gateway.driver.spool import Spool
from tests.unit.agents.core.client_protocol.test_leases import record

CONTENT = bytes(range(100))
KEEP_S = 60.0
DIGEST = hashlib.sha256(CONTENT).hexdigest()


def upload_of(lease: Lease, size: int = len(CONTENT), sha256: str = DIGEST) -> Upload:
    return Upload(ClientSession(TokenBucket(None)), lease, 1, sha256, Progression(size, 0))


async def write_part(spool: Spool, lease: Lease, size: int = 5) -> Upload:
    """Upload the first bytes of ``CONTENT``, and close the file."""
    upload = upload_of(lease)
    assert spool.open(upload) == 0
    assert await spool.write(upload, 0, memoryview(CONTENT)[:size]) == size
    spool.close(upload)
    return upload


async def test_the_next_process_continues_an_upload(tmp_path: Path) -> None:
    lease = Lease(record())
    await write_part(Spool(tmp_path, KEEP_S), lease, 60)
    spool, upload = Spool(tmp_path, KEEP_S), upload_of(lease)
    assert spool.open(upload) == 60
    assert await spool.write(upload, 60, memoryview(CONTENT)[60:]) == len(CONTENT)
    spool.close(upload)
    assert bytes(spool.read(upload)) == CONTENT


async def test_an_upload_with_another_digest_starts_from_the_beginning(tmp_path: Path) -> None:
    lease, spool = Lease(record()), Spool(tmp_path, KEEP_S)
    first = await write_part(spool, lease)
    other = upload_of(lease, sha256="0" * 64)
    assert spool.open(other) == 0
    spool.close(other)
    assert not spool.path(first).exists()


async def test_an_upload_with_a_smaller_size_than_its_file_starts_from_the_beginning(tmp_path: Path) -> None:
    lease, spool = Lease(record()), Spool(tmp_path, KEEP_S)
    await write_part(spool, lease, 60)
    smaller = upload_of(lease, size=59)
    assert spool.open(smaller) == 0
    spool.close(smaller)
    assert spool.path(smaller).read_bytes() == b""


async def test_a_failure_of_the_disk_is_reported_and_not_raised(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    lease, spool = Lease(record()), Spool(tmp_path, KEEP_S)
    upload = upload_of(lease)
    assert spool.open(upload) == 0

    def fail(*_: object) -> None:
        raise OSError("disk full")

    monkeypatch.setattr("fedbus.agents.gateway.driver.spool._write", fail)
    assert isinstance(await spool.write(upload, 0, memoryview(CONTENT)), OSError)
    spool.close(upload)
    monkeypatch.setattr(os, "open", fail)
    assert isinstance(spool.open(upload), OSError)


async def test_abandoned_uploads_of_an_earlier_process_are_deleted_after_their_time(tmp_path: Path) -> None:
    old, new, own = (Lease(record(user=user)) for user in ("u1", "u2", "u3"))
    earlier = Spool(tmp_path, KEEP_S)
    for lease in (old, new):
        await write_part(earlier, lease)
    for path in (tmp_path / old.id, *(tmp_path / old.id).iterdir()):
        os.utime(path, times=(0, time.time() - KEEP_S - 1))
    spool = Spool(tmp_path, KEEP_S)
    assert [path.name for path in tmp_path.iterdir()] == [new.id]
    await write_part(spool, own)
    for path in (tmp_path / own.id, *(tmp_path / own.id).iterdir()):
        os.utime(path, times=(0, 0))
    await write_part(spool, old)
    assert {path.name for path in tmp_path.iterdir()} == {old.id, new.id, own.id}
    spool.delete(own)
    assert {path.name for path in tmp_path.iterdir()} == {old.id, new.id}


def test_only_uploads_are_deleted_from_the_directory(tmp_path: Path) -> None:
    directory, elsewhere = tmp_path / "spool", tmp_path / "elsewhere"
    others = [directory / "photos" / "cat.png", directory / "v.1.b.2" / "notes.txt", elsewhere / DIGEST]
    for path in others:
        path.parent.mkdir(parents=True)
        path.write_bytes(CONTENT)
        for old in (path, path.parent):
            os.utime(old, times=(0, 0))
    (directory / "r.1.u1.1").symlink_to(elsewhere)
    Spool(directory, KEEP_S)
    assert [path for path in others if not path.exists()] == []
