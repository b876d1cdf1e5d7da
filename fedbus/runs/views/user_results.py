"""The accuracy for each user with the base model and with the run's result, computed from the events of a run.

It is measured in one of two ways:

- ``held-back``: on some of the user's own examples, whose labels the tasks omit so that nobody trains on them. Clients
  report the predictions for all examples of their tasks, made with the model that the round starts from. So the model
  of the last round is never measured in this way.
- ``classes``: on the server's held-out examples, which belong to no user. The accuracy of each class counts as often as
  that class occurs among the user's labels.

If the users have personal models, these take the place of that result. Only the first way can measure them, and
only if clients predict with them. Hostile users are left out.

``browser_client/src/runs/user_results.ts`` computes the same for the dashboard, and ``tests/vectors/user_results.json``
has the expected results for both. All sums are taken in the same order, so that both get the same bits.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import chain
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.schemas.events import (
    ImagesLabelled,
    ModelEvaluated,
    ModelPublished,
    RunStarted,
    TaskAssigned,
    UpdateSubmitted,
)
from fedbus.agents.core.views.contents import contents_of
from fedbus.agents.core.views.wording import wording_of
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.envelope import Stored
from fedbus.runs.views.doubts import earlier_result
from fedbus.runs.views.run import RunView
from fedbus.runs.views.user_statistics import MeasuredOn, UserResults

Labels = tuple[int | None, ...]


class NoUserResultsError(FedbusError):
    """The accuracy for each user cannot be computed; the message has the reason.

    For example, the model predicts a number, or no round's model was evaluated yet.
    """

    code = "no_user_results"


@dataclass(frozen=True)
class LabelledUsers:
    """The users of a run whose accuracy counts.

    Attributes:
        started: the event that started the run.
        labels: the labels of each honest user, sorted by their names. Examples without a label have None.
        hostile: the number of hostile users.
        provider: the source of the labels. With a labeller of the user's own, it is not the one in the settings.
    """

    started: RunStarted
    labels: Mapping[str, Labels]
    hostile: int
    provider: str

    @cached_property
    def examples(self) -> NDArray[np.int64]:
        """The number of labelled examples of each user, [n]."""
        return np.array([len(labels) - labels.count(None) for labels in self.labels.values()], np.int64)

    @property
    def have_models(self) -> bool:
        """Whether each user has a personal model."""
        return self.started.config.training.has_personal_models

    @property
    def wrong_labels(self) -> float:
        """The share of labels that the run made wrong on purpose."""
        labelling = self.started.config.labelling
        return labelling.error_rate if self.provider == "truth" else 0.0


def labelled_users(events: Iterable[Stored]) -> LabelledUsers:
    """Return the users whose accuracy counts.

    Raises:
        NoUserResultsError: no user counts. The message has the reason.
    """
    started = None
    provider = ""
    labels: dict[str, Labels] = {}
    for stored in events:
        match stored.event.data:
            case RunStarted() as data if started is None:
                started = data
            case ImagesLabelled() as data:
                labels.setdefault(data.user, data.labels)
                provider = data.provider
            case _:
                pass
    if started is None:
        raise NoUserResultsError("the events do not include the run's start")
    has = contents_of(started)
    if not has.classes:
        raise NoUserResultsError("the model predicts a number, and the accuracy for each user needs classes")
    hostile = labels.keys() & set(started.attackers)
    honest = {user: labels[user] for user in sorted(labels) if user not in hostile}
    if not (has.labels and honest):
        raise NoUserResultsError(wording_of(started).no_user_results)
    return LabelledUsers(started, honest, len(hostile), provider)


def users_of_result(view: RunView, events: Sequence[Stored], details: EvaluationDetails | None) -> UserResults:
    """Return the ``user_results`` with the run's result, given the ``details`` of its newest evaluation."""
    if earlier := earlier_result(view):
        return user_results(events, view.result_details, earlier.round)
    return user_results(events, details)


def user_results(events: Sequence[Stored], details: EvaluationDetails | None, number: int | None = None) -> UserResults:
    """Return the accuracy for each user.

    Args:
        events: the events of one run.
        details: the details of the round's evaluation, if known.
        number: the round, by default the newest. Personal models are always the newest ones.

    Raises:
        NoUserResultsError: the events do not suffice. The message has the reason.
    """
    users = labelled_users(events)
    # With Ditto, clients predict with the shared model, so their predictions say nothing about the personal ones.
    if users.started.config.held_back and not users.started.config.training.ditto:
        results = _on_held_back(events, users, None if users.have_models else number)
        if results is not None:
            return results
    if users.have_models:
        raise NoUserResultsError(
            "the users have personal models",
            hint="fedbus users measures them, for a run on a bus or in a recording with --include all",
        )
    evaluated = [stored.event.data.round for stored in events if isinstance(stored.event.data, ModelEvaluated)]
    number = number or max(evaluated, default=0)
    if details is None or not number:
        raise NoUserResultsError("no model of a round was evaluated yet")
    return _by_class(users, details, number)


def _by_class(labelled: LabelledUsers, details: EvaluationDetails, number: int) -> UserResults:
    """Measure on the held-out examples, weighted by the classes of each user's labels."""
    user_indices, classes = _flat(labelled)
    # None, for a class without an accuracy, becomes NaN.
    base, updated = (np.array(scores.per_class, np.float64) for scores in (details.base, details.updated))
    # An example counts if both models have an accuracy for its class.
    has_accuracy = np.isfinite(base) & np.isfinite(updated)
    is_known_class = classes < len(has_accuracy)
    counted = is_known_class.copy()
    counted[is_known_class] = has_accuracy[classes[is_known_class]]
    users_counted = user_indices[counted]
    classes_counted = classes[counted]
    measured = np.bincount(users_counted, minlength=len(labelled.labels))
    before, after = (
        np.bincount(users_counted, weights=accuracy[classes_counted], minlength=len(labelled.labels))
        for accuracy in (base, updated)
    )
    return results_of("classes", number, labelled, measured, before, after)


def _on_held_back(events: Sequence[Stored], labelled: LabelledUsers, until: int | None) -> UserResults | None:
    """Measure on the examples that were held back, with a model up to the round ``until``.

    A comparison needs a user's predictions with the base model and with a later one. The later model is the newest for
    which at least half of the users have both. Return None if there is none, as when rounds select only few users.
    """
    labels = labelled.labels
    base = labelled.started.base_model.sha256
    round_of_model = {base: 0}
    updates: list[UpdateSubmitted] = []
    held_back: dict[str, tuple[int, ...]] = {}
    for stored in events:
        match data := stored.event.data:
            case ModelPublished():
                round_of_model.setdefault(data.model.sha256, data.round)
            case TaskAssigned() if data.user in labels and data.user not in held_back:
                held_back[data.user] = _left_out(labels[data.user], data.labels)
            case UpdateSubmitted() if data.user in labels and data.metrics.predictions:
                updates.append(data)
            case _:
                pass
    # An update's ``base_model`` is the model that its round started from, and so the one that made its predictions.
    measurable = [update for update in updates if held_back.get(update.user)]
    with_base = {update.user: update for update in measurable if update.base_model == base}
    comparable = [update for update in updates if update.user in with_base]
    updates_by_model = Counter(update.base_model for update in comparable if update.base_model != base)
    common_models = [model for model, count in updates_by_model.items() if 2 * count >= len(labels)]
    common_rounds = [round_of_model.get(model, 0) for model in common_models]
    if until is not None:
        common_rounds = [number for number in common_rounds if number <= until]
    newest = max(common_rounds, default=0)
    if not newest:
        return None
    with_newest = {update.user: update for update in comparable if round_of_model.get(update.base_model) == newest}

    measured = np.zeros(len(labels), np.int64)
    before = np.zeros(len(labels))
    after = np.zeros(len(labels))
    for index, user in enumerate(labels):
        if user in with_newest:
            measured[index] = len(held_back[user])
            before[index] = _correct(labels[user], held_back[user], with_base[user])
            after[index] = _correct(labels[user], held_back[user], with_newest[user])
    return results_of("held-back", newest, labelled, measured, before, after)


def results_of(
    measured_on: MeasuredOn,
    newest: int,
    labelled: LabelledUsers,
    measured: NDArray[np.int64],
    before: NDArray[Any],
    after: NDArray[Any],
    alone: NDArray[Any] | None = None,
) -> UserResults:
    """Return the results of all users for whom something was measured. Each array has one value for each user.

    Args:
        newest: the round of the model that is compared with the base model.
        measured: the number of measured examples.
        before, after, alone: how many of them are right, or are expected to be: with the base model, with the newer
            one, and with a model that was trained on the user's examples alone.

    Raises:
        NoUserResultsError: no user has a measured example.
    """
    kept = measured > 0
    if not kept.any():
        raise NoUserResultsError("no user has a labelled example on which the accuracy can be measured")
    return UserResults(
        measured_on=measured_on,
        round=newest,
        users=tuple(user for user, is_kept in zip(labelled.labels, kept.tolist(), strict=True) if is_kept),
        examples=labelled.examples[kept],
        before=before[kept] / measured[kept],
        after=after[kept] / measured[kept],
        hostile=labelled.hostile,
        unmeasured=int(np.count_nonzero(~kept)),
        wrong_labels=labelled.wrong_labels if measured_on == "held-back" else 0.0,
        personal=labelled.have_models,
        alone=None if alone is None else alone[kept] / measured[kept],
    )


def _flat(users: LabelledUsers) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
    """Return for each labelled example the index of its user, and its class."""
    classes = (label for label in chain.from_iterable(users.labels.values()) if label is not None)
    return np.repeat(np.arange(len(users.labels)), users.examples), np.fromiter(classes, np.int64)


def _left_out(labels: Labels, of_task: Labels) -> tuple[int, ...]:
    """Return the indices of the examples that have a label, but not in the user's tasks."""
    indices = []
    for index, (label, task_label) in enumerate(zip(labels, of_task, strict=False)):
        if label is not None and task_label is None:
            indices.append(index)
    return tuple(indices)


def _correct(labels: Labels, indices: Sequence[int], data: UpdateSubmitted) -> int:
    """Count the examples with these indices whose label the update's client has predicted."""
    predictions = data.metrics.predictions
    return sum(index < len(predictions) and predictions[index] == labels[index] for index in indices)
