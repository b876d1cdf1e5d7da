"""Track which runs are open, and decide when the dispatcher publishes a checkpoint.

A checkpoint is an event that lists the open runs. With it, a starting agent need not read the events of all finished
runs. A checkpoint depends only on the events before it, so every dispatcher computes the same one. It stays valid,
because a finished run never reopens.

This module does not import numpy, so that commands start quickly.
"""

from __future__ import annotations

from collections.abc import Iterable

from fedbus.agents.core.schemas.events import MAX_OPEN_RUNS, OpenRunsCheckpoint, RunFinished, RunStarted
from fedbus.agents.core.schemas.results import OpenRun
from fedbus.bus.schemas.envelope import Stored

SETTLE_EVERY = 50
"""Finished runs after which a checkpoint is due. Until then, a starting agent reads the start and end of each."""


class OpenRuns:
    """The open runs, computed from ``run.started`` and ``run.finished``.

    A checkpoint (``runs.settled``) restarts the count of finished runs.

    Attributes:
        due: the checkpoint to publish now, or None.
    """

    def __init__(self, events: Iterable[Stored] = ()) -> None:
        self._open: dict[str, int] = {}
        """The position of each open run's ``run.started`` in the stream."""
        self._ended = 0
        """The number of runs that have finished since the last checkpoint."""
        self.due: OpenRunsCheckpoint | None = None
        for stored in events:
            self.fold(stored)

    def fold(self, stored: Stored) -> None:
        """Apply one event. Events must come in stream order."""
        match stored.event.data:
            case RunStarted() as data:
                self._open.setdefault(data.run, stored.sequence)
            case RunFinished() as data:
                self._open.pop(data.run, None)
                self._ended += 1
                # If too many runs are open for one event, try again when the next run finishes.
                if self._ended >= SETTLE_EVERY and len(self._open) <= MAX_OPEN_RUNS:
                    still_open = tuple(OpenRun(run=run, sequence=start) for run, start in self._open.items())
                    self.due = OpenRunsCheckpoint(run=data.run, sequence=stored.sequence, open=still_open)
            case OpenRunsCheckpoint() as data:
                # A checkpoint has been published. It settles the due one, unless it covers fewer events.
                self._ended = 0
                if self.due is not None and self.due.sequence <= data.sequence:
                    self.due = None
