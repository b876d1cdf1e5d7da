"""The status of a run, for its own view and for lists of runs."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Literal

from fedbus.agents.core.schemas.events import ImagesLabelled, RoundPayload, RoundPlanned, RunFinished, RunStarted
from fedbus.bus.schemas.payload import Payload

RunStatus = Literal["waiting", "labelling", "running", "completed", "failed", "cancelled"]
BEFORE_TRAINING = (ImagesLabelled, RoundPlanned)
"""Event types that matter only to the status of an open run. A list of finished runs need not read them."""


@dataclass
class RunPhase:
    """Follows the events of one run that decide its status."""

    _users: int = 0
    _labelled: set[str] = field(default_factory=set)
    _is_requested: bool = False
    _settled: RunStatus | None = None
    """The status from the first plan on, when labels no longer matter."""

    def fold(self, data: Payload) -> None:
        """Apply an event of the run. Repeated events have no effect."""
        match data:
            case RunStarted():
                self._users = self._users or data.users
            case RunFinished() if self._settled in (None, "running"):
                self._settled, self._labelled = data.status, set()
            case RoundPlanned() if self._settled is None:
                self._settled, self._labelled = "running", set()
            case ImagesLabelled() if self._settled is None:
                self._labelled.add(data.user)
            case RoundPayload() if data.round:
                self._is_requested = True
            case _:
                pass

    @property
    def status(self) -> RunStatus:
        """The status. It is ``waiting`` before ``run.started``, and from the last labels to ``round.started``."""
        if self._settled is not None:
            return self._settled
        if len(self._labelled) < self._users:
            return "labelling"
        return "running" if self._is_requested else "waiting"
