"""Say why a run's figures may mean little: its model is no better than a guess, or its data have findings."""

from __future__ import annotations

from fedbus.agents.core.learning.scores import EvaluationDetails
from fedbus.agents.core.schemas.events import ModelEvaluated, RunStarted
from fedbus.agents.core.schemas.measures import ACCURACY, R2
from fedbus.agents.core.views.real_user import doubts_of_users
from fedbus.agents.core.views.run import RunView

BETTER_RECALL = 1.1
"""A model with more than this multiple of a guess's mean recall finds smaller classes, whatever its accuracy is."""
USEFUL_AUC = 0.7
"""From this mean AUC on, probabilities tell classes apart, even if the largest class always wins."""


GUESSED_AUC = 0.55
"""Up to this mean AUC, probabilities are hardly better than a guess."""
FEW_ROUNDS, ENOUGH_ROUNDS = 10, 50
"""Shorter runs than the first number are trials. Small networks with random weights need about the second."""
FALLING_LOSS = 0.02
"""A model still learns if its loss falls by this share in three rounds."""


def run_doubts(view: RunView, details: EvaluationDetails | None) -> tuple[str, ...]:
    """Return the doubts about a run. Its newest model, which ``details`` describe, counts once the run has ended."""
    if view.started is None:
        return ()
    last = view.newest_evaluation if view.finished else None
    return model_doubts(view.started, last, details) + doubts_of_users(view.real_users.values())


def model_doubts(
    started: RunStarted, evaluation: ModelEvaluated | None, details: EvaluationDetails | None
) -> tuple[str, ...]:
    """Return a sentence if a trained model is no better than a guess, and then the findings of its data."""
    if started.config.fit and evaluation and (evaluation.updated.auc or 0) > GUESSED_AUC:
        # The result of a fit is a probability. That of a rare outcome is useful although it never exceeds one half.
        return started.findings
    if evaluation is None or not evaluation.round or not (guess := _unbeaten_guess(evaluation, details)):
        return started.findings
    return f"the model of round {evaluation.round} is no better than always guessing {guess}", *started.findings


def advice_on_rounds(view: RunView, doubts: tuple[str, ...]) -> str:
    """Return advice for a short run that only guesses or still learns quickly. Return an empty text for any other."""
    last = None if view.has.fit else view.newest_evaluation
    if not (view.started and view.finished and last and FEW_ROUNDS <= last.round < ENOUGH_ROUNDS):
        return ""
    # With the default decay, the rate is too small to learn anything after about 25 rounds.
    longer = f"--rounds {ENOUGH_ROUNDS}" + " --learning-rate-decay 1" * (
        view.started.config.training.learning_rate_decay < 1
    )
    losses = [it.updated.loss or 0 for at, it in view.evaluations.items() if last.round - 3 <= at <= last.round]
    is_falling = last.updated.accuracy != 1 and losses[-1] > 0 and losses == sorted(losses, reverse=True)
    if is_falling and (fall := 1 - losses[-1] / losses[0]) > FALLING_LOSS:
        return f"the loss still fell by {fall:.0%} in the last 3 rounds; to learn more, try {longer}"
    about_data = {*view.started.findings, *doubts_of_users(view.real_users.values())}
    only_guesses = not about_data.issuperset(doubts)
    if only_guesses:
        if (view.started.partition or "").startswith("by-user"):
            return (
                "users with few examples or a single class may pull the model apart; to see what it can learn from "
                f"mixed examples, try --partition iid {longer}"
            )
        return f"try {longer}; if the model still only guesses, it needs more examples or other inputs"
    return ""


def _unbeaten_guess(evaluation: ModelEvaluated, details: EvaluationDetails | None) -> str:
    score = evaluation.updated
    if score.metric is R2:
        return "" if score.accuracy else f"the mean of the held-out examples: {R2.named(score.value or 0)}"
    if details is None or len(recalls := [each for each in details.updated.per_class if each is not None]) < 2:
        return ""
    correct, examples, _ = details.updated.counts
    # A lead of less than one standard error is luck. The recalls of a guess add up to 1.
    luck = (max(examples) * (1 - max(examples) / sum(examples))) ** 0.5
    finds_small = sum(recalls) > BETTER_RECALL and (score.auc is None or score.auc > 0.5)
    if sum(correct) > max(examples) + luck or finds_small:
        return ""
    own, guessed = (ACCURACY.text(count / sum(examples)) for count in (sum(correct), max(examples)))
    lead = ", which is within chance" if sum(correct) > max(examples) else ""
    ranks = f"; only its probabilities are better (AUC {score.auc:.3f})" if (score.auc or 0) >= USEFUL_AUC else ""
    return f"the most frequent class: accuracy {own} against {guessed}{lead}{ranks}"
