"""Say what is impossible about labels and evaluations that are valid by their schema.

Each function yields a sentence for each problem. ``fedbus.agents.runtime.foreign_events`` looks up the run's facts.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.learning.scores import ClassScores
from fedbus.agents.core.schemas.events import ImagesLabelled, ModelEvaluated
from fedbus.agents.core.schemas.results import LARGEST_COUNT, LARGEST_FLOAT, Score
from fedbus.data.wording import number_of

ACCURACY_TOLERANCE = 0.0051
"""Largest difference between an accuracy and that of its confusion matrix. A publisher may round to whole percents."""


def label_problems(labels: Sequence[int | None], *, classes: int, examples: int | None) -> Iterator[str]:
    """Check one user's labels. ``examples`` is None if their number is unknown."""
    if examples is not None and len(labels) != examples:
        counts = f"{number_of(len(labels), 'labels', commas=False)} for {number_of(examples, 'examples', commas=False)}"
        yield f"it has {counts}, and needs a class index or null for each"
    for index, label in enumerate(labels):
        if label is not None and not 0 <= label < classes:
            yield f"example {index} has the label {label}, but the run's {classes} classes are 0 to {classes - 1}"


def labelling_problems(labelled: ImagesLabelled) -> Iterator[str]:
    """Check an event's dropped examples and its numbers of tokens."""
    unlabelled = {index for index, label in enumerate(labelled.labels) if label is None}
    for image in labelled.dropped:
        if image.index not in unlabelled:
            yield f"dropped lists example {image.index} twice, or its label is not null"
        unlabelled.discard(image.index)
    if max(labelled.prompt_tokens, labelled.completion_tokens) > LARGEST_COUNT:
        yield f"it counts more than {LARGEST_COUNT:,} tokens"


def evaluation_problems(evaluated: ModelEvaluated, *, is_regression: bool) -> Iterator[str]:
    """Check the figures in an evaluation. ``is_regression`` is whether the run's label is a number."""
    if evaluated.images > LARGEST_COUNT:
        yield f"it counts more than {LARGEST_COUNT:,} examples"
    if unseen := evaluated.unseen:
        correct = max(unseen.base, unseen.updated)
        if correct > unseen.images:
            yield f"unseen has {correct} correct predictions of {number_of(unseen.images, 'examples', commas=False)}"
    if (evaluated.base_halves is None) != (evaluated.updated_halves is None):
        yield "it has only one of base_halves and updated_halves"
    # Sites that run their own code choose their measures themselves.
    if not evaluated.users:
        for name, score in _scores_by_field(evaluated).items():
            for problem in _score_problems(score, is_regression=is_regression):
                yield f"{name} {problem}"


def _scores_by_field(evaluated: ModelEvaluated) -> dict[str, Score]:
    scores = {"base": evaluated.base, "updated": evaluated.updated}
    for name, halves in (("base_halves", evaluated.base_halves), ("updated_halves", evaluated.updated_halves)):
        if halves:
            scores[f"{name}.selection"] = halves.selection
            scores[f"{name}.report"] = halves.report
    return scores


def _score_problems(score: Score, *, is_regression: bool) -> Iterator[str]:
    if score.accuracy is None or score.loss is None:
        yield "needs an accuracy and a loss"
    elif score.loss > LARGEST_FLOAT:
        yield "has a loss above the largest float32"
    if is_regression and score.mean_absolute_error is None:
        yield "needs a mean_absolute_error, because the run is a regression"
    has_regression_figures = score.mean_absolute_error is not None or score.negative_r2 is not None
    if has_regression_figures and not is_regression:
        yield "has a mean_absolute_error or a negative_r2, but the run predicts classes"


def details_problems(evaluated: ModelEvaluated, details: EvaluationDetails, classes: Sequence[str]) -> Iterator[str]:
    """Check the details of an evaluation. ``classes`` are those of the run, or the ranges of its target."""
    if details.classes != tuple(classes):
        yield f"details.classes must be the run's {len(classes)} classes in their order, beginning with {classes[0]!r}"
    models = (("base", details.base, evaluated.base), ("updated", details.updated, evaluated.updated))
    for name, by_class, score in models:
        problem = _wrong_shape(by_class, len(classes)) or _wrong_counts(by_class, score, evaluated.images)
        if problem:
            yield f"details.{name}.{problem}"
    if half := details.report_half:
        lengths = {len(half.precision), len(half.recall), len(half.f1), len(half.auc or classes)}
        if lengths != {len(classes)}:
            yield f"details.report_half needs {len(classes)} values of each measure"
    for name, by_class in details.report_counts or ():
        if problem := _wrong_shape(by_class, len(classes)):
            yield f"details.report_counts.{name}.{problem}"


def _wrong_shape(by_class: ClassScores, classes: int) -> str | None:
    lengths = {len(by_class.confusion), *map(len, by_class.confusion)}
    if lengths != {classes}:
        return f"confusion needs {classes} rows of {classes} counts"
    if len(by_class.per_class) != classes:
        return f"per_class needs {classes} values"
    if len(by_class.auc) not in (0, classes):
        return f"auc needs {classes} values"
    if max(by_class.predicted, default=0) >= classes:
        return f"predicted has a class above {classes - 1}"
    return None


def _wrong_counts(by_class: ClassScores, score: Score, examples: int) -> str | None:
    if min(map(min, by_class.confusion)) < 0:
        return "confusion has a negative count"
    counted = sum(by_class.examples)
    if counted != examples:
        return f"confusion counts {number_of(counted, 'examples', commas=False)}, but images is {examples}"
    if len(by_class.predicted) not in (0, examples):
        return f"predicted needs {examples} values"
    # For a regression, the field ``accuracy`` holds R², which does not follow from the matrix.
    if score.accuracy is None or score.mean_absolute_error is not None:
        return None
    correct = sum(by_class.counts.correct)
    if abs(correct / examples - score.accuracy) > ACCURACY_TOLERANCE:
        return f"confusion has {correct} of {examples} correct, but the accuracy is {score.accuracy:g}"
    return None
