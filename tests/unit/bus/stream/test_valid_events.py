"""Which of the messages on a subject counts as its event."""

from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.events import RunFinished
from fedbus.bus.broker.direct_get import REPLY_HEADER
from fedbus.bus.errors import MalformedEventError
from fedbus.bus.interface import History
from fedbus.bus.schemas.envelope import Stored, new_event
from fedbus.bus.schemas.subjects import EVENT_STREAM, event_subject
from fedbus.bus.stream import foreign_checks
from fedbus.bus.stream.foreign_checks import ForeignChecks
from fedbus.bus.stream.valid_events import find_event
from tests.support.builders import START
from tests.unit.bus.stream.conftest import Streams

OWN, FOREIGN = "fedbus/test/1", "other program"


class EndsAfter:
    """A run whose reason names another run can end only after that one."""

    async def why_impossible(self, history: History, data: RunFinished) -> str | None:
        return "too early" if data.reason and not await history.find(_subject(data.reason)) else None


@pytest.fixture
def checks(streams: Streams, monkeypatch: pytest.MonkeyPatch) -> ForeignChecks:
    monkeypatch.setattr(foreign_checks, "declared_rules", lambda: [f"{__name__}:EndsAfter"])
    return ForeignChecks(streams, None)


def _subject(run: str) -> str:
    return event_subject(RunFinished(run=run, status="failed", rounds=0))


def _add(
    streams: Streams, run: str, *, after: str = "", rounds: int = 1, source: str = FOREIGN, on: str = "", **headers: str
) -> Stored:
    event = new_event(RunFinished(run=run, status="completed", rounds=rounds, reason=after), source=source)
    return Stored(streams.add(EVENT_STREAM, _subject(on or run), event.to_json(), headers), START, event)


async def test_the_first_valid_and_possible_event_counts(streams: Streams, checks: ForeignChecks) -> None:
    assert await find_event(streams, _subject("a"), checks.is_possible) == (None, 0)
    streams.add(EVENT_STREAM, _subject("a"), b"malformed")
    _add(streams, "b", on="a")
    _add(streams, "a", **{REPLY_HEADER: "EVENTS"})
    _add(streams, "a", after="never")
    assert await find_event(streams, _subject("a"), checks.is_possible) == (None, 4)
    valid = _add(streams, "a")
    _add(streams, "a", rounds=2, source=OWN)
    found, last = await find_event(streams, _subject("a"), checks.is_possible)
    assert (found.sequence, found.event.id, last) == (5, valid.event.id, 6)


@pytest.mark.parametrize("backwards", [False, True])
async def test_readers_agree_on_foreign_events_wherever_they_start(
    streams: Streams, checks: ForeignChecks, backwards: bool
) -> None:
    verdicts = [
        (_add(streams, "b", after="a"), False),
        (_add(streams, "c", after="b"), False),
        (_add(streams, "own", after="b", source=OWN), True),
        (_add(streams, "a"), True),
        (_add(streams, "b", after="a"), True),
        (_add(streams, "b", after="a"), True),
        (_add(streams, "b", after="a", rounds=2), False),
    ]
    for stored, is_possible in verdicts[::-1] if backwards else verdicts:
        assert await checks.is_possible(stored) == is_possible, stored.sequence
    assert sorted(checks.impossible) == [1, 2, 7]
    with pytest.raises(MalformedEventError, match="Nats-Expected-Last-Subject-Sequence: 2"):
        await checks.check(verdicts[1][0])
