"""A run has one result, in its full view and in lists."""

from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.events import RunFinished
from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.agents.core.views.status import RunSummary
from fedbus.bus.recording.files import load_recording
from fedbus.tools.views.doubts import earlier_result
from fedbus.tools.views.run import RunView
from tests.replay.test_outputs import FOLDER, RUNS
from tests.support.builders import RUN, config, run_started
from tests.vectors.run_views import at_sites, with_labeller
from tests.vectors.view_case import Case, begun, evaluated, published


@pytest.mark.parametrize("run", [*RUNS, at_sites, lambda: with_labeller(5, 7, 6)])
def test_a_list_has_the_result_of_the_full_view_after_every_event(run) -> None:
    events = run().stream.events if callable(run) else load_recording(FOLDER / f"{run}.jsonl.gz").events
    view = RunView(events[0].event.data.run)
    summary = RunSummary()
    for stored in events:
        view.fold(stored)
        summary.fold(stored)
        assert summary.result == view.result


def test_the_result_is_the_newest_model_until_the_end_and_then_the_best_trained_one() -> None:
    case = begun()
    case.add(evaluated(1, 0.4))
    case.add(evaluated(2, 0.3))
    assert case.view.result.round == 2
    case.add(RunFinished(run=RUN, status="completed", rounds=2))
    assert (case.view.result.round, case.view.best.round) == (1, 0)
    assert earlier_result(case.view).round == 1, "warnings judge the same model"


def test_with_visitors_the_result_is_what_pages_get_and_neither_the_best_nor_the_newest() -> None:
    visitors = all_settings()["visitors"].value_type(places=2, has_held_out=True)
    started = run_started(config(rounds=3))
    case = Case(RunView(RUN))
    case.add(started.model_copy(update={"config": started.config.model_copy(update={"visitors": visitors})}))
    for number, accuracy in enumerate((0.9, 0.8, 0.1), start=1):
        case.add(published(number))
        case.add(evaluated(number, accuracy))
    case.add(RunFinished(run=RUN, status="completed", rounds=3))
    summary = RunSummary()
    for stored in case.stream.events:
        summary.fold(stored)
    assert summary.result == case.view.result
    assert summary.result.round == case.view.visitors.shared_round == 2
