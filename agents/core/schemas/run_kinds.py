"""Declare the kinds of runs: whose examples a run learns from, and how it makes a model of them.

``RunConfig.population`` and ``RunConfig.learning`` choose the two objects. Ask them for the property that your rule
depends on. ``RunContents`` translates them for displays.
"""

from __future__ import annotations

from typing import NamedTuple

from fedbus.agents.core.schemas.visitors import SURVIVED_FAILURES


class Population(NamedTuple):
    """The users of a run.

    Attributes:
        noun: what messages call them.
        keeps_examples: the server has neither their examples nor their labels.
        takes_places: a round's tasks name no users. They are places for anybody, with new names in each round.
        keeps_coming: they are no fixed group. Nobody can count a user's rounds, or ask for the same examples again.
        shares_model: their web pages use one of the run's models while it goes on.
        survived_failures: the codes of ``round.failed`` after which the run goes on.
    """

    noun: str
    keeps_examples: bool = False
    takes_places: bool = False
    keeps_coming: bool = False
    shares_model: bool = False
    survived_failures: frozenset[str] = frozenset()

    def sender_of(self, user: str, client: str) -> str:
        """Return whose examples an update has. Without places, its client depends on timing and means nothing."""
        return client if self.takes_places else user


SIMULATED_USERS = Population("users")
SITES = Population("sites", keeps_examples=True)
VISITORS = Population(
    "visitors",
    keeps_examples=True,
    takes_places=True,
    keeps_coming=True,
    shares_model=True,
    survived_failures=SURVIVED_FAILURES,
)


class Learning(NamedTuple):
    """The way from the users' examples to a model.

    Attributes:
        has_own_training: code that fedbus does not know takes the steps, and may read the examples.
        has_scores: a model predicts something, so it can be scored.
        has_own_scores: own code can report scores, which nothing else can compute again.
        sends_sums: an update is sums over examples, so no earlier model can be trained further.
        accumulates: the server state has the sums of all rounds so far, and the model follows from it alone.
        has_secret_state: the server state reveals examples, as the updates do.
        converges: the rounds are a solver's steps over the same rows. Only the last model is a result.
        has_fixed_size: all models of a run have the same number of bytes.
    """

    has_own_training: bool = False
    has_scores: bool = True
    has_own_scores: bool = False
    sends_sums: bool = False
    accumulates: bool = False
    has_secret_state: bool = False
    converges: bool = False
    has_fixed_size: bool = True


BY_ENGINE = Learning()
BY_OWN_CODE = Learning(has_own_training=True, has_own_scores=True)
BY_CLASS_SUMS = Learning(sends_sums=True, accumulates=True, has_secret_state=True)
BY_FIT = Learning(sends_sums=True, converges=True, has_fixed_size=False)
BY_PLAN = BY_FIT._replace(has_scores=False, has_secret_state=True)
