"""Declare the properties of the kinds of runs, and find a kind by its name.

A run has two kinds: its *population* says whose examples it learns from, and its *learning* how it makes a model of
them. ``RunConfig.population`` and ``RunConfig.learning`` return the two objects. Ask them for the property that your
code depends on. ``RunContents`` translates them for displays, and ``rounds/kinds.py`` adds their behaviour.
"""

from __future__ import annotations

import functools
from collections.abc import Mapping
from typing import ClassVar

from fedbus.agents.core.extensions import extension_modules, modules_in, named_classes


class PopulationTraits:
    """The properties of a run's users.

    Attributes:
        noun: what messages call them.
        keeps_examples: the server has neither their examples nor their labels.
        takes_places: a round's tasks name no users. They are places for anybody, with new names in each round.
        keeps_coming: they are no fixed group. Nobody can count a user's rounds, or ask for the same examples again.
        shares_model: their web pages use one of the run's models while it goes on.
        has_similar_updates: an update that is absurdly larger than the others shows a broken client.
        reports_scores: a masked update contains its user's accuracy and loss.
    """

    NAME: ClassVar[str] = ""
    noun = "users"
    keeps_examples = False
    takes_places = False
    keeps_coming = False
    shares_model = False
    has_similar_updates = True
    reports_scores = True

    def sender_of(self, user: str, client: str) -> str:
        """Return whose examples an update has. By default, its client depends on timing and means nothing."""
        return user


class LearningTraits:
    """The properties of the way from the users' examples to a model.

    Attributes:
        NAME: ``strategy=NAME`` for the kind of all runs with that strategy.
        has_own_training: code that fedbus does not know takes the steps, and may read the examples.
        has_scores: a model predicts something, so it can be scored.
        has_own_scores: own code can report scores, which nothing else can compute again.
        sends_sums: an update is sums over examples, so no earlier model can be trained further.
        sends_class_sums: these are the sums of each class's features, which every client can compute.
        has_bounded_updates: the method itself limits the influence of one example.
        accumulates: the server state has the sums of all rounds so far, and the model follows from it alone.
        has_secret_state: the server state reveals examples, as the updates do.
        converges: the rounds are a solver's steps over the same rows. Only the last model is a result.
        has_fixed_size: all models of a run have the same number of bytes.
        example_noun: what messages call the examples.
    """

    NAME: ClassVar[str] = ""
    has_own_training = False
    has_scores = True
    has_own_scores = False
    sends_sums = False
    sends_class_sums = False
    has_bounded_updates = False
    accumulates = False
    has_secret_state = False
    converges = False
    has_fixed_size = True
    example_noun = "examples"


@functools.cache
def populations() -> Mapping[str, PopulationTraits]:
    """Return every population by its name."""
    return _find(PopulationTraits)


@functools.cache
def learnings() -> Mapping[str, LearningTraits]:
    """Return every kind of learning by its name."""
    return _find(LearningTraits)


def learning_with(strategy: str | None) -> LearningTraits | None:
    """Return the kind of all runs with this strategy, if it has its own."""
    return learnings().get(f"strategy={strategy}")


def has_class_sums(strategy: str | None) -> bool:
    """Return whether users send class sums in the runs with this strategy."""
    learning = learning_with(strategy)
    return learning is not None and learning.sends_class_sums


def _find[Traits: (PopulationTraits, LearningTraits)](base: type[Traits]) -> dict[str, Traits]:
    modules = [*modules_in("fedbus.agents.core.kinds"), *extension_modules("run_kinds")]
    return {name: kind() for name, kind in named_classes(base, modules).items()}
