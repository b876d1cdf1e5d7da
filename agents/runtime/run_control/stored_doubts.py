"""Read from the bus why the score of a model may mean little."""

from __future__ import annotations

from contextlib import suppress

from fedbus.agents.core.learning.scores import EvaluationDetails
from fedbus.agents.core.schemas.events import (
    ModelEvaluated,
    RunStarted,
)
from fedbus.agents.core.views.doubts import model_doubts
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus
from fedbus.bus.schemas.subjects import filter_of


async def find_doubts(bus: EventBus, started: RunStarted, number: int) -> tuple[str, ...]:
    """Return ``model_doubts`` for a round. The details of its evaluation may have expired."""
    stored = await bus.find(filter_of(ModelEvaluated, run=started.run, round=str(number)))
    evaluation, details = data if stored and isinstance(data := stored.event.data, ModelEvaluated) else None, None
    if evaluation and evaluation.details:
        with suppress(FedbusError, ValueError):
            details = EvaluationDetails.model_validate_json(await bus.objects.get(evaluation.details))
    return model_doubts(started, evaluation, details)
