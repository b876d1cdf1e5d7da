"""A run's status and figures in a list, and the limit below which a model is clearly worse."""

from __future__ import annotations

import math

import pytest

from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.events import RunFinished
from fedbus.agents.core.views.clearly_worse import lowest_merit
from fedbus.agents.core.views.status import RunSummary
from tests.support.builders import RUN, Stream, config, planned, run_started
from tests.vectors.view_case import evaluated, published


def test_repeated_and_late_events_change_no_figure_of_a_list() -> None:
    stream, summary = Stream(), RunSummary()
    cancelled = RunFinished(run=RUN, status="cancelled", rounds=2)
    steps = [
        (
            [run_started(config(rounds=5)), planned(3, 2), run_started(config(rounds=9, users=7))],
            ("running", 0, 0, None),
        ),
        ([published(1), published(1), published(2), published(1)], ("running", 2, 0, None)),
        ([evaluated(2, 0.6), evaluated(1, 0.9)], ("running", 2, 2, 0.6)),
        ([cancelled, cancelled.model_copy(update={"status": "failed"})], ("cancelled", 2, 2, 0.6)),
    ]
    for events, expected in steps:
        for data in events:
            summary.fold(stream.add(data, after_s=1))
        assert (summary.status, summary.models, summary.evaluated, summary.score and summary.score.accuracy) == expected
    assert (summary.sequence, summary.started_at) == (1, stream.events[0].time)
    assert (summary.rounds, summary.users, summary.best.round) == (5, 3, 1)


@pytest.mark.parametrize(("best", "examples"), [(0.8, 20), (0.3, 2_000), (1.0, 7)])
def test_a_share_is_clearly_worse_from_where_the_best_lies_beyond_its_95_percent(best: float, examples: int) -> None:
    lowest = lowest_merit(best, Criterion(), examples)
    assert lowest + 1.645 * math.sqrt(lowest * (1 - lowest) / examples) == pytest.approx(best)


def test_a_loss_is_clearly_worse_by_its_relative_error() -> None:
    assert lowest_merit(-3.0, Criterion("loss"), 200) == pytest.approx(-3 * 1.1645)
    assert lowest_merit(-math.inf, Criterion(), 200) == -math.inf
