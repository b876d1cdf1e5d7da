"""Choose the best round by whatever the sites' own code returns."""

from pathlib import Path

import numpy as np
import pytest

import fedbus
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.bus.errors import FedbusError
from tests.replay.test_real_users import CODE, said
from tests.unit.cli.watching.test_watch_view import drawn


@pytest.fixture
def run_with(tmp_path: Path):
    def run(means: str, **settings):
        np.savetxt(tmp_path / "lyon", np.ones(70))
        (tmp_path / "study.py").write_text(f"{CODE}\ndef evaluate(parameters, task):\n    return {means}\n")
        sites = {"lyon": tmp_path / "lyon"}
        return fedbus.simulate(code=tmp_path / "study.py", sites=sites, rounds=4, updates=True, **settings)

    return run


@pytest.mark.parametrize(
    ("means", "best_by", "best"),
    [
        ("{'loss': 0.3 - 0.2 * task.round}", "accuracy", "round 4, loss -0.500"),
        ("{'accuracy': [0.5, 60, 85, 70, 80][task.round], 'loss': task.round}", "accuracy", "round 2, accuracy 85.000"),
        ("{'accuracy': 0.1 * task.round, 'rmse': (task.round - 3) ** 2}", "min:rmse", "round 3, rmse 0.000"),
        ("{'loss': 1, 'dice': -abs(task.round - 1)}", "max:dice", "round 1, dice 0.000"),
    ],
    ids=["negative loss", "percent", "min", "max"],
)
def test_the_report_names_the_best_round(run_with, tmp_path, means, best_by, best):
    run, path = run_with(means, best_by=best_by), tmp_path / "run.jsonl.gz"
    run.record(path)
    assert f"result: {best}" in said("report", path, "-o", tmp_path / "report")
    assert run.replay().differences == []
    assert best.split()[2] in " ".join(drawn(run.view))
    said("model", "export", path, "--round", "best", "-o", tmp_path / "model")
    assert best.split(",")[0] in (tmp_path / "model/README.md").read_text()


def test_sites_are_compared_by_the_criterion_although_the_first_model_has_no_score(run_with):
    report = run_with("{'rmse': 12 / task.round}", best_by="min:rmse").report()
    assert report.metric.of(report.real_users[0].together) == 3
    assert report.real_users[0].alone_round == 4


def test_a_named_mean_stops_a_run_at_a_target_above_one(run_with):
    run = run_with("{'bleu': 10 * task.round}", best_by="max:bleu", stop_at=20)
    assert run.view.finished.reason.startswith("round 2 has reached the target of 20: bleu is 20")


def test_a_misspelt_name_gives_no_best_round_and_lists_the_names(run_with, tmp_path):
    run_with("{'loss': 1, 'dice': 0.5}", best_by="max:dise").record(tmp_path / "run.jsonl.gz")
    text = said("report", tmp_path / "run.jsonl.gz", "-o", tmp_path / "report")
    assert "no round is the best, because the code returns no dise; it returns loss, dice" in text


def test_a_name_needs_a_direction_and_own_code():
    with pytest.raises(ValueError, match="needs max: or min:"):
        Criterion.parse("dice")
    with pytest.raises(FedbusError, match="has no own code"):
        fedbus.simulate(best_by="max:dice")
