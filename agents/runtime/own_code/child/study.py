"""Call the functions of a user's file. Each method answers one kind of request."""

from __future__ import annotations

import inspect
from collections.abc import Mapping, Sized
from pathlib import Path
from types import ModuleType
from typing import Any

import numpy as np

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
        parts = self._call("load", Path(request.data), held_out=request.held_out and Path(request.held_out))
        if not (isinstance(parts, (tuple, list)) and len(parts) == 2 and all(isinstance(p, Sized) for p in parts)):
            raise WrongResult(
                f"load returned a {type(parts).__name__} that is not two things with a length",
                "return the training examples and the held-out ones, such as two tables or lists",
            )
        self._parts = [(lambda part=part: part, ()) for part in parts]
        return {"sizes": [_length(part) for part in parts]}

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
        """Return the trained parameters and the new state."""
        task = self._task(request, 0)
        result = self._module.train(request.parameters, task)
        trained, state = checked_result(result, task, has_control=request.has_control)
        return {"parameters": trained, "state": state}

    def evaluate(self, request: Any) -> dict[str, Any]:
        """Return named means over the held-out examples."""
        result, hint = self._module.evaluate(request.parameters, self._task(request, 1)), 'return {"loss": 0.3, ...}'
        if not isinstance(result, Mapping):
            raise WrongResult(f"evaluate returned a {type(result).__name__}, and not a dict", hint)
        means = {str(name): as_array(name, np.nan if value is None else value) for name, value in result.items()}
        if wrong := [name for name, mean in means.items() if mean.size != 1]:
            raise WrongResult(f"evaluate returned an array as {wrong[0]}, and not one mean", hint)
        return {"means": {name: float(mean.item()) for name, mean in means.items()}}

    def save(self, request: Any) -> dict[str, Any]:
        """Let the code write a model in its own format."""
        self._call("save", split(request.parameters, self._run.shapes, self._run.dtypes), Path(request.folder))
        return {}


def _length(part: Any) -> int:
    """Return the number of examples. The length of ``(x, y)``, of a dict of columns or of a DataLoader is another."""
    columns = list(part.values()) if isinstance(part, dict) else part if isinstance(part, tuple) else ()
    if columns and (isinstance(columns[0], list) or getattr(columns[0], "shape", ())):
        part = columns[0]
    if hasattr(part, "batch_sampler"):
        return len(part.sampler if isinstance(part.sampler, Sized) else part.dataset)
    # A sparse matrix refuses `len`.
    return int(part.shape[0]) if hasattr(part, "tocsr") else len(part)
