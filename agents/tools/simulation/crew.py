"""The interface of what trains and evaluates in a simulated run: ``elastic.py`` and ``workers.py``."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Protocol

from fedbus.agents.core.learning.scores import ModelScores
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.tools.simulation.learner import RoundInputs, TrainedUpdate, Vector


class Crew(Protocol):
    """Trains tasks and evaluates models, while the caller goes on."""

    @property
    def engine(self) -> str:
        """Name of the software that trains, as events contain it."""

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Begin to train the tasks. The result yields their updates in the same order, and waits for them."""

    def evaluate(self, model: Vector) -> None:
        """Begin to evaluate a model."""

    def scores(self) -> ModelScores:
        """Return the result of the oldest evaluation, and wait for it."""
