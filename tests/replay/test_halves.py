"""A replay checks the scores on both halves of the held-out examples, and accepts recordings without them."""

from __future__ import annotations

import dataclasses
import json
import statistics
from collections.abc import Callable
from pathlib import Path

import pytest

import fedbus
from fedbus.agents.core.learning.evaluation import details_of
from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.agents.core.schemas.results import Halves
from fedbus.agents.runtime import pooling
from fedbus.bus.process.blocking import run_to_end
from fedbus.bus.recording.files import RecordingContent, load_recording, record
from fedbus.coordinator.common_schema import merged_schema
from fedbus.experiments.scores.measures import BEST, RunMeasure
from fedbus.experiments.scores.reading import read_scores
from fedbus.replays.replay import replay_run
from fedbus.replays.scoring import recorded_held_out
from fedbus.runs.views.run import RunView
from fedbus.simulation.simulate import SimulationOptions, simulate
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteSetup
from tests.support.resolving import resolve_settings
from tests.support.small_data import sources
from tests.support.text_sites import CLASSES, built_encoder, write_messages


@pytest.fixture(scope="module")
def path(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Simulate a run on few held-out examples, and return its recording."""
    config = resolve_settings({"users": 3, "images_per_user": 5, "rounds": 2}, Path()).config
    run = simulate("run", config, sources(), SimulationOptions(workers=1, keeps_updates=True))
    path = tmp_path_factory.mktemp("recorded") / "run.jsonl"
    run_to_end(record(run.bus, "run", path, include="all"))
    return path


def changed(recording: RecordingContent, change: Callable[[ModelEvaluated], ModelEvaluated]) -> RecordingContent:
    """Return the recording with other evaluations."""
    events = [
        dataclasses.replace(stored, event=stored.event.model_copy(update={"data": change(stored.event.data)}))
        if isinstance(stored.event.data, ModelEvaluated)
        else stored
        for stored in recording.events
    ]
    return dataclasses.replace(recording, events=events)


def differences(recording: RecordingContent) -> list[str]:
    with recorded_held_out(recording) as held_out:
        outcome = replay_run(recording.events, recording.objects, roles=["evaluator"], held_out=held_out)
    return [difference.what for difference in outcome.differences]


def test_the_best_score_of_a_run_is_that_on_the_other_half(path: Path) -> None:
    best = RunView.of(load_recording(path).events).best
    assert best is not None
    assert best.halves is not None
    scores = read_scores(path)
    assert scores.of(BEST) == best.halves.report.accuracy
    assert scores.is_on_half(BEST)


def test_each_class_is_measured_on_the_other_half_too(path: Path) -> None:
    scores = read_scores(path)
    for measure in ("recall", "precision", "f1", "auc"):
        values = [scores.of(RunMeasure.parse(f"best-{measure}:{name}")) for name in scores.classes]
        mean = statistics.fmean(value for value in values if value is not None)
        assert mean == pytest.approx(scores.of(RunMeasure.parse(f"best-{measure}")))


def test_other_results_of_a_class_on_that_half_are_noticed(path: Path) -> None:
    recording = load_recording(path)
    digest = RunView.of(recording.events).evaluations[2].details.sha256
    details = json.loads(recording.objects[digest])

    def found() -> list[str]:
        return differences(
            dataclasses.replace(recording, objects={**recording.objects, digest: json.dumps(details).encode()})
        )

    details["report_half"][0] = [1.0] * len(details["classes"])
    assert found() == ["the details of round 2"]
    del details["report_half"]
    assert found() == []
    details["report_counts"]["base"]["confusion"][0][0] += 1
    assert found() == ["the details of round 2"]
    del details["report_counts"]
    assert found() == []


@pytest.mark.large
def test_sites_replay_without_the_counts_on_that_half(built_once, tmp_path, monkeypatch) -> None:
    omitted = []

    def earlier_details(*arguments):
        details = details_of(*arguments)
        omitted.append(details.report_counts)
        return details.model_copy(update={"report_counts": None})

    sites = {"lyon": tmp_path / "lyon.csv"}
    write_messages(sites["lyon"], 0, dict.fromkeys(CLASSES, 70))
    schema = tmp_path / "schema.json"
    schema.write_bytes(merged_schema({"lyon": summary_of(SiteSetup(sites["lyon"]))}, "label")[0])
    artifacts = built_encoder(built_once) / "artifacts"
    with monkeypatch.context() as patch:
        patch.setattr(pooling, "details_of", earlier_details)
        run = fedbus.simulate(sites=sites, like=schema, model=artifacts, approve_small_cells=True, updates=True)
    assert any(omitted)
    assert run.replay().differences == []


def test_a_recording_with_or_without_halves_is_accepted(path: Path) -> None:
    recording = load_recording(path)
    assert differences(recording) == []
    old = changed(recording, lambda data: data.model_copy(update={"base_halves": None, "updated_halves": None}))
    assert differences(old) == []


def test_a_better_score_on_the_reported_half_is_noticed(path: Path) -> None:
    def flattered(data: ModelEvaluated) -> ModelEvaluated:
        assert data.updated_halves is not None
        best = data.updated_halves.report.model_copy(update={"accuracy": 1.0})
        return data.model_copy(update={"updated_halves": Halves(selection=data.updated_halves.selection, report=best)})

    assert "the evaluation's updated_halves of round 2" in differences(changed(load_recording(path), flattered))


def test_a_recording_with_the_auc_of_rounded_probabilities_is_accepted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def recorded(name: str) -> RecordingContent:
        config = resolve_settings({"users": 2, "images_per_user": 5, "rounds": 1}, Path()).config
        options = SimulationOptions(workers=1, keeps_updates=True, train=lambda parameters, _: 300 * parameters)
        run_to_end(record(simulate("run", config, sources(), options).bus, "run", tmp_path / name, include="all"))
        return load_recording(tmp_path / name)

    new = recorded("new.jsonl")
    with monkeypatch.context() as earlier:
        earlier.setattr("fedbus.agents.core.learning.scores.SATURATED_LOSS", float("inf"))
        old = recorded("old.jsonl")
    aucs = [RunView.of(recording.events).evaluations[1].updated.auc or 0 for recording in (old, new)]
    assert abs(aucs[0] - aucs[1]) > 0.005
    assert differences(old) == differences(new) == []
