"""Define the actions that the dispatcher's rules can request."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Final

from fedbus.agents.core.rounds.privacy_budget import RoundTerms
from fedbus.agents.core.schemas.class_sums import Removal
from fedbus.agents.core.schemas.events import RoundFailed, RoundPlanned, RoundStarted, TaskAssigned
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import MAX_SHORT_TEXT, Ref

DROPPED_BY_OPERATOR: Final = "went_back"
"""The code of ``round.failed`` for an open round that a later request of the operator makes pointless."""


@dataclass(frozen=True)
class ReadDataset:
    """Read the run's dataset object and pass it to ``RunState.open``. If it is lost, set ``RunState.problem``."""

    dataset: Ref


@dataclass(frozen=True)
class PlanRound:
    """Plan a round: store the settings of its tasks as an object, and publish the event that ``planned`` returns.

    Attributes:
        started: the event that has requested the round.
        users: the users who get a task.
        quorum: the number of updates that close the round.
        largest_value: the largest allowed magnitude of a value in an update.
        carried: the number of open tasks of earlier rounds whose updates can count, in asynchronous runs.
        terms: the privacy settings for the event and for the clients. They are empty without secure aggregation.
        sums: the number of integers in an update, if users send sums over their examples; 0 if they train weights.
        without: the earlier updates that this round takes out of the model, if any.
    """

    started: RoundStarted
    base_model: Ref
    users: tuple[str, ...]
    quorum: int
    learning_rate: float
    deadline_s: float
    server_state: Ref | None
    largest_value: float
    carried: int = 0
    terms: RoundTerms = field(default_factory=RoundTerms)
    sums: int = 0
    without: Removal | None = None

    def planned(self, spec: Ref, now: datetime) -> RoundPlanned:
        """Return the event that opens the round. Its deadline is counted from ``now``."""
        return RoundPlanned(
            run=self.started.run,
            round=self.started.round,
            base_model=self.base_model,
            spec=spec,
            users=len(self.users),
            carried=self.carried,
            quorum=self.quorum,
            learning_rate=self.learning_rate,
            deadline=now + timedelta(seconds=self.deadline_s),
            deadline_s=self.deadline_s,
            server_state=self.server_state,
            largest_value=self.largest_value,
            protection=self.terms.planned,
            sums=self.sums,
            without=self.without,
        )

    def failed(self, reason: str) -> RoundFailed:
        """Return the event for a round that cannot be planned."""
        text = f"the round cannot be planned: {reason}"[:MAX_SHORT_TEXT]
        return RoundFailed(run=self.started.run, round=self.started.round, reason=text)


@dataclass(frozen=True)
class AssignTasks:
    """Publish these events, which assign one task each."""

    tasks: tuple[TaskAssigned, ...]


Intent = ReadDataset | PlanRound | AssignTasks | Payload
"""An action of the dispatcher. A payload is an event to publish."""
