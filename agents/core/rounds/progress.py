"""Record how far a round has come, as the dispatcher needs it to decide on its next action.

The dispatcher does not judge updates. ``RoundState`` does that for the aggregator.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime

from fedbus.agents.core.schemas.events import (
    EvaluationFailed,
    ModelEvaluated,
    ModelPublished,
    RoundClosed,
    RoundFailed,
    RoundPayload,
    RoundPlanned,
    RoundStarted,
    TaskAssigned,
    TaskDropped,
)

PROGRESS_EVENTS = (
    RoundStarted,
    RoundPlanned,
    TaskAssigned,
    TaskDropped,
    RoundClosed,
    RoundFailed,
    ModelPublished,
    ModelEvaluated,
    EvaluationFailed,
)
"""The events that change a ``RoundProgress``."""


@dataclass
class RoundProgress:
    """The events of one round so far, in the order in which they usually occur.

    Attributes:
        since: the time of the round's first event.
        started: the request for the round. The dispatcher answers it with ``planned``.
        planned: the event that fixes the base model, the quorum and the deadline.
        assigned: the users whose tasks have been published.
        dropped: the users whom that event counts, but who got no labels and so no task.
        closed: whether the round has stopped taking updates.
        failed, published: the round's end, either without a model or with one. At most one of them is set.
        evaluated, evaluation_failed: whether that model has scores, or else why it could not get any.
    """

    since: datetime
    started: RoundStarted | None = None
    planned: RoundPlanned | None = None
    assigned: set[str] = field(default_factory=set)
    dropped: set[str] = field(default_factory=set)
    closed: bool = False
    failed: RoundFailed | None = None
    published: ModelPublished | None = None
    evaluated: bool = False
    evaluation_failed: EvaluationFailed | None = None

    def fold(self, data: RoundPayload) -> None:
        """Apply one event of this round. Applying it twice changes nothing.

        A round ends either with a model or with a failure. If the stream has both events, the first one counts.
        """
        match data:
            case RoundStarted():
                self.started = self.started or data
            case RoundPlanned():
                self.planned = self.planned or data
            case TaskAssigned():
                self.assigned.add(data.user)
            case TaskDropped():
                self.dropped.add(data.user)
            case RoundClosed():
                self.closed = True
            case RoundFailed():
                if self.published is None:
                    self.failed = self.failed or data
            case ModelPublished():
                if self.failed is None:
                    self.published = self.published or data
            case ModelEvaluated():
                self.evaluated = True
            case EvaluationFailed():
                self.evaluation_failed = self.evaluation_failed or data
