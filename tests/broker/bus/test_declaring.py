"""A new event class needs only its declaration: subjects, permissions, documents and recordings follow from it."""

import contextlib
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from typing import Annotated, Any

import pytest

from fedbus.bus.broker.accounts import new_passwords
from fedbus.bus.broker.permissions import writable_subjects
from fedbus.bus.broker.server import EmbeddedServer, embedded_server
from fedbus.bus.client import Bus, CaughtUp
from fedbus.bus.errors import FedbusError, MalformedEventError, PermissionDeniedError
from fedbus.bus.recording.files import load_recording, record
from fedbus.bus.schemas.asyncapi import document
from fedbus.bus.schemas.envelope import new_event, parse_event
from fedbus.bus.schemas.object_references import BULK, Document
from fedbus.bus.schemas.payload import OPERATOR, Payload, Token, new_role, roles
from fedbus.bus.schemas.subjects import event_subject, events_of, events_of_type
from fedbus.bus.schemas.values import Frozen, Name, Ref
from tests.unit.bus.declarations import temporary_declarations

Hang = Callable[..., Any]


class Catalogue(Frozen):
    """A document about a picture, with an essay and a bulk photograph."""

    essay: Ref
    back: Annotated[Ref, BULK]


@pytest.fixture
def hung() -> Iterator[Hang]:
    """An event class that is declared for one test."""
    with temporary_declarations():
        curator = new_role("curator")

        class PictureHung(Payload):
            """A picture hangs on a wall."""

            TYPE = "picture.hung"
            PUBLISHERS = (OPERATOR, curator)
            room: Annotated[Name, Token("name of the room")]
            wall: Annotated[int, Token("number of the wall")]
            catalogue: Annotated[Ref, Document(Catalogue)]
            picture: Annotated[Ref, BULK]

        yield PictureHung


@pytest.fixture
async def bus(empty_broker: EmbeddedServer) -> AsyncIterator[Bus]:
    """A bus on an empty broker, because the test deletes all objects that no event refers to."""
    async with Bus.connect(empty_broker.settings, name="t", wait_s=10) as bus:
        yield bus


async def objects(bus: Bus, *, media_type: str = "application/json") -> dict[str, Ref]:
    """Store a catalogue with this media type and the objects around it, and return them by name."""
    refs = {name: await bus.objects.put(name.encode()) for name in ("essay", "back", "picture")}
    catalogue = Catalogue(essay=refs["essay"], back=refs["back"])
    return refs | {"catalogue": await bus.objects.put(catalogue.model_dump_json().encode(), media_type=media_type)}


def example(hung: Hang, refs: dict[str, Ref] | None = None) -> Payload:
    nothing = Ref(name=f"sha256-{'0' * 64}", size=0, sha256="0" * 64)
    catalogue, picture = [(refs or {}).get(name, nothing) for name in ("catalogue", "picture")]
    payload: Payload = hung(run="shop", room="hall", wall=3, catalogue=catalogue, picture=picture)
    return payload


def test_the_subject_of_a_declared_event_is_built_from_its_fields(hung: Hang) -> None:
    data = example(hung)
    assert event_subject(data) == "ev.shop.picture.hung.hall.3"
    assert events_of_type("picture.hung") == "ev.*.picture.hung.>"
    assert parse_event(new_event(data, source="test").to_json()).data == data


async def test_a_declared_event_is_published_once_and_read(hung: Hang, bus: Bus) -> None:
    data = example(hung)
    published = await bus.publish(data)
    assert not (await bus.publish(data)).created
    async with bus.follow(events_of("shop"), live=False) as items:
        read = [item async for item in items if not isinstance(item, CaughtUp)]
    assert [(item.sequence, item.event.data) for item in read] == [(published.sequence, data)]


async def test_only_the_declared_publishers_may_publish(hung: Hang, tmp_path: Path) -> None:
    subject = event_subject(example(hung))
    assert [role for role in roles() if "ev.*.picture.hung.>" in writable_subjects(role)] == [OPERATOR, "curator"]
    async with contextlib.AsyncExitStack() as stack:
        server = await stack.enter_async_context(embedded_server(tmp_path / "nats", passwords=new_passwords()))
        assert isinstance(server, EmbeddedServer)
        operator, curator, labeller = [
            await stack.enter_async_context(Bus.connect(server.settings_for(role), name=role, wait_s=10))
            for role in (OPERATOR, "curator", "labeller")
        ]
        assert (await curator.publish(example(hung))).created
        assert not (await operator.publish(example(hung))).created
        with pytest.raises(PermissionDeniedError, match=subject):
            await labeller.publish(example(hung))


def test_a_declared_event_is_in_the_asyncapi_document(hung: Hang) -> None:
    described = document("all")
    channel = described["channels"]["picture.hung"]
    assert channel["address"] == "ev.{run}.picture.hung.{room}.{wall}"
    assert channel["parameters"]["wall"] == {"description": "number of the wall"}
    assert {"send.picture.hung", "receive.picture.hung"} <= set(described["operations"])
    assert described["components"]["messages"]["PictureHung"]["summary"] == "A picture hangs on a wall."
    assert {"room", "wall", "picture"} <= set(described["components"]["schemas"]["PictureHung"]["properties"])


async def test_objects_in_declared_documents_are_not_deleted(hung: Hang, bus: Bus) -> None:
    # With another media type, only the declaration shows that the object has references.
    refs = await objects(bus, media_type="text/plain")
    unneeded = await bus.objects.put(b"unneeded")
    await bus.publish(example(hung, refs))
    async with contextlib.aclosing(bus.delete_expired_objects(0)) as expired:
        assert [ref async for ref in expired] == [unneeded]
    for ref in refs.values():
        assert len(await bus.objects.get(ref)) == ref.size


@pytest.mark.parametrize(
    ("include", "recorded"),
    [("replay", ["catalogue", "essay"]), ("all", ["catalogue", "essay", "picture", "back"])],
)
async def test_objects_of_a_declared_event_are_recorded(
    hung: Hang, bus: Bus, tmp_path: Path, include: Any, recorded: list[str]
) -> None:
    refs = await objects(bus)
    await bus.publish(example(hung, refs))
    await record(bus, "shop", tmp_path / "shop.jsonl", include=include)
    recording = load_recording(tmp_path / "shop.jsonl")
    assert [stored.event.data for stored in recording.events] == [example(hung, refs)]
    assert list(recording.objects) == [refs[name].sha256 for name in recorded]


async def test_a_run_with_an_invalid_document_is_not_recorded(hung: Hang, bus: Bus, tmp_path: Path) -> None:
    refs = await objects(bus)
    await bus.publish(example(hung, refs | {"catalogue": refs["essay"]}))
    with pytest.raises(FedbusError, match="is not a valid Catalogue"):
        await record(bus, "shop", tmp_path / "shop.jsonl")
    assert not list(tmp_path.glob("*.jsonl"))


def test_temporary_declarations_are_removed() -> None:
    with pytest.raises(MalformedEventError, match=r"unknown event type 'picture\.hung'"):
        events_of_type("picture.hung")
    assert "curator" not in roles()
