"""Choose what a table or a comparison shows. With personal models, the shared model's accuracy would mislead."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from fedbus.agents.core.schemas.run_config import REGRESSION
from fedbus.agents.runtime.run_control.run_file import RunFileError
from fedbus.agents.tools.experiments.planned_run import PlannedRun
from fedbus.agents.tools.experiments.results import Measure
from fedbus.agents.tools.experiments.scores import RunScores

HOW = "simulate with held_back = 0.2, which keeps a fifth of each user's examples for it"
SHARED = "The users have personal models, but the accuracy is that of the shared model."


class UserModels(NamedTuple):
    """What decides the measure of a run: whether it has personal models, and whether its users are measured."""

    personal: bool
    measured: bool


class ChosenMeasure(NamedTuple):
    """A measure, and a sentence about personal models that it does not show. The sentence can be empty."""

    measure: Measure
    note: str = ""


def user_models(runs: Iterable[PlannedRun], finished: Iterable[RunScores] = ()) -> set[UserModels]:
    """Return the different values for planned and finished runs."""
    planned = {
        UserModels(run.config.training.has_personal_models, run.config.held_back > 0 and run.config.kind != REGRESSION)
        for run in runs
    }
    return planned | {UserModels(scores.has_personal, scores.users is not None) for scores in finished}


def choose_measure(wanted: Measure | None, groups: Sequence[set[UserModels]]) -> ChosenMeasure:
    """Return the measure to show. Default: ``users`` if there are personal models and it can be measured.

    Args:
        groups: the runs of a sweep, or those of each side of a comparison.

    Raises:
        RunFileError: ``users`` is wanted, and a group has no run that measures it.
    """
    is_measured = all(any(models.measured for models in group) for group in groups)
    is_personal = any(models.personal for group in groups for models in group)
    if wanted == "users" and not is_measured:
        raise RunFileError("the accuracy of the users is not measured in these runs", hint=HOW)
    if wanted is None and is_personal and is_measured:
        return ChosenMeasure("users")
    measure = wanted or "final"
    if measure == "users" or not is_personal:
        return ChosenMeasure(measure)
    how = "the metric users shows it" if is_measured else HOW
    return ChosenMeasure(measure, f"{SHARED} To see the accuracy of the users' own models, {how}.")
