"""The accuracy for each user with the base model and with the newest model, computed from the events of a run.

``summary_of`` reduces it to means, spread and distribution. It is measured in one of two ways:

- ``held-back``: on the examples that the run held back from the user (``RunConfig.held_back``). Clients report the
  predictions for all examples of their tasks, made with the model that the round starts from. So the model of the last
  round is never measured in this way.
- ``classes``: on the held-out examples. Each class counts as often as it occurs among the user's labels.

If the users have personal models, these take the place of the newest model. Events suffice to measure them only if some
of the parameters are personal and examples were held back.

``browser_client/src/runs/user_results.ts`` computes the same for the dashboard, and ``tests/vectors/user_results.json``
has the expected results for both. All sums are taken in the same order, so that both get the same bits.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Literal

import numpy as np
from numpy.typing import NDArray
from pydantic import Field

from fedbus.agents.core.learning.scores import EvaluationDetails
from fedbus.agents.core.schemas.events import (
    ImagesLabelled,
    ModelEvaluated,
    ModelPublished,
    RunStarted,
    TaskAssigned,
    UpdateSubmitted,
)
from fedbus.agents.core.views.contents import contents_of
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.values import Frozen, optional

MeasuredOn = Literal["held-back", "classes"]
Floats = NDArray[np.float64]
Labels = tuple[int | None, ...]
BINS = 10
"""Ranges of accuracy in a distribution. Each covers 10 percentage points."""
MOST_LISTED_USERS = 20
"""Users with the lowest accuracy that a summary lists. A run can have 100,000 users."""


class NoUserResultsError(FedbusError):
    """The accuracy for each user cannot be computed; the message has the reason.

    For example, the model estimates a quantity, or no round's model was evaluated yet.
    """

    code = "no_user_results"


@dataclass(frozen=True)
class UserResults:
    """The accuracy for each user, sorted by their names.

    Attributes:
        measured_on: see the module.
        round: the round whose model is the newest one that was measured.
        users: the names of the users.
        examples: the number of labelled examples of each user, int64 [n]. It is the weight in the weighted mean.
        before, after: the accuracy with the base model and with the model of ``round``, 0 to 1, [n].
        hostile: the number of hostile users. They are left out.
        unmeasured: the number of other users who are left out, because nothing was measured for them.
        wrong_labels: the share of labels that the run made wrong on purpose, if it is measured on held-back examples.
        personal: whether ``after`` is the accuracy of each user's personal model.
        alone: the accuracy of a model that was trained only on the user's own examples, [n], if it was computed.
    """

    measured_on: MeasuredOn
    round: int
    users: tuple[str, ...]
    examples: NDArray[np.int64]
    before: Floats
    after: Floats
    hostile: int = 0
    unmeasured: int = 0
    wrong_labels: float = 0.0
    personal: bool = False
    alone: Floats | None = None


@dataclass(frozen=True)
class LabelledUsers:
    """The users of a run whose accuracy counts.

    Attributes:
        started: the event that started the run.
        labels: the labels of each honest user, sorted by their names. Examples without a label have None.
        hostile: the number of hostile users.
    """

    started: RunStarted
    labels: Mapping[str, Labels]
    hostile: int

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
        return labelling.error_rate if labelling.provider == "truth" else 0.0


def labelled_users(events: Iterable[Stored]) -> LabelledUsers:
    """Return the users whose accuracy counts.

    Raises:
        NoUserResultsError: no user counts. The message has the reason.
    """
    started, labels = None, dict[str, Labels]()
    for stored in events:
        match stored.event.data:
            case RunStarted() as data if started is None:
                started = data
            case ImagesLabelled() as data:
                labels.setdefault(data.user, data.labels)
            case _:
                pass
    if started is None:
        raise NoUserResultsError("the events do not include the run's start")
    if not (has := contents_of(started)).classes:
        raise NoUserResultsError("the model estimates a quantity, and the accuracy for each user needs classes")
    if has.visitors:
        raise NoUserResultsError("visitors keep their examples; fedbus report shows their pooled scores")
    hostile = labels.keys() & set(started.attackers)
    honest = {user: labels[user] for user in sorted(labels) if user not in hostile}
    if not (has.labels and honest):
        raise NoUserResultsError("the run has no labels of single users")
    return LabelledUsers(started, honest, len(hostile))


def user_results(events: Sequence[Stored], details: EvaluationDetails | None) -> UserResults:
    """Return the accuracy for each user.

    Args:
        events: the events of one run.
        details: the details of its newest evaluation, if known.

    Raises:
        NoUserResultsError: the events do not suffice. The message has the reason.
    """
    users = labelled_users(events)
    # With Ditto, clients predict with the shared model.
    if users.started.config.held_back and not users.started.config.training.ditto:
        results = _on_held_back(events, users)
        if results is not None:
            return results
    if users.have_models:
        raise NoUserResultsError(
            "the users have personal models",
            hint="fedbus users measures them, for a run on a bus or in a recording with --include all",
        )
    newest = max((data.round for stored in events if isinstance(data := stored.event.data, ModelEvaluated)), default=0)
    if details is None or not newest:
        raise NoUserResultsError("no model of a round was evaluated yet")
    return _by_class(users, details, newest)


def _by_class(labelled: LabelledUsers, details: EvaluationDetails, newest: int) -> UserResults:
    """Measure on the held-out examples, weighted by the classes of each user's labels."""
    owners, classes = _flat(labelled.labels)
    base, updated = (_accuracies(scores.per_class) for scores in (details.base, details.updated))
    known = np.isfinite(base) & np.isfinite(updated)
    counted = classes < len(known)
    counted[counted] = known[classes[counted]]
    owners_counted, classes_counted = owners[counted], classes[counted]
    measured = np.bincount(owners_counted, minlength=len(labelled.labels))
    before, after = (
        np.bincount(owners_counted, weights=accuracy[classes_counted], minlength=len(labelled.labels))
        for accuracy in (base, updated)
    )
    return results_of("classes", newest, labelled, measured, before, after)


def _on_held_back(events: Sequence[Stored], labelled: LabelledUsers) -> UserResults | None:
    """Measure on the examples that were held back.

    Users count if clients predicted their examples both with the base model and with the newest model for which that
    holds for at least half of the users. Without such a model, return None. Rounds that select few users have none.
    """
    labels, base = labelled.labels, labelled.started.base_model.sha256
    rounds = {base: 0}
    updates: list[UpdateSubmitted] = []
    held_back: dict[str, tuple[int, ...]] = {}
    for stored in events:
        match data := stored.event.data:
            case ModelPublished():
                rounds.setdefault(data.model.sha256, data.round)
            case TaskAssigned() if data.user in labels and data.user not in held_back:
                held_back[data.user] = _left_out(labels[data.user], data.labels)
            case UpdateSubmitted() if data.user in labels and data.metrics.predictions:
                updates.append(data)
            case _:
                pass
    first = {data.user: data for data in updates if data.base_model == base and held_back.get(data.user)}
    counts = Counter(data.base_model for data in updates if data.user in first and data.base_model != base)
    newest = max((rounds.get(model, 0) for model, count in counts.items() if 2 * count >= len(labels)), default=0)
    if not newest:
        return None
    last = {data.user: data for data in updates if rounds.get(data.base_model) == newest and data.user in first}
    measured = np.array([len(held_back[user]) if user in last else 0 for user in labels], np.int64)
    before, after = (
        np.array([_correct(labels[user], held_back[user], of[user]) if user in last else 0 for user in labels], float)
        for of in (first, last)
    )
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
    """Return the results of all users with ``measured`` examples.

    ``before``, ``after`` and ``alone`` have the numbers of correct ones, or sums of accuracies over them.

    Raises:
        NoUserResultsError: no user has any.
    """
    kept = measured > 0
    if not kept.any():
        raise NoUserResultsError("no user has a labelled example on which the accuracy can be measured")
    return UserResults(
        measured_on,
        newest,
        tuple(user for user, is_kept in zip(labelled.labels, kept.tolist(), strict=True) if is_kept),
        labelled.examples[kept],
        before[kept] / measured[kept],
        after[kept] / measured[kept],
        labelled.hostile,
        int(np.count_nonzero(~kept)),
        labelled.wrong_labels if measured_on == "held-back" else 0.0,
        labelled.have_models,
        None if alone is None else alone[kept] / measured[kept],
    )


def _flat(labels: Mapping[str, Labels]) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
    """Return for each labelled example the index of its user, and its class."""
    counts = np.fromiter(map(len, labels.values()), np.int64, len(labels))
    classes = np.fromiter(_numbers(labels.values()), np.int64, int(counts.sum()))
    owners = np.repeat(np.arange(len(labels)), counts)
    return owners[classes >= 0], classes[classes >= 0]


def _numbers(labels: Iterable[Labels]) -> Iterable[int]:
    return (-1 if label is None else label for of_user in labels for label in of_user)


def _accuracies(per_class: Sequence[float | None]) -> Floats:
    return np.array([np.nan if accuracy is None else accuracy for accuracy in per_class], np.float64)


def _left_out(labels: Labels, of_task: Labels) -> tuple[int, ...]:
    """Return the indices of the examples that have a label, but not in the user's tasks."""
    pairs = enumerate(zip(labels, of_task, strict=False))
    return tuple(index for index, (label, trained) in pairs if label is not None and trained is None)


def _correct(labels: Labels, indices: Sequence[int], data: UpdateSubmitted) -> int:
    predictions = data.metrics.predictions
    return sum(index < len(predictions) and predictions[index] == labels[index] for index in indices)


class Distribution(Frozen):
    """The distribution of the users' accuracies with one model. Accuracies are fractions of 1."""

    mean: float = Field(description="mean over the users")
    weighted_mean: float = Field(description="mean over the users, weighted by their numbers of labelled examples")
    standard_deviation: float = Field(description="spread over the users")
    worst_tenth: float = Field(description="mean over the tenth of the users with the lowest accuracy, at least one")
    best_tenth: float = Field(description="mean over the tenth of the users with the highest accuracy, at least one")
    histogram: tuple[int, ...] = Field(description="number of users with 0 to 10 %, 10 to 20 %, … accuracy")


class UserAccuracy(Frozen):
    """One user: number of labelled examples, and accuracy with each model as a fraction of 1."""

    user: str
    examples: int
    before: float
    after: float
    alone: float | None = Field(default=None, exclude_if=lambda accuracy: accuracy is None)


class UserSummary(Frozen):
    """The accuracy for each user with the base model (``before``) and with the model of ``round`` (``after``)."""

    measured_on: MeasuredOn = Field(
        description="held-back: examples that the run held back from each user; classes: held-out examples, weighted "
        "by the classes of each user's labels"
    )
    round: int = Field(description="round of the newest model that was measured")
    users: int = Field(description="number of users that count")
    hostile: int = Field(description="number of hostile users, who do not count")
    unmeasured: int = Field(description="number of other users who do not count, as nothing was measured for them")
    wrong_labels: float = optional(
        0.0, "share of the held-back examples with a label made wrong on purpose, to simulate errors"
    )
    personal: bool = optional(False, "true: after the run, each user has a personal model")
    better: int = Field(description="number of users whose accuracy is higher than with the base model")
    worse: int = Field(description="number of users whose accuracy is lower than with the base model")
    before: Distribution
    after: Distribution
    alone: Distribution | None = optional(
        None, "models that were trained on the examples of each user alone, if they were computed"
    )
    better_than_alone: int | None = optional(None, "number of users for whom the run's model is better than their own")
    worse_than_alone: int | None = optional(None, "number of users for whom the run's model is worse than their own")
    lowest: tuple[UserAccuracy, ...] = Field(
        description=f"the tenth of the users with the lowest accuracy after the run, at most {MOST_LISTED_USERS}"
    )


def summary_of(results: UserResults) -> UserSummary:
    """Return the summary of the users' results."""
    lowest = np.argsort(results.after, kind="stable")[: min(_tenth(len(results.users)), MOST_LISTED_USERS)]
    weights, alone = results.examples.astype(float), results.alone
    return UserSummary(
        measured_on=results.measured_on,
        round=results.round,
        users=len(results.users),
        hostile=results.hostile,
        unmeasured=results.unmeasured,
        wrong_labels=results.wrong_labels,
        personal=results.personal,
        better=int(np.count_nonzero(results.after > results.before)),
        worse=int(np.count_nonzero(results.after < results.before)),
        before=distribution(results.before, weights),
        after=distribution(results.after, weights),
        alone=None if alone is None else distribution(alone, weights),
        better_than_alone=None if alone is None else int(np.count_nonzero(results.after > alone)),
        worse_than_alone=None if alone is None else int(np.count_nonzero(results.after < alone)),
        lowest=tuple(
            UserAccuracy(
                user=results.users[index],
                examples=int(results.examples[index]),
                before=float(results.before[index]),
                after=float(results.after[index]),
                alone=None if alone is None else float(alone[index]),
            )
            for index in lowest.tolist()
        ),
    )


def distribution(accuracies: Floats, weights: Floats) -> Distribution:
    """Return the distribution of accuracies [n] of users with these weights [n], n >= 1."""
    count, tenth, ordered = len(accuracies), _tenth(len(accuracies)), np.sort(accuracies)
    mean = _sum(accuracies) / count
    return Distribution(
        mean=mean,
        weighted_mean=_sum(accuracies * weights) / _sum(weights),
        standard_deviation=math.sqrt(_sum((accuracies - mean) ** 2) / count),
        worst_tenth=_sum(ordered[:tenth]) / tenth,
        best_tenth=_sum(ordered[-tenth:]) / tenth,
        histogram=tuple(
            np.bincount(np.minimum((accuracies * BINS).astype(np.int64), BINS - 1), minlength=BINS).tolist()
        ),
    )


def _tenth(users: int) -> int:
    """Return how many users are the worst tenth, at least one."""
    return -(-users // 10)


def _sum(values: Floats) -> float:
    """Return the sum in the order of the values, as the dashboard computes it. ``values.sum()`` rounds differently."""
    return float(np.cumsum(values)[-1])
