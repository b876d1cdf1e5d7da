"""A run has one result, in its full view and in lists."""

from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.events import RunFinished
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.agents.core.views.best import ScoredRound
from fedbus.agents.core.views.contents import RunContents
from fedbus.agents.core.views.result import is_chosen, result_of, result_round
from fedbus.agents.core.views.status import RunSummary
from fedbus.bus.recording.files import load_recording
from fedbus.runs.views.doubts import earlier_result
from fedbus.runs.views.run import RunView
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


def scored(*accuracies: float) -> list[ScoredRound]:
    return [ScoredRound(at, Score(accuracy=value, loss=1), examples=500) for at, value in enumerate(accuracies)]


@pytest.mark.parametrize(
    ("accuracies", "has_ended", "shared", "number"),
    [
        ((0.9, 0.8, 0.7), False, None, 2),
        ((0.9, 0.8, 0.7), True, None, 1),
        ((0.9, 0.8, 0.7), True, 0, 0),
        ((0.9,), True, None, 7),
        ((), False, None, 7),
    ],
)
def test_a_command_takes_the_result_or_else_the_newest_model(accuracies, has_ended, shared, number) -> None:
    assert result_round(scored(*accuracies), newest=7, has_ended=has_ended, shared=shared) == number


@pytest.mark.parametrize(
    ("has", "has_stop_rule", "chosen"),
    [
        (RunContents(), False, True),
        (RunContents(shared_model=True), False, False),
        (RunContents(interim_models=False), False, False),
        (RunContents(shared_model=True), True, True),
    ],
)
def test_scores_choose_the_result_among_rivals_or_by_a_stop_rule(has, has_stop_rule, chosen) -> None:
    assert is_chosen(scored(0.1, 0.2, 0.3), has, has_ended=True, has_stop_rule=has_stop_rule) == chosen


@pytest.mark.parametrize(
    ("has", "change", "is_compared"),
    [
        (RunContents(), {}, True),
        (RunContents(), {"round": 0}, False),
        (RunContents(), {"users": ("bern",)}, False),
        (RunContents(untrained_base=True), {}, False),
        (RunContents(interim_models=False), {}, False),
    ],
)
def test_a_result_is_compared_only_with_a_trained_base_model_on_the_same_examples(has, change, is_compared) -> None:
    base, model = scored(0.5, 0.8)
    result = result_of(model._replace(**change), base, has, is_chosen=True)
    assert (result.score, result.examples, result.is_independent) == (model.score, 500, False)
    assert (result.base, result.change) == ((base.score, "gain") if is_compared else (None, None))
    assert bool(result.comparison) == is_compared
