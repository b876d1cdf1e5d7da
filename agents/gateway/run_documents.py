"""Read the dataset and the manifest that a ``run.started`` names, and the events of runs that finished earlier.

The manifest lists the files that clients need to train the run's model.
"""

from __future__ import annotations

import asyncio
import logging

from fedbus.agents.core.client_protocol.run_list import FINISHED_RUN_EVENTS, RunList
from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_config import ManifestFiles
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.runtime.start_position import run_boundaries
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import events_of_type, valid_token
from fedbus.data.standardisation import Scaling
from fedbus.data.tables.schema import TableSchema

log = logging.getLogger(__name__)


class RunDocuments:
    """Reads datasets and manifests from the object store, and finished runs from the stream.

    Finished runs are added to ``runs``, which knows the objects hidden from clients, and to ``run_list``.
    """

    def __init__(self, bus: Bus, runs: Runs, run_list: RunList) -> None:
        self._bus = bus
        self._runs = runs
        self._run_list = run_list

    async def named_in(self, data: Payload) -> tuple[RunDataset | None, ManifestFiles | None]:
        """Return the dataset and the manifest that a ``run.started`` names; None for each that cannot be read."""
        if not isinstance(data, RunStarted):
            return None, None
        return await self._dataset(data), await self._manifest(data)

    async def standardisation(self, run: str) -> Scaling | None:
        """Return how the values of a run's examples were standardised.

        The result is None if they were not, or if the run is unknown or its dataset cannot be read.

        Clients that may see the examples may also see this part of the dataset, and its table schema. The rest is
        secret.
        """
        dataset = await self._dataset_of(run)
        return None if dataset is None else dataset.scaling

    async def schema(self, run: str) -> TableSchema | None:
        """Return the schema of the table from which a run's examples were made.

        The result is None if they were made from something else, and in the cases of ``standardisation``.
        """
        dataset = await self._dataset_of(run)
        return None if dataset is None else dataset.table

    async def _dataset_of(self, run: str) -> RunDataset | None:
        try:
            stored = await self._bus.find(events_of_type(RunStarted.TYPE, valid_token(run)))
        except FedbusError:
            return None
        if stored is None or not isinstance(stored.event.data, RunStarted):
            return None
        return await self._dataset(stored.event.data)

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
        except (FedbusError, ValueError):
            # The error appears when a client requests the manifest.
            return None

    async def recall(self, after: int) -> None:
        """Read the finished runs from the stream up to ``after``, for the list of runs and the objects hidden from
        clients."""
        datasets: dict[str, RunDataset] = {}
        async for stored in run_boundaries(self._bus, types=FINISHED_RUN_EVENTS):
            if stored.sequence > after:
                break
            self._run_list.fold(stored)
            self._runs.recall(stored, await self._finished_dataset(stored, datasets))
            # There may be thousands of runs. Let the event loop serve clients in between.
            await asyncio.sleep(0)
        self._runs.recalled()

    async def _finished_dataset(self, stored: Stored, datasets: dict[str, RunDataset]) -> RunDataset | None:
        """Return the dataset that a ``run.started`` names, without its users, which a finished run does not need.

        Many runs share a dataset, so each is read only once and kept in ``datasets``.
        """
        data = stored.event.data
        if not isinstance(data, RunStarted):
            return None
        if data.dataset.sha256 not in datasets and (dataset := await self._dataset(data)) is not None:
            datasets[data.dataset.sha256] = dataset.model_copy(update={"users": ()})
        return datasets.get(data.dataset.sha256)
