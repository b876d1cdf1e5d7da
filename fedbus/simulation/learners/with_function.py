"""Train simulated users with the function of ``fedbus.simulate(train=...)``, for instance with another framework.

Unlike the file of ``--code``, the function runs in the caller's own Python.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any

from fedbus.agents.core.learning.interfaces import Tensor
from fedbus.agents.core.learning.task import TaskResult
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.own_code.child.task import UserTask, checked_result
from fedbus.own_code.child.tensors import split
from fedbus.own_code.child.wrong_result import WrongResult
from fedbus.preparing.code_settings import TrainingFunctionError
from fedbus.simulation.learners.learner import MAX_ENGINE_NAME, EngineLearner, RunData
from fedbus.simulation.round_data import RoundInputs, TrainedUpdate, Vector, checked_update

_Parameters = Vector | Mapping[str, Any]
TrainUser = Callable[[Vector, UserTask], _Parameters | tuple[_Parameters, Vector]]
"""Returns the trained parameters, as float32 [n] or by name, for the parameters that the round starts from.

It may return a second vector, which is the user's state: float32 of any length. The user's next task gets it as
``UserTask.state``. Without a new state, the user keeps the previous one. Asynchronous and protected runs keep no
states.
"""


@lru_cache(maxsize=1024)
def metrics_of(examples: int) -> UpdateMetrics:
    """Return the metrics of a task. A function reports neither predictions nor how often it trains on an example."""
    return UpdateMetrics(
        predictions=(), examples=examples, mismatched_images=0, trained_images=examples, own_examples=True
    )


class CustomLearner(EngineLearner):
    """Trains with a function of the caller, and evaluates with the model's engine.

    Args:
        keeps_states: whether the run keeps the states that the function returns.
    """

    forks = False
    """Worker processes must start afresh, because the function's framework may not survive a fork."""

    def __init__(self, data: RunData, train: TrainUser, *, keeps_states: bool) -> None:
        super().__init__(data)
        self.engine = f"function {getattr(train, '__name__', 'train')}"[:MAX_ENGINE_NAME]
        self._train = train
        self._keeps_states = keeps_states
        self._shapes = {tensor.name: tensor.shape for tensor in data.manifest.trainable}

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Train the tasks of a round, and yield their updates in the same order."""
        for task in tasks:
            # Only labelled examples count.
            metrics = metrics_of(len(task.labels) - task.labels.count(None))
            trained, state = self._trained(task, shared)
            yield checked_update(task.user, TaskResult(trained - shared.base, metrics, state), shared)

    def _trained(self, task: TaskAssigned, shared: RoundInputs) -> tuple[Vector, Vector | None]:
        """Return the user's trained parameters and new state."""

        def decode() -> Tensor:
            if not (task.shard and task.shard.size):
                raise TrainingFunctionError(
                    f"{task.user} has no examples, because the run was simulated with own_data",
                    hint="read the user's data in the function, or omit own_data",
                )
            return self._examples(task)

        # Give the function a copy, because a framework such as torch trains in place.
        base = shared.base.copy()
        control = shared.control
        user = UserTask(
            task.user,
            task.round,
            task.seed,
            task.labels,
            shared.spec.learning_rate,
            decode,
            state=shared.state_of(task.user),
            # SCAFFOLD's control variate is the beginning of the server's state, which can have further vectors.
            control=None if control is None else control[: len(base)],
            shapes=self._shapes,
            _split=lambda: split(base, self._shapes, dtypes={}),
        )
        try:
            timed_train = self.arithmetic.timed(self._train)
            result = timed_train(base, user)
            trained, state = checked_result(result, user, has_control=shared.spec.has_control)
        except WrongResult as error:
            raise TrainingFunctionError(error.message, hint=error.hint) from None
        except TrainingFunctionError:
            raise
        except Exception as error:
            raise TrainingFunctionError(
                f"the training function failed for {task.user}: {type(error).__name__}: {error}"
            ) from error
        if state is not None:
            check_state_kept(shared, keeps_states=self._keeps_states)
        return trained, state


def check_state_kept(shared: RoundInputs, *, keeps_states: bool) -> None:
    """Raise TrainingFunctionError if the run cannot keep the state that a function has returned."""
    if not shared.uploads.allows_states:
        raise TrainingFunctionError(
            "the training function returned a state, which secure aggregation cannot hide",
            hint="return only the parameters",
        )
    if not keeps_states:
        raise TrainingFunctionError(
            "the training function returned a state, and an asynchronous run keeps none: a task can begin before "
            "the user's last update counts",
            hint="return only the parameters, or simulate without the setting asynchronous",
        )
