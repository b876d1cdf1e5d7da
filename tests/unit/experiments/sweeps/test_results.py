"""The tables of a sweep: their numbers, and that texts in them stay text."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.bus.process.outputs import OutputTakenError
from fedbus.bus.schemas.envelope import Stored
from fedbus.cli.experiments.display import print_table
from fedbus.cli.shared.console import console
from fedbus.experiments.cross_validation import Fold
from fedbus.experiments.fold_results import FoldResults
from fedbus.experiments.scores.measures import FINAL, LATE, LOSS, USERS, RunMeasure
from fedbus.experiments.scores.reading import scores_of
from fedbus.experiments.scores.run_scores import spread_of
from fedbus.experiments.sweeps.result_files import write_files, write_tables
from fedbus.experiments.sweeps.results import SweepResults
from fedbus.experiments.sweeps.results_text import text_table
from fedbus.result_tables.text import as_latex, as_markdown
from fedbus.result_tables.typed import ResultTable, as_csv, as_frame, as_pandas, as_polars
from fedbus.testing import simulate
from tests.unit.experiments.made_up import results, scores

GRID = {"fraction": [0.5, 1.0], "rounds": [1, 2]}


def test_mean_and_sample_standard_deviation_over_the_seeds():
    table = results([0.7, 0.8, 0.6, 0.6], grid={"rounds": [1, 2]}, seeds=2).table()
    first, second = (dict(zip(table.columns, row, strict=True)) for row in table.rows)
    assert first["rounds"] == "1"
    assert first["seeds"] == 2
    assert first["final_accuracy_mean"] == pytest.approx(0.75)
    assert first["final_accuracy_std"] == pytest.approx(0.0707107, abs=1e-6)
    assert first["best_accuracy_mean"] == pytest.approx(0.76)
    assert first["final_loss_mean"] == pytest.approx(0.25)
    assert second["final_accuracy_std"] == 0


def test_late_accuracy_is_the_mean_of_the_last_ten_rounds():
    run = simulate(users=2, images_per_user=5, rounds=12, evaluated=50, training={"learning_rate": 0.05})
    events = [Stored(at, event.time, event) for at, event in enumerate(run.events(), 1)]
    accuracies = {d.round: d.updated.accuracy for each in events if isinstance(d := each.event.data, ModelEvaluated)}
    assert scores_of(events, {}).of(LATE) == pytest.approx(sum(accuracies[number] for number in range(3, 13)) / 10)
    # Round 0 is the base model, which does not count.
    early = [each for each in events if getattr(each.event.data, "round", 0) < 2]
    assert scores_of(early, {}).of(LATE) == accuracies[1]


def test_one_seed_has_no_deviation():
    assert spread_of([0.5]) == (0.5, None, 1)
    assert spread_of([]) is None


def test_rows_and_columns_of_the_table_can_be_chosen():
    table = text_table(results([0.1, 0.2, 0.3, 0.4], grid=GRID, rows="rounds", columns="fraction"))
    assert table.headings == ["rounds", "fraction 0.5", "fraction 1.0"]
    assert table.rows == [["1", "10.0", "30.0"], ["2", "20.0", "40.0"]]


def test_without_columns_each_combination_has_a_row_with_all_measures():
    table = text_table(results([0.1, 0.2, 0.3, 0.4], grid=GRID))
    assert table.headings == ["fraction", "rounds", "final accuracy (%)", "best accuracy (%)", "final loss"]
    assert table.rows[1] == ["0.5", "2", "20.0", "21.0", "0.800"]


def test_the_accuracy_of_the_users_has_a_column_if_it_was_measured():
    made = results([0.5, 0.5], grid={"rounds": [1, 2]})
    runs = made.sweep.runs
    scored = {
        runs[0].digest: scores(0.5, users=0.4),
        runs[1].digest: scores(0.5, users=0.8, has_personal=True),
    }
    measured = SweepResults(made.sweep, scored, USERS)
    table = text_table(measured)
    assert table.headings[:3] == ["rounds", "users' accuracy (%)", "final accuracy (%)"]
    assert [row[1] for row in table.rows] == ["40.0", "80.0"]
    assert "shared model" in table.caption
    assert measured.best_so_far() == "rounds 2, users' accuracy 80.0%"
    assert as_frame(measured.table())["users_accuracy_mean"].tolist() == [0.4, 0.8]
    assert as_frame(measured.run_table())["users_accuracy"].tolist() == [0.4, 0.8]
    assert as_frame(made.table())["users_accuracy_mean"].isna().all()


@pytest.mark.parametrize(
    ("setting", "values"),
    [("training.epochs", [1, 2, 1, 2]), ("training.augmentations", [1, 2, None])],
    ids=["own", "shared"],
)
def test_central_baselines_have_their_integer_settings_in_a_data_frame(setting, values):
    table = results([0.5] * len(values), grid={setting: [1, 2]}, central=True).table(typed=True)
    assert as_polars(table)[setting].to_list() == values
    frame = as_pandas(table)
    assert frame[setting].dropna().tolist() == [value for value in values if value]
    assert frame["central"].tolist() == [False, False] + [True] * (len(values) - 2)


def test_missing_seeds_are_named():
    table = text_table(results([0.5, None, None, None], grid={"rounds": [1, 2]}, seeds=2))
    assert table.rows[0][1] == "50.0 (1 of 2 seeds)"
    assert table.rows[1][1] == "–"


def test_texts_stay_text_in_every_format():
    name = "=1+1 50% a_b | <b> \\x{}\n$y$"
    made = results([0.5], runs=[{"name": name}])
    table = text_table(made)
    row = as_latex(table).splitlines()[6]
    expected = (
        r"=1+1 50\% a\_b \textbar{} \textless{}b\textgreater{} \textbackslash{}x\{\} \$y\$ & 50.0 & 51.0 & 0.500 \\"
    )
    assert row == expected
    assert as_markdown(table).splitlines()[2].startswith(r"| =1+1 50% a\_b \| \<b\> \\x{} \$y\$ |")
    rows = list(csv.reader(io.StringIO(as_csv(made.table()))))
    assert rows[1][0] == r"'=1+1 50% a_b | <b> \x{}\n$y$"


def test_a_row_in_latex_does_not_begin_with_an_option_of_the_previous_one():
    rows = as_latex(text_table(results([0.5] * 4, runs=[{"name": name} for name in ("[a]", " *b", "c*", "{")])))
    beginnings = [row.partition(" & ")[0] for row in rows.splitlines()[6:10]]
    assert beginnings == ["{[}a]", "{*}b", "c*", r"\{"]


def test_negative_numbers_in_csv_are_no_formulas():
    made = results([0.5], runs=[{"name": "-0.5"}])
    assert as_csv(made.table()).splitlines()[1].startswith("-0.5,")


def test_the_digest_of_a_table_depends_on_every_model():
    grid = {"rounds": [1, 2]}
    digest = results([0.1, 0.2], grid=grid).digest
    assert results([0.1, 0.2], grid=grid).digest == digest
    assert results([0.1, 0.3], grid=grid).digest != digest
    assert results([0.1, None], grid=grid).digest != digest


def test_all_tables_are_written(tmp_path: Path):
    made = results([0.1, 0.2], grid={"rounds": [1, 2]})
    names = [path.name for path in write_tables(made, tmp_path / "new")]
    assert names == ["results.csv", "runs.csv", "curves.csv", "table.md", "table.tex"]
    assert (tmp_path / "new" / "runs.csv").read_text().splitlines()[1].startswith("1,0,0.1,0.11,0.9,")


@pytest.mark.parametrize(
    "content",
    [
        {"grid": {"rounds": [1, 2]}},
        {"runs": [{"name": "a, b"}, {"name": "c"}], "columns": "run"},
    ],
)
def test_tables_of_an_earlier_sweep_are_replaced(tmp_path: Path, content: dict[str, Any]):
    write_tables(results([0.1, 0.2], **content), tmp_path)
    write_tables(results([0.5, 0.5, 0.5], seeds=3), tmp_path)
    write_tables(results([None]), tmp_path)
    assert "one seed" in (tmp_path / "table.md").read_text()


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("results.csv", "seeds,score\n1,2\n"),
        ("runs.csv", "run,seed\na,1\n"),
        ("table.md", "| a | b |\n| - | - |\n| 1 | 2 |\n"),
        ("table.tex", "% my table\n\\begin{tabular}{l}\n"),
    ],
)
def test_files_of_the_user_are_not_replaced(tmp_path: Path, name: str, content: str):
    (tmp_path / name).write_text(content)
    with pytest.raises(OutputTakenError, match=name):
        write_tables(results([0.5]), tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == [name]
    assert (tmp_path / name).read_text() == content


@pytest.mark.parametrize("convert", [as_pandas, as_polars])
def test_values_of_the_grid_keep_their_types_in_data_frames(convert: Callable[[ResultTable], Any]):
    grid = {"rounds": [2, 10], "fraction": [1, 0.5], "partition": [{"name": "10"}]}
    made = results([0.1, 0.2, 0.3, 0.4], grid=grid)
    for table in (made.table(typed=True), made.run_table(typed=True)):
        frame = convert(table)
        assert frame["rounds"].to_list() == [2, 2, 10, 10]
        assert frame["fraction"].to_list() == [1.0, 0.5, 1.0, 0.5]
        assert frame["partition"].to_list() == ["10"] * 4
    assert made.table().rows[0][:3] == ("2", "1", "10")


def test_numbers_with_none_and_other_values_have_a_column():
    made = results([0.1, 0.2], grid={"clip_to_median": [None, 2]})
    assert [row[0] for row in made.table(typed=True).rows] == [None, 2.0]
    assert as_frame(made.table(typed=True))["clip_to_median"].isna().tolist() == [True, False]
    made = results([0.1, 0.2], grid={"strategy": ["fedavg", "fedadam"]})
    assert [row[0] for row in made.table(typed=True).rows] == ["fedavg", "fedadam"]


def test_the_table_becomes_a_data_frame():
    frame = as_frame(results([0.1, 0.2], grid={"rounds": [1, 2]}).table())
    assert frame["final_accuracy_mean"].tolist() == [0.1, 0.2]


def test_a_narrow_terminal_shows_each_cell_whole(monkeypatch: pytest.MonkeyPatch):
    metrics = ["final", "best", "late", "loss", "megabytes-until-0.5", "rounds-until-0.5"]
    table = text_table(results([0.1, 0.8], runs=[{"name": "FedAvg with a long name"}], seeds=2, metric=metrics))
    monkeypatch.setattr(console, "_width", 60)
    with console.capture() as captured:
        print_table(table)
    assert all(cell in captured.get() for cell in table.rows[0])
    assert "…" not in captured.get()


def test_a_cross_validation_writes_all_held_out_users_and_replaces_its_tables(tmp_path: Path):
    made = results([0.6, 0.8], seeds=2)
    folds = FoldResults(list(map(Fold, made.sweep.runs, [("a", "b", "c"), ("d",)], strict=True)), made.scores)
    for _ in range(2):
        write_files(tmp_path, folds.text_table(), results=folds.table())
    assert '"a, b, c"' in (tmp_path / "results.csv").read_text()
    assert "70.0 ± 14.1" in (tmp_path / "table.md").read_text()


@pytest.mark.parametrize(("lead", "value"), [(FINAL, "70.0%"), (LOSS, "0.300")])
def test_the_best_settings_have_the_best_federated_mean_in_the_direction_of_the_measure(lead: RunMeasure, value: str):
    made = results([0.9, 0.1, 0.6, 0.8, None, None, *[0.95] * 6], grid={"rounds": [1, 2, 3]}, seeds=2, central=True)
    best = SweepResults(made.sweep, made.scores, lead).best_so_far()
    assert "rounds 2," in best
    assert best.endswith(value)


def test_each_moment_of_a_run_is_read_from_its_own_rounds_and_examples():
    whole = np.array([0.9, 0.2, np.nan, 0.4, 0.6])
    run = replace(scores(0), curves={Criterion(): whole}, reported={Criterion(): whole / 2}, best_round=3)

    def moments(**changes: Any) -> list[float | None]:
        return [replace(run, **changes).of(RunMeasure(kind)) for kind in ("final", "best", "late")]

    assert moments() == pytest.approx([0.6, 0.2, 0.4])
    assert moments(has_stop_rule=True) == pytest.approx([0.3, 0.2, 0.2])
    assert moments(has_stop_rule=True, reported={}) == pytest.approx([0.6, 0.4, 0.4])
    assert moments(curves={Criterion(): whole[:1]}, reported={}, best_round=0) == [0.9] * 3


def test_each_fold_stands_beside_its_own_baseline_and_means_count_only_finished_runs():
    made = results([0.6, None, 0.9, None, 0.5, 0.7], seeds=3, central=True)
    runs = made.sweep.runs
    folds = FoldResults([Fold(runs[at], (user,), runs[at + 3]) for at, user in enumerate("abc")], made.scores)
    assert folds.table().rows == [
        pytest.approx((1, 4, "a", 100, 0.6, 0.4, None, None)),
        pytest.approx((3, 4, "c", 100, 0.9, 0.1, 0.7, 0.3)),
    ]
    assert folds.spread == pytest.approx((0.75, 0.3 / 2**0.5, 2))
    figures = [re.findall(r"[\d.]+", line) for line in folds.summaries[:2]]
    assert figures == [["75.0", "21.2", "60.0", "90.0", "2", "3"], ["60.0", "14.1", "50.0", "70.0", "2", "3"]]
    shown = [(row[0], row[4].split()[0]) for row in folds.text_table().rows]
    assert shown[:4] == [("1", "60.0"), ("2, central", "50.0"), ("3", "90.0"), ("3, central", "70.0")]
    assert shown[4:] == [("mean", "75.0"), ("mean, central", "60.0")]


def test_a_table_of_curves_has_each_round_of_each_seed_and_leaves_gaps_empty():
    made = results([0.5, 0.7], seeds=2)
    first, second = made.scores
    with_auc = {**made.scores[second].curves, Criterion("auc"): np.array([0.5, np.nan, 0.6, 0.9])}
    table = SweepResults(
        made.sweep, {first: made.scores[first], second: replace(made.scores[second], curves=with_auc)}
    ).curve_table()
    rows = [dict(zip(table.columns, row, strict=True)) for row in table.rows]
    shown = [[row[name] for name in ("seed", "round", "megabytes", "seconds", "auc")] for row in rows[3:7]]
    assert shown == [[0, 3, 7.5, None, None], [1, 0, 0, None, 0.5], [1, 1, 2.5, None, None], [1, 2, 5, None, 0.6]]
