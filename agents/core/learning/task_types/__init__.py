"""The task types, one module each: ``image_classification.py`` is the task type ``image-classification``.

``vectors.py`` is the shortest example.

To add a task type, add a module whose ``TASK_TYPE`` is a subclass of ``TaskType``. The module's name is that of the
task type, with ``_`` for ``-``. Unless it is an ordinary classifier, also add it to ``TRAITS``.
"""

from __future__ import annotations

import functools
import importlib
import pkgutil
from dataclasses import dataclass
from typing import TYPE_CHECKING

from fedbus.agents.core.schemas.measures import ACCURACY, R2, Measure
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE, NEXT_TOKEN, OWN_CODE, REGRESSION, STUDY, SURVIVAL
from fedbus.bus.errors import FedbusError

if TYPE_CHECKING:
    # Agents that only check a name, such as the dispatcher, do not import the model code.
    from fedbus.agents.core.learning.task_type import TaskType
    from fedbus.artifacts.model_specs import ModelFacts


class TaskTypeUnknownError(FedbusError):
    """This version does not support the run's task type. Upgrade fedbus, or use a type from the message."""

    code = "task_kind_unknown"


@dataclass(frozen=True)
class TaskTraits:
    """The properties of a task type that decide what reports show. The defaults are those of a classifier.

    Attributes:
        classes: a prediction is right or wrong, so there are results by class.
        named_classes: summaries name the rare classes. That is useless for a vocabulary, where most tokens are rare.
        regression: the label is a number, so a prediction has an error instead of being right or wrong.
        images: the examples are images.
        subject: the text that replaces the class names in a list of runs.
    """

    classes: bool = True
    named_classes: bool = True
    regression: bool = False
    images: bool = False
    subject: str = ""

    @property
    def metric(self) -> Measure:
        """The main measure: accuracy or R²."""
        return R2 if self.regression else ACCURACY


TRAITS = {
    DEFAULT_TASK_TYPE: TaskTraits(images=True),
    NEXT_TOKEN: TaskTraits(named_classes=False, subject="continues texts"),
    OWN_CODE: TaskTraits(classes=False, named_classes=False, subject="own code"),
    REGRESSION: TaskTraits(classes=False, named_classes=False, regression=True, subject="predicts a number"),
    STUDY: TaskTraits(classes=False, named_classes=False, subject="an analysis plan"),
    SURVIVAL: TaskTraits(classes=False, named_classes=False, subject="survival times"),
}
"""The traits are not in the modules of the task types, because lists of runs must not wait for numpy to load."""


def traits_of(name: str) -> TaskTraits:
    """Return the traits of a task type. One that ``TRAITS`` does not list, even an unknown one, is a classifier."""
    return TRAITS.get(name) or TaskTraits()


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
