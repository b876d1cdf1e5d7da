"""Test the rules of a round with clocks that jump or disagree.

The rules receive the time as an argument, so the tests pass the time of a wrong clock. They change no system clock.
"""

from __future__ import annotations

from datetime import timedelta

from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.schemas.events import RoundClosed, RoundExtended
from fedbus.agents.core.schemas.run_config import QuorumSpec
from tests.support.builders import RUN, START, Stream, assigned, planned, submitted

HOUR = timedelta(hours=1)


def half_done(stream: Stream, *, quorum: int = 2, grace_s: float = 0.0, updates: int = 1) -> RoundState:
    """Return a round of three users with a deadline of one minute and some updates."""
    state = RoundState(RUN, 1, QuorumSpec(fraction=0.5, grace_s=grace_s, extensions=2))
    users = ["a", "b", "c"]
    state.fold(stream.add(planned(users=3, quorum=quorum)))
    for user in users:
        state.fold(stream.add(assigned(user)))
    for user in users[:updates]:
        state.fold(stream.add(submitted(user), after_s=1))
    return state


def test_a_clock_that_jumps_an_hour_ahead_extends_the_round_instead_of_failing_it() -> None:
    stream = Stream()
    state = half_done(stream)
    ahead = START + HOUR
    extended = state.decide(ahead)
    assert isinstance(extended, RoundExtended)
    assert timedelta(seconds=60) <= extended.deadline - ahead <= timedelta(seconds=120)
    state.fold(stream.add(extended))
    assert state.decide(ahead) is None
    # After the clock has been corrected, the round has more time than necessary, and closes when it reaches its quorum.
    assert state.decide(stream.now) is None
    state.fold(stream.add(submitted("b")))
    assert isinstance(state.decide(stream.now), RoundClosed)


def test_a_clock_that_jumps_back_causes_no_duplicate_events() -> None:
    stream = Stream()
    state = half_done(stream)
    extended = state.decide(START + timedelta(seconds=60))
    assert isinstance(extended, RoundExtended)
    assert extended.deadline == START + timedelta(seconds=120)
    state.fold(stream.add(extended))
    assert state.decide(START - HOUR) is None
    assert state.next_decision_at() == START + timedelta(seconds=120)


def test_a_quorum_without_grace_closes_the_round_at_once_with_a_clock_an_hour_late() -> None:
    stream = Stream()
    state = half_done(stream, updates=2)
    closed = state.decide(stream.now - HOUR)
    assert isinstance(closed, RoundClosed)
    assert closed.reason == "quorum"


def test_the_grace_period_ends_by_the_streams_time_if_the_local_clock_is_late() -> None:
    stream = Stream()
    state = half_done(stream, grace_s=5, updates=2)
    assert state.decide(stream.now - HOUR) is None
    state.fold(stream.add(assigned("c"), after_s=5))
    assert isinstance(state.decide(stream.now - HOUR), RoundClosed)
