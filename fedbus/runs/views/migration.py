"""Give the stored evaluations and results of earlier versions today's form, as a reader gets their objects.

Replays do not use this module, because they compare what was recorded.
"""

from __future__ import annotations

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.learning.task_types import traits_of
from fedbus.agents.core.schemas.events import ModelEvaluated, RunStarted
from fedbus.statistics.studies.results import StudyResult

_ON_GUESSES = (
    "The earlier version of fedbus at the sites of this study may have misread values, which would make the results "
    "wrong. It guesses the century of two-digit years, merges words that differ only in case, counts - as missing, "
    "does not compare value labels with codes, and misses thresholds with 32-bit numbers. To upgrade, see "
    "docs/sites/join.md#upgrade."
)


def lacks_class_means(evaluated: ModelEvaluated, started: RunStarted) -> bool:
    """Return whether an evaluation lacks the means over the classes, which follow from its details."""
    return evaluated.updated.recall is None and evaluated.details is not None and traits_of(started.config.kind).classes


def with_class_means(evaluated: ModelEvaluated, details: EvaluationDetails, started: RunStarted) -> ModelEvaluated:
    """Return an evaluation with the means over the classes in both of its scores."""
    if not lacks_class_means(evaluated, started):
        return evaluated
    base = evaluated.base.model_copy(update=details.base.measures.means())
    updated = evaluated.updated.model_copy(update=details.updated.measures.means())
    return evaluated.model_copy(update={"base": base, "updated": updated})


def with_warning_if_early(result: StudyResult) -> StudyResult:
    """Add the warning about its sites' reader to a result of c3590a83f."""
    if result.names_version:
        return result
    return result.model_copy(update={"warnings": (_ON_GUESSES, *result.warnings)})
