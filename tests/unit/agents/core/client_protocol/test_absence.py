"""When a run goes on without a site."""

from __future__ import annotations

import pytest

from fedbus.agents.core.client_protocol.absence import Attendance
from fedbus.agents.core.schemas.events import ModelPublished, UpdateRejected, UserEvaluated, UserJoined
from tests.support.builders import ANY_REF, BASE_REF, RUN, assigned, config, planned, run_started, submitted

SITES = ("bern", "graz", "oslo")
DEADLINE_S = 40


@pytest.fixture
def attendance() -> Attendance:
    """Round 2 waits for two of the three sites."""
    settings = config(fraction=0.6, deadline_s=90).model_copy(update={"sites": SITES})
    attendance = Attendance(run_started(config()).model_copy(update={"config": settings}))
    attendance.fold(planned(3, 2, round=2, deadline_s=DEADLINE_S))
    for user in (*SITES, "no-site"):
        attendance.fold(assigned(user, round=2))
    return attendance


def _excused(attendance: Attendance, now: float = 0, problem: str | None = "away") -> list[tuple[str, int, str]]:
    return [(event.TYPE, event.round, event.user) for event in attendance.excuses(lambda *_: problem, now)]


def _rejected(site: str, code: str, number: int = 2) -> UpdateRejected:
    return UpdateRejected.model_construct(run=RUN, round=number, user=site, code=code)


def test_only_this_rounds_updates_of_different_sites_make_the_quorum(attendance: Attendance) -> None:
    for data in (submitted("bern", round=2), submitted("bern", round=2), submitted("graz"), _rejected("graz", "norm")):
        attendance.fold(data)
        assert _excused(attendance) == []
    attendance.fold(submitted("graz", round=2))
    attendance.fold(_rejected("oslo", "refused", 1))
    assert _excused(attendance) == [("update.rejected", 2, "oslo")]
    assert _excused(attendance, problem=None) == []
    attendance.fold(_rejected("oslo", "refused"))
    assert _excused(attendance) == []


def test_an_abandoned_task_does_not_count_towards_the_quorum(attendance: Attendance) -> None:
    attendance.fold(submitted("bern", round=2))
    attendance.fold(_rejected("graz", "refused"))
    assert _excused(attendance) == []


def test_a_site_that_waits_for_its_operator_gets_the_deadline_each_time(attendance: Attendance) -> None:
    for site in SITES[:2]:
        attendance.fold(submitted(site, round=2))
    for problem, now, is_excused in (
        ("undecided", 100, False),
        ("held_back", 100 + DEADLINE_S - 1, False),
        ("held_back", 100 + DEADLINE_S, True),
        (None, 200, False),
        ("undecided", 300, False),
        ("declined", 300, True),
    ):
        attendance.fold(UserJoined(run=RUN, user="oslo", problem=problem))
        assert bool(_excused(attendance, now, problem=None)) == is_excused
    attendance.fold(UserJoined(run=RUN, user="oslo", problem="inexact"))
    assert _excused(attendance, 999) == [], "leaving out sites with few cases would bias the result"


def test_each_model_needs_its_own_quorum_of_scores(attendance: Attendance) -> None:
    attendance.fold(ModelPublished.model_construct(run=RUN, round=1, model=ANY_REF))
    for number, model, site in ((0, BASE_REF, "bern"), (1, ANY_REF, "graz"), (1, BASE_REF, "bern")):
        attendance.fold(UserEvaluated(run=RUN, round=number, user=site, model=model.sha256, problem="kept"))
    assert _excused(attendance) == []
    attendance.fold(UserEvaluated(run=RUN, round=1, user="oslo", model=ANY_REF.sha256, problem="kept"))
    assert _excused(attendance) == [("user.evaluated", 1, "bern")]
