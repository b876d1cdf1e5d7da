"""Track which stored objects contain class sums, so that the gateway can keep them from other clients.

If a user has only one example of a class, the sum is that example's embedding, from which the example may be
reconstructed. Updates and the server's state contain such sums. The sum of a round's masks is secret too, because it
unmasks the total of the round's updates.
"""

from __future__ import annotations

from fedbus.agents.core.schemas.events import MasksSummed, ModelPublished, RunFinished, RunStarted, UpdateSubmitted
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref

SUM_EVENTS = (UpdateSubmitted, MasksSummed, ModelPublished, RunFinished)
"""The event types that ``SecretSums.fold`` needs after the start of a run."""


class SecretSums:
    """The digests of the updates, masks and server states of all runs with class sums.

    Attributes:
        open_runs: the runs with class sums whose ``run.finished`` was not read yet, so that more objects may follow.
    """

    def __init__(self) -> None:
        self.open_runs: set[str] = set()
        self._runs: set[str] = set()
        self._digests: set[str] = set()

    def __contains__(self, sha256: str) -> bool:
        return sha256 in self._digests

    def fold(self, data: Payload) -> None:
        """Record the secret objects that an event names. Events may be repeated, but a run's start must come first."""
        if data.run not in self._runs:
            if not (isinstance(data, RunStarted) and data.config.learning.has_secret_state):
                return
            self._runs.add(data.run)
            self.open_runs.add(data.run)
        match data:
            case RunStarted() | ModelPublished() if data.server_state:
                self._add(data.server_state)
            case UpdateSubmitted():
                self._add(data.update)
            case MasksSummed():
                self._add(data.sum)
            case RunFinished():
                self.open_runs.discard(data.run)

    def _add(self, ref: Ref) -> None:
        # Several small updates can be stored in one object. Both the update and that object must be hidden.
        self._digests.update((ref.sha256, ref.object_sha256))
