"""Decide whether a run stops early, by its settings ``best_by``, ``stop_after`` and ``stop_at``.

The run stops when it reaches the target ``stop_at``, or after ``stop_after`` rounds without a *gain*, which is a new
best value.

Sites score each model on their own examples, and an evaluation lists them as its ``users``. That list is empty if the
server has the examples. Scores of different sets of sites cannot be compared.

Only the selection half of the held-out examples decides, so the other half can measure the result. The dispatcher plans
no round while a score is missing. Hence the run stops after the same round, however long the evaluations take.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from fedbus.agents.core.learning.task_types import traits_of
from fedbus.agents.core.rounds.kinds import population_of
from fedbus.agents.core.schemas.criterion import AUTO, AUTO_NAME, Criterion, auto_merit
from fedbus.agents.core.schemas.events import EvaluationFailed, ModelEvaluated
from fedbus.agents.core.schemas.results import Halves, Score
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.data.wording import number_of, some_of

SHOWN_SITES = 3
"""Most absent sites that a reason names. The reason of a run has at most 500 characters."""


class _Gain(NamedTuple):
    """The round with the best value so far, and the number of scored rounds since."""

    round: int
    value: float
    rounds_since: int = 0


@dataclass
class StopRule:
    """The scores of one run, as far as they decide whether it stops.

    The first result of each round counts. If that is a failed evaluation, the round is neither a gain nor a round
    without one, even if an operator repeats the evaluation later. A restarted dispatcher therefore decides the same.
    """

    config: RunConfig
    _known: int = -1
    """The newest round with a result."""
    _latest: ModelEvaluated | None = None
    _gains: dict[tuple[str, ...], _Gain] = field(default_factory=dict)
    """The last gain for each set of sites that has scored a model."""

    def fold(self, data: ModelEvaluated | EvaluationFailed) -> None:
        """Apply the result of an evaluation. Applying it twice changes nothing."""
        if data.round <= self._known:
            return
        self._known = data.round
        if isinstance(data, ModelEvaluated):
            self._latest = data
            if not self._gains:
                # Each evaluation repeats the base model's score.
                self._count(0, data.users, data.base, data.base_halves)
            if data.round:
                self._count(data.round, data.users, data.updated, data.updated_halves)

    def _count(self, number: int, sites: tuple[str, ...], score: Score, halves: Halves | None) -> None:
        """Record the score of round ``number`` as a gain, or as one more round without one.

        ``score`` was measured on all held-out examples, and ``halves`` on each half of them, if they were divided.
        """
        # On the server, only a selection half may decide. Sites that run their own training code have no halves, so
        # their score on all held-out examples counts.
        if not (halves or sites):
            return
        deciding = halves.selection if halves else score
        value = auto_merit(deciding) if self._is_auto else self._criterion.value(deciding)
        if value is None:
            return
        best = self._gains.get(sites)
        if best is None or self._exceeds(value, best.value):
            self._gains[sites] = _Gain(number, value)
        else:
            self._gains[sites] = best._replace(rounds_since=best.rounds_since + 1)

    @property
    def _best_by(self) -> str:
        # If sites run their own training code, only they know which measures exist. So their evaluation names the one
        # that decides.
        return self._latest.best_by if self._latest and self._latest.users else self.config.best_by

    @property
    def _criterion(self) -> Criterion:
        return Criterion.parse(self._best_by)

    @property
    def _is_auto(self) -> bool:
        return self._best_by == AUTO

    @property
    def _examples(self) -> str:
        """The words that say which examples gave the score."""
        uses_all = self._latest and self._latest.users and not self._latest.updated_halves
        return "on the held-out examples" if uses_all else "on the selection half of the held-out examples"

    def _exceeds(self, value: float, other: float) -> bool:
        # Means of ratios differ in their last bits, although they are equal.
        difference = round(value - other, 12)
        return difference > 0 if self._criterion.is_more_better else difference < 0

    def waits_for(self, number: int) -> bool:
        """Return whether the round after ``number`` has to wait for the scores of that round."""
        # The base model's score can stop a run only by meeting the target.
        is_needed = self.config.has_stop_rule if number else self.config.stop_at is not None
        return is_needed and self._known < number

    @property
    def reason(self) -> str:
        """Why the run stops after the newest round with a result, or an empty text if it goes on.

        The sites that remain may be the easy ones. So the target counts only if no site that has scored before is away.
        """
        reached = "" if self._has_lost_a_site else self.reached_target
        reason = reached or self.stalled
        return reason + self._absences if reason else ""

    @property
    def missed_target(self) -> str:
        """The reason of a run that ends with its last round although it has a target, else an empty text."""
        target = self.config.stop_at
        if target is None:
            return ""
        if self.reached_target:
            return f"the target of {target:g} does not count as reached, because a site is away{self._absences}"
        return f"{self._name} has not reached the target of {target:g} {self._examples}"

    @property
    def _best(self) -> _Gain | None:
        """The last gain among the models that were scored by the same sites as the newest one."""
        return self._gains.get(self._latest.users) if self._latest else None

    @property
    def reached_target(self) -> str:
        """The reason to stop if the best value meets ``stop_at``, or else an empty text."""
        best = self._best
        target = self.config.stop_at
        if best is None or target is None or self._exceeds(target, best.value):
            return ""
        subject = f"round {best.round} has reached" if best.round else "the base model already meets"
        return f"{subject} the target of {target:g}: {self._name} is {best.value:.4g} {self._examples}"

    @property
    def stalled(self) -> str:
        """The reason to stop if ``stop_after`` rounds had no gain, or else an empty text."""
        best = self._best
        patience = self.config.stop_after
        if best is None or patience is None or best.rounds_since < patience:
            return ""
        model = f"round {best.round}" if best.round else "the base model"
        rounds = number_of(patience, "rounds", commas=False)
        return f"no gain in {rounds} since {model}, whose {self._name} is {best.value:.4g} {self._examples}"

    @property
    def _scorers(self) -> set[str]:
        """The sites that contributed to the newest score."""
        return set(self._latest.users) if self._latest else set()

    @property
    def _has_lost_a_site(self) -> bool:
        """Whether a site that has scored an earlier model is missing from the newest score."""
        return any(not self._scorers.issuperset(sites) for sites in self._gains)

    @property
    def _absences(self) -> str:
        """The end of a reason, which names the sites that are not in the newest score."""
        absent = sorted(set(population_of(self.config).scorers(self.config)) - self._scorers)
        return f"; the score leaves out {some_of(absent, SHOWN_SITES)}" if absent else ""

    @property
    def _name(self) -> str:
        """The name of the deciding measure, in which R² replaces the accuracy for a regression."""
        if self._is_auto:
            return AUTO_NAME
        return self._criterion.metric(traits_of(self.config.kind).metric).name
