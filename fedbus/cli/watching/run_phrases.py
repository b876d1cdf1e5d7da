"""Phrases about a run that the log and the live display of ``fedbus watch`` share, so that both use the same words."""

from __future__ import annotations

from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import noun_for_examples
from fedbus.agents.core.views.best import ScoredRound, measured_on
from fedbus.agents.core.views.metric import criterion_text, further_criterion
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE
from fedbus.data.wording import first_of, number_of
from fedbus.runs.views.run import RunView

SHOWN_USERS = 8
"""Most sites that a line of either display names."""

SHOWN_ATTACKERS = 5
"""Names of hostile users in the line about a run's attack, so that it fits a terminal."""

ONLY_GUESSES = "its new head can only guess"
"""Stands in place of the scores of such a base model."""


def result_text(view: RunView) -> str:
    """Return the run's result with its round, or "" without the score of a trained model."""
    result = view.result
    if result is None or result.round == 0 or not view.has.interim_models:
        return ""
    return result.in_words(view.criterion, noun_of(view))


def steps_after_a_round(run: str) -> tuple[str, ...]:
    """Return the lines on how to continue a run whose sites label their own photos."""
    return (
        "each owner can correct labels on the site's page; about ten help most",
        "a site in a browser then makes a model itself; ask the owners of other sites whether they are done",
        f"then make the next model with: fedbus round start {run}",
        f"each site gets every model; to get the newest one here: fedbus model export {run} -o model",
    )


def best_text(view: RunView, best: ScoredRound) -> str:
    """Return the value of the run's criterion for its best round, and on what it was measured."""
    where = measured_on(noun_of(view), is_independent=best.halves is not None)
    return f"{criterion_text(best.criterion, best.reported)} on {where}"


def further_of(view: RunView, score: Score) -> Criterion | None:
    """Return a further measure to show beside a model's accuracy and loss, or None.

    It is the run's criterion, such as F1, or else the mean recall if the accuracy hides classes that the model misses.
    """
    further = further_criterion(view.criterion, task_type_of(view), score.accuracy, score.recall)
    is_main_measure = further is not None and further.name == score.metric.name
    return None if is_main_measure else further


def attack_text(started: RunStarted) -> str:
    """Return a clause with the run's attack and the first hostile users, or an empty string."""
    if started.config.attack is None:
        return ""
    names = first_of(started.attackers, SHOWN_ATTACKERS)
    return f"{started.config.attack.kind} by {number_of(len(started.attackers), 'Byzantine users')}: {names}"


def marked_user(view: RunView, user: str) -> str:
    """Return the name of a user, with a mark if the user is hostile."""
    return f"{user} (Byzantine)" if view.started is not None and user in view.started.attackers else user


def task_type_of(view: RunView) -> str:
    """Return the run's task type."""
    return view.started.config.kind if view.started else DEFAULT_TASK_TYPE


def noun_of(view: RunView) -> str:
    """Return the noun for the run's examples: images or examples."""
    return noun_for_examples(task_type_of(view))
