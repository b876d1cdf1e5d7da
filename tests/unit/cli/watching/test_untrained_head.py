"""No display of the terminal shows the scores of a head that can only guess."""

from __future__ import annotations

import io

import pytest

from fedbus.agents.core.schemas.events import RunFinished
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.core.views.status import RunSummary
from fedbus.cli.shared.console import PlainConsole
from fedbus.cli.watching.event_lines import detailed_line, log_line
from fedbus.cli.watching.watch_view import RunPicture
from fedbus.reports.build import build_report
from fedbus.reports.text.agreement import agreement_in_words
from fedbus.reports.text.results import results_in_words
from fedbus.reports.text.rounds import summary_table
from fedbus.runs.views.run import RunView
from tests.support.builders import RUN, START, Stream, config, run_started
from tests.unit.cli.watching.test_watch_view import base_scored
from tests.vectors.view_case import OTHER_REF, Case, closed, evaluated, plan_round, published, update

GUESSES = ("50.0%", "25.0%")
"""The base model's agreement on the held-out photos and on the users' own. No trained model has these."""


def events_of(*agreeing: int, new_head: bool, true_classes: bool = False) -> Stream:
    """Return a run whose models agree with a labeller on this many of 10 held-out photos."""
    case = Case(RunView(RUN))
    settings = config(rounds=len(agreeing), users=1).model_copy(update={"labelling": LabellingSpec(provider="openai")})
    case.add(run_started(settings).model_copy(update={"true_classes": true_classes, "new_head": new_head}))
    case.add(base_scored())
    for number, count in enumerate(agreeing, start=1):
        plan_round(case, number, 1)
        data = update("u0", round=number)
        metrics = data.metrics.model_copy(update={"examples": 4, "mismatched_images": 3 if number == 1 else 0})
        case.add(data.model_copy(update={"metrics": metrics}))
        case.add(closed(case.view.sequence, round=number, accepted=1))
        case.add(published(number))
        case.add(evaluated(number, count / 10))
    case.add(RunFinished(run=RUN, status="completed", rounds=len(agreeing), final_model=OTHER_REF))
    return case.stream


def all_displays(stream: Stream) -> str:
    """Return the log, the live picture and the report as they are after each event."""
    text = io.StringIO()
    console = PlainConsole(file=text, width=120)
    view = RunView(RUN)
    for stored in stream.events:
        view.fold(stored)
        report = build_report(view, None)
        console.print(log_line(stored, view), detailed_line(stored, view), RunPicture(view, START, 40, ()))
        console.print(summary_table(report), *results_in_words(report), *agreement_in_words(report))
    return text.getvalue()


@pytest.mark.parametrize("true_classes", [False, True])
@pytest.mark.parametrize("agreeing", [(7,), (6, 8, 7), (3, 3)])
@pytest.mark.parametrize("new_head", [False, True])
def test_only_a_base_model_that_has_learned_is_shown_with_scores(
    new_head: bool, agreeing: tuple[int, ...], true_classes: bool
) -> None:
    shown = all_displays(events_of(*agreeing, new_head=new_head, true_classes=true_classes))
    assert [guess in shown for guess in GUESSES] == [not new_head] * 2, shown
    assert ("can only guess" in shown) == new_head


@pytest.mark.parametrize("agreeing", [(7,), (7, 8)])
def test_a_single_round_is_not_the_best_of_anything(agreeing: tuple[int, ...]) -> None:
    assert ("best" in all_displays(events_of(*agreeing, new_head=True))) == (len(agreeing) > 1)


def test_a_guess_is_no_result_in_the_list_of_runs() -> None:
    summary = RunSummary()
    for stored in events_of(7, new_head=True).events[:2]:
        summary.fold(stored)
    assert summary.base is not None
    assert summary.result is None
