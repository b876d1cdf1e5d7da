"""Which state a user's next task begins with."""

from __future__ import annotations

from fedbus.agents.core.rounds.submissions import attempt_of
from fedbus.agents.core.rounds.user_states import UserStates
from fedbus.agents.core.schemas.events import RoundClosed, UpdateRejected, UpdateSubmitted
from fedbus.bus.schemas.payload import Payload
from tests.support.builders import RUN, Stream, planned, ref_of, submitted

OLD, NEW = ref_of(b"old"), ref_of(b"new")


def update(user: str, state: bytes, round: int = 1) -> UpdateSubmitted:
    return submitted(user, round=round).model_copy(update={"state": ref_of(state)})


def closed(round: int, through: int) -> RoundClosed:
    return RoundClosed(run=RUN, round=round, reason="all", accepted=1, missing=0, rejected=0, through=through)


def rejected(user: str, sequence: int) -> UpdateRejected:
    attempt = attempt_of(sequence)
    return UpdateRejected(run=RUN, round=1, user=user, attempt=attempt, code="nonfinite", reason="", client="c")


def states_after(*payloads: Payload, times: int = 1) -> UserStates:
    states, stream = UserStates(), Stream()
    events = [stream.add(data) for data in payloads]
    for event in events:
        for _ in range(times):
            states.fold(event)
    return states


def test_a_state_counts_once_its_round_is_closed() -> None:
    events = (update("u0", b"old"), closed(1, 1), update("u0", b"new", 2))
    assert states_after(*events[:1]).of("u0") is None
    assert states_after(*events).of("u0") == OLD
    assert states_after(*events, closed(2, 3), times=2).of("u0") == NEW


def test_a_user_without_an_update_keeps_their_state() -> None:
    events = (update("u0", b"old"), update("u1", b"new"), closed(1, 2), update("u1", b"new", 2), closed(2, 4))
    states = states_after(*events)
    assert (states.of("u0"), states.of("u1"), states.of("u2")) == (OLD, NEW, None)
    assert {ref.sha256 for ref in states.all()} == {OLD.sha256, NEW.sha256}


def test_late_and_rejected_updates_leave_no_state() -> None:
    states = states_after(update("u0", b"old"), update("u1", b"new"), rejected("u0", 1), closed(1, 1))
    assert (states.of("u0"), states.of("u1")) == (None, None)


def test_control_variates_begin_anew_with_that_of_the_server() -> None:
    stream, states = Stream(), UserStates(are_controls=True)
    for data in (planned(1, 1), update("u0", b"old"), closed(1, 2), planned(1, 1, round=2)):
        states.fold(stream.add(data))
    states.begin({"u1": OLD})
    assert (states.of("u0"), states.of("u1")) == (None, None)
    for data in (update("u0", b"new", 2), closed(2, 5), planned(1, 1, round=2)):
        states.fold(stream.add(data))
    assert states.of("u0") == NEW
