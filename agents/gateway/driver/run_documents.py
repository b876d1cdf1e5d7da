"""Look up facts about runs at the broker: their datasets and manifests, and which runs have finished."""

from __future__ import annotations

import asyncio
import logging
from dataclasses import replace

from fedbus.agents.core.client_protocol.rights import RunScope
from fedbus.agents.core.client_protocol.runs import RECALLED_EVENTS, Runs
from fedbus.agents.core.schemas.events import RunFinished, RunStarted
from fedbus.agents.core.schemas.manifest_files import ManifestFiles
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.views.model_choice import CHOICE_EVENTS
from fedbus.agents.runtime.start_position import run_boundaries
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError, MalformedSubjectError
from fedbus.bus.interface import find_data, stored_events
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import events_of_type

log = logging.getLogger(__name__)


class RunDocuments:
    """Reads datasets and manifests from the object store, and finished runs from the stream."""

    def __init__(self, bus: Bus) -> None:
        self._bus = bus

    async def named_in(self, data: Payload) -> tuple[RunDataset | None, ManifestFiles | None]:
        """Return the dataset and the manifest that a ``run.started`` names; None for each that cannot be read."""
        if not isinstance(data, RunStarted):
            return None, None
        return await self._dataset(data), await self._manifest(data)

    async def dataset_of(self, run: str) -> RunDataset | None:
        """Return the dataset of a run; None if the run is unknown or its dataset cannot be read."""
        started = await self.start_of(run)
        return await self._dataset(started) if started else None

    async def scope_of(self, run: str) -> RunScope | None:
        """Return the facts that decide for whom a run exists, from the broker; None if the run is unknown."""
        if (started := await self.start_of(run)) is None:
            return None
        end = await self._bus.find(events_of_type(RunFinished.TYPE, run))
        return replace(RunScope.of(started), ended_at=end.time if end else None)

    async def start_of(self, run: str) -> RunStarted | None:
        """Return the first event of a run from the broker; None if the run is unknown."""
        try:
            return await find_data(self._bus, RunStarted, run=run)
        except MalformedSubjectError:
            return None

    async def _dataset(self, started: RunStarted) -> RunDataset | None:
        try:
            return RunDataset.model_validate_json(await self._bus.objects.get(started.dataset))
        except (FedbusError, ValueError) as error:
            log.warning(
                "cannot read the dataset, so its examples stay hidden from clients: %s",
                error,
                extra={"run": started.run},
            )
            return None

    async def _manifest(self, started: RunStarted) -> ManifestFiles | None:
        try:
            return ManifestFiles.model_validate_json(await self._bus.objects.get(started.artifacts))
        except FedbusError, ValueError:
            # The error appears when a client requests the manifest.
            return None

    async def recall(self, runs: Runs) -> None:
        """Add the runs that had finished before the gateway started to ``runs``.

        The gateway needs them to list all runs, and to know which of their objects clients may not download.
        """
        # Many runs share a dataset, so each is read only once. A finished run does not need its users.
        datasets: dict[str, RunDataset] = {}
        with_shared_model: list[str] = []
        async for stored in run_boundaries(self._bus, types=RECALLED_EVENTS):
            # The gateway reads the events after this position anyway, as it follows the stream.
            if stored.sequence > runs.after:
                break
            data = stored.event.data
            if isinstance(data, RunStarted):
                if data.dataset.sha256 not in datasets:
                    dataset = await self._dataset(data)
                    if dataset is not None:
                        datasets[data.dataset.sha256] = dataset.model_copy(update={"users": ()})
                runs.recall(stored, datasets.get(data.dataset.sha256))
                if data.config.population.shares_model:
                    with_shared_model.append(data.run)
            else:
                runs.recall(stored)
            # There may be thousands of runs. Let the event loop serve clients in between.
            await asyncio.sleep(0)
        for run in with_shared_model:
            await self._recall_choice(runs, run)
        runs.finish_recall()

    async def _recall_choice(self, runs: Runs, run: str) -> None:
        """Read which round's model is a run's shared model, because the list of runs shows its score."""
        subjects = [events_of_type(event_type.TYPE, run) for event_type in (RunStarted, *CHOICE_EVENTS)]
        runs.replace_summary(run, [stored async for stored in stored_events(self._bus, subjects)])
