"""Define the interface of an executor: whatever does the computing for a simulated run.

``Elastic`` is the executor of this machine's processes, and ``ClusterExecutor`` that of a Dask cluster. A rehearsal,
which simulates a run at sites, has those sites as its executor.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Protocol

from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.simulation.round_data import RoundEnd, RoundInputs, Scores, TrainedUpdate
from fedbus.simulation.time_shares import TimeShares


class Executor(Protocol):
    """Trains the tasks of a simulated run."""

    @property
    def engine(self) -> str:
        """Name of the software that trains, as events contain it."""

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Yield the updates of the tasks in their order."""


class ScoringExecutor(Executor, Protocol):
    """Also evaluates the run's models: the processes of this machine, or the workers of a cluster."""

    def evaluate(self, model: bytes, end: RoundEnd) -> None:
        """Queue the evaluation of these trainable parameters, whose result a later call of ``scores`` returns."""

    def scores(self) -> Scores:
        """Wait for the oldest queued evaluation, remove it from the queue, and return its result."""

    def time_shares(self) -> TimeShares:
        """Return how the cores' time so far divides into arithmetic, other client work, server work and idleness."""
