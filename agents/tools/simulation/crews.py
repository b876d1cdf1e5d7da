"""Define the interface of a crew: whatever does the computing for a simulated run.

``Elastic`` is the crew of this machine's processes, ``ClusterCrew`` that of a Dask cluster, and a rehearsal has one
that consists of sites.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Protocol

from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.tools.simulation.round_data import RoundEnd, RoundInputs, Scores, TrainedUpdate, Vector
from fedbus.agents.tools.simulation.time_shares import TimeShares


class Crew(Protocol):
    """Trains the tasks of a simulated run."""

    @property
    def engine(self) -> str:
        """Name of the software that trains, as events contain it."""

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Yield the updates of the tasks in their order."""


class ScoringCrew(Crew, Protocol):
    """Also evaluates the run's models: the processes of this machine, or the workers of a cluster."""

    def evaluate(self, model: Vector, end: RoundEnd) -> None:
        """Begin to evaluate a model."""

    def scores(self) -> Scores:
        """Return the result of the oldest evaluation, and wait for it."""

    def time_shares(self) -> TimeShares:
        """Return what the cores have done so far."""
