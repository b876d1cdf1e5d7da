"""Count the bytes and seconds that the rounds of a run cost.

Up: the updates that make up the round's model, in the run's encoding, each with its user's state if the run keeps one.
Down: the model for each user who gets a task, with the control variate and the user's state if the run has them. From
round 2 on, a state counts for every selected user, also for one who has none yet.

Papers count the same way. Examples, the one-time download of the artifacts, late or rejected updates, the messages of
the protocol and those of secure aggregation do not count. Neither do states that a researcher's own training code
defines. The central baseline, which trains on all examples in one place, sends nothing.

A round's seconds run from its ``round.planned`` to its model, so they include neither labelling nor waiting for an
evaluation.

Only the events in ``COST_EVENTS`` are needed, and none of them is about a single user.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import datetime
from typing import NamedTuple

from fedbus.agents.core.learning.encodings import encoded_size
from fedbus.agents.core.schemas.events import ModelPublished, RoundPlanned, RunStarted
from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload

COST_EVENTS = (RunStarted, RoundPlanned, ModelPublished)
MEGABYTE = 1_000_000


class Cost(NamedTuple):
    """Bytes that all users together sent and received, and the seconds that it took."""

    bytes_up: int = 0
    bytes_down: int = 0
    seconds: float = 0.0

    @property
    def megabytes(self) -> float:
        """Megabytes in both directions together."""
        return (self.bytes_up + self.bytes_down) / MEGABYTE


@dataclass
class RunCost:
    """The cost of one run so far.

    Attributes:
        rounds: the cost of each round that has a model, by number.
        totals: the cost until the model of each round, by number. The base model costs nothing.
        is_virtual: whether the seconds are those of simulated devices. Otherwise they are wall time.
    """

    rounds: dict[int, Cost] = field(default_factory=dict)
    totals: dict[int, Cost] = field(default_factory=lambda: {0: Cost()})
    is_virtual: bool = False
    _started: RunStarted | None = field(default=None, repr=False)
    _planned: dict[int, tuple[RoundPlanned, datetime]] = field(default_factory=dict, repr=False)

    @classmethod
    def of(cls, events: Iterable[Stored]) -> RunCost:
        """Return the cost of a run from its events in stream order."""
        cost = cls()
        for stored in events:
            cost.fold(stored.event.data, stored.time)
        return cost

    @property
    def total(self) -> Cost:
        """The cost until the newest model."""
        return self.totals[max(self.totals)]

    def fold(self, data: Payload, time: datetime) -> None:
        """Apply one event of the run, which was stored at this time. Applying it twice changes nothing."""
        if isinstance(data, RunStarted):
            self._started = data
            self.is_virtual = data.simulated is not None and bool(data.simulated.devices)
        elif isinstance(data, RoundPlanned):
            self._planned.setdefault(data.round, (data, time))
        elif isinstance(data, ModelPublished) and data.round in self._planned and data.round not in self.rounds:
            self._count(data, time)

    def _count(self, published: ModelPublished, published_at: datetime) -> None:
        """Record the cost of the round that has published this model."""
        if (started := self._started) is None:
            return
        planned, planned_at = self._planned[published.round]
        up = published.updates * _upload_bytes(started, planned)
        down = planned.users * _download_bytes(started, planned)
        if started.partition == CENTRAL:
            up = down = 0
        seconds = max(0.0, (published_at - planned_at).total_seconds())
        before = self.total
        self.rounds[planned.round] = Cost(up, down, seconds)
        self.totals[planned.round] = Cost(before.bytes_up + up, before.bytes_down + down, before.seconds + seconds)


def _upload_bytes(started: RunStarted, planned: RoundPlanned) -> int:
    """Return the bytes that one user sends in a round. Its state is a float32 vector as long as the model."""
    size = encoded_size(started.config.encoding, planned.values)
    if started.config.keeps_user_state:
        size += planned.base_model.size
    return size


def _download_bytes(started: RunStarted, planned: RoundPlanned) -> int:
    """Return the bytes that one user receives in a round. A control variate or a state is as large as the model."""
    has_control_variate = started.config.has_control and planned.server_state is not None
    has_earlier_round = planned.round > 1 or started.forked_from is not None
    vectors = 1
    if has_control_variate:
        vectors += 1
    if started.config.keeps_user_state and has_earlier_round:
        vectors += 1
    return vectors * planned.base_model.size
