"""Choose the phrases of displays that depend on who takes part in a run."""

from __future__ import annotations

from dataclasses import dataclass

from fedbus.agents.core.schemas.events import RunStarted


@dataclass(frozen=True)
class Wording:
    """The phrases for one kind of participants. The defaults are those for simulated users.

    Attributes:
        users: the plural noun with which the participants of a round are counted.
        participants: who takes part, for the first line of a log. It is a template, in which ``count`` is a text such
            as "5 users", and ``names`` lists the participants if they have names.
        no_client: the note in an empty list of connected clients.
        no_user_results: why the accuracy for each user is unknown, if the server has no labels.
        no_scores: what to do if a comparison finds no scores of the run.
        epsilon_note: the key of the sentence in ``privacy.NOTES`` that explains ε.
        epsilon_baseline: what replaces a participant's data in the neighbouring run of differential privacy.
        replayed_scores: how a replay has checked the scores, if the participants measured them.
        training_caveat: a sentence for the README of a trained model, if its examples deserve a warning.
    """

    users: str = "users"
    participants: str = "{count}"
    no_client: str = "no client; start one with: fedbus client --native 1"
    no_user_results: str = "the run has no labels of single users"
    no_scores: str = "simulate the run again"
    epsilon_note: str = "epsilon"
    epsilon_baseline: str = "updates of zeros"
    replayed_scores: str = ""
    training_caveat: str = ""


DEFAULT_WORDING = Wording()
_FOR_SITES = Wording(
    participants="at {names}",
    no_scores="fedbus report shows why",
    replayed_scores="The scores were computed from the sites' sums. Only a site can check its sums.",
)
_FOR_VISITORS = Wording(
    users="visitors",
    participants="rounds of {count}",
    no_client="no visitor is connected",
    no_user_results="visitors keep their examples; fedbus report shows their pooled scores",
    no_scores="fedbus report draws the curves of a run with visitors",
    epsilon_note="visitor_epsilon",
    epsilon_baseline="any other examples in its browser",
    training_caveat="Anonymous visitors trained it on their own examples, which nobody has checked.",
)


def wording_of(started: RunStarted) -> Wording:
    """Return the phrases for the run with this start."""
    if started.config.sites:
        return _FOR_SITES
    if started.config.visitors:
        return _FOR_VISITORS
    return DEFAULT_WORDING
