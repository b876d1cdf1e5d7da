"""When a round closes, is extended or fails, and which updates count."""

from __future__ import annotations

from datetime import timedelta

import numpy as np
import pytest

from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.rounds.submissions import PendingUpdate, Rejection
from fedbus.agents.core.schemas.events import MAX_EXTENSIONS, RoundClosed, RoundExtended, RoundFailed, UpdateRejected
from fedbus.agents.core.schemas.run_config import QuorumSpec
from fedbus.bus.schemas.payload import Payload
from tests.support.builders import ANY_REF, RUN, START, Stream, assigned, planned, submitted


class Round:
    """A round under test with its stream."""

    def __init__(self, users: int, quorum: int, *, deadline_s: float = 60.0, **spec: float) -> None:
        self.stream = Stream()
        self.state = RoundState(RUN, 1, QuorumSpec.model_validate(spec))
        self.fold(planned(users, quorum, deadline_s=deadline_s))
        for index in range(users):
            self.fold(assigned(f"u{index}"))

    def fold(self, data: Payload, *, after_s: float = 0.0) -> PendingUpdate | Rejection | None:
        return self.state.fold(self.stream.add(data, after_s=after_s))

    def decide(self, at_s: float) -> Payload | None:
        return self.state.decide(START + timedelta(seconds=at_s))


def test_a_round_without_a_plan_decides_nothing() -> None:
    assert RoundState(RUN, 1, QuorumSpec()).decide(START) is None


def test_one_update_short_of_the_quorum_keeps_the_round_open() -> None:
    round_ = Round(users=4, quorum=3)
    round_.fold(submitted("u0"))
    round_.fold(submitted("u1"))
    assert round_.decide(59) is None


def test_the_quorum_closes_the_round_at_once_without_grace() -> None:
    round_ = Round(users=4, quorum=3)
    for user in ("u0", "u1", "u2"):
        round_.fold(submitted(user))
    closed = round_.decide(0)
    assert isinstance(closed, RoundClosed)
    assert (closed.reason, closed.accepted, closed.missing) == ("quorum", 3, 1)
    assert closed.through == round_.stream.events[-1].sequence


@pytest.mark.parametrize(("at_s", "closes"), [(9.999, False), (10.0, True)])
def test_the_grace_after_the_quorum_is_exact(at_s: float, closes: bool) -> None:
    round_ = Round(users=3, quorum=2, grace_s=10)
    round_.fold(submitted("u0"))
    round_.fold(submitted("u1"))
    assert isinstance(round_.decide(at_s), RoundClosed) is closes
    assert round_.state.next_decision_at() == START + timedelta(seconds=10)


def test_all_updates_close_the_round_before_the_grace_is_over() -> None:
    round_ = Round(users=2, quorum=1, grace_s=100)
    round_.fold(submitted("u0"))
    round_.fold(submitted("u1"))
    closed = round_.decide(1)
    assert isinstance(closed, RoundClosed)
    assert closed.reason == "all"


def test_the_deadline_closes_a_round_that_has_its_quorum_but_not_its_grace() -> None:
    round_ = Round(users=3, quorum=2, deadline_s=5, grace_s=100)
    round_.fold(submitted("u0"))
    round_.fold(submitted("u1"))
    assert round_.decide(4.9) is None
    closed = round_.decide(5)
    assert isinstance(closed, RoundClosed)
    assert closed.reason == "deadline"


def test_a_deadline_without_quorum_extends_as_often_as_allowed_and_then_fails() -> None:
    round_ = Round(users=3, quorum=2, deadline_s=10, extensions=2)
    for number in (1, 2):
        extended = round_.decide(10 * number)
        assert isinstance(extended, RoundExtended)
        assert (extended.extension, extended.deadline) == (number, START + timedelta(seconds=10 * (number + 1)))
        round_.fold(extended)
        assert round_.decide(10 * number) is None
    failed = round_.decide(30)
    assert isinstance(failed, RoundFailed)
    round_.fold(failed)
    assert round_.decide(1000) is None


def extend(round_: Round, *, progress: bool) -> RoundExtended:
    """Let the deadline pass, and return the extension that follows."""
    assert round_.state.timer.deadline is not None
    round_.state.timer.has_progress = progress
    extended = round_.state.decide(round_.state.timer.deadline)
    assert isinstance(extended, RoundExtended)
    round_.fold(extended)
    return extended


def test_progress_extends_the_deadline_without_limit_and_gives_the_clients_further_chances() -> None:
    round_ = Round(users=3, quorum=2, deadline_s=10, extensions=1)
    for number, progress in enumerate([True, True, False, True, True, False], 1):
        extended = extend(round_, progress=progress)
        assert (extended.extension, extended.progress) == (number, progress)
    assert round_.state.timer.deadline is not None
    failed = round_.state.decide(round_.state.timer.deadline)
    assert isinstance(failed, RoundFailed)
    assert "within 2 times 10 s" in failed.reason


def test_progress_before_an_extension_does_not_count_after_it() -> None:
    round_ = Round(users=3, quorum=2, deadline_s=10, extensions=0)
    extend(round_, progress=True)
    assert isinstance(round_.decide(20), RoundFailed)


def test_a_round_of_a_week_needs_few_extensions_and_each_gives_at_least_a_period() -> None:
    round_ = Round(users=3, quorum=2, deadline_s=10)
    before = START + timedelta(seconds=10)
    while before < START + timedelta(days=7):
        deadline = extend(round_, progress=True).deadline
        assert deadline >= before + timedelta(seconds=10)
        before = deadline
    assert round_.state.timer.extensions < 100


def test_the_deadline_closes_a_round_with_a_quorum_although_its_clients_make_progress() -> None:
    round_ = Round(users=3, quorum=2, deadline_s=5, grace_s=100)
    round_.state.timer.has_progress = True
    round_.fold(submitted("u0"))
    round_.fold(submitted("u1"))
    closed = round_.decide(5)
    assert isinstance(closed, RoundClosed)
    assert closed.reason == "deadline"


def test_a_round_with_as_many_extensions_as_events_can_number_fails_with_this_reason() -> None:
    round_ = Round(users=3, quorum=2, deadline_s=10)
    extended = extend(round_, progress=True)
    round_.state.timer.extensions = MAX_EXTENSIONS - 1
    last = extend(round_, progress=True)
    assert last.extension == MAX_EXTENSIONS
    round_.state.timer.has_progress = True
    failed = round_.state.decide(last.deadline)
    assert last.deadline > extended.deadline
    assert isinstance(failed, RoundFailed)
    assert failed.reason.endswith("a deadline cannot be extended more than 1,000 times")


def test_a_failed_round_names_the_reason_of_rejected_updates() -> None:
    round_ = Round(users=3, quorum=3, deadline_s=10, extensions=0)
    for user, code, reason in (
        ("u2", "norm", "too long"),
        ("u1", "stale", "the round had ended"),
        ("u1", "nonfinite", "not finite"),
        ("u1", "size", "too short"),
        ("u0", "size", "too short"),
    ):
        rejection = {"run": RUN, "round": 1, "user": user, "attempt": f"{user}-{code}", "client": "c"}
        round_.fold(UpdateRejected.model_validate(rejection | {"code": code, "reason": reason}))
    round_.fold(submitted("u0"))
    failed = round_.decide(10)
    assert isinstance(failed, RoundFailed)
    counts = "1 of 3 updates were accepted, 3 are needed"
    assert failed.reason == f"{counts}; updates of 2 users were rejected, that of u1: not finite"


@pytest.mark.parametrize(("extensions", "periods"), [(0, "5 s"), (2, "3 times 5 s")])
def test_a_round_that_fails_at_its_deadline_suggests_other_settings(extensions: int, periods: str) -> None:
    round_ = Round(users=3, quorum=2, deadline_s=5, extensions=extensions)
    round_.fold(submitted("u0"))
    for number in range(1, extensions + 1):
        extended = round_.decide(5 * number)
        assert extended is not None
        round_.fold(extended)
    failed = round_.decide(5 * (extensions + 1))
    assert isinstance(failed, RoundFailed)
    counts, _, advice = failed.reason.partition("; ")
    assert counts == "1 of 3 updates were accepted, 2 are needed"
    assert advice.startswith(f"no client finished 2 tasks within {periods} (use a longer --deadline, ")


def test_a_round_whose_clients_have_stopped_does_not_blame_the_deadline() -> None:
    round_ = Round(users=3, quorum=2, deadline_s=600, extensions=0)
    round_.state.timer.has_progress = True
    extended = round_.decide(600)
    assert extended is not None
    round_.fold(extended)
    failed = round_.decide(1_200)
    assert isinstance(failed, RoundFailed)
    assert "clients began to work, and then crashed" in failed.reason
    assert "--deadline" not in failed.reason


def test_a_round_without_all_its_tasks_names_the_dispatcher() -> None:
    round_ = Round(users=3, quorum=2, deadline_s=5, extensions=0)
    round_.state.tasks.clear()
    failed = round_.decide(5)
    assert isinstance(failed, RoundFailed)
    assert "fedbus agent dispatcher" in failed.reason


def test_a_round_on_which_nobody_has_worked_asks_for_a_device() -> None:
    failed = Round(users=3, quorum=2, deadline_s=5, extensions=0).decide(5)
    assert isinstance(failed, RoundFailed)
    assert "connect a device" in failed.reason
    assert "--deadline" not in failed.reason


def test_the_deadline_is_not_given_as_a_reason_if_all_other_updates_were_rejected() -> None:
    round_ = Round(users=2, quorum=2, deadline_s=5, extensions=0)
    round_.fold(submitted("u0"))
    round_.fold(UpdateRejected(run=RUN, round=1, user="u1", attempt="a", code="size", reason="too short", client="c"))
    failed = round_.decide(5)
    assert isinstance(failed, RoundFailed)
    assert failed.reason.endswith("; updates of 1 user were rejected, that of u1: too short")


def test_the_same_event_folded_twice_counts_once() -> None:
    round_ = Round(users=2, quorum=2)
    stored = round_.stream.add(submitted("u0"))
    first, second = round_.state.fold(stored), round_.state.fold(stored)
    assert isinstance(first, PendingUpdate)
    assert first == second
    assert len(round_.state.accepted()) == 1


@pytest.mark.parametrize(
    ("update", "code"),
    [
        (submitted("u0"), "duplicate"),
        (submitted("stranger"), "unknown_task"),
        (submitted("u1", base=ANY_REF), "stale"),
    ],
)
def test_an_update_without_an_open_task_is_rejected(update: Payload, code: str) -> None:
    round_ = Round(users=3, quorum=3)
    round_.fold(submitted("u0", np.ones(4, np.float32)))
    rejection = round_.fold(update)
    assert isinstance(rejection, Rejection)
    assert rejection.code == code
    assert list(round_.state.accepted()) == ["u0"]
    assert round_.state.rejections.unpublished() == [rejection]


def test_an_update_after_the_close_is_stale() -> None:
    round_ = Round(users=2, quorum=1)
    round_.fold(submitted("u0"))
    closed = round_.decide(0)
    assert closed is not None
    round_.fold(closed)
    rejection = round_.fold(submitted("u1"))
    assert isinstance(rejection, Rejection)
    assert rejection.code == "stale"
    assert list(round_.state.accepted()) == ["u0"]


def test_an_update_between_the_decision_and_its_event_does_not_count() -> None:
    round_ = Round(users=3, quorum=1)
    round_.fold(submitted("u0"))
    closed = round_.decide(0)
    assert closed is not None
    assert isinstance(round_.fold(submitted("u1")), PendingUpdate)
    round_.fold(closed)
    assert list(round_.state.accepted()) == ["u0"]
    assert [rejection.code for rejection in round_.state.rejections.unpublished()] == ["stale"]


def test_a_rejection_is_published_once() -> None:
    round_ = Round(users=2, quorum=2)
    rejection = round_.fold(submitted("stranger"))
    assert isinstance(rejection, Rejection)
    round_.fold(rejection.as_event())
    assert round_.state.rejections.unpublished() == []


def test_the_round_does_not_wait_for_a_user_with_an_invalid_update() -> None:
    round_ = Round(users=2, quorum=1)
    pending = round_.fold(submitted("u0"))
    assert isinstance(pending, PendingUpdate)
    round_.fold(Rejection(pending.sequence, pending.update, "nonfinite", "NaN").as_event())
    assert round_.state.accepted() == {}
    assert round_.decide(0) is None
    round_.fold(submitted("u1"))
    closed = round_.decide(0)
    assert isinstance(closed, RoundClosed)
    assert (closed.reason, closed.accepted, closed.rejected, closed.missing) == ("all", 1, 1, 0)


def test_a_rejection_that_names_another_attempt_changes_nothing() -> None:
    round_ = Round(users=1, quorum=1)
    round_.fold(submitted("u0"))
    round_.fold(UpdateRejected(run=RUN, round=1, user="u0", attempt="lease-1", code="size", reason="", client="c"))
    assert list(round_.state.accepted()) == ["u0"]
