"""In a batch of uploads, each keeps its own bytes and gets its own result."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from fedbus.agents.core.client_protocol.upload_rules import CheckedUpload
from fedbus.agents.core.rounds.update_checks import UpdateRefusedError
from fedbus.agents.gateway.driver import commit_pipeline
from fedbus.agents.gateway.driver.commit_pipeline import CommitPipeline
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.buckets import SHARED, UPDATES
from fedbus.bus.schemas.values import Ref
from tests.support.builders import START, ref_of, submitted


class Objects(MemoryObjects):
    async def put_parts(self, contents: Sequence[bytes], *, digests: Sequence[str], bucket: str) -> list[Ref | None]:
        pairs = zip(contents, digests, strict=True)
        return [self.add(data, bucket=bucket) if ref_of(data).sha256 == digest else None for data, digest in pairs]


def _validate(data: bytes, *_: object) -> CheckedUpload:
    """An upload is an update, and after a plus a state."""
    if data == b"invalid":
        raise UpdateRefusedError("shape", "wrong")
    update, _, state = data.partition(b"+")
    return CheckedUpload(memoryview(update), len(update), memoryview(state) if state else None)


def _effect(user: str, data: bytes, *, announced: bytes = b"", is_site: bool = False) -> SimpleNamespace:
    def submission(update: Ref, norm: float, _: float, state: Ref | None) -> Any:
        return submitted(user).model_copy(update={"update": update, "norm": norm, "state": state})

    digest, size = ref_of(announced or data).sha256, SimpleNamespace(size=len(data))
    config = SimpleNamespace(population=SimpleNamespace(keeps_examples=is_site))
    upload = SimpleNamespace(data=data, sha256=digest, progress=size, lease=SimpleNamespace(about={}))
    expected = SimpleNamespace(config=config)
    return SimpleNamespace(upload=upload, expected=expected, submission=submission, metrics=None, seals=(), cause=None)


async def _committed(bus: MemoryBus, effects: Sequence[SimpleNamespace]) -> dict[bytes, Exception | None]:
    reports = []
    async with asyncio.TaskGroup() as group:
        pipeline = CommitPipeline(
            bus, Mock(), group.create_task, lambda effect, error: reports.append((effect.upload.data, error))
        )
        for effect in effects:
            pipeline.commit(effect)
    assert len(reports) == len(effects)
    return dict(reports)


@pytest.fixture(params=[100, 1], ids=["together", "alone"])
def bus(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> MemoryBus:
    monkeypatch.setattr(commit_pipeline, "validate_upload", _validate)
    monkeypatch.setattr(commit_pipeline, "SHORT_BYTES", request.param)
    monkeypatch.setattr(commit_pipeline, "MAX_BATCH", 4)
    return MemoryBus(EventLog(lambda: START), Objects())


async def test_a_refused_upload_affects_no_other_and_those_of_sites_get_their_bucket(bus: MemoryBus) -> None:
    effects = [
        _effect("a", b"plain"),
        _effect("b", b"damaged", announced=b"intact"),
        _effect("c", b"one+first"),
        _effect("d", b"invalid"),
        _effect("e", b"of a site+secret", is_site=True),
        _effect("f", b"four+second"),
        _effect("a", b"again"),
    ]
    errors = await _committed(bus, effects)
    codes = {data: error.code for data, error in errors.items() if error}
    assert codes == {b"damaged": "digest", b"invalid": "shape", b"again": "duplicate"}

    def stored(ref: Ref | None) -> tuple[bytes, str] | None:
        return ref and (bus.objects.read(ref), ref.bucket)

    events = [item.event.data for item in bus.log]
    assert {data.user: (stored(data.update), stored(data.state), data.norm) for data in events} == {
        "a": ((b"plain", SHARED), None, 5),
        "c": ((b"one", SHARED), (b"first", SHARED), 3),
        "e": ((b"of a site", UPDATES), (b"secret", UPDATES), 9),
        "f": ((b"four", SHARED), (b"second", SHARED), 4),
    }


@pytest.mark.parametrize(("owner", "method"), [(MemoryObjects, "add"), (MemoryBus, "publish_all")])
async def test_a_failure_of_the_broker_is_reported_for_each_upload(
    bus: MemoryBus, monkeypatch: pytest.MonkeyPatch, owner: type, method: str
) -> None:
    error = TimeoutError()
    monkeypatch.setattr(owner, method, Mock(side_effect=error))
    assert await _committed(bus, [_effect("a", b"one"), _effect("b", b"two")]) == {b"one": error, b"two": error}
    assert list(bus.log) == []
