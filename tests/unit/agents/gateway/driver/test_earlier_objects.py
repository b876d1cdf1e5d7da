"""The gateway finds the objects and facts of runs that it no longer has in memory."""

from __future__ import annotations

import contextlib

import pytest

from fedbus.agents.core.schemas.events import RunFinished
from fedbus.agents.gateway.driver.earlier_objects import EarlierObjects
from fedbus.agents.gateway.driver.run_documents import RunDocuments
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from tests.support.builders import BASE_REF, RUN, START, assigned, config, ref_of, run_started


@pytest.fixture
async def bus() -> MemoryBus:
    bus = MemoryBus(EventLog(lambda: START), MemoryObjects())
    await bus.publish(run_started(config()))
    return bus


async def test_a_later_read_adds_new_events_and_a_users_state_replaces_its_earlier_one(bus: MemoryBus) -> None:
    async def assign(user: str, number: int, state: bytes, run: str = RUN) -> None:
        await bus.publish(assigned(user, round=number).model_copy(update={"state": ref_of(state), "run": run}))

    def users(state: bytes) -> set[str | None]:
        return {named.user for _, named in earlier.find(ref_of(state).sha256)}

    with contextlib.closing(EarlierObjects(bus, RunDocuments(bus))) as earlier:
        await assign("a", 1, b"first")
        await assign("b", 1, b"first")
        await assign("c", 1, b"first", run="other")
        await earlier.read(RUN)
        await earlier.read("other")
        assert (users(b"first"), earlier.has(RUN), earlier.has("other")) == ({"a", "b"}, True, False)

        await assign("a", 2, b"second")
        earlier.note_event(RUN)
        assert not earlier.has(RUN)
        await earlier.read(RUN)
        assert (users(b"first"), users(b"second")) == ({"b"}, {"a"})
        assert [(run, named.kind) for run, named in earlier.find(BASE_REF.sha256)] == [(RUN, "models")]


async def test_a_run_that_gets_an_event_while_it_is_read_has_to_be_read_again(bus: MemoryBus) -> None:
    class Disturbed(RunDocuments):
        async def named_in(self, started: object) -> tuple[None, None]:
            earlier.note_event(runs_with_events.pop())
            return None, None

    runs_with_events = ["other", RUN]
    with contextlib.closing(EarlierObjects(bus, Disturbed(bus))) as earlier:
        for is_complete in (False, True, True):
            await earlier.read(RUN)
            assert earlier.has(RUN) == is_complete


async def test_a_scope_has_the_end_of_its_run_and_unknown_names_have_none(bus: MemoryBus) -> None:
    documents = RunDocuments(bus)
    assert (await documents.scope_of(RUN)).ended_at is None
    await bus.publish(RunFinished(run=RUN, status="completed", rounds=1))
    assert (await documents.scope_of(RUN)).ended_at == START
    assert [await documents.scope_of(name) for name in ("other", "*", "a.b")] == [None] * 3
    assert await documents.named_in(run_started(config())) == (None, None), "its documents are not in the store"
