"""Find the classes that a run has not taught its model, and decide whether it has learned anything at all.

A class is *unlearned* if the base model did not know it, and no example of it has reached the model. It keeps its
output in the run's models, but exports and pages do not offer it.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence

from fedbus.agents.core.learning.task_types import traits_of
from fedbus.agents.core.schemas.class_sums import MAX_LISTED_CLASSES
from fedbus.agents.core.schemas.events import (
    ImagesLabelled,
    ModelEvaluated,
    ModelPublished,
    RunFinished,
    RunStarted,
    TaskAssigned,
    UpdateSubmitted,
    UserJoined,
)
from fedbus.agents.core.schemas.results import Score
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import MAX_SHORT_TEXT
from fedbus.data.wording import some_of

FEWEST_CLASSES = 2
"""A model with fewer classes gives the same answer to everything."""
_NAMES_IN_REASON = 150
"""Most characters of class names in a reason, which must have room for its advice."""
GUESSED_AUC = 0.55
"""Up to this mean AUC, probabilities are hardly better than a guess."""
_JUDGED_ROUNDS = 3
"""A new model often begins with one answer to everything, so a shorter trial does not fail for that."""
_JUDGED_EXAMPLES = 10
"""Fewer test examples can get the same answer by chance."""
_ONE_ANSWER = (
    "the run has learned nothing, because each of its models gives the same answer to all test examples; try more "
    "--rounds or another --learning-rate, and else more examples or other inputs"
)


class LearnedClasses:
    """Follows which classes have examples in a run's training."""

    def __init__(self, started: RunStarted) -> None:
        self._started = started
        self._at_sites = started.config.population.keeps_examples
        """Visitors keep their examples too, but their runs are not judged."""
        self._labels: set[int | None] = set()
        """The labels in the tasks of simulated users, and the classes of sites."""
        self._lacks_labels = False
        """Whether a user has trained on examples whose classes the server does not know."""
        self._has_examples = False
        """Whether the labeller has seen examples. A simulation of users without any has placeholders in its tasks."""
        self._site_trains: dict[str, bool] = {}
        """For each site that has joined, whether it has ever had a class with enough examples."""
        self._is_constant: dict[int, bool] = {}
        """For each evaluated round, whether its model ignores the input."""

    def fold(self, data: Payload) -> None:
        """Apply one event of the run. Applying it twice changes nothing."""
        if isinstance(data, ModelEvaluated):
            if data.round:
                is_constant = data.images >= _JUDGED_EXAMPLES and _ignores_input(data.updated)
                self._is_constant.setdefault(data.round, is_constant)
        elif isinstance(data, UserJoined):
            if data.problem is None:
                self._site_trains[data.user] = self._site_trains.get(data.user, False) or data.classes != ()
                self._add(data.classes)
        elif self._started.lacks_classes and not self._at_sites:
            if isinstance(data, ImagesLabelled):
                self._has_examples = True
            elif isinstance(data, TaskAssigned) and self._has_examples:
                self._add(data.labels or None)
            elif isinstance(data, UpdateSubmitted) and data.metrics.own_examples:
                # Own code gets the examples of its task from fedbus. A function of a program may have others.
                self._add(() if self._started.config.learning.has_own_training else None)

    def _add(self, labels: Iterable[int | None] | None) -> None:
        if labels is None:
            self._lacks_labels = True
        else:
            self._labels.update(labels)

    def judged(self, end: RunFinished, newest: ModelPublished, classes: Sequence[str]) -> RunFinished:
        """Return the end of a run with its unlearned classes. A run that has learned nothing fails."""
        config = self._started.config
        # Visitors bring their labels when they like, so their run is never at fault.
        if config.population.keeps_coming or config.learning.converges:
            return end
        is_empty = self._is_empty(newest)
        unlearned = self._unlearned(newest, len(classes))
        learned = [name for index, name in enumerate(classes) if index not in unlearned]
        lacks_examples = is_empty or (unlearned and len(learned) < FEWEST_CLASSES)
        if lacks_examples or self._stays_constant():
            reason = self._why_nothing(() if is_empty else learned) if lacks_examples else _ONE_ANSWER
            if end.status == "failed":
                # An earlier failure is the better explanation.
                reason = end.reason
            return end.model_copy(update={"status": "failed", "reason": reason, "has_learned_nothing": True})
        if not unlearned:
            return end
        sentence = self._what_is_left_out([classes[index] for index in unlearned])
        reason = "; ".join(filter(None, (end.reason, sentence)))[:MAX_SHORT_TEXT]
        return end.model_copy(update={"reason": reason, "unlearned": unlearned})

    def _is_empty(self, newest: ModelPublished) -> bool:
        """Return whether all updates were empty. For a pretrained model, that can also mean that it is right."""
        started = self._started
        if self._site_trains and not any(self._site_trains.values()):
            return True
        # Personal layers learn without changing the global model.
        if not started.untrained or started.config.training.personal:
            return False
        if not (self._has_examples or self._at_sites):
            return False
        return newest.model.sha256 == started.base_model.sha256

    def _stays_constant(self) -> bool:
        """Return whether an untrained model has ignored its input in all rounds."""
        config = self._started.config
        # The harm of an attack is a result, and personal layers are not in the evaluated model.
        if not self._started.untrained or config.attack or config.training.personal:
            return False
        return len(self._is_constant) >= _JUDGED_ROUNDS and all(self._is_constant.values())

    def _unlearned(self, newest: ModelPublished, count: int) -> tuple[int, ...]:
        if newest.head:
            return newest.head.unlearned
        has_few_classes = traits_of(self._started.config.kind).named_classes and count <= MAX_LISTED_CLASSES
        if not (has_few_classes and self._labels) or self._lacks_labels:
            return ()
        at_start = range(count) if self._started.untrained else self._started.unlearned
        return tuple(index for index in at_start if index not in self._labels)

    def _why_nothing(self, learned: Sequence[str]) -> str:
        """Return the reason of the failure. ``learned`` has the only class with examples, if there is one."""
        if learned:
            cause = f"only {_names(learned)} has {'enough ' if self._at_sites else ''}training examples"
        else:
            cause = "all updates were empty"
        if self._at_sites:
            advice = (
                "a site trains only on classes that have --min-count training examples, or on groups of that many "
                "different photos, so the sites must add examples, or join with a lower --min-count"
            )
        elif learned:
            advice = "give the users labelled examples of at least two classes"
        else:
            advice = "check that the users have labelled examples, and that the settings let them train"
        return f"the run has learned nothing, because {cause}; {advice}"

    def _what_is_left_out(self, names: Sequence[str]) -> str:
        if self._at_sites:
            return f"the model and its score leave out {_names(names)}, of which no site has --min-count examples"
        return f"the model leaves out {_names(names)}, of which no user had an example"


def _ignores_input(score: Score) -> bool:
    """Return whether a classifier always gives the same answer, and its probabilities are of no use either.

    A good model for a rare class may never choose it, but has a high AUC and a low loss.
    """
    if not (score.accuracy and score.precision and score.recall) or score.loss is None:
        return False
    # One class then has a recall of 1 and the accuracy as its precision, and all others have 0 for both.
    classes = round(1 / score.recall)
    has_one_answer = math.isclose(classes * score.recall, 1) and math.isclose(classes * score.precision, score.accuracy)
    if classes < FEWEST_CLASSES or not has_one_answer:
        return False
    uniform_loss = math.log(classes)
    return score.loss >= uniform_loss or (score.auc is not None and score.auc <= GUESSED_AUC)


def _names(names: Sequence[str]) -> str:
    return some_of(names)[:_NAMES_IN_REASON]
