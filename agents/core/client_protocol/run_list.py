"""The list of all runs with their status and accuracy, derived from the event stream."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import UTC, datetime

from fedbus.agents.core.schemas.events import ModelEvaluated, RunFinished, RunStarted
from fedbus.agents.core.schemas.run_config import DEFAULT_KIND
from fedbus.agents.core.views.best import Contenders, best_json, best_round, contenders_with
from fedbus.agents.core.views.status import RunPhase
from fedbus.bus.schemas.envelope import Stored

FINISHED_RUN_EVENTS = (RunStarted, RunFinished, ModelEvaluated)
"""The event types that are enough to list a finished run."""


@dataclass
class RunSummary:
    """One run. Accuracies are fractions of 1, and None until a model was evaluated.

    If the run estimates a quantity, each accuracy is R².

    Attributes:
        sequence: stream sequence of the run's ``run.started``.
        rounds: number of rounds in the run's settings.
        kind: the task type.
        models: newest round with an evaluated model; once the run has finished, its number of rounds with a model.
        accuracy: accuracy of the newest evaluated model.
        base_accuracy: accuracy of the run's base model.
        contenders: the rounds that can be the best one; round 0 is the base model.
    """

    sequence: int
    started_at: datetime
    rounds: int
    users: int
    kind: str = DEFAULT_KIND
    models: int = 0
    accuracy: float | None = None
    base_accuracy: float | None = None
    contenders: Contenders = ()
    phase: RunPhase = field(default_factory=RunPhase)


class RunList:
    """Summaries of all runs. The events of different runs may come in any order."""

    def __init__(self) -> None:
        self._runs: dict[str, RunSummary] = {}

    def __contains__(self, run: object) -> bool:
        return run in self._runs

    def fold(self, stored: Stored) -> None:
        """Update the list with an event. Repeated events have no effect."""
        data = stored.event.data
        if isinstance(data, RunStarted):
            summary = RunSummary(stored.sequence, stored.time, data.config.rounds, data.users, data.config.kind)
            self._runs.setdefault(data.run, summary)
        if (known := self._runs.get(data.run)) is None:
            return
        known.phase.fold(data)
        match data:
            case RunFinished():
                known.models = data.rounds
            case ModelEvaluated():
                known.contenders = contenders_with(data, known.contenders)
                if data.round >= known.models:
                    known.models, known.accuracy = data.round, data.updated.accuracy
                    known.base_accuracy = data.base.accuracy
            case _:
                pass

    def as_json(self) -> list[dict[str, str | int | float | None]]:
        """Return all runs for ``GET /runs``, oldest first."""
        return [
            {
                "run": name,
                "status": run.phase.status,
                "rounds": run.rounds,
                "models": run.models,
                "users": run.users,
                "kind": run.kind,
                "started_at": run.started_at.astimezone(UTC).isoformat(),
                "accuracy": run.accuracy,
                "base_accuracy": run.base_accuracy,
                **best_json(best_round(run.contenders)),
            }
            for name, run in sorted(self._runs.items(), key=lambda item: item[1].sequence)
        ]
