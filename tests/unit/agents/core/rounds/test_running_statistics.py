"""Runs of a small CNN with batch norms, beside a plain torch program. ``pytest -s -k curve`` prints both curves."""

from __future__ import annotations

import warnings
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from torch import nn

import fedbus
from fedbus import UserTask
from fedbus.agents.core.learning.selection import shuffled_batches
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.rounds.running_statistics import batch_norms_of
from fedbus.agents.core.schemas.events import ModelPublished, UpdateSubmitted
from fedbus.agents.core.strategies.accumulators import StoredUpdates, StoringStrategy
from fedbus.agents.core.strategies.strategy import Step, Vector
from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.agents.runtime.driver import without_waiting
from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.manifest import STEP, load_manifest
from fedbus.artifacts.options import BuildOptions
from fedbus.data.dataset import load_dataset
from fedbus.preparing.notices.start_notices import start_notices
from tests.support.run_options import run_in_python

CHANNELS = (8, 16, 32)
STATISTICS = slice(-2 * sum(CHANNELS), None)
IS_VARIANCE = np.concatenate([np.repeat([False, True], channels) for channels in CHANNELS])


def network() -> nn.Module:
    torch.manual_seed(0)
    return nn.Sequential(
        nn.Conv2d(1, 8, 3, 2, 1), nn.BatchNorm2d(8), nn.ReLU(), nn.Conv2d(8, 16, 3, 2, 1), nn.BatchNorm2d(16),
        nn.ReLU(), nn.Flatten(), nn.Linear(784, 32), nn.BatchNorm1d(32), nn.ReLU(), nn.Linear(32, 10),
    )  # fmt: skip


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("batch_norms")
    model = fedbus.Model(network(), fedbus.Images(28, channels=1), classes=load_dataset(DEFAULT_USERS_DATA).classes)
    build_artifacts(model, BuildOptions("full", engines=(STEP,)), folder, command="test")
    return folder


@dataclass
class Torch:
    """A training function with torch's SGD. ``ends`` has the parameters that it returned in each round."""

    folder: Path
    momentum: float = 0.0
    weight_decay: float = 0.0
    proximal: float = 0.0
    ends: dict[tuple[int, str], Vector] = field(default_factory=dict)

    def __call__(self, parameters: Vector, task: UserTask) -> Vector:
        manifest, net = load_manifest(self.folder, verify=False), network().train()
        start = {each.name: torch.tensor(parameters[each.span]).view(each.shape) for each in manifest.trainable}
        net.load_state_dict(start, strict=False)
        inputs = torch.from_numpy(open_task_type(manifest.kind, manifest.model).inputs(task.examples))
        sgd = torch.optim.SGD(net.parameters(), task.learning_rate, self.momentum, weight_decay=self.weight_decay)
        for batch in shuffled_batches(range(len(inputs)), 10, task.seed):
            sgd.zero_grad()
            loss = nn.functional.cross_entropy(net(inputs[batch]), torch.tensor(task.labels)[batch])
            pull = sum(((value - start[name]) ** 2).sum() for name, value in net.named_parameters())
            torch.autograd.backward(loss + self.proximal / 2 * pull)
            sgd.step()
        end = np.concatenate([net.state_dict()[name].numpy().ravel() for name in task.shapes])
        self.ends[task.round, task.user] = end
        return end


def simulate(folder: Path, **settings: Any) -> fedbus.Simulation:
    usual = {"users": 4, "examples_per_user": 30, "rounds": 2, "labelling": {"error_rate": 0}, "updates": True}
    with warnings.catch_warnings(action="ignore", category=UserWarning):
        return fedbus.simulate(model=folder, workers=1, **(usual | settings))


def published(run: fedbus.Simulation) -> list[ModelPublished]:
    return [event.data for event in run.events() if isinstance(event.data, ModelPublished)]


def objects_of(run: fedbus.Simulation) -> Mapping[str, bytes]:
    return run._bus.objects.contents


def models(run: fedbus.Simulation) -> list[Vector]:
    return [np.frombuffer(objects_of(run)[each.model.sha256], "<f4") for each in published(run)]


def test_the_manifest_shows_the_batch_norms(folder: Path) -> None:
    assert batch_norms_of(load_manifest(folder)) == CHANNELS


@pytest.mark.full
def test_the_curve_with_momentum_is_that_of_torch(folder: Path) -> None:
    size = {"users": 10, "examples_per_user": 60, "rounds": 5}
    runs = {
        "fedbus": simulate(folder, training={"momentum": 0.9}, **size),
        "torch": simulate(folder, train=Torch(folder, momentum=0.9), **size),
    }
    curves = {name: [row.accuracy or 0 for row in run.report().rounds] for name, run in runs.items()}
    for name, curve in curves.items():
        print(f"\n{name:8}", *(f"{accuracy:.1%}" for accuracy in curve), end="")
    assert curves["fedbus"] == pytest.approx(curves["torch"], abs=0.02)
    assert not any(each.negative_variances for each in published(runs["fedbus"]))


@pytest.mark.parametrize("engine", [{}, {"together": True}, {"engine": "torch"}], ids=str)
def test_the_methods_of_clients_give_the_model_of_torch(folder: Path, engine: dict[str, Any]) -> None:
    methods: dict[str, Any] = {"momentum": 0.9, "weight_decay": 0.1, "proximal": 1.0}
    ours = simulate(folder, rounds=1, training=methods, **engine)
    theirs = simulate(folder, rounds=1, train=Torch(folder, **methods))
    np.testing.assert_allclose(models(ours)[0], models(theirs)[0], atol=2e-3)


class Doubling(StoringStrategy):
    """A user's strategy that knows nothing of batch norms."""

    def step(self, updates: StoredUpdates, step: Step, /) -> None:
        for block, values in updates.blocks():
            step.model[block] = step.parent[block] + 2 * values.mean(axis=0)


@pytest.mark.parametrize("strategy", ["fedavgm", "fedadam", "fedyogi", "fedadagrad", "anchored", "fednova", Doubling])
@pytest.mark.in_ci("fedadam", "anchored", "Doubling")
def test_a_strategy_changes_the_weights_and_only_averages_the_statistics(folder: Path, strategy: Any) -> None:
    train = Torch(folder)
    run = simulate(folder, strategy=strategy, train=train)
    mean = np.mean([end for (number, _), end in train.ends.items() if number == 2], axis=0)
    np.testing.assert_allclose(models(run)[1][STATISTICS], mean[STATISTICS], atol=1e-6)
    # FedNova is FedAvg if all users take the same number of steps.
    assert np.allclose(models(run)[1], mean, atol=1e-5) == (strategy == "fednova")
    assert not run.replay().differences


def test_scaffold_has_no_control_variates_for_statistics(folder: Path) -> None:
    run = simulate(folder, strategy="scaffold", strategy_settings={"server_learning_rate": 2})
    state, (before, after) = published(run)[1].server_state, models(run)
    updates = [event.data for event in run.events() if isinstance(event.data, UpdateSubmitted)][-4:]
    for ref in (state, *(update.state for update in updates)):
        assert ref is not None
        assert not np.frombuffer(objects_of(run)[ref.sha256], "<f4")[STATISTICS].any()
    mean = np.mean([np.frombuffer(objects_of(run)[update.update.sha256], "<f4") for update in updates], axis=0)
    np.testing.assert_allclose(after[STATISTICS], (before + mean)[STATISTICS], atol=1e-6)


@pytest.mark.parametrize("strategy", ["median", "trimmed-mean", "krum", "multi-krum", "bulyan", "centred-clipping"])
@pytest.mark.in_ci("median", "centred-clipping")
def test_a_robust_strategy_keeps_the_statistics_among_the_honest_ones(folder: Path, strategy: str) -> None:
    train, attack = Torch(folder), "noise,users=0.14,strength=100"
    run = simulate(folder, users=7, examples_per_user=10, strategy=strategy, train=train, attack=attack)
    honest = np.array([models(run)[0], *train.ends.values()])[:, STATISTICS]
    # Centred clipping lets the hostile update pull as far as an honest one.
    margin = 0.1 if strategy == "centred-clipping" else 1e-6
    assert (models(run)[1][STATISTICS] >= honest.min(axis=0) - margin).all()
    assert (models(run)[1][STATISTICS] <= honest.max(axis=0) + margin).all()


@pytest.mark.parametrize("updates", [True, False])
def test_stale_updates_count_with_the_statistics_that_their_clients_measured(folder: Path, updates: bool) -> None:
    train, spec = Torch(folder), {"buffer": 2, "staleness_exponent": 0}
    run = simulate(
        folder, users=6, rounds=6, asynchronous=spec, devices="phones,dropout=0", train=train, updates=updates
    )
    counted = run.view.rounds[6].rules.counted.values()
    assert any(pending.update.round < 6 for pending in counted)
    mean = np.mean([train.ends[pending.update.round, pending.update.user] for pending in counted], axis=0)
    last = np.frombuffer(objects_of(run)[published(run)[-1].model.sha256], "<f4")
    np.testing.assert_allclose(last[STATISTICS], mean[STATISTICS], atol=1e-6)
    assert not (updates and run.replay().differences)


@pytest.mark.parametrize(
    ("settings", "why"),
    [
        ({"training": {"momentum": 0.9, "encoding": "int8"}, "strategy": "fedavgm", "clip_to_median": 1.5}, ""),
        ({"protection": {"force": True}}, "secure aggregation"),
        ({"max_update_norm": 1, "over_norm": "clip"}, "the norm"),
        ({"training": {"encoding": "topk:0.1"}}, "`training.encoding=topk:0.1`"),
        ({"strategy": "median", "asynchronous": {"buffer": 3}}, "`strategy=median`"),
    ],
)
def test_a_run_says_at_its_start_if_statistics_cannot_be_right(
    folder: Path, settings: dict[str, Any], why: str
) -> None:
    for model, expected in ((folder, bool(why)), (None, False)):
        notices = without_waiting(start_notices(run_in_python(model=model, **settings)))
        assert [why in notice.text for notice in notices if "batch norms" in notice.text] == [True] * expected


def test_a_variance_that_noise_makes_negative_is_counted_and_keeps_its_value(folder: Path) -> None:
    run = simulate(folder, rounds=1, protection={"noise": 5, "min_users": 4, "force": True}, max_update_norm=1)
    variances = models(run)[0][STATISTICS][IS_VARIANCE]
    assert (variances >= 0).all()
    assert published(run)[0].negative_variances == (variances == 1).sum() > 0
    assert not run.replay().differences
