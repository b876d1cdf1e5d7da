"""Results begin with the reasons to doubt them: a model that is no better than a guess, and findings of the data."""

from __future__ import annotations

import asyncio
import json
from copy import deepcopy
from pathlib import Path

import pytest
from typer.testing import CliRunner

import fedbus
from fedbus.agents.core.labels.label_file import LabelFile
from fedbus.agents.core.labels.sources import image_digest
from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.learning.scores import ClassScores
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.cli.main import app
from fedbus.data.dataset import load_dataset, write_dataset
from fedbus.data.findings import Finding
from fedbus.models.export import check_model_outputs
from fedbus.preparing.checks.data_findings import doubtful_findings
from fedbus.reports.saved_report import save_report
from fedbus.runs.views.doubts import advice_on_rounds, model_doubts
from fedbus.runs.views.run import RunView

FINDINGS = (
    Finding(kind="leak", evidence="<b>kind\ndecides", advice="--without kind helps", options=("--without", "kind")),
    Finding(kind="codes", evidence="harmless", advice="look", doubtful=False),
    *(Finding(kind="long", evidence=letter * 5_000, advice="look") for letter in "列行値"),
)
LEAK = r"<b>kind\ndecides; --without kind helps (in fedbus data prepare)"
GUESS = "the model of round 1 is no better than always guessing the "
SMALL = ("--users", "2", "--examples", "4", "--rounds", "1", "--workers", "1")


@pytest.fixture(scope="module")
def data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return images with findings. All look the same, so that no model can beat a guess."""
    folder, sample = tmp_path_factory.mktemp("doubts"), load_dataset(DEFAULT_USERS_DATA)
    header = sample.manifest.model_copy(update={"findings": FINDINGS})
    entries = list({entry.label: entry for entry in sample.manifest.entries}.values())
    for name in ("users", "held_out"):
        write_dataset(folder / name, header, entries, 0 * sample.examples[: len(entries)])
    return folder / "users"


@pytest.fixture(scope="module")
def plain() -> RunView:
    return fedbus.simulate(users=2, rounds=1, workers=1).view


def typed(*words: object) -> str:
    result = CliRunner().invoke(app, list(map(str, words)))
    assert result.exit_code == 0, result.output
    return result.stdout


def test_summary_report_card_and_later_runs_repeat_the_doubts(data: Path, tmp_path: Path) -> None:
    out, first = tmp_path / "out", f"{GUESS}most frequent class: accuracy 10.0% against 10.0%"
    summary = typed("simulate", "--data", data, *SMALL, "-o", out, "--include", "all")
    assert f"warning: {first}\nwarning: {LEAK}\n" in summary.partition(": completed")[0]
    assert "harmless" not in summary
    assert json.loads((out / "report.json").read_bytes())["warnings"][:2] == [first, LEAK]
    check_model_outputs(out)
    typed("model", "export", out, "-o", tmp_path / "model", "--format", "raw")
    paragraphs = (tmp_path / "model/README.md").read_text().split("\n\n")
    assert paragraphs[2] == f"**Warning:** {first}"
    assert paragraphs[3].startswith(r"**Warning:** \<b")
    assert LEAK in typed("simulate", "--from", out, "--workers", "1")


def test_a_short_run_that_only_guesses_advises_more_rounds(data: Path) -> None:
    assert "try --rounds 50; if the model still only guesses" in typed(
        "simulate", "--data", data, *SMALL, "--rounds", 10
    )


@pytest.mark.parametrize(("rounds", "loss", "is_advised"), [(10, 0.9, True), (10, 0.99, False), (50, 0.9, False)])
def test_a_falling_loss_asks_for_more_rounds(plain: RunView, rounds: int, loss: float, is_advised: bool) -> None:
    view = deepcopy(plain)
    for at, value in {rounds - 3: 1, rounds: loss}.items():
        score = Score(accuracy=0.5, loss=value)
        view.rounds[at] = deepcopy(plain.rounds[1])
        view.rounds[at].evaluation = plain.evaluations[1].model_copy(update={"round": at, "updated": score})
    assert ("the loss still fell" in advice_on_rounds(view, ())) == is_advised


def test_a_program_gets_the_doubts(data: Path, caplog: pytest.LogCaptureFixture) -> None:
    report = fedbus.simulate(data=data, users=2, rounds=1, workers=1).report()
    assert caplog.messages == [f"warning: {line}" for line in report.warnings]
    assert repr(report).startswith(f"warning: {GUESS}")
    assert "Warning: &lt;b&gt;kind" in report._repr_html_()


def test_with_a_labeller_the_doubt_is_about_the_model_of_the_summary(
    data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    users = load_dataset(data)
    digests = {"a": image_digest(users.images[0])}
    labels = LabelFile(
        classes=users.classes, matched={"a": users.classes[0]}, ambiguous={}, rejected={}, images=digests
    )
    (tmp_path / "labels.json").write_text(labels.model_dump_json())
    monkeypatch.setenv("FEDBUS_LABELS_FILE", str(tmp_path / "labels.json"))
    run = fedbus.simulate(labelling={"provider": "recorded"}, data=data, users=2, rounds=2, workers=1)
    assert GUESS in caplog.text
    saved = asyncio.run(save_report(run._bus, run.name, None))
    for report in (run.report(), saved.report):
        assert report.agreement is not None
        assert report.agreement.round == 1
        assert report.warnings[0].startswith(GUESS)


def test_a_comparison_names_each_finding_once(data: Path, tmp_path: Path) -> None:
    assert typed("compare", "fedavg", "fedavgm", "--seeds", 2, "--data", data, *SMALL, "-o", tmp_path).count(LEAK) == 1


def test_other_held_out_data_and_a_labeller_settle_their_findings(plain: RunView) -> None:
    assert plain.started is not None
    config, other = plain.started.config, load_dataset(DEFAULT_USERS_DATA).manifest
    found = tuple(Finding(kind=kind, evidence=kind, advice="look") for kind in ("labels", "time"))
    users = other.model_copy(update={"findings": found})
    assert doubtful_findings(config, users, other) == ("labels; look",)
    labelled = config.model_copy(update={"labelling": LabellingSpec(provider="recorded")})
    assert doubtful_findings(labelled, users, users) == ("time; look",)


def test_a_run_without_findings_stores_nothing_about_them(plain: RunView) -> None:
    assert plain.started is not None
    assert "findings" not in plain.started.model_dump_json()


@pytest.mark.parametrize(
    ("confusion", "score", "ending"),
    [
        (((95, 0), (5, 0)), Score(accuracy=0.95, auc=0.5), "class: accuracy 95.0% against 95.0%"),
        (((95, 0), (5, 0)), Score(accuracy=0.95, auc=0.9), "only its probabilities are better (AUC 0.900)"),
        (((85, 10), (1, 4)), Score(accuracy=0.89), None),
        (((26, 24), (25, 25)), Score(accuracy=0.51), "which is within chance"),
        (((30, 20), (24, 26)), Score(accuracy=0.56), None),
        (((9, 0), (0, 0)), Score(accuracy=1), None),
        (((9, 0), (1, 0)), Score(accuracy=0.2, mean_absolute_error=1), None),
        (((9, 0), (0, 1)), Score(accuracy=0, negative_r2=-3.6, mean_absolute_error=1), "examples: R² -3.600"),
    ],
)
def test_only_a_model_that_beats_no_guess_is_doubted(
    plain: RunView, confusion: tuple[tuple[int, ...], ...], score: Score, ending: str | None
) -> None:
    recalls = tuple(row[at] / sum(row) if any(row) else None for at, row in enumerate(confusion))
    scores = ClassScores(per_class=recalls, confusion=confusion)
    details = EvaluationDetails(classes=("a", "b"), base=scores, updated=scores)
    assert plain.started is not None
    doubts = model_doubts(plain.started, plain.evaluations[1].model_copy(update={"updated": score}), details)
    assert doubts[0].endswith(ending) if ending else not doubts


def test_a_guessing_run_of_owners_advises_mixed_examples(plain: RunView) -> None:
    view = deepcopy(plain)
    view.started = view.started.model_copy(update={"partition": "by-user"})
    view.rounds[10] = deepcopy(plain.rounds[1])
    view.rounds[10].evaluation = plain.evaluations[1].model_copy(update={"round": 10})
    assert advice_on_rounds(view, (GUESS,)).endswith("--partition iid --rounds 50")


@pytest.mark.parametrize(
    ("rounds", "losses", "accuracy", "fall"),
    [
        (49, [9, 4, 3.5, 3.2, 3], 0.5, "25%"),
        (9, [9, 4, 3.5, 3.2, 3], 0.5, None),
        (10, [9, 4, 4.5, 3.2, 3], 0.5, None),
        (10, [9, 4, 3.5, 3.2, 3], 1, None),
        (10, [9, 4, 3.5, 3.2, 0], 0.5, None),
    ],
)
def test_only_a_steady_fall_of_the_last_losses_with_something_left_to_learn_counts(
    plain: RunView, rounds: int, losses: list[float], accuracy: float, fall: str | None
) -> None:
    view = deepcopy(plain)
    for at, loss in enumerate(losses, rounds - 4):
        score = Score(accuracy=accuracy, loss=loss)
        view.rounds[at] = deepcopy(plain.rounds[1])
        view.rounds[at].evaluation = plain.evaluations[1].model_copy(update={"round": at, "updated": score})
    advice = advice_on_rounds(view, ())
    assert fall in advice if fall else not advice
