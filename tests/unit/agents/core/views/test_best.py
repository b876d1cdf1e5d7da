"""The best round has the highest accuracy, whatever the order of the scores."""

from __future__ import annotations

import random

import pytest

from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.results import Halves, Score
from fedbus.agents.core.views.best import (
    ScoredRound,
    best_json,
    best_round,
    contenders_with,
    is_clearly_worse,
    marks_for,
    rounds_in,
)
from fedbus.agents.core.views.contents import RunContents
from fedbus.agents.core.views.result import is_chosen, result_of
from fedbus.runs.views.run import RunView
from tests.support.builders import RUN, Stream, config, run_started
from tests.vectors.view_case import evaluated


@pytest.mark.parametrize(
    ("scores", "best"),
    [
        ({0: (0.678, 1.0), 1: (0.705, 1.0), 3: (0.71, 1.2), 6: (0.417, 0.1)}, 3),
        ({0: (0.5, 1.0), 1: (0.7, 0.9), 2: (0.7, 0.8)}, 2),
        ({0: (0.5, 1.0), 1: (0.7, 0.8), 2: (0.7, 0.8)}, 1),
        ({0: (0.678, 1.0), 8: (0.161, 9.0)}, 0),
    ],
    ids=["highest accuracy", "then lowest loss", "then earliest", "the base model if training did not help"],
)
def test_the_best_round(scores: dict[int, tuple[float, float]], best: int) -> None:
    scored = [ScoredRound(number, Score(accuracy=a, loss=loss)) for number, (a, loss) in scores.items()]
    random.Random(0).shuffle(scored)
    found = best_round(scored)
    assert found is not None
    assert found.round == best


def on_halves(number: int, selection: float, report: float) -> ScoredRound:
    halves = Halves(selection=Score(accuracy=selection, loss=1), report=Score(accuracy=report, loss=1))
    return ScoredRound(number, Score(accuracy=(selection + report) / 2, loss=1), halves)


def test_the_round_is_selected_on_one_half_and_reported_on_the_other() -> None:
    best = best_round([on_halves(0, 0.5, 0.9), on_halves(1, 0.8, 0.6), on_halves(2, 0.7, 0.8)])
    assert best is not None
    assert (best.round, best.reported.accuracy) == (1, 0.6)


def test_the_headline_has_only_the_half_that_has_not_chosen_the_round() -> None:
    scores = [on_halves(*scored)._replace(examples=61) for scored in [(0, 0.5, 0.4), (1, 0.8, 0.6), (2, 0.7, 0.8)]]
    has = RunContents()
    assert is_chosen(scores, has, has_ended=True, has_stop_rule=False)
    assert not is_chosen(scores, has, has_ended=False, has_stop_rule=False)
    assert not is_chosen(scores[:2], has, has_ended=True, has_stop_rule=False)
    result = result_of(scores[1], scores[0], has, is_chosen=True)
    assert (result.score.accuracy, result.base.accuracy, result.examples) == (0.6, 0.4, 31)
    unchosen = result_of(scores[1], scores[0], has, is_chosen=False)
    assert (unchosen.score.accuracy, unchosen.base.accuracy, unchosen.examples) == (0.7, 0.45, 61)
    assert result.headline(scores[1].criterion, "rows") == "round 1, accuracy 60.0% on the test split"


def test_all_examples_decide_if_a_round_lacks_the_scores_on_the_halves() -> None:
    best = best_round([on_halves(1, 0.8, 0.6), on_halves(2, 0.7, 0.8), ScoredRound(3, Score(accuracy=0.1, loss=1))])
    assert best is not None
    assert (best.round, best.reported.accuracy) == (2, 0.75)


def test_without_a_score_there_is_no_best_round() -> None:
    assert best_round([]) is None
    assert RunView(RUN).best is None


def test_a_difference_of_one_percentage_point_is_worth_a_warning() -> None:
    best = ScoredRound(1, Score(accuracy=0.71, loss=1))
    assert is_clearly_worse(Score(accuracy=0.70, loss=1), best)
    assert not is_clearly_worse(Score(accuracy=0.701, loss=9), best)


def test_the_list_of_runs_and_the_view_of_a_run_name_the_same_round() -> None:
    stream, listed = Stream(), Runs()
    stream.add(run_started(config(rounds=3)))
    for number, accuracy in enumerate((0.5, 0.6, 0.75, 0.25)):
        stream.add(evaluated(number, accuracy))
    for stored in stream.events:
        listed.fold(stored)
        listed.fold(stored)
    (line,) = listed.as_json()
    view = RunView.of(stream.events)
    assert view.best is not None
    assert view.best == view.best_before_newest
    assert (line["best_round"], line["best_accuracy"]) == (view.best.round, view.best.score.accuracy) == (2, 0.75)
    assert (line["models"], line["accuracy"]) == (3, 0.25)


@pytest.mark.parametrize("last_has_halves", [True, False])
def test_the_list_of_runs_agrees_although_it_keeps_few_scores(last_has_halves: bool) -> None:
    # Round 1 is the best on the half for the selection, and round 2 on all examples.
    scores = [on_halves(0, 0.5, 0.5), on_halves(1, 0.8, 0.6), on_halves(2, 0.7, 0.9), on_halves(3, 0.6, 0.6)]
    stream, listed = Stream(), Runs()
    stream.add(run_started(config(rounds=3)))
    for number, score, halves, *_ in scores:
        has_halves = last_has_halves or number < 3
        both = {"base_halves": scores[0].halves, "updated_halves": halves} if has_halves else {}
        stream.add(evaluated(number, score.accuracy).model_copy(update=both))
    for stored in stream.events:
        listed.fold(stored)
    (line,) = listed.as_json()
    found = line["best_round"], line["best_accuracy"], line["best_is_independent"]
    assert found == ((1, 0.6, True) if last_has_halves else (2, 0.8, False))
    assert best_json(RunView.of(stream.events).best).items() <= line.items()


@pytest.mark.parametrize(("best_by", "best"), [("accuracy", 1), ("loss", 1), ("auc", 2), ("auto", 3)])
def test_auto_passes_over_a_model_that_only_guesses_and_one_that_only_ranks(best_by: str, best: int) -> None:
    stream, listed = Stream(), Runs()
    stream.add(run_started(config(rounds=3).model_copy(update={"best_by": best_by})))
    for number, (loss, auc) in enumerate([(0.186, 0.65), (0.4, 0.86), (0.196, 0.85)], 1):
        score = Score(accuracy=0.95, loss=loss, auc=auc)
        stream.add(evaluated(number, 0.95).model_copy(update={"best_by": best_by, "updated": score}))
    for stored in stream.events:
        listed.fold(stored)
    assert RunView.of(stream.events).best.round == listed.as_json()[0]["best_round"] == best


def test_the_list_of_runs_names_the_criterion_and_its_value() -> None:
    stream, listed = Stream(), Runs()
    listed.fold(stream.add(run_started(config(rounds=3).model_copy(update={"best_by": "f1:fraud"}))))
    score = Score(accuracy=0.25, loss=1, of_class=0.75)
    listed.fold(stream.add(evaluated(1, 0.25).model_copy(update={"best_by": "f1:fraud", "updated": score})))
    (line,) = listed.as_json()
    assert [line[key] for key in ("best_round", "best_by", "further", "further_value")] == [1, *["f1:fraud"] * 2, 0.75]


@pytest.mark.parametrize("groups", [[()], [("bern",), ("bern", "lyon")]], ids=["server", "sites"])
@pytest.mark.parametrize("seed", range(10))
def test_the_contenders_give_the_best_of_all_rounds_after_each_evaluation(
    seed: int, groups: list[tuple[str, ...]]
) -> None:
    draw = random.Random(seed)
    base = on_halves(0, 0.4, 0.4)
    events = []
    for number in range(10):
        scored = on_halves(number, draw.random(), draw.random()) if number else base
        fields = {"base": base.score, "updated": scored.score, "users": draw.choice(groups)}
        if draw.random() < 0.85:
            fields |= {"base_halves": base.halves, "updated_halves": scored.halves}
        events.append(evaluated(number, 0).model_copy(update=fields))
    contenders = ()
    rounds = []
    for event in draw.sample(events * 2, 20):
        contenders = contenders_with(event, contenders)
        rounds += rounds_in(event)
        assert best_round(contenders) == best_round(rounds)
        assert len(contenders) <= 3 * len(groups)


def test_only_rounds_of_the_newest_sites_compete_and_by_the_newest_criterion() -> None:
    both = ("bern", "lyon")
    rounds = [
        ScoredRound(1, Score(accuracy=0.9, loss=3), users=both),
        ScoredRound(2, Score(accuracy=0.6, loss=2), users=both),
        ScoredRound(3, Score(accuracy=1, loss=1), users=("bern",)),
        ScoredRound(4, Score(accuracy=0.7, loss=4), criterion=Criterion("loss"), users=both),
    ]
    assert [best_round(rounds[:count]).round for count in (2, 3, 4)] == [1, 3, 2]


@pytest.mark.parametrize(
    ("best_by", "users", "accuracy", "competes"),
    [("f1", (), 0.5, True), ("f1", ("bern",), 0.5, False), ("min:rmse", (), 0.5, False), ("f1", (), None, False)],
)
def test_a_round_without_its_criterion_competes_only_if_the_server_has_scored_it(
    best_by: str, users: tuple[str, ...], accuracy: float | None, competes: bool
) -> None:
    scored = ScoredRound(1, Score(accuracy=accuracy, loss=1), criterion=Criterion.parse(best_by), users=users)
    assert best_round([scored]) == (scored if competes else None)


def test_the_latest_iteration_of_a_fit_is_the_best_whatever_its_score() -> None:
    steps = [evaluated(number, 0.5 / number).model_copy(update={"calibration": ()}) for number in (1, 3, 2)]
    assert best_round(scored for step in steps for scored in rounds_in(step)).round == 3


def test_a_round_is_marked_as_the_best_only_if_no_other_beats_it() -> None:
    merits = {1: 0.7, 2: 0.7, 3: 0.6}
    assert [marks_for(number, merits)[number].strip() for number in (2, 3, 4)] == ["best", "chosen", "best"]
