"""Follow the events of one open run, to know for which of its tasks the gateway still accepts an update."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field

from fedbus.agents.core.client_protocol.leases import TaskKey
from fedbus.agents.core.rounds.kinds import population_of
from fedbus.agents.core.rounds.run_protection import Protection
from fedbus.agents.core.rounds.submissions import is_attempt_of_stream
from fedbus.agents.core.schemas.events import (
    HelperJoined,
    RoundClosed,
    RoundFailed,
    RoundPlanned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.protection import SignedStatement
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.schemas.object_references import references
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref

Ended = TaskKey | tuple[str, int] | tuple[str]
"""A task (run, round, user), a round (run, round) or a run that is over, with all its tasks."""


@dataclass
class RoundUpdates:
    """The updates of one round.

    Attributes:
        over: why no more updates are accepted, or an empty text if they are.
        submitted: users whose update was submitted.
        clients: the clients that submitted them, each with its users.
        per_visitor: the most places that one visitor may fill.
        networks: the visitors who have filled a place at this gateway, by IP network. ``places.py`` adds them.
        per_address: the most visitors that may come from one network.
        refused: users whose task was abandoned, because no client can do it.
        rejections: the attempts whose rejection was published, by user.
    """

    planned: RoundPlanned | None = None
    over: str = ""
    submitted: set[str] = field(default_factory=set)
    clients: dict[str, set[str]] = field(default_factory=dict)
    per_visitor: int = 0
    networks: dict[str, set[str]] = field(default_factory=dict)
    per_address: int = 0
    refused: set[str] = field(default_factory=set)
    rejections: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))

    def end(self, reason: str) -> None:
        """Accept no more updates, and free the memory that was only needed to check them."""
        self.over = self.over or reason
        self.submitted.clear()
        self.clients.clear()
        self.networks.clear()
        self.refused.clear()


@dataclass
class OpenRunState:
    """A run that has not finished.

    Attributes:
        protection: the rules that differ between runs with and without masked updates.
        classes: the number of classes, or None if the run's dataset could not be read.
        needed: the digests of the objects that its clients download.
        artifacts: the manifest of the model's files.
        planned: the number of its latest planned round.
        joined: the signed statement of each helper that has joined.
    """

    config: RunConfig
    protection: Protection
    classes: int | None
    needed: set[str]
    artifacts: Ref
    planned: int = 0
    joined: dict[str, SignedStatement] = field(default_factory=dict)
    rounds: defaultdict[int, RoundUpdates] = field(default_factory=lambda: defaultdict(RoundUpdates))

    @property
    def has_open_round(self) -> bool:
        """Whether the newest planned round still accepts updates."""
        return self.planned > 0 and not self.rounds[self.planned].over

    def fold(self, data: Payload) -> Ended | None:
        """Apply the run's next event, and return the key of the tasks that it ends, if any."""
        match data:
            case HelperJoined():
                # A helper's first statement counts, and cannot be replaced later.
                self.joined.setdefault(data.helper, data.signed)
            case RoundClosed() | RoundFailed():
                return self._end_round(data)
            case UpdateSubmitted():
                # The task is done, whichever gateway has received its update.
                round_ = self.rounds[data.round]
                round_.submitted.add(data.user)
                round_.clients.setdefault(data.client, set()).add(data.user)
                return data.run, data.round, data.user
            # Only rejections by gateways matter here. The aggregator rejects updates that are already in the stream,
            # and their tasks have ended with the submission.
            case UpdateRejected() if not is_attempt_of_stream(data.attempt):
                round_ = self.rounds[data.round]
                round_.rejections[data.user].add(data.attempt)
                # This code means that the task was abandoned.
                if data.code == "refused":
                    round_.refused.add(data.user)
                    return data.run, data.round, data.user
            case RoundPlanned():
                self._open_round(data)
                return self._end_stale(data)
        return None

    def _open_round(self, planned: RoundPlanned) -> None:
        """Store a round's first ``round.planned``, its limits for visitors, and the objects that it refers to."""
        round_ = self.rounds[planned.round]
        round_.planned = round_.planned or planned
        if visitors := self.config.visitors:
            # By default, one address supplies less than half of the quorum, so that one person with many browsers
            # cannot dominate the round.
            minority = max(1, (planned.quorum - 1) // 2)
            round_.per_address = visitors.per_address or minority
            round_.per_visitor = population_of(self.config).most_updates(self.config)
        self.planned = max(self.planned, planned.round)
        self.needed.update(reference.ref.sha256 for reference in references(planned))

    def _end_round(self, data: RoundClosed | RoundFailed) -> Ended | None:
        """End the round. In an asynchronous run, its tasks stay open, and all of them end with the last round."""
        if self.config.asynchronous is None:
            self.rounds[data.round].end("the round is over")
            return data.run, data.round
        # An asynchronous run goes on after any closed round but its last. A failed round ends all tasks too.
        if isinstance(data, RoundClosed) and data.round < self.config.rounds:
            return None
        for number in {data.round, *self.rounds}:
            self.rounds[number].end("the last round is over")
        return (data.run,)

    def _end_stale(self, planned: RoundPlanned) -> Ended | None:
        """End the tasks of an asynchronous run whose updates are too old from this ``round.planned`` on."""
        if self.config.asynchronous is None:
            return None
        # With a staleness of at most 2, round 10 accepts the tasks of rounds 8 to 10. So its ``round.planned`` ends
        # round 7.
        too_old = planned.round - self.config.asynchronous.max_staleness - 1
        if too_old not in self.rounds:
            return None
        self.rounds[too_old].end("the task is too old: the run has newer models")
        return planned.run, too_old
