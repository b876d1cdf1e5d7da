"""Run the checks of ``start_run`` that depend on a run's data and model, without storing anything.

A form repeats them while a person types, so the files of the data are neither hashed nor encoded.
"""

from __future__ import annotations

import asyncio

from fedbus.agents.core.rounds.model_requirements import check_methods
from fedbus.agents.core.rounds.settings import check_criterion
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.interface import EventBus
from fedbus.bus.recording.documents import read_document
from fedbus.preparing.checks.run_data import read_run_data
from fedbus.requests.resolving import PreparedRun
from fedbus.requests.sources import RunObjects, RunSources
from fedbus.starting.attack_start import check_attack
from fedbus.starting.begin import check_measurable, needs_measuring
from fedbus.starting.stored_sources import find_object


async def check_start(bus: EventBus, run: PreparedRun) -> None:
    """Raise the FedbusError with which the start would refuse a run whose examples are on the server."""
    if isinstance(run.sources, RunObjects):
        await _check_stored(bus, run.config, run.sources)
    else:
        await asyncio.to_thread(_check_files, run.config, run.files)


def _check_files(config: RunConfig, sources: RunSources) -> None:
    read = read_run_data(config, sources, verify_model=False, verify_data=False)
    if needs_measuring(config):
        check_criterion(config, read.users.classes, read.held_out.labels)
    check_attack(config, len(read.users.classes))


async def _check_stored(bus: EventBus, config: RunConfig, sources: RunObjects) -> None:
    dataset = await find_object(bus, sources.dataset, "dataset")
    artifacts = await find_object(bus, sources.artifacts, "artifacts")
    await find_object(bus, sources.base_model, "base model")
    if config.has_graph:
        check_methods(config, await read_document(bus, artifacts, ArtifactManifest))
    if needs_measuring(config):
        await check_measurable(bus, config, dataset)
    if config.attack is not None:
        check_attack(config, len((await read_document(bus, dataset, RunDataset)).classes))
