"""A model offers no class that it has not learned, and a run that has learned nothing fails."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import numpy as np
import pytest
from safetensors.numpy import load_file

import fedbus
from fedbus.agents.core.schemas.events import RunFinished, UserJoined
from fedbus.api.run_failure import RunFailedError
from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.exported.session import ExportedSession
from fedbus.coordinator.common_schema import merged_schema
from fedbus.models.export import write_model
from fedbus.models.file_score import with_all_classes
from fedbus.models.run_model import fetched_model
from fedbus.simulation.copied_sources import copy_sources
from fedbus.simulation.simulate import SimulationOptions, simulate
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteSetup
from fedbus.starting.from_run import successor_of
from tests.support.text_sites import CLASSES, built_encoder, write_messages

pytestmark = pytest.mark.large
STRATEGIES = pytest.mark.parametrize("settings", [{}, {"strategy": "fedavg", "rounds": 1}], ids=["sums", "fedavg"])
RARE_PRIZE = {"meet": 70, "prize": 9, "won": 70}


@pytest.fixture
def rehearse(built_once, tmp_path, monkeypatch):
    """Return a function that runs a study at sites, given each site's examples by class."""
    artifacts = built_encoder(built_once) / "artifacts"
    monkeypatch.chdir(tmp_path)
    write_messages(Path("all.csv"), 0)
    schema, _ = merged_schema({"all": summary_of(SiteSetup(Path("all.csv")))}, "label")
    Path("schema.json").write_bytes(schema)

    def rehearse(*counts, **settings):
        sites = {f"site{seed}": Path(f"site{seed}.csv") for seed in range(len(counts))}
        for seed, file in enumerate(sites.values()):
            write_messages(file, seed, counts[seed])
        return fedbus.simulate(sites=sites, like="schema.json", model=artifacts, updates=True, **settings)

    return rehearse


def events_of(run, kind):
    return [event.data for event in run.events() if isinstance(event.data, kind)]


def export(run, out):
    async def write():
        async with fetched_model(run._bus, run.view.started, None) as model:
            write_model(model, out)

    asyncio.run(write())


@STRATEGIES
def test_a_class_below_the_minimum_is_in_no_export_and_the_score_says_so(rehearse, settings, tmp_path):
    run = rehearse(RARE_PRIZE, **settings)
    (end,) = events_of(run, RunFinished)
    assert (end.status, end.unlearned) == ("completed", (1,))
    assert "score leave out prize" in run.report().reason
    assert run.replay().differences == []

    out = tmp_path / "model"
    export(run, out)
    session = ExportedSession(out / "inference.onnx")
    assert session.facts.classes == ("meet", "won")
    assert session.run(np.ones((3, session.facts.tokens), np.float32)).shape == (3, 2)
    assert json.loads((out / "model_info.json").read_text())["classes"] == ["meet", "won"]
    assert json.loads((out / "config.json").read_text())["id2label"] == {"0": "meet", "1": "won"}
    assert len(load_file(out / "model.safetensors")["head.weight"]) == 2
    assert "leaves out prize" in (out / "README.md").read_text()


@STRATEGIES
def test_one_site_is_enough_to_teach_a_class(rehearse, settings):
    (end,) = events_of(rehearse(RARE_PRIZE, {"meet": 5, "prize": 30}, **settings), RunFinished)
    assert (end.unlearned, end.reason) == ((), "")


@STRATEGIES
@pytest.mark.parametrize("counts", [dict.fromkeys(CLASSES, 5), {"meet": 70, "won": 5}], ids=["no class", "one class"])
def test_a_run_that_has_learned_nothing_fails_and_has_no_export(rehearse, settings, counts, tmp_path):
    with pytest.raises(RunFailedError, match=r"learned nothing.*lower --min-count") as failure:
        rehearse(counts, **settings)
    run = failure.value.run
    assert run.replay().differences == []
    with pytest.raises(ModelExportError, match="no trained model"):
        export(run, tmp_path / "model")
    assert not list(tmp_path.glob("model/*"))


def test_masked_sums_show_only_the_classes_of_all_sites_together(rehearse):
    run = rehearse(RARE_PRIZE, RARE_PRIZE, RARE_PRIZE, masked=True)
    assert {joined.classes for joined in events_of(run, UserJoined)} == {None}
    assert events_of(run, RunFinished)[0].unlearned == (1,)


def test_a_class_that_no_simulated_user_gets_is_left_out_also_of_a_continued_run(built_once, tmp_path):
    write_messages(tmp_path / "texts.csv", 0, {"meet": 60, "prize": 2, "won": 60})
    artifacts = built_encoder(built_once) / "artifacts"
    data = fedbus.prepare(tmp_path / "texts.csv", held_out=0.2, artifacts=artifacts)
    run = fedbus.simulate(data=data, model=artifacts, strategy="fedavg", rounds=1, users=2, examples_per_user=4)
    assert events_of(run, RunFinished)[0].unlearned == (1,)

    continued = asyncio.run(successor_of(run._bus, run.view.started, None, {})).prepared
    copies = asyncio.run(copy_sources(run._bus, continued.sources, tmp_path / "copies"))
    later = simulate("later", continued.config, continued.sources, SimulationOptions(workers=1), copies)
    assert (later.started.untrained, later.finished.unlearned) == (False, (1,))


@pytest.mark.parametrize("how", ["masked", "code"])
def test_a_simulation_knows_the_classes_behind_masks_and_own_code(built_once, tmp_path, how):
    write_messages(tmp_path / "texts.csv", 0, {"meet": 60, "prize": 2, "won": 60})
    artifacts = built_encoder(built_once) / "artifacts"
    data = fedbus.prepare(tmp_path / "texts.csv", held_out=0.2, artifacts=artifacts)
    code = tmp_path / "train.py"
    code.write_text("def train(model, task):\n    return model + 0.01\n")
    settings = {"masked": True} if how == "masked" else {"code": code}
    sizes = {"rounds": 1, "users": 3, "examples_per_user": 3}
    run = fedbus.simulate(data=data, model=artifacts, strategy="fedavg", **sizes, **settings)
    assert events_of(run, RunFinished)[0].unlearned == (1,)


def test_a_lacking_class_gets_a_logit_that_never_wins():
    logits = with_all_classes(np.array([[-1, -2]], np.float32), [0, 2, 3])
    assert logits.tolist() == [[-np.inf, -1, -np.inf, -np.inf, -2]]
