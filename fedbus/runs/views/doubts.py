"""Explain why a run's figures may mean little, and what to try next.

Either the model is no better than a constant guess, its labels hold it back, or the checks of the data had findings.
"""

from __future__ import annotations

from collections.abc import Mapping

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.rounds.learned_classes import GUESSED_AUC
from fedbus.agents.core.schemas.events import ModelEvaluated, RunStarted
from fedbus.agents.core.schemas.measures import ACCURACY, R2
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_dataset import lines_of
from fedbus.agents.core.views.contents import contents_of, is_for_estimates
from fedbus.runs.views.comparison import are_most_by_person, compare_model
from fedbus.runs.views.label_doubts import ClassCount, label_doubts
from fedbus.runs.views.real_user import doubts_of_users
from fedbus.runs.views.run import RunView

BETTER_RECALL = 1.1
"""A model with more than this multiple of a guess's mean recall finds smaller classes, whatever its accuracy is."""
USEFUL_AUC = 0.7
"""From this mean AUC on, probabilities tell classes apart, even if the largest class always wins."""
FEW_ROUNDS = 10
"""A shorter run is only a trial, and gets no advice."""
ENOUGH_ROUNDS = 50
"""Small networks that start from random weights need about this many rounds."""
RECENT_ROUNDS = 3
FALLING_LOSS = 0.02
"""A model still learns if its loss has fallen by more than this share in the last ``RECENT_ROUNDS``."""
_ONLY_GUESSES = "is no better than always guessing"


def run_doubts(view: RunView, details: EvaluationDetails | None) -> tuple[str, ...]:
    """Return the doubts about a run, including those that its sites (``real_users``) have about their own data.

    Once the run has ended, this judges the model that its summary names. ``details`` has the results by class of the
    newest model.
    """
    if view.started is None:
        return ()
    judged = view.newest_evaluation if view.finished else None
    if earlier := earlier_result(view):
        judged = earlier
        details = view.result_details
    of_model = model_doubts(view.started, judged, details)
    labels = view.labels.by_class if view.labels else {}
    by_person = view.labels.by_person if view.labels else 0
    is_independent = view.result is not None and view.result.is_independent
    of_model += doubts_of_labels(view.started, judged, details, labels, by_person, is_independent=is_independent)
    # A result repeats the findings of its run's start.
    return tuple(dict.fromkeys((*result_warnings(view), *of_model, *doubts_of_users(view.real_users.values()))))


def result_warnings(view: RunView) -> tuple[str, ...]:
    """Return the warnings in the result of a fit or a study, and none for any other run."""
    result = view.study_result or view.fit_result
    return tuple(result.warnings) if result else ()


def doubts_of_labels(
    started: RunStarted,
    evaluation: ModelEvaluated | None,
    details: EvaluationDetails | None,
    labels: Mapping[int, int],
    by_person: int,
    *,
    is_independent: bool = False,
) -> tuple[str, ...]:
    """Return what limits a model that a labeller has taught.

    ``labels`` counts the users' labels by class, and ``by_person`` those of them that a person has given.
    """
    is_by_person = are_most_by_person(labels, by_person)
    comparison = compare_model(started, evaluation, is_independent=is_independent, is_by_person=is_by_person)
    if comparison is None:
        return ()
    held_out = zip(details.classes, details.updated.examples, strict=True) if details else ()
    classes = [ClassCount(name, labels.get(index, 0), count) for index, (name, count) in enumerate(held_out)]
    return label_doubts(comparison, classes)


def earlier_result(view: RunView) -> ModelEvaluated | None:
    """Return the evaluation of the run's result, unless that is the newest model."""
    result = view.result
    evaluation = view.evaluations.get(result.round) if result else None
    return None if evaluation == view.newest_evaluation else evaluation


def model_doubts(
    started: RunStarted, evaluation: ModelEvaluated | None, details: EvaluationDetails | None
) -> tuple[str, ...]:
    """Return a sentence if a trained model is no better than a guess, and then the findings of its data."""
    findings = lines_of(started.findings)
    # Estimates are right even if their inputs predict nothing, as in a trial of a useless drug.
    if evaluation is None or evaluation.round == 0 or is_for_estimates(started):
        return findings
    has_coefficients = contents_of(started).coefficients
    if has_coefficients and (evaluation.updated.auc or 0) > GUESSED_AUC:
        # A fitted regression is meant to estimate probabilities. For a rare outcome they never exceed one half, so its
        # accuracy is that of a guess although the model is useful.
        return findings
    guess = unbeaten_guess(evaluation.updated, details, contents_of(started).worded(ACCURACY).name)
    if not guess:
        return findings
    return f"the model of round {evaluation.round} {_ONLY_GUESSES} {guess}", *findings


def advice_on_rounds(view: RunView, doubts: tuple[str, ...]) -> str:
    """Return advice for a short run that only guesses or still learns quickly. Return an empty text for any other."""
    # A run without ``interim_models`` ends when it has converged, so more rounds would not help.
    if not (view.started and view.finished and view.has.interim_models):
        return ""
    last = view.newest_evaluation
    if last is None or not FEW_ROUNDS <= last.round < ENOUGH_ROUNDS:
        return ""
    longer = f"--rounds {ENOUGH_ROUNDS}"
    fall = _recent_fall_of_loss(view, last)
    if fall > FALLING_LOSS:
        return f"the loss still fell by {fall:.0%} in the last {RECENT_ROUNDS} rounds; to learn more, try {longer}"
    only_guesses = any(_ONLY_GUESSES in doubt for doubt in doubts)
    if only_guesses:
        if (view.started.partition or "").startswith("by-user"):
            return (
                "users with few examples or a single class may pull the model apart; to see what it can learn from "
                f"mixed examples, try --partition iid {longer}"
            )
        return f"try {longer}; if the model still only guesses, it needs more examples or other inputs"
    return ""


def _recent_fall_of_loss(view: RunView, last: ModelEvaluated) -> float:
    """Return the share by which the loss has lately fallen, or 0 if it has also risen or nothing is left to learn."""
    recent = range(last.round - RECENT_ROUNDS, last.round + 1)
    scores = [evaluation.updated for number, evaluation in view.evaluations.items() if number in recent]
    losses = [score.loss or 0 for score in scores]
    can_improve = last.updated.accuracy != 1 and losses[-1] > 0
    if can_improve and losses == sorted(losses, reverse=True):
        return 1 - losses[-1] / losses[0]
    return 0.0


def unbeaten_guess(score: Score, details: EvaluationDetails | None, measure: str) -> str:
    """Describe the constant guess that is as good as the model. Return "" if the model is better, or may be."""
    if score.metric is R2:
        # For a numeric label, ``accuracy`` is R² cut off at 0. Any positive value beats guessing the mean.
        return "" if score.accuracy else f"the mean of the test examples: {R2.named(score.value or 0)}"
    if details is None:
        # Sites can withhold the confusion matrix, and with it the sizes of the classes.
        return f"at random: AUC {score.auc:.3f}" if score.auc is not None and score.auc <= GUESSED_AUC else ""
    recalls = [recall for recall in details.updated.per_class if recall is not None]
    if len(recalls) < 2:
        return ""
    correct_by_class, examples_by_class, _ = details.updated.counts
    examples = sum(examples_by_class)
    model_correct = sum(correct_by_class)
    guess_correct = max(examples_by_class)
    # A lead of less than one standard error is luck.
    standard_error = (guess_correct * (1 - guess_correct / examples)) ** 0.5
    # The recalls of a guess add up to 1, and its AUC is one half.
    finds_small_classes = sum(recalls) > BETTER_RECALL and (score.auc is None or score.auc > 0.5)
    if model_correct > guess_correct + standard_error or finds_small_classes:
        return ""
    model_accuracy = ACCURACY.text(model_correct / examples)
    guess_accuracy = ACCURACY.text(guess_correct / examples)
    text = f"the most frequent class: {measure} {model_accuracy} against {guess_accuracy}"
    if model_correct > guess_correct:
        text += ", which is within chance"
    if (score.auc or 0) >= USEFUL_AUC:
        text += f"; only its probabilities are better (AUC {score.auc:.3f})"
    return text
