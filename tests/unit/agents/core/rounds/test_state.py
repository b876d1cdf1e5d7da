"""When a round closes, is extended or fails, and which updates count."""

from __future__ import annotations

from datetime import timedelta

import numpy as np
import pytest

from fedbus.agents.core.rounds.progress import RoundProgress
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.rounds.submissions import PendingUpdate, Rejection
from fedbus.agents.core.schemas.events import (
    MAX_EXTENSIONS,
    EvaluationFailed,
    RoundClosed,
    RoundExtended,
    RoundFailed,
    RoundStarted,
    TaskDropped,
    UpdateRejected,
)
from fedbus.agents.core.schemas.run_config import QuorumSpec
from fedbus.bus.schemas.payload import Payload
from tests.support.builders import ANY_REF, RUN, START, Stream, assigned, planned, submitted
from tests.vectors import view_case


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
    assert round_.state.next_decision_at() == START + timedelta(seconds=5)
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


def taken_back(pending: PendingUpdate) -> UpdateRejected:
    return Rejection(pending.sequence, pending.update, "nonfinite", "NaN").as_event()


@pytest.mark.parametrize(("updates", "closes_at_s"), [(2, 16), (3, 12)])
def test_the_grace_begins_anew_only_if_a_rejection_has_cost_the_quorum(updates: int, closes_at_s: int) -> None:
    round_ = Round(users=6, quorum=2, grace_s=10)
    first, *_ = [round_.fold(submitted(f"u{index}"), after_s=1) for index in range(updates)]
    round_.fold(taken_back(first))
    assert round_.fold(submitted("u0")).code == "duplicate"
    round_.fold(submitted("u4"), after_s=4)
    assert round_.state.next_decision_at() == START + timedelta(seconds=closes_at_s)


def test_a_closed_round_keeps_its_updates_whatever_follows() -> None:
    round_ = Round(users=3, quorum=2)
    first, _ = (round_.fold(submitted(user)) for user in ("u0", "u1"))
    closed = round_.decide(0)
    round_.fold(closed)
    for late in (
        taken_back(first),
        view_case.rejection("u2", "lease-1", "refused"),
        view_case.closed(through=1),
        view_case.extended(1),
        planned(9, 9),
        RoundFailed(run=RUN, round=1, reason="another aggregator has missed the quorum"),
    ):
        round_.fold(late)
    state = round_.state
    assert ([*state.accepted()], state.excluded, state.closed, state.failed) == (["u0", "u1"], set(), closed, None)
    assert (state.planned, state.timer.extensions) == (planned(3, 2), 0)


@pytest.mark.parametrize("change", [{"run": "another"}, {"round": 2}])
def test_an_update_for_another_run_or_round_is_ignored(change: dict[str, object]) -> None:
    assert Round(users=1, quorum=1).fold(submitted("u0").model_copy(update=change)) is None


def test_a_round_fails_as_soon_as_refused_tasks_put_the_quorum_out_of_reach() -> None:
    round_ = Round(users=5, quorum=3)
    round_.fold(submitted("u0"))
    # The first user already has an update, and the second is refused twice.
    for user in ("u0", "u1", "u1", "u2", "u3"):
        assert round_.decide(0) is None
        round_.fold(view_case.rejection(user, "lease-1", "refused"))
    assert isinstance(round_.decide(0), RoundFailed)


def test_only_a_user_who_still_waits_for_labels_is_dropped_from_the_quorum_and_only_once() -> None:
    stream = Stream()
    state = RoundState(RUN, 1, QuorumSpec())
    for data in (
        RoundStarted(run=RUN, round=1, while_labelling=True),
        planned(4, 4),
        assigned("u0"),
        *(TaskDropped(run=RUN, round=1, user=user) for user in ("u0", "u1", "u1")),
        assigned("u2"),
        assigned("u3"),
        TaskDropped(run=RUN, round=1, user="stranger"),
    ):
        state.fold(stream.add(data))
    assert (state.planned.users, state.planned.quorum) == (3, 3)


@pytest.mark.parametrize(("now_s", "deadline_s"), [(10, 20), (19.9, 20), (20, 40), (45, 60)])
def test_after_an_outage_an_extension_gives_a_whole_period_from_now(now_s: float, deadline_s: int) -> None:
    extended = Round(users=2, quorum=2, deadline_s=10, extensions=1).decide(now_s)
    assert extended.deadline == START + timedelta(seconds=deadline_s)


def test_progress_extends_by_a_quarter_of_the_time_so_far_and_a_repeated_extension_changes_nothing() -> None:
    round_ = Round(users=2, quorum=2, deadline_s=16, extensions=1)
    extensions = [extend(round_, progress=progress) for progress in (*[True] * 5, False)]
    assert [(each.deadline - START).total_seconds() for each in extensions] == [32, 48, 64, 80, 100, 116]
    for repeated in reversed(extensions):
        round_.fold(repeated)
    assert (round_.state.timer.deadline, round_.state.timer.idle_extensions) == (extensions[-1].deadline, 1)


@pytest.mark.parametrize(
    ("field", "first", "change"),
    [
        ("started", RoundStarted(run=RUN, round=1), {"quorum": 0.5}),
        ("planned", planned(3, 2), {"quorum": 1}),
        ("published", view_case.published(), {"updates": 9}),
        ("failed", RoundFailed(run=RUN, round=1, reason="first"), {"reason": "second"}),
        ("evaluation_failed", EvaluationFailed(run=RUN, round=1, model=ANY_REF.sha256, reason="a"), {"reason": "b"}),
    ],
)
def test_the_dispatcher_keeps_the_first_event_of_each_kind(
    field: str, first: Payload, change: dict[str, object]
) -> None:
    progress = RoundProgress(START)
    progress.fold(first)
    progress.fold(first.model_copy(update=change))
    assert progress == RoundProgress(START, **{field: first})


def test_a_repeated_event_does_not_make_later_updates_late() -> None:
    round_ = Round(users=3, quorum=2)
    for user in ("u0", "u1"):
        round_.fold(submitted(user))
    round_.state.fold(round_.stream.events[1])
    round_.fold(round_.decide(0))
    assert [*round_.state.accepted()] == ["u0", "u1"]
