"""Call the functions of a user's file. Each method answers one kind of request."""

from __future__ import annotations

import inspect
from collections.abc import Mapping
from pathlib import Path
from types import ModuleType
from typing import Any

import numpy as np

from .counting import counted
from .task import UserTask, WrongResult, as_array, checked_result, first_model, split


class Study:
    """A file with ``train``, and any of ``initial``, ``load``, ``evaluate`` and ``save``."""

    def __init__(self, module: ModuleType, run: Any) -> None:
        self._module, self._run = module, run
        self._parts: list[tuple[Any, tuple[int | None, ...]]] = []

    def _takes(self, function: str, argument: str) -> bool:
        return argument in inspect.signature(getattr(self._module, function)).parameters

    def _call(self, function: str, *arguments: Any, **offered: Any) -> Any:
        """Call a function, also with those of ``params`` and the offered arguments that it names."""
        offered["params"] = dict(self._run.params)
        names = list(inspect.signature(getattr(self._module, function)).parameters)[len(arguments) :]
        return getattr(self._module, function)(*arguments, **{name: offered[name] for name in names if name in offered})

    def describe(self, request: Any) -> dict[str, Any]:
        """Say whether ``load`` can read a separate file of held-out examples."""
        return {"reads_held_out": self._takes("load", "held_out")}

    def initial(self, request: Any) -> dict[str, Any]:
        """Return the first model."""
        return first_model(self._call("initial"))

    def load(self, request: Any) -> dict[str, Any]:
        """Let the code read the data, and return the numbers of training and held-out examples."""
        held_out = Path(request.held_out) if request.held_out else None
        parts, sizes = counted(self._call("load", Path(request.data), held_out=held_out))
        self._parts = [(lambda part=part: part, ()) for part in parts]
        return {"sizes": sizes}

    def take(self, request: Any) -> dict[str, Any]:
        """Keep the examples that fedbus has read. Each task gets a copy, which it may change."""
        parts = request.training, request.held_out
        self._parts = [(part.copy, tuple(request.labels[index])) for index, part in enumerate(parts)]
        return {"sizes": [len(part) for part in parts]}

    def _task(self, request: Any, part: int) -> UserTask:
        run, (examples, labels) = self._run, self._parts[part]
        return UserTask(
            run.site,
            request.round,
            request.seed,
            labels,
            request.learning_rate,
            examples,
            None if request.state is None else request.state.view(np.float32),
            request.control,
            dict(run.shapes),
            dict(run.params),
            lambda: split(request.parameters, run.shapes, run.dtypes),
        )

    def train(self, request: Any) -> dict[str, Any]:
        """Return the trained parameters, the new state, and the metrics of the training."""
        task = self._task(request, 0)
        result = self._module.train(request.parameters, task)
        metrics = {}
        if isinstance(result, tuple) and len(result) == 3:
            metrics = _metrics_in("train", result[2], 'return model, state, {"train_loss": 0.3}')
            result = result[:2]
        elif isinstance(result, tuple) and len(result) == 2 and isinstance(result[1], Mapping):
            # A dict can be meant as a state, which must not leave the site as metrics.
            raise WrongResult(
                "train returned a dict as its state, which has to be a float32 vector",
                'metrics come third, as in: return model, None, {"train_loss": 0.3}',
            )
        trained, state = checked_result(result, task, has_control=request.has_control)
        return {"parameters": trained, "state": state, "metrics": metrics}

    def evaluate(self, request: Any) -> dict[str, Any]:
        """Return named means over the held-out examples."""
        result = self._module.evaluate(request.parameters, self._task(request, 1))
        return {"metrics": _metrics_in("evaluate", result, 'return {"loss": 0.3, ...}')}

    def save(self, request: Any) -> dict[str, Any]:
        """Let the code write a model in its own format."""
        self._call("save", split(request.parameters, self._run.shapes, self._run.dtypes), Path(request.folder))
        return {}


def _metrics_in(function: str, result: Any, hint: str) -> dict[str, Any]:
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
