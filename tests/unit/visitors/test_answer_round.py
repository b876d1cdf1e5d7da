"""A visitor's newest valid update with class sums replaces its earlier ones."""

from __future__ import annotations

from datetime import timedelta

from fedbus.agents.core.rounds.submissions import Rejection
from fedbus.agents.core.schemas.run_config import QuorumSpec
from fedbus.visitors.answer_round import AnswerRound
from tests.support.builders import START, Stream, assigned, planned, submitted

LATER = START + timedelta(days=1)


class Round:
    """A round of three visitors, or of two after its period. The place ``a2`` has the second update of ``a``."""

    def __init__(self, *places: str) -> None:
        plan = planned(3, 2)
        self.state = AnswerRound(plan.run, 1, QuorumSpec(), period_s=600)
        self.stream = Stream()
        self.updates = {}
        self.fold(plan)
        self.submit(*places)

    def fold(self, data):
        stored = self.stream.add(data)
        self.state.fold(stored)
        return stored

    def submit(self, *places: str) -> None:
        for place in places:
            self.fold(assigned(place))
            self.updates[place] = self.fold(submitted(place).model_copy(update={"client": place[0]}))

    def reject(self, place: str) -> None:
        stored = self.updates[place]
        self.fold(Rejection(stored.sequence, stored.event.data, "digest", "lost").as_event())

    @property
    def counted(self) -> list[str]:
        return sorted(self.state.counted)


def test_one_visitor_neither_fills_a_round_nor_reaches_its_quorum():
    round_ = Round("a1", "a2", "a3")
    assert round_.state.decide(LATER) is None

    round_.submit("b1", "c1")
    for stored in round_.updates.values():
        round_.state.fold(stored)

    closed = round_.state.decide(START)
    assert (closed.reason, closed.accepted, closed.missing, closed.rejected) == ("all", 3, 0, 0)
    assert round_.counted == ["a3", "b1", "c1"]


def test_updates_after_the_period_leave_the_earlier_one_in_the_round():
    round_ = Round("a1", "b1")
    closed = round_.state.decide(LATER)
    round_.submit("a2", "a3")
    round_.fold(closed)

    assert round_.counted == ["a1", "b1"]
    assert [each.update.user for each in round_.state.rejections.unpublished()] == ["a2", "a3"]


def test_rejected_updates_leave_the_earlier_one_in_the_round():
    round_ = Round("a1", "b1", "a2", "a3")
    round_.reject("a2")
    round_.reject("a3")

    assert round_.counted == ["a1", "b1"]
    assert round_.state.decide(START) is None
    assert round_.state.decide(LATER).reason == "period"


def test_a_visitor_whose_only_update_was_rejected_can_send_another():
    round_ = Round("a1", "b1")
    round_.reject("a1")
    round_.submit("a2")

    assert round_.counted == ["a2", "b1"]
    assert round_.state.decide(START) is None
