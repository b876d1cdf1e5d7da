"""Track which stored objects contain class sums, so that the gateway can keep them from other clients.

*Class sums* are the summed embeddings of a user's examples for each class. The sum of a single example is its
embedding, which can reveal it.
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
        open_runs: those of these runs whose end was not read.
    """

    def __init__(self) -> None:
        self.open_runs: set[str] = set()
        self._runs: set[str] = set()
        self._digests: set[str] = set()

    def __contains__(self, sha256: str) -> bool:
        return sha256 in self._digests

    def fold(self, data: Payload) -> None:
        """Take an event. That may be repeated, but a run's start has to come first."""
        if data.run not in self._runs:
            if not (isinstance(data, RunStarted) and data.config.has_class_sums):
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
        # Small updates share an object, whose name is not the digest of the update.
        self._digests.update((ref.sha256, ref.name.removeprefix("sha256-")))
