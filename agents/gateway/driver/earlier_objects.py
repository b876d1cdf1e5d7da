"""Find the objects of runs that ``RecentObjects`` no longer has, or never had.

A run's events are read from the stream when somebody first asks. Its objects then go into a temporary database, which
keeps 2 MB in memory and the rest in a file that is deleted with the process. So the memory does not grow with the runs,
and wrong digests cannot make the gateway read a run twice.
"""

from __future__ import annotations

import asyncio
import contextlib
import sqlite3
from collections.abc import Iterable

from fedbus.agents.core.client_protocol.object_kinds import NAMING_EVENTS, RunObject, objects_of
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.gateway.driver.run_documents import RunDocuments
from fedbus.bus.client import Bus
from fedbus.bus.interface import stored_events
from fedbus.bus.schemas.subjects import filter_of

# The slot of a state is its user, so that a later state replaces it. That of any other object is its digest.
_SCHEMA = """
CREATE TABLE objects (run, slot, sha256, kind, user, PRIMARY KEY (run, kind, slot)) WITHOUT ROWID;
CREATE INDEX by_digest ON objects (sha256);
"""


class EarlierObjects:
    """The objects of the runs that ``read`` was called for. Methods raise ``sqlite3.Error`` if the disk is full."""

    def __init__(self, bus: Bus, documents: RunDocuments) -> None:
        self._bus = bus
        self._documents = documents
        # An empty name asks for a temporary database.
        self._database = sqlite3.connect("", isolation_level=None)
        self._database.executescript(_SCHEMA)
        self._reading = asyncio.Lock()
        self._through: dict[str, int] = {}
        """For each run, the stream sequence up to which its events are in the database."""
        self._complete: set[str] = set()
        self._undisturbed: str | None = None
        """The run that is being read, unless it has got a new event meanwhile."""

    def close(self) -> None:
        """Delete the database."""
        self._database.close()

    def note_event(self, run: str) -> None:
        """Take note of a new event, such as an evaluation after the run's end. The next ``read`` adds its objects."""
        self._complete.discard(run)
        if run == self._undisturbed:
            self._undisturbed = None

    def has(self, run: str) -> bool:
        """Return whether all objects of a run are known."""
        return run in self._complete

    def find(self, sha256: str) -> list[tuple[str, RunObject]]:
        """Return each run that has this object, with what the object is there."""
        rows = self._database.execute("SELECT run, kind, user FROM objects WHERE sha256 = ?", (sha256,))
        return [(run, RunObject(sha256, kind, user)) for run, kind, user in rows]

    async def read(self, run: str) -> None:
        """Add the objects of a run. If the call is cancelled, the next one continues its reading."""
        async with self._reading:
            if run in self._complete:
                return
            self._undisturbed = run
            if started := await self._documents.start_of(run):
                await self._read_events(started)
                if self._undisturbed == run:
                    self._complete.add(run)

    async def _read_events(self, started: RunStarted) -> None:
        run = started.run
        self._add(run, objects_of(started, started, *await self._documents.named_in(started)))
        subjects = [filter_of(event_type, run=run) for event_type in NAMING_EVENTS]
        async with contextlib.aclosing(stored_events(self._bus, subjects, after=self._through.get(run, 0))) as events:
            async for stored in events:
                self._add(run, objects_of(stored.event.data, started))
                self._through[run] = stored.sequence

    def _add(self, run: str, objects: Iterable[RunObject]) -> None:
        rows = [(run, named.user or named.sha256, *named) for named in objects]
        self._database.executemany("INSERT OR REPLACE INTO objects VALUES (?, ?, ?, ?, ?)", rows)
