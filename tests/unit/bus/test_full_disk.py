"""The embedded broker gets a limit that counts its store, and a restart only when that helps."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.bus.broker import full_disk, stalled_writes
from fedbus.bus.broker.stalled_writes import StalledWrites

GIB = 1 << 30


def test_a_store_that_is_larger_than_the_free_space_can_still_grow(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with (tmp_path / "block").open("wb") as sparse:
        sparse.truncate(2 * GIB)
    monkeypatch.setattr(full_disk, "free_bytes", lambda _: GIB)
    assert full_disk.storage_limit(tmp_path) == 2.75 * GIB


async def test_a_broker_at_its_limit_is_restarted_only_after_space_was_freed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    free = [GIB, GIB, GIB - 1, GIB + 1, 2 * GIB]
    monkeypatch.setattr(full_disk, "free_bytes", lambda _: free.pop(0))
    monkeypatch.setattr(full_disk, "POLL_S", 0)
    (tmp_path / "log").write_text("[ERR] JetStream file resource limits exceeded for server\n")
    await full_disk.until_restart_helps(tmp_path, tmp_path / "log")
    assert free == []


def test_a_write_counts_as_stalled_from_its_failure_to_its_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stalled_writes, "STALLED_S", 0)
    writes = StalledWrites()
    with writes.writing() as count_as_failing:
        assert not writes.exist()
        count_as_failing()
        assert writes.exist()
    assert not writes.exist()
