"""The recordings of released commits replay to their bits, and their reports keep their figures."""

import json
from pathlib import Path

import numpy as np
import pytest

import fedbus
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.experiments.scores.reading import read_scores
from tests.stored.replaying import replayed_to_its_bits
from tests.stored.unpacking import unpack_sample


@pytest.mark.parametrize(
    ("kind", "commit"),
    [
        ("recordings", "6a2ee15"),
        ("recordings", "819cc67"),
        ("recordings", "b24d00ce7"),
        ("classes", "c3590a83f"),
        ("edges", "b24d00ce7"),
    ],
)
def test_a_recording_replays_and_keeps_its_figures(kind: str, commit: str, tmp_path: Path) -> None:
    unpack_sample(kind, commit, tmp_path)
    old = json.loads((tmp_path / "report.json").read_text())

    report = replayed_to_its_bits(tmp_path / "recording.jsonl").report()

    new = json.loads(report.model_dump_json())
    assert new["base"].items() >= old["base"].items()
    assert new["final"].items() >= old["final"].items()
    for figure in ("accuracy", "loss", "model_sha256", "updates_accepted", "trained_images"):
        assert [row[figure] for row in new["rounds"]] == [row[figure] for row in old["rounds"]]
    assert new["confusion"] == old["confusion"]


@pytest.mark.parametrize("package", ["agents.core.strategies", "fedbus.agents.core.strategies"])
def test_a_recording_replays_if_it_names_its_strategy_by_a_module_that_is_gone(package: str, tmp_path: Path) -> None:
    path = unpack_sample("recordings", "b24d00ce7", tmp_path) / "recording.jsonl"
    # A run stores such a name if a program has passed the class itself.
    name = f"{package}.anchored:Anchored"
    path.write_text(path.read_text().replace('"strategy":"anchored"', f'"strategy":"{name}"'))

    recording = replayed_to_its_bits(path)

    assert next(recording.events()).data.config.strategy == name
    assert recording.report().status == "completed"


def test_all_readers_get_the_class_means_that_the_events_lack(tmp_path: Path) -> None:
    path = unpack_sample("recordings", "6a2ee15", tmp_path) / "recording.jsonl"
    assert b'"recall"' not in path.read_bytes()
    per_class = json.loads((tmp_path / "report.json").read_text())["per_class"]
    base, final = (pytest.approx(np.mean([row[model] for row in per_class])) for model in ("base", "final"))
    recording = fedbus.load_recording(path)

    recalls = recording.table("rounds").recall.tolist()

    assert (recalls[0], recalls[-1]) == (base, final)
    assert read_scores(path).curves[Criterion("recall")].tolist() == recalls
    assert recording.view.result.score.recall == final
    recording.save_report(tmp_path / "new")
    saved = json.loads((tmp_path / "new/report.json").read_text())
    assert [row["recall"] for row in (saved["base"], *saved["rounds"])] == recalls
    assert saved["final"]["recall"] == saved["best"]["recall"] == final
