"""The names of metrics, their values, and how tables and comparisons show them."""

from __future__ import annotations

import math
from dataclasses import replace

import numpy as np
import pytest

import fedbus
from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.measures import ACCURACY, named_measure
from fedbus.agents.core.schemas.results import Halves, Score
from fedbus.artifacts.task_type_names import NEXT_TOKEN
from fedbus.experiments.comparisons.comparison import MIXED_BEST, MethodComparison
from fedbus.experiments.comparisons.sides import Side
from fedbus.experiments.scores.captions import notes_on
from fedbus.experiments.scores.measures import BEST, FINAL, USERS, RunMeasure
from fedbus.experiments.scores.reading import read_scores, scores_of
from fedbus.experiments.scores.run_scores import RunScores, comparable
from fedbus.experiments.scores.shown import choose_measure, deciding_measure, for_rare_class
from fedbus.experiments.sweeps.results import SweepResults
from fedbus.experiments.sweeps.results_text import text_table
from fedbus.requests.parsing import RunFileError
from fedbus.result_tables.typed import as_frame
from tests.conftest import SMALL_RUN
from tests.support.builders import Stream, config, run_started
from tests.unit.experiments.made_up import results, scores
from tests.unit.reports import runs
from tests.vectors.view_case import evaluated


@pytest.mark.parametrize(
    ("text", "name", "key"),
    [
        ("final", "final accuracy", "final_accuracy"),
        ("loss", "final loss", "final_loss"),
        ("late-f1", "late mean F1", "late_f1"),
        ("recall:T-shirt/top", "final recall of T-shirt/top", "final_recall:T-shirt/top"),
        ("best-auc:a:b", "AUC of a:b in the best round", "best_auc:a:b"),
        ("megabytes", "megabytes", "total_megabytes"),
        ("rounds-until-0.8", "rounds until accuracy 80.0%", "rounds_until_accuracy_0.8"),
        ("seconds-until-recall:<=50K=0.5", "seconds until recall of <=50K 50.0%", "seconds_until_recall:<=50K_0.5"),
    ],
)
def test_a_metric_has_a_name_and_a_key(text: str, name: str, key: str):
    measure = RunMeasure.parse(text)
    assert (measure.name(ACCURACY), measure.key(ACCURACY)) == (name, key)


@pytest.mark.parametrize(
    "text", ["", "best-", "users-f1", "loss:a", "rounds-f1", "rounds-until-", "rounds-until-80", "rounds-until-nan"]
)
def test_other_texts_are_no_metrics(text: str):
    with pytest.raises(RunFileError, match="metric"):
        RunMeasure.parse(text)


def test_a_cost_counts_until_the_first_round_that_reaches_the_target():
    run = scores(0.7)
    names = ("rounds-until-0.7", "megabytes-until-0.7", "rounds-until-0", "rounds-until-loss=0.3", "rounds-until-0.9")
    assert [run.of(RunMeasure.parse(name)) for name in names] == [1, 2.5, 1, 1, math.inf]
    assert run.of(RunMeasure.parse("megabytes")) == 7.5
    assert run.of(RunMeasure.parse("rounds-until-loss=0.29")) == 1


def test_seeds_that_miss_the_target_are_counted_and_leave_no_mean():
    made = results([0.8, 0.8, 0.8, 0.5], grid={"rounds": [1, 2]}, seeds=2, metric=["megabytes-until-0.75", "final"])
    table = text_table(made)
    assert table.headings == ["rounds", "megabytes until accuracy 75.0%", "final accuracy (%)"]
    assert [row[1] for row in table.rows] == ["2.50 ± 0.00", "never in 1 of 2 seeds"]
    frame, key = as_frame(made.table()), "megabytes_until_accuracy_0.75"
    assert frame[f"{key}_never"].tolist() == [0, 1]
    assert frame[f"{key}_mean"].isna().tolist() == [False, True]
    assert as_frame(made.run_table())[key].tolist() == [2.5, 2.5, 2.5, math.inf]


def test_several_metrics_stand_below_each_other_in_a_table_with_columns():
    table = text_table(results([0.1, 0.2], grid={"rounds": [1, 2]}, columns="rounds", metric=["final", "loss"]))
    assert table.headings == ["metric", "rounds 1", "rounds 2"]
    assert table.rows == [["final accuracy (%)", "10.0", "20.0"], ["final loss", "0.900", "0.800"]]


def test_a_comparison_prefers_the_lower_cost_and_counts_missed_targets():
    def compared(name: str, second: list[RunScores]) -> MethodComparison:
        first = Side("a", finished={seed: scores(0.8, seed=seed) for seed in range(3)})
        return MethodComparison(first, Side("b", finished=dict(enumerate(second))), RunMeasure.parse(name))

    cheap = [replace(scores(0.8), costs={"megabytes": size * np.arange(4.0)}) for size in (0.4, 0.5, 0.6)]
    assert compared("megabytes-until-0.75", cheap).verdict == "B is better by 2.00 MB (1.75 to 2.25)"
    missing = compared("rounds-until-0.75", [scores(0.8), scores(0.5), scores(0.8)])
    assert missing.verdict.startswith("A missed the target with 0 of 3 seeds, and B with 1")
    assert missing.texts()[1] == ("1", "1.0", "never", "–")
    assert math.isnan(missing.difference.mean)


def test_a_run_with_a_stop_rule_reports_the_half_that_did_not_stop_it():
    run = replace(scores(0.7), reported={Criterion(): np.array([0, 0.5, 0.5, 0.65])})
    stopped = replace(run, has_stop_rule=True)
    assert (run.final, stopped.final) == (0.7, 0.65)
    assert stopped.of(RunMeasure.parse("loss")) is None


def test_methods_are_compared_on_the_same_examples():
    fraud, half, whole = Criterion("f1", "fraud"), np.full(4, 0.6), np.full(4, 0.7)
    plain = replace(scores(0.7), curves={Criterion(): whole, fraud: whole}, reported={Criterion(): half})
    stopped = replace(plain, has_stop_rule=True, reported={Criterion(): half, fraud: half})
    sides = Side("a", finished={0: stopped}), Side("b", finished={0: plain})
    assert MethodComparison(*sides).values() == [(0, 0.6, 0.6, 0)]
    assert MethodComparison(*sides, RunMeasure("best", fraud)).values() == []
    sweep = results([None, None], grid={"stop_after": [3, 0]}, metric="final").sweep
    both = {run.digest: each for run, each in zip(sweep.runs, (stopped, plain), strict=True)}
    assert [row[1] for row in text_table(SweepResults(sweep, both)).rows] == ["60.0", "60.0"]


def test_a_run_that_stopped_at_a_target_has_reached_it():
    until = RunMeasure.parse("rounds-until-0.8")
    plain = replace(scores(0.7), selection={Criterion(): np.array([0.9, 0.5, 0.7, 0.8])})
    assert plain.of(until) == math.inf
    both = comparable({"stopped": replace(plain, stops_by=frozenset([Criterion()])), "plain": plain})
    assert [run.of(until) for run in both.values()] == [3, 3]


def test_a_default_table_has_the_criterion_and_counts_runs_without_a_gain():
    made = results([0.1, 0.8, 0.8, 0.8], runs=[{"name": "slow"}, {"name": "fast", "rounds": 7}], seeds=2)
    runs = {
        key: replace(run, best_by=Criterion("loss"), has_stalled=run.final < 0.5) for key, run in made.scores.items()
    }
    table = text_table(SweepResults(made.sweep, runs))
    assert table.headings[1:] == ["final loss", "final accuracy (%)", "best accuracy (%)"]
    assert "; 1 of 2 runs of slow stopped without any gain over the base model: raise stop_after" in table.caption


def test_a_comparison_looks_for_no_less_than_one_example():
    def side(*values: float) -> Side:
        curves = [{Criterion(): np.ones(4), Criterion("recall", "q"): np.full(4, value)} for value in values]
        runs = [replace(scores(1), curves=each, classes={"e": 80, "q": 20}) for each in curves]
        return Side("a", finished=dict(enumerate(runs)))

    compared = MethodComparison(side(0.5, 0.6, 0.7), side(0.7, 0.6, 0.55), RunMeasure.parse("recall:q"))
    assert compared.verdict.endswith("would detect 5.0 points")


def test_rare_tokens_stay_out_of_a_default_table():
    run = scores(0.98)
    rare = replace(run, curves={Criterion("recall", "q"): np.zeros(4)}, classes={"e": 98, "q": 2})
    assert for_rare_class([rare])
    assert not for_rare_class([replace(rare, task_type=NEXT_TOKEN)])


def test_an_old_recording_has_the_means_of_its_report():
    assert read_scores(SMALL_RUN).of(RunMeasure.parse("f1")) == fedbus.load_recording(SMALL_RUN).report().final.f1


def test_a_default_table_leads_with_a_rare_class():
    made, run = results([None]), scores(0.98)
    curves = {**run.curves, Criterion("recall", "fraud"): np.array([0, 0, 0, 0.06])}
    rare = replace(run, curves=curves, classes={"fine": 98, "fraud": 2})
    table = text_table(SweepResults(made.sweep, {made.sweep.runs[0].digest: rare}))
    assert (table.headings, table.rows) == (["final recall of fraud (%)", "final accuracy (%)"], [["6.0", "98.0"]])


def test_metrics_that_the_runs_lack_are_refused_before_the_start():
    with pytest.raises(RunFileError, match="no recall:fraud") as caught:
        choose_measure([RunMeasure.parse("recall:fraud")], [results([None]).sweep.runs], print)
    assert "use one of" in caught.value.hint
    with pytest.raises(RunFileError, match="no auc") as caught:
        choose_measure([RunMeasure.parse("auc")], [[scores(0.5)]], print)
    assert "simulate them again" in caught.value.hint


def test_a_dimension_can_have_the_name_of_a_score():
    frame = as_frame(results([0.25], grid={"loss": [{"name": "focal"}]}).curve_table())
    assert frame[["grid.loss", "round", "megabytes", "loss"]].iloc[-1].tolist() == ["focal", 3, 7.5, 0.75]


def test_a_tiny_mean_of_own_code_does_not_read_as_zero() -> None:
    delta = named_measure("target_delta")
    assert [delta.text(value) for value in (1e-5, -2.5e-4, 0, 0.25)] == ["1e-05", "-0.00025", "0.000", "0.250"]


def scores_with_halves(*halves: tuple[float, float], **settings: float) -> RunScores:
    """Return the scores of a run whose rounds, from 0 on, have these accuracies on the two halves."""
    stream = Stream()
    stream.add(run_started(config(rounds=5).model_copy(update=settings)))
    scored = [
        Halves(selection=Score(accuracy=one, loss=1), report=Score(accuracy=other, loss=1)) for one, other in halves
    ]
    for number, both in enumerate(halves):
        changes = {"base_halves": scored[0], "updated_halves": scored[number]}
        stream.add(evaluated(number, sum(both) / 2).model_copy(update=changes))
    return scores_of(stream.events, {})


def test_a_run_keeps_the_curves_of_both_halves_apart():
    run = scores_with_halves((0.25, 0.75), (1, 0.5), (0.75, 1), stop_at=0.9)
    curves = [each[Criterion()].tolist() for each in (run.curves, run.selection, run.reported)]
    assert curves == [[0.5, 0.75, 0.875], [0.25, 1, 0.75], [0.75, 0.5, 1]]
    assert (run.best_round, run.stops_by) == (1, {Criterion()})
    assert not scores_with_halves((0.25, 0.75), stop_after=2).stops_by


def test_the_reported_scores_of_a_class_are_those_of_the_report_half():
    event, stored = runs.evaluated(0, 0.6)
    half = {"precision": [0.1] * 4, "recall": [0.2, 0.25, 0.3, 0.35], "f1": [0.4] * 4}
    details = EvaluationDetails.model_validate(stored[event.details.sha256] | {"report_half": half})
    halves = Halves(selection=event.base, report=event.base)
    stream = Stream()
    stream.add(run_started(config()))
    stream.add(event.model_copy(update={"base_halves": halves, "updated_halves": halves}))
    run = scores_of(stream.events, {event.details.sha256: details})
    recalls = [Criterion("recall", name) for name in details.classes]
    assert [run.reported[recall][0] for recall in recalls] == half["recall"]
    assert [run.curves[recall][0] for recall in recalls] == list(details.updated.measures.recall)


@pytest.mark.parametrize(
    ("selection", "settings", "has_stalled"),
    [
        ((0.5, 0.5, 0.25), {"stop_after": 2}, True),
        ((0.5, 0.75, 0.25), {"stop_after": 2}, False),
        ((0.5, 0.5, 0.25), {"stop_after": 3}, False),
        ((0.5, 0.5, 0.25), {"stop_after": 2, "rounds": 2}, False),
    ],
)
def test_a_run_has_stalled_only_if_it_stopped_early_without_any_gain(selection, settings, has_stalled):
    assert scores_with_halves(*((value, 1 - value) for value in selection), **settings).has_stalled == has_stalled


@pytest.mark.parametrize(
    ("name", "held_out", "points"),
    [("final", 100, 1), ("final", 10_000, 0.5), ("best", 100, 2), ("recall", 100, 2.5), ("best-recall", 100, 5)],
)
def test_the_smallest_difference_to_look_for_is_one_example_of_those_that_count(
    name: str, held_out: int, points: float
):
    def side(*values: float) -> Side:
        runs = []
        for value in values:
            curves = dict.fromkeys([Criterion(), Criterion("recall")], np.full(4, value))
            classes = {"e": 80, "q": 20, "absent": 0}
            runs.append(replace(scores(1), curves=curves, reported=curves, classes=classes, held_out=held_out))
        return Side("a", finished=dict(enumerate(runs)))

    compared = MethodComparison(side(0.5, 0.6, 0.7), side(0.7, 0.6, 0.55), RunMeasure.parse(name))
    assert compared.verdict.endswith(f" {points:.1f} points")


def test_a_comparison_pairs_only_equal_seeds_and_only_on_the_same_test_examples():
    first = Side("a", finished={3: scores(0.25), 1: scores(0.5), 7: scores(0.1)})
    second = Side("b", finished={2: scores(0.1), 1: scores(0.75), 3: scores(0.125)})
    compared = MethodComparison(first, second, baselines=(Side("central", finished={3: scores(0.875)}),))
    assert compared.values() == [(1, 0.5, 0.75, 0.25), (3, 0.25, 0.125, -0.125)]
    assert compared.central_values() == [(None,), (0.875,)]
    for change in ({"held_out": 99}, {"task_type": NEXT_TOKEN}):
        other = Side("b", finished={**second.finished, 3: replace(scores(0.5), **change)})
        with pytest.raises(RunFileError):
            MethodComparison(first, other).values()


def test_a_target_may_be_a_perfect_score_or_a_loss_above_1_and_a_small_cost_keeps_two_digits():
    assert [RunMeasure.parse(name).target for name in ("rounds-until-1", "seconds-until-loss=2.5")] == [1, 2.5]
    assert [RunMeasure("megabytes").text(value, ACCURACY) for value in (0, 0.00123, 12.3)] == [
        "0.00",
        "0.0012",
        "12.30",
    ]


@pytest.mark.parametrize(
    ("name", "changes", "caveat"),
    [
        ("final", {"needs_complete_rows": True}, "missing value"),
        ("late", {"has_stop_rule": True}, "stop rule"),
        ("best", {"has_stop_rule": True}, None),
        ("final", {"has_stop_rule": True, "reported": {}}, None),
        ("rounds-until-0.5", {"stops_by": frozenset([Criterion()])}, "stop_at"),
        ("rounds-until-loss=0.5", {"stops_by": frozenset([Criterion()])}, None),
        ("final", {"stops_by": frozenset([Criterion()])}, None),
        ("seconds", {"is_virtual": True}, "virtual time of devices or wall time"),
        ("seconds", {"is_virtual": True, "is_central": True}, "are wall time"),
    ],
)
def test_a_caption_has_a_caveat_if_it_concerns_any_run_in_a_shown_measure(name, changes, caveat):
    notes = notes_on([RunMeasure.parse(name)], [scores(0.5), replace(scores(0.5), **changes)])
    assert [caveat in note for note in notes] == [True] * bool(caveat)


@pytest.mark.parametrize(
    ("measure", "changes", "warning"),
    [
        (FINAL, {}, None),
        (FINAL, {"model": scores(0.5).model}, "bit for bit"),
        (FINAL, {"dataset": "other"}, "different examples"),
        (FINAL, {"dataset": "other", "is_central": True}, None),
        (BEST, {"reported": {}}, MIXED_BEST),
        (FINAL, {"reported": {}}, None),
        (FINAL, {"has_personal": True}, "shared model"),
        (USERS, {"has_personal": True}, None),
        (FINAL, {"has_stalled": True}, "1 of 2 runs of B"),
    ],
)
def test_a_comparison_warns_of_what_one_pair_of_runs_makes_misleading(measure, changes, warning):
    plain = scores(0.5, users=0.4)
    second = Side("b", finished={0: plain, 1: replace(scores(0.6, users=0.4), **changes)})
    notes = MethodComparison(Side("a", finished={0: plain, 1: plain}), second, measure).notes
    assert [warning in note for note in notes] == [True] * bool(warning)


def test_each_mean_of_a_comparison_is_of_its_own_side_and_of_the_paired_seeds():
    finals = {"a": [0.2, 0.4, 0.9], "b": [0.5, 0.7], "central": [0.8, 0.9, 0.1]}
    a, b, central = (Side(name, finished=dict(enumerate(map(scores, values)))) for name, values in finals.items())
    compared = MethodComparison(a, b, baselines=(central,))
    assert compared.central_means == ["means: A 30.0%, B 60.0%, central 85.0%"]
    assert compared.texts() == [("0", "20.0%", "50.0%", "+30.0", "80.0%"), ("1", "40.0%", "70.0%", "+30.0", "90.0%")]
    assert MethodComparison(a, b).central_means == []


@pytest.mark.parametrize(
    ("wanted", "users_of_a", "is_personal", "chosen", "warns"),
    [
        ([], 0.5, True, USERS, False),
        ([], 0.5, False, FINAL, False),
        ([], None, True, FINAL, True),
        ([BEST], 0.5, True, BEST, True),
        ([BEST, USERS], 0.5, True, BEST, False),
    ],
)
def test_personal_models_lead_if_both_methods_measure_their_users(wanted, users_of_a, is_personal, chosen, warns):
    groups = [[scores(0.5, users=users_of_a)], [scores(0.5), scores(0.5, users=0.6, has_personal=is_personal)]]
    warnings = []
    assert (choose_measure(wanted, groups, warnings.append), bool(warnings)) == (chosen, warns)


def test_runs_are_ranked_by_the_f1_of_the_rarest_class_or_by_the_loss_if_they_have_no_accuracy():
    run = scores(0.98)
    curves = {**run.curves, Criterion("recall", "q"): np.zeros(4), Criterion("recall", "w"): np.zeros(4)}
    rare = replace(run, curves=curves, classes={"e": 95, "w": 3, "q": 2})
    without_accuracy = replace(run, curves={Criterion("loss"): np.zeros(4)})
    groups = [run], [rare], [rare, run], [without_accuracy], [without_accuracy, run]
    assert [*map(deciding_measure, groups)] == [*map(RunMeasure.parse, ["final", "f1:q", "final", "loss", "final"])]
