"""Which message classes can be declared, and what happens in a process without any."""

import subprocess
import sys
from collections.abc import Iterator
from typing import Annotated

import pytest
from pydantic import BaseModel

from fedbus.bus.schemas.envelope import new_event
from fedbus.bus.schemas.object_references import BULK, Document, references
from fedbus.bus.schemas.payload import EVERY_ROLE, Live, Payload, Token, UnknownRoleError, new_role, payloads
from fedbus.bus.schemas.subjects import address, filter_of
from fedbus.bus.schemas.values import Name, Ref
from tests.support.builders import config, run_started
from tests.unit.bus.declarations import temporary_declarations


@pytest.fixture(autouse=True)
def _own_declarations() -> Iterator[None]:
    with temporary_declarations():
        new_role("porter")
        yield


def test_a_class_without_a_type_is_a_base_whose_tokens_come_first() -> None:
    before = payloads()

    class RoomPayload(Payload):
        room: Annotated[Name, Token("name of the room")]

    assert payloads() == before

    class DoorOpened(RoomPayload):
        TYPE = "door.opened"
        PUBLISHERS = ("porter",)
        door: Annotated[Name, Token("name of the door")]
        wide: bool

    assert payloads() == [*before, DoorOpened]
    assert address(DoorOpened) == "ev.{run}.door.opened.{room}.{door}"


def test_two_messages_cannot_have_the_same_type() -> None:
    with pytest.raises(TypeError, match=r"both declared as run\.started"):

        class Other(Payload):
            TYPE = "run.started"
            PUBLISHERS = ("porter",)


@pytest.mark.parametrize(
    ("type_", "publishers"), [("opened", ("porter",)), ("door.Opened.x", ("porter",)), ("a.b", ())]
)
def test_an_event_needs_a_noun_a_verb_and_a_publisher(type_: str, publishers: tuple[str, ...]) -> None:
    with pytest.raises(TypeError, match="needs a TYPE"):
        type("Bad", (Payload,), {"TYPE": type_, "PUBLISHERS": publishers, "__module__": __name__})


def test_an_unknown_role_is_refused_and_the_known_ones_are_listed() -> None:
    def declare() -> None:
        type("Bad", (Payload,), {"TYPE": "door.opened", "PUBLISHERS": ("dispatcer",), "__module__": __name__})

    with pytest.raises(UnknownRoleError, match=r"Bad\.PUBLISHERS.*dispatcer.*cli, "):
        declare()
    # The class was not registered, and is accepted after its role has been declared.
    assert "door.opened" not in [payload.TYPE for payload in payloads()]
    new_role("dispatcer")
    declare()


def test_a_field_that_could_change_the_subject_cannot_be_a_token() -> None:
    with pytest.raises(TypeError, match=r"note.*token"):

        class DoorOpened(Payload):
            TYPE = "door.opened"
            PUBLISHERS = ("porter",)
            note: Annotated[str, Token("anything")]

    with pytest.raises(TypeError, match="needs a TYPE"):

        class Letter(Live):
            TYPE = "dlq"
            PUBLISHERS = ("porter",)


def test_live_subjects_begin_with_the_type_and_can_be_filtered() -> None:
    class Bell(Live):
        TYPE = "bell"
        PUBLISHERS = EVERY_ROLE
        house: Annotated[Name, Token("name of the house")]
        floor: Annotated[int, Token("number of the floor")]

    assert address(Bell) == "bell.{house}.{floor}"
    assert filter_of(Bell) == "bell.>"
    assert filter_of(Bell, house="h") == "bell.h.>"
    assert filter_of(Bell, floor="2") == "bell.*.2"
    assert Bell not in payloads()


def test_marks_count_at_any_depth() -> None:
    def ref(digit: str) -> Ref:
        return Ref(name=f"sha256-{digit * 64}", size=1, sha256=digit * 64)

    class Leaf(BaseModel):
        plain: Ref

    class Tree(BaseModel):
        first: Annotated[Ref, Document(Leaf)] | None
        none: Annotated[Ref, BULK] | None
        many: tuple[Annotated[Ref, BULK], ...]
        named: Annotated[dict[str, Ref | None], BULK]
        inner: tuple[Leaf, ...]

    tree = Tree(
        first=ref("1"),
        none=None,
        many=(ref("2"), ref("3")),
        named={"a": ref("4"), "b": None},
        inner=(Leaf(plain=ref("5")),),
    )
    found = [(reference.ref.sha256[0], reference.document, reference.bulk) for reference in references(tree)]
    assert found == [("1", Leaf, False), ("2", None, True), ("3", None, True), ("4", None, True), ("5", None, False)]


def test_a_process_without_declared_events_cannot_parse_any() -> None:
    event = new_event(run_started(config()), source="test").to_json()
    script = """
import sys
from collections.abc import Iterator
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.envelope import parse_event
try:
    parse_event(sys.stdin.buffer.read())
except FedbusError as error:
    print(error.code, error.message, error.hint, sep=": ")
"""
    done = subprocess.run([sys.executable, "-c", script], input=event, capture_output=True, check=True, timeout=60)
    assert done.stdout.decode().startswith("no_words: ")
