"""A round that begins while its users are being labelled."""

from __future__ import annotations

from datetime import timedelta

import pytest

from fedbus.agents.core.rounds.early_start import MOST_USERS, starts_early
from fedbus.agents.core.rounds.intents import PlanRound
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.schemas.events import RoundClosed, RoundExtended, RoundFailed, RoundStarted, TaskDropped
from fedbus.agents.core.schemas.run_config import QuorumSpec
from fedbus.bus.schemas.payload import Payload
from tests.support.builders import RUN, START, Stream, assigned, config, labelled, planned, submitted
from tests.unit.agents.core.rounds.test_run_state import USERS, Run

EARLY = RoundStarted(run=RUN, round=1, while_labelling=True)
DROPPED = TaskDropped(run=RUN, round=1, user="u1")


def round_after(*events: Payload) -> RoundState:
    state = RoundState(RUN, 1, QuorumSpec(extensions=0))
    stream = Stream()
    for event in (EARLY, planned(2, 2), *events):
        state.fold(stream.add(event))
    return state


def test_the_plan_waits_for_one_label_and_does_not_depend_on_the_others() -> None:
    run = Run().fold(EARLY, labelled("u1", [None]))
    assert run.state.decide() is None
    plan = run.fold(labelled("u0")).state.decide()
    assert isinstance(plan, PlanRound)
    assert plan.users == USERS
    assert run.fold(labelled("u2", [None])).state.decide() == plan


def test_a_round_without_any_label_fails() -> None:
    run = Run().fold(EARLY, *(labelled(user, [None]) for user in USERS))
    assert isinstance(run.state.decide(), RoundFailed)


def test_a_user_without_labels_is_dropped_once_and_the_round_closes_without_them() -> None:
    run = Run().fold(EARLY, labelled("u0"), planned(3, 3), assigned("u0"), labelled("u1", [None]))
    assert run.state.decide() == DROPPED
    assert run.fold(DROPPED).state.decide() is None
    closed = round_after(DROPPED, DROPPED, assigned("u0"), submitted("u0")).decide(START)
    assert isinstance(closed, RoundClosed)
    assert (closed.accepted, closed.missing, closed.rejected) == (1, 0, 0)


def test_the_deadline_counts_only_once_all_labels_have_come() -> None:
    tomorrow = START + timedelta(days=1)
    extended = RoundExtended(run=RUN, round=1, extension=1, deadline=START + timedelta(hours=1), progress=True)
    assert isinstance(round_after(assigned("u0"), extended).decide(tomorrow), RoundExtended)
    assert isinstance(round_after(assigned("u0"), extended, assigned("u1")).decide(tomorrow), RoundExtended)
    assert isinstance(round_after(assigned("u0"), assigned("u1"), extended).decide(tomorrow), RoundFailed)


@pytest.mark.parametrize(
    ("users", "quorum", "expected"), [(MOST_USERS, 1, True), (MOST_USERS + 1, 1, False), (3, 0.9, False)]
)
def test_only_a_limited_round_that_needs_all_updates_starts_early(users: int, quorum: float, expected: bool) -> None:
    assert starts_early(config(users=users, fraction=quorum), EARLY) == expected
