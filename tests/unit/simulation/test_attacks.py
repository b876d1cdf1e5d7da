"""Simulated runs with hostile users."""

from __future__ import annotations

import json
from typing import get_args

import numpy as np
import pytest

from fedbus import UserTask
from fedbus.agents.core.rounds.attacks.hostile_users import AttackError
from fedbus.agents.core.schemas.attacks import AttackKind, AttackSpec
from fedbus.agents.core.schemas.events import ImagesLabelled, TaskAssigned
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.process.blocking import run_to_end
from fedbus.data.user_dataset import decode_examples
from fedbus.replays.replay import replay_run
from fedbus.reports.tables import table_of
from fedbus.requests.sources import objects_of
from fedbus.runs.views.run import RunView
from fedbus.simulation.round_data import Vector
from fedbus.simulation.simulate import SimulatedBus, SimulationOptions, simulate
from fedbus.starting.begin import start_run
from tests.support.builders import config as run_config
from tests.support.small_data import sources
from tests.support.verified import problems_of


def shifted(parameters: Vector, task: UserTask) -> Vector:
    """Train nothing, but return other parameters for each user."""
    return parameters + np.float32(0.001 * (1 + task.seed % 7))


def attacked(attack: str, **options: object) -> SimulatedBus:
    spec = AttackSpec.model_validate(attack)
    config: RunConfig = run_config(rounds=1, users=4).model_copy(update={"images_per_user": 5, "attack": spec})
    chosen = SimulationOptions(**{"workers": 1, "train": shifted, "keeps_updates": True, **options})
    return simulate("trial", config, sources(), chosen)


@pytest.mark.parametrize("kind", get_args(AttackKind))
def test_an_attacked_run_replays_without_a_difference(kind: AttackKind) -> None:
    run = attacked(kind)
    events = list(run.bus.log)
    assert run.finished.status == "completed"
    assert len(run.started.attackers) == 1
    assert problems_of(events, run.bus.objects.contents) == []
    assert replay_run(events, run.bus.objects.contents).differences == []


def test_a_backdoor_changes_images_of_hostile_users_and_no_true_label() -> None:
    run = attacked("backdoor,target=9,strength=0.4")
    (hostile,), objects = run.started.attackers, run.bus.objects
    dataset = RunDataset.model_validate_json(objects.read(run.started.dataset))
    assert dataset.truth is not None
    for user in dataset.users:
        assert (user.clean is not None) == (user.user == hostile)
        if user.clean is None:
            continue
        images, clean = (decode_examples(objects.read(ref))[0] for ref in (user.shard, user.clean))
        patched = set(np.flatnonzero((images != clean).any(axis=(1, 2, 3))).tolist())
        (task,) = (one.event.data for one in run.bus.log if _is_of(one.event.data, TaskAssigned, hostile))
        (labelled,) = (one.event.data for one in run.bus.log if _is_of(one.event.data, ImagesLabelled, hostile))
        assert len(patched) == 2
        assert {task.labels[index] for index in patched} == {9}
        assert [labelled.labels[index] for index in range(5) if index not in patched] == [
            task.labels[index] for index in range(5) if index not in patched
        ]
    rounds = table_of(RunView.of(run.bus.log), "rounds")
    rates = [dict(zip(rounds.columns, row, strict=True))["backdoor"] for row in rounds.rows]
    assert len(rates) == 2
    assert all(0 <= rate <= 1 for rate in rates)


def test_a_run_with_the_same_data_has_no_patches_left() -> None:
    run = attacked("backdoor")
    config = run.started.config.model_copy(update={"attack": None})
    again = run_to_end(start_run(run.bus, "again", config, objects_of(run.started)))
    dataset = json.loads(run.bus.objects.read(again.dataset))
    honest = simulate("honest", config, sources(), SimulationOptions(workers=1, train=shifted))
    assert dataset == json.loads(honest.bus.objects.read(honest.started.dataset))


def test_users_without_examples_can_only_change_their_updates() -> None:
    assert attacked("sign-flip", own_data=True).finished.status == "completed"
    for kind in ("backdoor", "label-flip"):
        with pytest.raises(AttackError, match="these users have none"):
            attacked(kind, own_data=True)


def test_the_target_of_a_backdoor_is_one_of_the_classes() -> None:
    with pytest.raises(AttackError, match=r"target 10.* 10 classes"):
        attacked("backdoor,target=10")


def _is_of(data: object, kind: type, user: str) -> bool:
    return isinstance(data, kind) and data.user == user
