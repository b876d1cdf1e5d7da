"""Which objects the garbage collector and the eraser delete. ``tests/broker`` tests how the broker deletes them."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Iterable
from datetime import datetime, timedelta
from types import SimpleNamespace

import pytest

from fedbus.agents.core.schemas.events import RunFinished
from fedbus.bus.broker.direct_get import DirectMessage
from fedbus.bus.errors import PermissionDeniedError
from fedbus.bus.interface import DEFAULT_TYPE, JSON_TYPE
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.objects import eraser, gc
from fedbus.bus.objects.bucket import MEDIA_TYPE, Meta, ObjectEntry
from fedbus.bus.objects.eraser import Eraser, Fate
from fedbus.bus.objects.gc import GarbageCollector
from fedbus.bus.schemas.envelope import Stored, new_event
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.private_fields import PrivateFields
from fedbus.bus.schemas.values import Ref, RefWithin
from tests.support.builders import START, config, ref_of, run_started, submitted


class Broker(MemoryObjects):
    """The connection, the store and its only bucket in one. ``deleted`` has each object, and whether it was erased."""

    name = "objects"
    user = "gc"
    closed_buckets = ()
    private_fields = PrivateFields()

    def __init__(self) -> None:
        super().__init__()
        self.bucket = self.connection = self
        self.listed: list[ObjectEntry] = []
        self.messages: list[DirectMessage] = []
        self.deleted: list[tuple[str, bool]] = []
        self.erased_events: list[int] = []

    def store(self, content: str, *named: Ref, age_s: int = 60, kind: str = DEFAULT_TYPE) -> Ref:
        """Store an object. Its entry has ``content`` as the id of the upload, which names it in assertions."""
        ref = self.add(json.dumps([content, *(other.sha256 for other in named)]).encode(), kind)
        meta = Meta(name=ref.name, nuid=content, size=ref.size, headers={MEDIA_TYPE: [kind]})
        self.listed.append(ObjectEntry(meta, len(self.listed), START - timedelta(seconds=age_s)))
        return ref

    def publish(self, data: Payload | bytes) -> None:
        body = data if isinstance(data, bytes) else new_event(data, source="test").to_json()
        self.messages.append(DirectMessage(len(self.messages) + 1, "subject", START, body, {}))

    async def read_stored(self, *_: object, start: int) -> AsyncIterator[DirectMessage]:
        for message in self.messages[start - 1 :]:
            yield message

    async def erase_events(self, _: object, sequences: list[int], count) -> None:
        for sequence in sequences:
            self.erased_events.append(sequence)
            count()

    async def now(self) -> datetime:
        return START

    async def entries(self) -> list[ObjectEntry]:
        return self.listed

    def bucket_of(self, _: Meta) -> Broker:
        return self

    async def delete(self, entry: ObjectEntry, _: str, *, erase: bool = False) -> bool:
        self.deleted.append((entry.meta.nuid, erase))
        del self.contents[entry.meta.name.removeprefix("sha256-")]
        return True


@pytest.fixture
def broker(monkeypatch: pytest.MonkeyPatch) -> Broker:
    broker = Broker()
    monkeypatch.setattr(gc, "read_stored", broker.read_stored)
    monkeypatch.setattr(eraser, "read_stored", broker.read_stored)
    monkeypatch.setattr(eraser, "erase_events", broker.erase_events)
    return broker


def _naming(ref: Ref, run: str = "kept") -> RunFinished:
    return RunFinished(run=run, status="completed", rounds=1, final_model=ref)


def _names(entries: Iterable[ObjectEntry]) -> list[str]:
    return [entry.meta.nuid for entry in entries]


async def test_only_old_objects_expire_that_no_message_names_even_through_documents(broker: Broker) -> None:
    inner = broker.store("inner", broker.store("leaf"), ref_of(b"gone"), kind=JSON_TYPE)
    broker.publish(_naming(broker.store("outer", inner, kind=JSON_TYPE)))
    broker.publish(_naming(broker.store("weights", broker.store("only_in_weights"))))
    # A dataset is a document by its field, although an earlier event has named it as something else.
    dataset = broker.store("dataset", broker.store("examples"))
    broker.publish(_naming(dataset))
    broker.publish(run_started(config()).model_copy(update={"dataset": dataset}))
    digest = broker.store("in_malformed_event").sha256
    broker.publish(f'["\\u{ord(digest[0]):04x}{digest[1:]}"]'.encode())
    broker.store("young", age_s=59)
    broker.store("stray", broker.store("in_stray"), kind=JSON_TYPE)
    broker.listed.append(ObjectEntry(Meta(name="notes.txt", nuid="foreign"), 99, START - timedelta(days=9)))

    collector = GarbageCollector(broker, broker)
    assert _names(await collector.expired(60)) == ["only_in_weights", "in_stray", "stray"]
    assert await collector.expired(60, only_released=True) == []
    broker.closed_buckets = ("updates",)
    with pytest.raises(PermissionDeniedError):
        await collector.expired(60)


async def test_an_object_stays_if_it_is_named_after_it_has_expired_and_a_stray_document_is_erased(
    broker: Broker,
) -> None:
    late = broker.store("late")
    broker.store("weights")
    broker.store("summary", kind=JSON_TYPE)
    collector = GarbageCollector(broker, broker)
    expired = await collector.expired(60)
    broker.publish(_naming(broker.store("new", late, kind=JSON_TYPE)))
    assert [await collector.delete(entry) for entry in expired] == [False, True, True]
    assert broker.deleted == [("weights", False), ("summary", True)]


async def test_a_rule_releases_only_what_no_other_event_needs(broker: Broker) -> None:
    refs = {run: broker.store(run, kind=JSON_TYPE) for run in ("released", "shared", "held", "impossible", "untaken")}
    broker.store("stray")
    for run, ref in refs.items():
        broker.publish(_naming(ref, run))
    broker.publish(_naming(refs["shared"], "untaken"))
    rule = SimpleNamespace(
        released={ref.sha256 for ref in (*refs.values(), ref_of(b"gone"))},
        take=lambda data, _: data.run != "untaken",
        kept=lambda: {refs["held"].sha256},
    )

    async def is_possible(stored: Stored) -> bool:
        return stored.event.data.run != "impossible"

    collector = GarbageCollector(broker, broker, rule, is_possible)
    assert _names(await collector.expired(60)) == ["released", "stray"]
    assert rule.released == {refs["released"].sha256}
    for entry in await collector.expired(60, only_released=True):
        await collector.delete(entry)
    assert broker.deleted == [("released", False)]


def _fate_of(_: str, data: Payload | None) -> Fate:
    return Fate[data.run.upper()]


async def test_an_erasure_takes_documents_last_and_spares_what_kept_events_name(broker: Broker) -> None:
    shared, late, given_up = broker.store("shared"), broker.store("late"), broker.store("given_up")
    broker.publish(_naming(broker.store("document", broker.store("leaf"), shared, late, kind=JSON_TYPE), "erased"))
    broker.publish(_naming(shared))
    broker.publish(_naming(broker.store("released"), "released"))
    broker.publish(_naming(given_up))
    broker.publish(_naming(ref_of(b"gone"), "erased"))
    broker.store("stray")
    progress: list[int] = []
    erasure = Eraser(
        broker, _fate_of, "why", progress.append, lambda data: [given_up.sha256] if data.final_model == given_up else []
    )
    assert [stray.upload for stray in await erasure.survey()] == ["stray"]
    broker.publish(_naming(late))
    await erasure.erase()
    assert broker.deleted == [(name, True) for name in ("given_up", "released", "leaf", "document")]
    assert (broker.erased_events, erasure.erased_objects, erasure.erased_events) == ([1, 5], 4, 2)
    assert progress == [1, 2, 3, 4, 5, 6]


async def test_a_kept_update_outlives_the_object_that_it_shares_with_an_erased_one(broker: Broker) -> None:
    whole = broker.store("ours_theirs")
    parts = {}
    for run, content, offset in (("kept", b"ours", 2), ("erased", b"theirs", 7)):
        parts[run] = RefWithin(name=whole.name, sha256=ref_of(content).sha256, size=len(content), offset=offset)
        broker.publish(submitted("a").model_copy(update={"run": run, "update": parts[run]}))
    erasure = Eraser(broker, _fate_of, "why", lambda _: None)
    assert await erasure.survey() == []
    await erasure.erase()
    assert ([*broker.contents.values()], await broker.get(parts["kept"])) == ([b"ours"], b"ours")
