"""The figures of experiments: what they draw, and that they suit print."""

from __future__ import annotations

import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from matplotlib.text import Text

from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.experiments.figures.figure import draw
from fedbus.experiments.figures.layout import MAX_CURVES, as_bytes
from fedbus.experiments.figures.plotted import Method, PlotError, Plotted, of_sweep, read_plotted
from fedbus.experiments.scores.run_scores import RunScores
from tests.conftest import SMALL_RUN
from tests.unit.experiments.made_up import results, scores


def run(*accuracy: float, **changes: Any) -> RunScores:
    rounds = np.arange(len(accuracy), dtype=float)
    costs = {"rounds": rounds, "megabytes": 10 * rounds}
    return replace(scores(0.5), curves={Criterion(): np.array(accuracy)}, costs=costs, **changes)


def methods(count: int, name: str = "m") -> Plotted:
    return Plotted({"": [Method(f"{name}{at}", [run(0.1, 0.1 * at)]) for at in range(count)]})


def test_a_mean_has_only_the_rounds_of_all_its_runs():
    central = Method("central", [run(0.1, 0.9, is_central=True)])
    figure = draw(Plotted({"": [Method("a", [run(0.1, 0.2), run(0.1, 0.4, 0.8)]), central]}), x="megabytes")
    mean, short, long, level = (np.round(line.get_xydata(), 6).tolist() for line in figure.axes[0].lines)
    assert (mean, short, long) == ([[0, 10], [10, 30]], [[10, 20]], [[10, 40], [20, 80]])
    assert [y for _, y in level] == [90, 90]
    assert "one standard deviation" in figure.get_supxlabel().replace("\n", " ")


def test_each_column_of_a_sweep_has_a_panel_with_its_baseline():
    grid = {"strategy": ["fedavg", "median"], "rounds": [1, 2]}
    made = results([0.5] * 6, grid=grid, columns="rounds", central=True)
    entries = made.sweep.entries
    panels = of_sweep([*grid], ["rounds"], entries, [[at] for at in range(len(entries))]).panels
    assert panels == {
        "rounds 1": [("fedavg", [0]), ("median", [2]), ("central", [4])],
        "rounds 2": [("fedavg", [1]), ("median", [3]), ("central", [5])],
    }


def test_the_bars_of_a_cross_validation_are_its_folds():
    folds = Method("federated", [run(0.1, 0.8, fold="north"), run(0.1, 0.6, fold="south")])
    central = Method("central", [run(0.1, 0.9, fold="north", is_central=True)])
    (axes,) = draw(Plotted({"": [folds, central]}, "folds"), metric="users").axes
    assert [label.get_text() for label in axes.get_xticklabels()] == ["south", "north"]
    assert [bar.get_height() for bar in axes.patches] == [60, 80]
    assert axes.lines[0].get_xydata().tolist() == [[2, 90]]


def test_long_and_odd_names_stay_text_inside_the_figure():
    figure = draw(methods(MAX_CURVES, "_a $\\frac$ " + "long name " * 5))
    figure.draw_without_rendering()
    (legend,) = figure.legends
    assert [text.get_text()[:13] for text in legend.get_texts()] == ["_a \\$\\frac\\$ "] * MAX_CURVES
    box = legend.get_window_extent()
    assert not box.overlaps(figure.axes[0].get_window_extent())
    assert figure.bbox.contains(box.x0, box.y0)
    assert figure.bbox.contains(box.x1, box.y1)
    assert min(text.get_fontsize() for text in figure.findobj(Text)) >= 8
    assert len({(line.get_linestyle(), line.get_marker()) for line in figure.axes[0].lines}) == MAX_CURVES


@pytest.mark.parametrize(("ending", "part"), [("pdf", b"/FontFile2"), ("svg", b"<svg"), ("png", b"PNG")])
@pytest.mark.large
def test_the_same_runs_give_the_same_bytes(tmp_path: Path, ending: str, part: bytes):
    draw(methods(1), tmp_path / f"figure.{ending}")
    content = (tmp_path / f"figure.{ending}").read_bytes()
    assert content == as_bytes(draw(methods(1)), ending)
    assert part in content


def test_too_many_curves_are_refused_until_some_are_chosen():
    with pytest.raises(PlotError, match=r"9 curves.* 8"):
        draw(methods(MAX_CURVES + 1))
    assert len(draw(methods(MAX_CURVES + 1), only=["m0", "m8"]).axes[0].lines) == 2


def test_bars_are_means_over_the_users_of_the_same_rank():
    plotted = Plotted({"": [Method("a", [run(0.5, by_user=(0.2, 0.6)), run(0.5, by_user=(0.4, 1.0))])]})
    assert [bar.get_height() for bar in draw(plotted, metric="users").axes[0].patches] == pytest.approx([30, 80])


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({"metric": "late-f1"}, "one number"),
        ({"metric": "users"}, "accuracy for each user"),
        ({"x": "days"}, "cannot show 'days'"),
        ({"only": ["other"]}, "is called 'other'"),
        ({"path": "figure.jpg"}, "no format"),
    ],
)
def test_impossible_figures_are_refused(options: dict[str, Any], problem: str):
    with pytest.raises(PlotError, match=problem):
        draw(methods(1), **options)


def test_a_sweep_has_to_be_simulated_first(tmp_path: Path):
    with pytest.raises(PlotError, match="has no results") as caught:
        read_plotted([tmp_path / "never-run.toml"])
    assert "run fedbus sweep" in caught.value.hint


def test_recordings_with_the_same_seed_are_not_averaged(tmp_path: Path):
    paths = [Path(shutil.copy(SMALL_RUN, tmp_path / f"{name}.jsonl.gz")) for name in "ab"]
    assert [(each.name, len(each.runs)) for each in read_plotted(paths).panels[""]] == [("a", 1), ("b", 1)]


def test_bands_and_whiskers_reach_one_sample_standard_deviation_from_the_mean():
    runs = [run(0.2, final, by_user=(final - 0.2, final)) for final in (0.4, 0.5, 0.6)]
    central = Method("central", [run(0.1, final, is_central=True) for final in (0.75, 0.8, 0.85)])
    plotted = Plotted({"": [Method("a", runs), central]})
    (curves,), (bars,) = draw(plotted, x="megabytes").axes, draw(plotted, metric="users").axes
    (band,), (level,) = curves.collections, curves.patches
    assert {*map(tuple, band.get_paths()[0].vertices.round(6))} == {(0, 20), (10, 40), (10, 60)}
    assert (level.get_y(), level.get_height()) == pytest.approx((75, 10))
    assert np.round(bars.collections[0].get_segments(), 6).tolist() == [[[1, 20], [1, 40]], [[2, 40], [2, 60]]]
