"""Estimates count work, and neither waits for clients nor outages."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta

import pytest

from fedbus.runs.views.pace import TimeLeft, time_left
from tests.vectors.paced_views import ROUNDS, paced
from tests.vectors.view_case import Case


def left(case: Case, after_s: float = 0.0) -> TimeLeft:
    return time_left(case.view, case.stream.events[-1].time + timedelta(seconds=after_s))


@pytest.mark.parametrize("gaps", [[3], [55], [3600], [1, 30], [1, 20, 1, 20, 1, 1]], ids=str)
def test_waits_for_a_client_do_not_lengthen_the_round(gaps: list[float]) -> None:
    assert left(paced(gaps, users=100)).round == pytest.approx(100 - len(gaps))


def test_slow_uploads_count_because_they_recur() -> None:
    assert left(paced([20, 20, 90, 20, 20], users=100)).round == pytest.approx(95 * 20)


@pytest.mark.parametrize("step", ["planning_s", "closing_s"])
def test_labelling_or_an_outage_of_an_agent_is_not_expected_in_every_round(step: str) -> None:
    assert left(paced([1, 1], users=2, **{step: 150})).run == pytest.approx(2 * (ROUNDS - 1))


@pytest.mark.parametrize(("gaps", "expected"), [([55], None), ([55, 2, 2, 2], 96 * 2)])
def test_masked_updates_give_an_estimate_once_tasks_have_recurred(gaps: list[float], expected: float | None) -> None:
    case = paced(gaps, users=100)
    round_ = case.view.rounds[1]
    round_.has = replace(round_.has, user_figures=False)
    assert left(case).round == expected


def test_a_run_that_stands_still_has_no_estimate() -> None:
    assert left(paced([1, 1], users=2), after_s=150) == (None, None)
