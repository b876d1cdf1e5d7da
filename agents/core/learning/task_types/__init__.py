"""The task types, one module each: ``image_classification.py`` is the task type ``image-classification``.

To add a task type, add a module whose ``TASK_TYPE`` is a subclass of ``TaskType``. The module's name is that of the
task type, with ``_`` for ``-``.
"""

from __future__ import annotations

import functools
import importlib
import pkgutil
from typing import TYPE_CHECKING

from fedbus.bus.errors import FedbusError

if TYPE_CHECKING:
    # Agents that only check a name, such as the dispatcher, do not import the model code.
    from fedbus.agents.core.learning.task_type import TaskType
    from fedbus.artifacts.model_specs import ModelFacts


class TaskTypeUnknownError(FedbusError):
    """This version does not support the run's task type. Upgrade fedbus, or use a type from the message."""

    code = "task_kind_unknown"


@functools.cache
def task_types() -> tuple[str, ...]:
    """Return the names of all task types, sorted."""
    return tuple(sorted(module.name.replace("_", "-") for module in pkgutil.iter_modules(__path__)))


def check_task_type(name: str) -> None:
    """Check that a task type exists.

    Raises:
        TaskTypeUnknownError: no task type has this name.
    """
    if name not in task_types():
        raise TaskTypeUnknownError(
            f"there is no task type {name!r}, only {', '.join(task_types())}",
            hint="update fedbus, or start the run with a task type of this version",
        )


def open_task_type(name: str, model: ModelFacts) -> TaskType:
    """Create the task type ``name`` for a model, which is described as in its manifest.

    Raises:
        TaskTypeUnknownError: no task type has this name.
        UserDatasetError: the model takes another type of examples.
    """
    check_task_type(name)
    task_type: TaskType = importlib.import_module(f"{__name__}.{name.replace('-', '_')}").TASK_TYPE(model)
    return task_type
