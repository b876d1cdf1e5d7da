"""A new run begins with a model of an earlier one, with its data and settings unless others are named."""

from __future__ import annotations

from typing import Any

import pytest

from fedbus.agents.core.rounds.settings import SettingsConflictError
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.bus.client import Bus
from fedbus.cli.shared.from_options import successor_of_options
from fedbus.data.tables.schema import Scaling
from fedbus.preparing.checks.data_checks import DataMismatchError
from fedbus.requests.parsing import RunFileError
from fedbus.requests.sources import DataForModel
from fedbus.runs.models import BEST, NEWEST
from fedbus.runs.steering import cancel_run
from fedbus.starting.begin import begin_run
from fedbus.starting.from_run import successor_of
from tests.broker.test_model_export import evaluate, started


async def test_the_chosen_model_of_a_run_that_has_ended_begins_another(bus: Bus, unique_run: str) -> None:
    before = await started(bus, unique_run)
    await evaluate(bus, before, {1: 0.71, 2: 0.417})
    await cancel_run(bus, unique_run)
    result, newest, best = [await successor_of(bus, before, choice, {}) for choice in (None, NEWEST, BEST)]
    assert (result.round, newest.round, best.round) == (1, 2, 1)
    assert not result.warning
    changes = {"rounds": 5, "training": {"learning_rate": 0.01}}
    new = (await successor_of(bus, before, 1, changes)).prepared
    after = await begin_run(bus, f"{unique_run}-2", new.config, new.sources)
    assert after.base_model != before.base_model
    assert (after.dataset, after.artifacts) == (before.dataset, before.artifacts)
    assert (after.config.rounds, after.config.training.learning_rate) == (5, 0.01)
    restored = {"rounds": before.config.rounds, "training": before.config.training}
    assert after.config.model_copy(update=restored) == before.config


async def test_new_data_are_given_out_for_the_model_and_their_labels_taken_as_they_are(
    bus: Bus, unique_run: str
) -> None:
    before = await started(bus, unique_run)
    changes: dict[str, Any] = {"users": 3, "images_per_user": 4, "sources": {"data": DEFAULT_USERS_DATA}}
    new = (await successor_of(bus, before, 2, changes)).prepared
    after = await begin_run(bus, f"{unique_run}-2", new.config, new.sources)
    dataset = RunDataset.model_validate_json(await bus.objects.get(after.dataset))
    assert (len(dataset.users), after.users) == (3, 3)
    assert after.base_model != before.base_model
    assert isinstance(new.sources, DataForModel)
    scaled = dataset.model_copy(update={"scaling": Scaling(mean=(0.0,), deviation=(1.0,))})
    other = await bus.objects.put(scaled.model_dump_json().encode())
    with pytest.raises(DataMismatchError, match="standardised"):
        await begin_run(
            bus, f"{unique_run}-3", new.config, DataForModel(new.sources.data, after.artifacts, other, other)
        )


async def test_settings_that_only_made_sense_beside_the_old_ones_are_dropped(bus: Bus, unique_run: str) -> None:
    before = await started(bus, unique_run)
    steps = (await successor_of(bus, before, None, {"training": {"select": "all"}})).prepared.config.steps
    assert (steps.select, steps.augmentations) == ("all", 0)
    strategy = (await successor_of(bus, before, None, {"strategy": "fedadam"})).prepared.config
    assert strategy.strategy_settings["tau"] == 0.001
    with pytest.raises(SettingsConflictError):
        await successor_of(bus, before, None, {"training": {"batch_size": 5}})


@pytest.mark.parametrize(
    "changes",
    [{"users": 5}, {"sources": {"partition": "iid"}}, {"sources": {"artifacts": "m"}}, {"kind": "text"}],
    ids=str,
)
async def test_what_the_model_or_its_data_settle_cannot_be_changed(
    bus: Bus, unique_run: str, changes: dict[str, Any]
) -> None:
    with pytest.raises(RunFileError, match=unique_run):
        await successor_of(bus, await started(bus, unique_run), None, changes)


async def test_a_quorum_may_count_the_updates_of_the_earlier_runs_users(bus: Bus, unique_run: str) -> None:
    before = await started(bus, unique_run)
    of_four = before.model_copy(update={"config": before.config.model_copy(update={"users": 4})})
    successor = await successor_of_options(bus, of_four, 1, {"quorum": 2})
    assert successor.prepared.config.quorum.fraction == 0.5
