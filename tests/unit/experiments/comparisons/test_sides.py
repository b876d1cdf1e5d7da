"""What the two sides of a comparison are, and which results are paired."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from fedbus.agents.core.schemas.run_config import StragglerSpec
from fedbus.experiments.comparisons.comparison import MIXED_BEST, MethodComparison
from fedbus.experiments.comparisons.setting_changes import changes_of
from fedbus.experiments.comparisons.side_checks import check_sides
from fedbus.experiments.comparisons.sides import Side, both_sides, seeds_to_compare
from fedbus.experiments.scores.measures import BEST, FINAL, USERS, RunMeasure, measures_of
from fedbus.experiments.scores.run_scores import RunScores
from fedbus.experiments.scores.shown import choose_measure
from fedbus.requests.parsing import RunFileError
from tests.support.small_data import few_held_out
from tests.unit.experiments.made_up import scores


def sides(first: str, second: str, seeds: int = 2, **options: Any) -> tuple[Side, Side]:
    return both_sides((first, second), range(seeds), folder=Path(), options=options)


def measure_for(wanted: str | None, *both: Side) -> tuple[RunMeasure, str]:
    notes: list[str] = []
    return choose_measure(measures_of(wanted), [side.all_runs for side in both], notes.append), "".join(notes)


def test_changes_are_named_as_in_run_files_or_by_their_last_part():
    assert changes_of("proximal=0.1 partition=iid strategy_settings.tau=1e-3 time-limit-s=5 examples_per_user=9") == {
        "training.proximal": 0.1,
        "sources.partition": "iid",
        "strategy_settings.tau": 0.001,
        "training.time_limit_s": 5,
        "examples_per_user": 9,
    }
    assert changes_of("sources.data='my data'") == {"sources.data": "my data"}


def test_a_number_for_stragglers_or_quorum_is_their_fraction():
    first, second = sides("stragglers=0.5 drop-stragglers=true", "stragglers=null quorum=0.8")
    assert first.runs[0].config.training.stragglers == StragglerSpec(fraction=0.5, drop=True)
    assert second.runs[0].config.training.stragglers is None
    assert second.runs[0].config.quorum.fraction == 0.8


@pytest.mark.parametrize("text", ["proximal=0.1 iid", "=1", "a='b"])
def test_a_malformed_change_is_refused(text: str):
    with pytest.raises(RunFileError):
        changes_of(text)


def test_strategies_changes_and_files_become_runs_with_the_same_seeds(tmp_path: Path):
    (tmp_path / "b.toml").write_text("users = 3\nrounds = 9\n")
    first, second = sides("fedadam", f"{tmp_path}/b.toml", rounds=1)
    assert [run.config.strategy for run in first.runs] == ["fedadam"] * 2
    assert [(run.config.users, run.config.rounds, run.config.seed) for run in second.runs] == [(3, 1, 0), (3, 1, 1)]
    assert [run.config.seed for run in MethodComparison(first, second).runs] == [0, 0, 1, 1]


def test_a_method_cannot_have_a_seed_of_its_own():
    with pytest.raises(RunFileError, match="no seed"):
        sides("seed=1", "seed=2")


def test_an_entry_of_a_sweep_is_found_by_its_name_or_a_part_of_it(tmp_path: Path):
    file = tmp_path / "paper.toml"
    file.write_text('users = 3\n[[runs]]\nname = "a"\n[[runs]]\nname = "b"\nrounds = 4\n[grid]\nfraction = [0.5]\n')
    first, second = sides(f"{file}:a, fraction 0.5", f"{file}:b")
    assert (first.runs[0].config.rounds, second.runs[0].config.rounds) == (10, 4)
    for wrong in ("", ":c", ":fraction 0.5"):
        with pytest.raises(RunFileError, match="entries"):
            sides(f"{file}{wrong}", "fedavg")


def test_paths_of_both_methods_do_not_start_at_the_folder_of_a_run_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "files").mkdir()
    (tmp_path / "files" / "b.toml").write_text("rounds = 9\n")
    (tmp_path / "held_out").symlink_to(few_held_out())
    for side in sides("fedavg", "files/b.toml", sources={"held_out": "held_out"}):
        assert side.runs[0].sources.held_out == tmp_path / "held_out"


def test_names_of_files_and_entries_can_have_an_equals_sign(tmp_path: Path):
    file = tmp_path / "lr=0.1.toml"
    file.write_text('[[runs]]\nname = "mu=0.1"\ntraining.proximal = 0.1\n[[runs]]\nname = "mu=0"\n')
    first, second = sides(f"{file}:mu=0.1", "proximal=0.2")
    assert [side.runs[0].config.training.proximal for side in (first, second)] == [0.1, 0.2]


def test_runs_that_are_evaluated_on_other_examples_cannot_be_compared():
    with pytest.raises(RunFileError, match="different examples"):
        check_sides(*sides("fedavg", f"held_out='{few_held_out()}'"))


def test_only_seeds_that_both_have_finished_are_paired():
    first = Side("a", finished={seed: scores(0.5, seed=seed) for seed in (0, 1, 2)})
    second = Side("b", finished={seed: scores(0.6, seed=seed, dataset="e") for seed in (1, 2, 3)})
    comparison = MethodComparison(first, second)
    assert [pair.seed for pair in comparison.pairs] == [1, 2]
    assert comparison.texts()[0] == ("1", "50.0%", "60.0%", "+10.0")
    assert "train on different examples" in comparison.notes[0]


def test_personal_models_are_compared_by_the_accuracy_of_their_users():
    shared = Side("a", finished={0: scores(0.5, users=0.4)})
    personal = Side("b", finished={0: scores(0.5, users=0.8, has_personal=True)})
    measure, note = measure_for(None, shared, personal)
    assert (measure, note) == (USERS, "")
    comparison = MethodComparison(shared, personal, measure)
    assert comparison.texts() == [("0", "40.0%", "80.0%", "+40.0")]
    assert comparison.notes == ["A and B end with the same shared models, bit for bit."]
    as_shared = MethodComparison(shared, personal)
    assert "those of the shared model" in as_shared.notes[1]


def test_best_accuracies_of_two_definitions_are_not_compared_without_a_note():
    old, new = replace(scores(0.5), reported={}), scores(0.6)

    def notes(first: RunScores, second: RunScores, measure: RunMeasure = BEST) -> list[str]:
        a, b = Side("a", finished={0: first}), Side("b", finished={0: second})
        return MethodComparison(a, b, measure).notes

    assert notes(old, new) == notes(new, old) == [MIXED_BEST]
    assert notes(new, scores(0.4)) == notes(old, replace(scores(0.4), reported={})) == notes(old, new, FINAL) == []


def test_what_the_accuracy_does_not_show_is_said_before_the_start():
    measure, note = measure_for(None, *sides("fedavg", "ditto=0.1"))
    assert measure == FINAL
    assert "held_back = 0.2" in note
    assert measure_for(None, *sides("fedavg", "ditto=0.1", held_back=0.2)) == (USERS, "")
    assert "metric users" in measure_for("best", *sides("fedavg", "ditto=0.1", held_back=0.2))[1]
    assert measure_for(None, *sides("fedavg", "fedadam", held_back=0.2)) == (FINAL, "")
    with pytest.raises(RunFileError, match="not measured"):
        measure_for("users", *sides("fedavg", "held_back=0.2"))


def test_other_metrics_cannot_be_compared():
    first, second = (Side(kind, finished={0: scores(0.5, kind=kind)}) for kind in ("regression", "text-classification"))
    with pytest.raises(RunFileError, match="cannot be compared"):
        _ = MethodComparison(first, second).pairs


def test_finished_sides_decide_the_seeds():
    one, other = {0: scores(0.5), 1: scores(0.5, seed=1)}, {1: scores(0.6, seed=1)}
    assert seeds_to_compare((one, None), None, {}) == [0, 1]
    assert seeds_to_compare((None, one), [1], {"users": 5}) == [1]
    assert seeds_to_compare((one, other), None, {"sources": {}}) == [1]
    assert len(seeds_to_compare((None, None), None, {})) == 10


@pytest.mark.parametrize(
    ("other", "seeds", "options", "problem"),
    [
        ({1: scores(0.5, seed=1)}, None, {}, "A has seed 0, B has seed 1"),
        ({0: scores(0.5)}, [0], {"users": 20, "training": {"epochs": 2}}, "no effect: users, training[.]epochs, seeds"),
        (None, [0, 1, 2], {}, r"nothing.*seeds 1, 2"),
    ],
)
def test_seeds_and_options_without_an_effect_are_refused(
    other: dict[int, RunScores] | None, seeds: list[int] | None, options: dict[str, Any], problem: str
):
    with pytest.raises(RunFileError, match=problem):
        seeds_to_compare(({0: scores(0.5)}, other), seeds, options)


def test_several_settings_that_differ_are_named(tmp_path: Path):
    (tmp_path / "mine.toml").write_text("users = 4\nexamples_per_user = 5\n")
    both = both_sides((f"{tmp_path}/mine.toml", "fedadam"), [0], folder=Path(), options={})
    assert (
        check_sides(*both)
        == "A and B differ in users (4 and 100), examples_per_user (5 and 20), strategy (fedavg and fedadam)."
    )
    assert check_sides(*sides("fedavg", "fedadam")) == ""


def test_a_finished_run_is_compared_with_the_pending_ones_before_they_start():
    _, pending = sides("fedavg", "fedavg")
    finished = Side("a", finished={0: replace(scores(0.5), held_out=2_000, size=(9, 5, 2))})
    assert check_sides(finished, pending) == (
        "A has 9 users with 5 examples each and 2 rounds, and B has 100 users with 20 examples each and 10 rounds."
    )
    with pytest.raises(RunFileError, match="different examples"):
        check_sides(Side("a", finished={0: scores(0.5)}), pending)


@pytest.mark.parametrize(
    ("text", "hint"), [("fedadm", "did you mean fedadam"), ("", "name a strategy"), ("epoch=2", "did you mean epochs")]
)
def test_a_misspelt_method_gets_a_suggestion(text: str, hint: str):
    with pytest.raises(RunFileError) as caught:
        sides("fedavg", text)
    assert caught.value.hint.startswith(hint)


def test_lists_keep_their_quotes():
    assert changes_of('personal=["2.", "classifier"] seed=3') == {"training.personal": ["2.", "classifier"], "seed": 3}
    assert changes_of("personal=classifier") == {"training.personal": ["classifier"]}
    assert sides("personal=classifier", "fedavg")[0].runs[0].config.training.personal == ("classifier",)
