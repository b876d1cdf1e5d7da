"""Reject the requests for rounds that cannot be started.

Any program can publish ``round.started``, and gets no reply. So the dispatcher copies an invalid request to the queue
of dead letters, with its reason, where the operator can read it.
"""

from __future__ import annotations

import logging

from fedbus.agents.core.rounds.run_sentences import finished_run_sentence, unknown_run_sentence
from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.schemas.events import RoundStarted, RunFinished
from fedbus.bus.client import Bus
from fedbus.bus.interface import find_data
from fedbus.bus.schemas.envelope import Stored

log = logging.getLogger(__name__)


class RoundRequests:
    """Collects the invalid ``round.started`` events, until ``reject_invalid`` is called.

    The dispatcher starts reading the stream at the oldest open run. So it can meet requests of runs whose start it has
    not read. Only a later ``run.finished`` shows that these were valid, which is why the rejection is a separate step.

    Attributes:
        finished: a sentence on how the run ended, for each run that finished while the dispatcher followed it.
    """

    def __init__(self, bus: Bus) -> None:
        self._bus = bus
        self.finished: dict[str, str] = {}
        self._rejected: list[tuple[Stored, str]] = []
        """Requests with the reason why their rounds cannot be started."""
        self._unexplained: dict[str, list[Stored]] = {}
        """Requests of runs whose ``run.started`` was not read, by run. The broker has to be asked for the reason."""

    def take(self, stored: Stored, state: RunState | None) -> None:
        """Apply one event. ``state`` is its run before the event, or None if the dispatcher does not follow it."""
        data = stored.event.data
        if isinstance(data, RoundStarted):
            reason = self.finished.get(data.run) if state is None else state.rejection_reason(data.round)
            if reason is not None:
                self._rejected.append((stored, reason))
            elif state is None:
                self._unexplained.setdefault(data.run, []).append(stored)
        elif isinstance(data, RunFinished):
            if state is not None:
                self.finished[data.run] = finished_run_sentence(data.run, data)
            else:
                # The run began before the first event that this agent reads. It was still open when the requests
                # came, so they are valid.
                self._unexplained.pop(data.run, None)

    async def reject_invalid(self) -> None:
        """Copy the collected requests to the queue of dead letters, each with its reason."""
        rejected = self._rejected
        self._rejected = []
        unexplained = self._unexplained
        self._unexplained = {}
        for run, requests in unexplained.items():
            reason = await self._explain_unknown(run)
            rejected += [(stored, reason) for stored in requests]
        for stored, reason in rejected:
            # After a restart, the request may be a dead letter already.
            if await self._bus.send_to_dlq(stored, reason, by="dispatcher"):
                log.warning("round not started: %s", reason, extra={"run": stored.event.data.run})

    async def _explain_unknown(self, run: str) -> str:
        """Return why a run has no more rounds: it finished before this agent started, or does not exist."""
        ended = await find_data(self._bus, RunFinished, run=run)
        return finished_run_sentence(run, ended) if ended else unknown_run_sentence(run)
