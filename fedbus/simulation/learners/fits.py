"""Do the work of simulated users in a fit.

In each round, every user returns the gradient and the Hessian at the server's model, summed over the user's rows. Real
sites first merge rare values with frequent ones, for privacy. Simulated users do not, so every partition of the rows
gives the same model.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cached_property, reduce
from itertools import chain

import numpy as np

from fedbus.agents.core.learning.task import NO_DELTA, TaskResult
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.fits import FitName
from fedbus.agents.core.schemas.run_dataset import on_server
from fedbus.artifacts.fit_manifest import FitManifest
from fedbus.bus.memory.objects import find
from fedbus.data.user_dataset import decode_examples
from fedbus.simulation.learners.learner import RunData, SimulatedLearner
from fedbus.simulation.learners.with_function import metrics_of
from fedbus.simulation.round_data import (
    BEFORE_TRAINING,
    RoundEnd,
    RoundInputs,
    Scores,
    TrainedUpdate,
    checked_update,
    failed_update,
)
from fedbus.statistics.fit_examples import FitScorer
from fedbus.statistics.fits.contributor import Contributor
from fedbus.statistics.fits.formula import Rows
from fedbus.statistics.fits.interface import SumsTooLargeError, as_integers
from fedbus.statistics.fits.registry import fit_named
from fedbus.statistics.prepared_rows import PreparedRows


class SimulatedContributors(SimulatedLearner):
    """The learner of a fit. In place of a trained update, each user returns sums over its rows."""

    engine = "sums native"

    def __init__(self, data: RunData, name: FitName) -> None:
        super().__init__(data)
        self._fit = fit_named(name)
        self._prepared = PreparedRows(data.dataset)

    @cached_property
    def _contributors(self) -> dict[str, list[Contributor]]:
        """A cache of each user's decoded rows, by site."""
        return {}

    @cached_property
    def _scorer(self) -> FitScorer:
        data = self._data
        assert isinstance(data.manifest, FitManifest)
        return FitScorer(data.manifest, data.dataset, find(data.contents, on_server(data.dataset.held_out)))

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Yield the sums of each task's user."""
        for task in tasks:
            if task.user not in self._contributors:
                self._contributors[task.user] = [*map(self._fit.contributor_of, self._rows_of(task))]
            try:
                parts = (self._fit.sums(contributor, shared.model) for contributor in self._contributors[task.user])
                float_sums = reduce(np.add, parts)
                # Sums are sent in fixed point. They must be so small that the total of all users cannot overflow.
                sums = as_integers(float_sums, len(self._data.dataset.users))
            except SumsTooLargeError as error:
                yield failed_update(task.user, error)
            else:
                labelled_rows = len(task.labels) - task.labels.count(None)
                metrics = metrics_of(labelled_rows)
                yield checked_update(task.user, TaskResult(NO_DELTA, metrics, sums=sums), shared)

    def _rows_of(self, task: TaskAssigned) -> list[Rows]:
        """Return the labelled rows that a task's user sums, by site."""
        if grouped := self._data.grouped:
            return [*chain.from_iterable(grouped.values())] if self._data.pooled else grouped[task.user]
        if self._data.pooled:
            examples, labels = self._data.pooled
        else:
            examples, labels = decode_examples(find(self._data.contents, on_server(task.shard)), None)
        if labels is None:
            # A shard has no labels. The task has them, with None for an unlabelled row.
            examples = examples[[label is not None for label in task.labels]]
            labels = np.array([label for label in task.labels if label is not None], np.int64)
        return [self._prepared.rows(examples, labels)]

    def scores(self, model: bytes, end: RoundEnd = BEFORE_TRAINING) -> Scores:
        """Return the scores of a model on the held-out examples."""
        return self._scorer.scores_now(model)
