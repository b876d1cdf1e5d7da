"""Find out which objects a site, a researcher, or a token for one run, may download.

Objects are named by their content, and several runs can share one. So an object belongs to a run if an event of the run
names it. The events are read from the stream on demand, which works alike for open and finished runs, and after a
restart.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from dataclasses import dataclass, field

from fedbus.agents.core.schemas.events import (
    ImagesLabelled,
    ModelEvaluated,
    ModelPublished,
    RoundPlanned,
    RunStarted,
    TaskAssigned,
)
from fedbus.agents.core.schemas.manifest_files import ManifestFiles
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.interface import EventBus, stored_events
from fedbus.bus.schemas.object_references import references
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import events_of, filter_of
from fedbus.bus.schemas.values import Ref


@dataclass
class _Index:
    """The objects that a run's events name, up to the stream sequence ``through``.

    Attributes:
        digests: the objects that all participants of the run may download.
        states: by user, the digest of the state that the user's latest task begins with.
        has_secret_state: whether the server state contains class sums, which can reveal users' examples.
    """

    through: int = 0
    has_secret_state: bool = False
    digests: set[str] = field(default_factory=set)
    states: dict[str, str] = field(default_factory=dict)
    reading: asyncio.Lock = field(default_factory=asyncio.Lock)

    def has(self, sha256: str, site: str | None) -> bool:
        """Return whether the object is shared or a user's state. A site is one user, and gets only its own state."""
        if sha256 in self.digests:
            return True
        if site:
            return sha256 == self.states.get(site)
        return sha256 in self.states.values()


class ObjectsByRun:
    """The artifacts, models, specs, examples and evaluations of runs, and the states that their latest tasks need.

    Whatever ``_shared_by`` does not list is left out. That includes updates and the sums of their masks, which could
    reveal private examples. Callers take the run's name from a token's rights and never from a request, so clients
    cannot make the gateway index other runs.
    """

    def __init__(self, bus: EventBus) -> None:
        self._bus = bus
        self._indexes = defaultdict[str, _Index](_Index)

    async def has(self, run: str, sha256: str, site: str | None = None) -> bool:
        """Return whether the object belongs to the run. If the call is cancelled, the next one continues its reading.

        A ``site`` gets no state but its own.

        Raises:
            FedbusError: the run's manifest cannot be read.
        """
        index = self._indexes[run]
        if index.has(sha256, site):
            return True
        # Ask the broker, because a client can get a task before this gateway has read the task's event.
        newest = await self._bus.newest(events_of(run))
        # Without a result, the run has not started yet, or its newest message is invalid.
        if newest is None and await self._bus.find(filter_of(RunStarted, run=run)) is None:
            return False
        # If the newest message is invalid, its sequence is unknown, so the index always reads on.
        wanted = index.through + 1 if newest is None else newest.sequence
        if wanted > index.through:
            async with index.reading:
                # Another request may have read the events while this one waited for the lock.
                if wanted > index.through:
                    await self._read(run, index)
        return index.has(sha256, site)

    async def shares(self, run: str, sha256: str) -> bool:
        """Return whether the object belongs to the run as a whole, and is not the state of a user."""
        return await self.has(run, sha256) and sha256 in self._indexes[run].digests

    async def _read(self, run: str, index: _Index) -> None:
        """Add the objects of the run's events after ``index.through`` to the index."""
        async with contextlib.aclosing(stored_events(self._bus, events_of(run), after=index.through)) as events:
            async for stored in events:
                data = stored.event.data
                if isinstance(data, RunStarted):
                    index.has_secret_state = data.config.learning.has_secret_state
                index.digests.update(ref.sha256 for ref in await self._shared_by(data, index) if ref)
                if isinstance(data, TaskAssigned) and data.state is not None:
                    index.states[data.user] = data.state.sha256
                index.through = stored.sequence

    async def _shared_by(self, data: Payload, index: _Index) -> list[Ref | None]:
        """Return the objects of an event that all participants of its run may download."""
        match data:
            case RunStarted():
                # A dataset that refers to held-out examples is listed too. ``ObjectVisibility`` hides it as a secret.
                return [data.dataset, data.artifacts, data.base_model, *await self._files_of(data.artifacts)]
            case ImagesLabelled():
                # A client needs the examples of the simulated user that it trains for.
                return [data.shard]
            case RoundPlanned():
                # Clients need the server state for methods such as SCAFFOLD, unless it could reveal examples.
                return [data.base_model, data.spec, None if index.has_secret_state else data.server_state]
            case TaskAssigned():
                # The task's ``state`` belongs to one user, so ``_read`` records it separately.
                return [data.shard, data.spec]
            case ModelPublished():
                return [data.model, data.fit.any_result if data.fit else None]
            case ModelEvaluated():
                return [data.details]
        return []

    async def _files_of(self, manifest: Ref) -> list[Ref]:
        try:
            files = ManifestFiles.model_validate_json(await self._bus.objects.get(manifest))
        except (ObjectMissingError, ValueError):
            # The client gets the error when it reads the manifest.
            return []
        return [reference.ref for reference in references(files)]
