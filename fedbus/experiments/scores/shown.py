"""Choose the measures that an experiment shows.

Those that the user asks for are checked before anything is simulated. The defaults add others where the accuracy would
mislead: with personal models, and with a rare class.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence

from fedbus.agents.core.learning.task_types import traits_of
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.artifacts.manifest import load_manifest
from fedbus.artifacts.task_type_names import OWN_CODE
from fedbus.experiments.experiment_run import ExperimentRun
from fedbus.experiments.scores.measures import FINAL, LOSS, USERS, RunMeasure
from fedbus.experiments.scores.reading import MAX_CLASSES
from fedbus.experiments.scores.run_scores import RunScores
from fedbus.requests.parsing import RunFileError
from fedbus.runs.views.classes import rare_classes

AnyRun = ExperimentRun | RunScores
"""A run that is still to be simulated, or the scores of a finished one."""


def choose_measure(
    wanted: Sequence[RunMeasure], groups: Sequence[Sequence[AnyRun]], report: Callable[[str], object]
) -> RunMeasure:
    """Return the first measure to show. Default: ``users`` if there are personal models and it can be measured.

    Args:
        groups: the pending and finished runs of a sweep, or those of each method of a comparison.
        report: called with a warning if the measures leave out the users' personal models.

    Raises:
        RunFileError: a group has no run with one of the wanted measures.
    """
    for group in groups:
        for criterion in dict.fromkeys(measure.criterion for measure in wanted):
            if group and all(_problem(criterion, run) for run in group):
                raise RunFileError(f"the runs have no {criterion}", hint=_problem(criterion, group[0]))
    is_measured = all(any(map(_measures_users, group)) for group in groups)
    is_personal = any(_has_personal_models(run) for group in groups for run in group)
    # ``is_measured``: each group has a run that measures ``USERS``. Otherwise, the groups cannot be compared by it.
    how = "simulate with held_back = 0.2, which keeps a fifth of each user's examples for it"
    if USERS in wanted and not is_measured:
        raise RunFileError("the accuracy of the users is not measured in these runs", hint=how)
    default = USERS if is_personal and is_measured else FINAL
    measures = wanted or [default]
    if is_personal and USERS not in measures:
        report(
            "The users have personal models, but the accuracy is that of the shared model. To see the accuracy of the "
            f"users' own models, {'the metric users shows it' if is_measured else how}."
        )
    return measures[0]


def _has_personal_models(run: AnyRun) -> bool:
    if isinstance(run, RunScores):
        return run.has_personal
    return run.config.training.has_personal_models


def _problem(criterion: Criterion, run: AnyRun) -> str:
    """Return why a run has no value for a criterion, and what to do. Return "" if it has one."""
    if isinstance(run, RunScores):
        # The run has finished.
        if criterion in run.curves:
            return ""
        if run.task_type == OWN_CODE:
            return "their code does not report it: choose another metric, such as loss"
        # Before blaming the recording, check whether the criterion is impossible. It may name an unknown class, or need
        # classes although the model predicts a number.
        is_regression = traits_of(run.task_type).regression
        problem = ""
        if run.classes or is_regression:
            problem = criterion.problem_with([*run.classes], is_regression=is_regression)
        return problem or "their recordings lack it: simulate them again, or choose another metric"
    # The run has not begun, so its code or its model must show which scores it will have.
    if run.sources.code and "evaluate" in run.sources.code.source.functions:
        return "own code reports only means: omit the class" if criterion.class_name else ""
    classes = load_manifest(run.sources.artifacts, verify=False).model.classes
    # With many classes, a run keeps the curve of a single class only if that is its own criterion.
    if criterion.class_name and len(classes) > MAX_CLASSES and criterion != run.config.criterion:
        return f'with more than {MAX_CLASSES} classes, a class needs the setting best_by = "{criterion}"'
    return criterion.problem_with(classes, is_regression=traits_of(run.config.kind).regression)


def _measures_users(run: AnyRun) -> bool:
    """Return whether a run has or will have a value of ``USERS``. That needs held-back examples, and a classifier."""
    if isinstance(run, RunScores):
        return run.users is not None
    return run.config.held_back > 0 and traits_of(run.config.kind).classes


def for_rare_class(runs: Collection[RunScores]) -> list[RunMeasure]:
    """Return the measures that a default table adds for the rarest class, if one is rare. Accuracy hides it.

    A model that predicts tokens gets none, because most tokens are rare.
    """
    classes = next((run.classes for run in runs if traits_of(run.task_type).named_classes), {})
    rare_indices = rare_classes(list(classes.values()))
    if not rare_indices:
        return []
    rarest = list(classes)[rare_indices[0]]
    measures = []
    for score in ("recall", "precision", "auc"):
        criterion = Criterion(score, rarest)
        if all(criterion in run.curves for run in runs):
            measures.append(RunMeasure("final", criterion))
    return measures


def further_measures(runs: Collection[RunScores]) -> list[RunMeasure]:
    """Return a default table's further measures: the criteria that chose best rounds, and those of a rare class."""
    criteria = [RunMeasure("final", run.best_by) for run in runs if run.best_by != FINAL.criterion]
    return [*dict.fromkeys([*sorted(criteria), *for_rare_class(runs)])]


def deciding_measure(runs: Collection[RunScores]) -> RunMeasure:
    """Return the measure by which to rank these runs: the F1 of a rare class, the accuracy, or else the loss."""
    if runs and not any(FINAL.criterion in run.curves for run in runs):
        return LOSS
    rare = for_rare_class(runs)
    if not rare:
        return FINAL
    rarest_class = rare[0].criterion.class_name
    return RunMeasure("final", Criterion("f1", rarest_class))
