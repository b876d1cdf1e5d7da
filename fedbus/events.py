"""The classes of ``event.data``, one for each event type except ``runs.settled``, which only agents use."""

from fedbus.agents.core.schemas.events import (
    EvaluationFailed,
    ImagesLabelled,
    ModelEvaluated,
    ModelPublished,
    RoundClosed,
    RoundExtended,
    RoundFailed,
    RoundPlanned,
    RoundStarted,
    RunFinished,
    RunStarted,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)

__all__ = [
    "EvaluationFailed",
    "ImagesLabelled",
    "ModelEvaluated",
    "ModelPublished",
    "RoundClosed",
    "RoundExtended",
    "RoundFailed",
    "RoundPlanned",
    "RoundStarted",
    "RunFinished",
    "RunStarted",
    "TaskAssigned",
    "UpdateRejected",
    "UpdateSubmitted",
]
