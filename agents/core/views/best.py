"""Decide which round of a run has the best model.

The round is selected on one half of the held-out examples, and its score is measured on the other half. Measured on the
examples of the selection, the best score would usually be a little higher than that on new examples, and more so the
more rounds there were to choose from. This is still the case for evaluations without halves, as with few examples.

In a run at sites, each site measures the models on its own examples. Only rounds that the same sites have scored can be
compared then.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from fedbus.agents.core.schemas.criterion import AUTO, Criterion, auto_merit
from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.agents.core.schemas.measures import LOSS
from fedbus.agents.core.schemas.results import Halves, Score
from fedbus.agents.core.views.metric import BEST_MARK, CHOSEN_MARK

CLEARLY_WORSE = 0.01
"""Smallest difference in the criterion, a fraction of 1 or nats, that is worth a warning.

The late rounds of a run that has converged usually differ by less, and any of them will do.
"""


class ScoredRound(NamedTuple):
    """A round and the score of its model on held-out examples.

    Attributes:
        score: the score on all examples, which curves and tables show.
        halves: the scores on the ``selection`` half and on the ``report`` half, if they are known.
        criterion: the measure that decides (``--best-by``).
        users: the sites whose examples gave the score. It is empty if the server has the examples.
        is_step: whether the round is an iteration of Newton's method for a statistical model. Only the converged model
            is a result there, so the latest iteration is the best, whatever its score is.
        examples: the number of examples behind ``score``.
        is_auto: whether ``auto_merit`` decides in place of the criterion.
    """

    round: int
    score: Score
    halves: Halves | None = None
    criterion: Criterion = Criterion()
    users: tuple[str, ...] = ()
    is_step: bool = False
    examples: int = 0
    is_auto: bool = False

    def merit(self, score: Score) -> float:
        """Return the number by which the run compares a score with those of other rounds. Higher is better."""
        return auto_merit(score) if self.is_auto else self.criterion.merit(score)

    @property
    def name(self) -> str:
        """Return the round's name for the middle of a sentence."""
        return name_of(self.round)

    @property
    def reported(self) -> Score:
        """Return the score on examples that were not used to select the best round, or else that on all examples."""
        if self.halves is None:
            return self.score
        # A backdoor's success rate plays no part in the selection, so its value on all examples is unbiased.
        return self.halves.report.model_copy(update={"backdoor": self.score.backdoor})

    def on_report_half(self) -> ScoredRound:
        """Return the round with the ``reported`` score, and the number of examples behind that."""
        if self.halves is None:
            return self
        return self._replace(score=self.reported, examples=self.examples - self.examples // 2)


REPORT_HALF = "the test split"
"""Names the report half, which neither chooses a round nor stops a run."""


def measured_on(noun: str, *, is_independent: bool) -> str:
    """Name the examples behind a score, such as "test images"."""
    return REPORT_HALF if is_independent else f"test {noun}"


def name_of(round_number: int) -> str:
    """Return the name of a round for the middle of a sentence."""
    return "the base model" if round_number == 0 else f"round {round_number}"


def is_outdone(number: int, merits: Mapping[int, float]) -> bool:
    """Return whether another round is better on all examples."""
    return number in merits and max(merits.values()) > merits[number]


def marks_for(number: int, merits: Mapping[int, float]) -> dict[int, str]:
    """Return the word that marks a round in a table, by round."""
    return {number: CHOSEN_MARK if is_outdone(number, merits) else BEST_MARK}


def comparable_rounds(scored: Iterable[ScoredRound]) -> list[ScoredRound]:
    """Return the rounds that were measured on the same examples as the newest one, with its criterion."""
    rounds = list(scored)
    if not rounds:
        return []
    newest = max(rounds, key=lambda entry: entry.round)
    # With own code, the criterion follows from the metrics that it returns, and can change between rounds.
    comparable = (entry for entry in rounds if entry.users == newest.users)
    return [entry._replace(criterion=newest.criterion, is_auto=newest.is_auto) for entry in comparable]


def best_round(scored: Iterable[ScoredRound]) -> ScoredRound | None:
    """Return the round with the best value of its criterion, or None without any score.

    Ties are decided by the lowest loss and then by the lowest number. The base model takes part as round 0: if it is
    the best, training has not helped, and reports must show that.

    If a round lacks the scores on the halves, all examples decide, and the result has no ``halves``.

    Only ``comparable_rounds`` compete. The result is also None if own code does not report the criterion.
    """
    rounds = [entry for entry in comparable_rounds(scored) if _competes(entry)]
    if not all(entry.halves for entry in rounds):
        rounds = [entry._replace(halves=None) for entry in rounds]
    return min(rounds, key=_order, default=None)


def _competes(entry: ScoredRound) -> bool:
    """Return whether a round can be ranked."""
    # The server's scores can lack the criterion, such as the recall of a class without held-out examples. These rounds
    # still compete: all have the merit minus infinity, so the loss decides.
    # This exception does not cover the scores of sites, nor a metric of own code, which has a ``direction``.
    may_lack_value = not entry.users and not entry.criterion.direction and entry.score.accuracy is not None
    return entry.is_step or may_lack_value or entry.criterion.value(entry.score) is not None


def _order(entry: ScoredRound) -> tuple[float, float, int]:
    """Return the sort key of a round. The best round has the smallest key."""
    if entry.is_step:
        # An iteration of a regression beats the base model, and a later iteration beats an earlier one.
        return -math.inf, -entry.round, entry.round
    score = entry.halves.selection if entry.halves else entry.score
    return -entry.merit(score), LOSS.of(score) or 0.0, entry.round


def rounds_in(evaluated: ModelEvaluated) -> tuple[ScoredRound, ScoredRound]:
    """Return the base model and the evaluated round, because each evaluation contains the scores of both.

    An event names only the sites that have scored its own round. So at sites, only the base model from the event of
    round 0 has ``users``, and can compete.
    """
    criterion = Criterion.parse(evaluated.best_by)
    # Only the evaluations of a fitted regression have a calibration.
    is_step = evaluated.calibration is not None
    base_users = () if evaluated.round else evaluated.users
    is_auto = evaluated.best_by == AUTO
    base = ScoredRound(
        0, evaluated.base, evaluated.base_halves, criterion, base_users, examples=evaluated.images, is_auto=is_auto
    )
    updated = base._replace(
        round=evaluated.round,
        score=evaluated.updated,
        halves=evaluated.updated_halves,
        users=evaluated.users,
        is_step=is_step,
    )
    return base, updated


Contenders = tuple[ScoredRound, ...]
"""The rounds that can still turn out to be a run's best one. A list of runs keeps only these, to save memory.

They are the best round on the selection half, and the best on all examples. In a run at sites, each set of sites that
has scored a round has these two, and also its newest round."""


def contenders_with(evaluated: ModelEvaluated, before: Contenders, *, with_base: bool = True) -> Contenders:
    """Return the contenders after an evaluation, given those before it. ``best_round`` selects the best of them.

    Evaluations may come in any order and more than once.
    """
    base, updated = rounds_in(evaluated)
    rounds = [base, updated, *before] if with_base else [updated, *before]
    if not evaluated.users:
        return _leading(rounds)
    # Only the contenders of the same sites can be beaten. Those of other groups stay, because a later round may be
    # scored by such a group again. The newest round stays too, because it tells ``best_round`` which group counts.
    others = (entry for entry in before if entry.users != evaluated.users)
    same = [entry for entry in rounds if entry.users == evaluated.users]
    return *others, *_leading(same), max(same, key=lambda entry: entry.round)


def _leading(rounds: list[ScoredRound]) -> Contenders:
    """Return the best round on the selection half, if all rounds have halves, and the best on all examples."""
    # If a later evaluation has no halves, the best round on all examples counts.
    on_all = min(rounds, key=lambda entry: _order(entry._replace(halves=None)))
    if not all(entry.halves for entry in rounds):
        return (on_all._replace(halves=None),)
    return min(rounds, key=_order), on_all


def best_json(best: ScoredRound | None) -> dict[str, int | float | bool | None]:
    """Return the best round for readers of JSON: its number, its accuracy, and whether that is independent.

    An independent accuracy was measured on examples that were not used to choose the round.
    """
    return {
        "best_round": best.round if best else None,
        "best_accuracy": best.reported.value if best else None,
        "best_is_independent": best.halves is not None if best else None,
    }


def is_clearly_worse(score: Score, best: ScoredRound) -> bool:
    """Return whether a model with ``score`` on all examples deserves a warning, because the best is clearly better."""
    # Scores are ratios of whole numbers of examples: without rounding, 0.71 - 0.70 is less than 0.01.
    return round(best.criterion.merit(best.score) - best.criterion.merit(score), 6) >= CLEARLY_WORSE
