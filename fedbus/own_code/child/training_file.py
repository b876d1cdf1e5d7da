"""Call the functions of a training file, such as study.py.

If one returns something of the wrong form, its method here raises ``WrongResult``.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from .counting import counted
from .messages import (
    Described,
    Done,
    Evaluate,
    FirstModel,
    Load,
    Loaded,
    Measured,
    RunFacts,
    Save,
    Take,
    Train,
    TrainedModel,
)
from .task import UserTask, checked_result
from .tensors import as_array, first_model, split
from .wrong_result import WrongResult

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from .messages import Metrics, Vector


class _Part(NamedTuple):
    """The training examples or the held-out ones. ``examples`` is called only if the code uses ``task.examples``."""

    examples: Callable[[], Any]
    labels: tuple[int | None, ...] = ()


class TrainingFile:
    """A file with ``train``, and any of ``initial``, ``load``, ``evaluate`` and ``save``."""

    # `load` or `take` sets these.
    _training: _Part
    _held_out: _Part

    def __init__(self, module: ModuleType, run: RunFacts) -> None:
        self._module = module
        self._run = run

    def _call(self, function: Callable[..., Any], *arguments: object, **offered: object) -> Any:
        """Call a function of the file, with those of the ``offered`` arguments that its signature names.

        The run's ``params`` are always on offer.
        """
        offered["params"] = dict(self._run.params)
        further_names = list(inspect.signature(function).parameters)[len(arguments) :]
        wanted = {name: offered[name] for name in further_names if name in offered}
        return function(*arguments, **wanted)

    def describe(self) -> Described:
        """Report whether ``load`` can read a separate file of held-out examples."""
        return Described(reads_held_out="held_out" in inspect.signature(self._module.load).parameters)

    def initial(self) -> FirstModel:
        """Return the first model."""
        return first_model(self._call(self._module.initial))

    def load(self, call: Load) -> Loaded:
        """Let the code read the data, and return the numbers of training and held-out examples."""
        held_out_path = Path(call.held_out) if call.held_out else None
        result = self._call(self._module.load, Path(call.data), held_out=held_out_path)
        (training, held_out), sizes = counted(result)
        self._training = _Part(lambda: training)
        self._held_out = _Part(lambda: held_out)
        return Loaded(*sizes)

    def take(self, call: Take) -> Loaded:
        """Keep the examples that fedbus has read. Each task gets a copy, which it may change."""
        self._training = _Part(call.training.copy, tuple(call.training_labels))
        self._held_out = _Part(call.held_out.copy, tuple(call.held_out_labels))
        return Loaded(len(call.training), len(call.held_out))

    def _tensors(self, parameters: Vector) -> dict[str, NDArray[Any]]:
        layout = self._run.layout
        return split(parameters, layout.shapes, layout.dtypes)

    def _task(self, call: Train | Evaluate, part: _Part) -> UserTask:
        """Return the ``task`` argument of the user's ``train`` and ``evaluate``."""
        return UserTask(
            user=self._run.site,
            round=call.round,
            seed=call.seeds.seed,
            labels=part.labels,
            learning_rate=call.learning_rate,
            _decode=part.examples,
            state=None if call.state is None else call.state.view(np.float32),
            control=call.control,
            shapes=dict(self._run.layout.shapes),
            params=dict(self._run.params),
            _split=lambda: self._tensors(call.parameters),
        )

    def train(self, call: Train) -> TrainedModel:
        """Call ``train``, which returns a model, a model and a state, or a model, a state and metrics."""
        task = self._task(call, self._training)
        result = self._module.train(call.parameters, task)
        metrics: Metrics = {}
        if isinstance(result, tuple) and len(result) == 3:
            metrics = _metrics_in("train", result[2], 'return model, state, {"train_loss": 0.3}')
            result = result[:2]
        elif isinstance(result, tuple) and len(result) == 2 and isinstance(result[1], Mapping):
            # The dict is not simply taken for metrics. Those are published, and the author may mean private state.
            raise WrongResult(
                "train returned a dict as its state, which has to be a float32 vector",
                'metrics come third, as in: return model, None, {"train_loss": 0.3}',
            )
        trained, state = checked_result(result, task, has_control=call.has_control)
        return TrainedModel(trained, state, Measured(metrics))

    def evaluate(self, call: Evaluate) -> Measured:
        """Return named means over the held-out examples."""
        result = self._module.evaluate(call.parameters, self._task(call, self._held_out))
        return Measured(_metrics_in("evaluate", result, 'return {"loss": 0.3, ...}'))

    def save(self, call: Save) -> Done:
        """Let the code write a model in its own format."""
        self._call(self._module.save, self._tensors(call.parameters), Path(call.folder))
        return Done()


def _metrics_in(function: str, result: object, hint: str) -> Metrics:
    """Return a float or a list of floats for each name in the result of a function."""
    if not isinstance(result, Mapping):
        raise WrongResult(f"{function} returned a {type(result).__name__} as its metrics, and not a dict", hint)
    metrics = {}
    for name, value in result.items():
        array = as_array(name, np.nan if value is None else value).astype(float)
        if array.size == 1 and not isinstance(value, list):
            array = array.reshape(())
        if array.ndim > 1:
            raise WrongResult(f"{function} returned a matrix as {name}, and not one mean or a list of means", hint)
        metrics[str(name)] = array.tolist()
    return metrics
