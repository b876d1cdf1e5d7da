"""Follow one site through a run, for the tables and lines that show each site."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from fedbus.agents.core.schemas.events import UserEvaluated, UserJoined
from fedbus.agents.core.schemas.measures import Measure
from fedbus.agents.core.schemas.real_users import DOUBTS, PROBLEMS, Doubt
from fedbus.agents.core.schemas.results import Score

WITHDRAWN = "it was withdrawn; its updates and scores are deleted, but whatever they added to the models remains"


@dataclass(slots=True)
class RealUserView:
    """One real user of a run.

    Attributes:
        joined: its latest ``user.joined``, in which it takes part or names a problem. It can send several in a run.
        examples, held_out: the numbers of its training and held-out examples, once it has reported them.
        evaluations: its scores of each round's model, or why it has none.
        excused: why a round went on without its update, by round.
        doubts: the codes of all doubts so far. They stay after the site repairs its data, because earlier rounds used
            the old data.
        is_withdrawn: whether the operator has erased what the site sent to the run.
        may_grow: whether the run expects its number of examples to change.
    """

    user: str
    joined: UserJoined | None = None
    examples: int | None = None
    held_out: int | None = None
    evaluations: dict[int, UserEvaluated] = field(default_factory=dict)
    excused: dict[int, str] = field(default_factory=dict)
    doubts: set[Doubt] = field(default_factory=set)
    is_withdrawn: bool = False
    may_grow: bool = False
    _announced: int | None = None
    """The number of training examples in its latest ``user.joined`` without a problem."""

    def fold(self, data: UserJoined | UserEvaluated) -> None:
        """Apply an event of this user."""
        if isinstance(data, UserEvaluated):
            evaluation = self.evaluations.setdefault(data.round, data)
            # If the site's code has no function `evaluate`, it reports that problem for round 0. Later rounds then have
            # the metrics of its training, so their ``examples`` are not held-out ones.
            of_base_model = self.evaluations.get(0, evaluation)
            if of_base_model.problem != "no_evaluate":
                self.held_out = evaluation.examples or self.held_out
            return
        self.joined = data
        if data.problem:
            return
        self.doubts.update(data.doubts)
        # A site misses changes in a folder that its own code reads, but its number of examples shows most of them. In a
        # fit it misses none, and that number also changes with its minimum, as when it approves its small cells.
        has_other_count = data.examples is not None and self._announced not in (None, data.examples)
        if has_other_count and data.fit is None and not self.may_grow:
            self.doubts.add("changed_data")
        # Joining again with the same number does not hide a larger one that its updates have claimed.
        if data.examples != self._announced:
            self._announced = self.examples = data.examples
        self.held_out = data.held_out

    @property
    def problem(self) -> str:
        """Why it cannot train, or an empty text."""
        if self.is_withdrawn:
            return "it was withdrawn"
        return self.joined.reason if self.joined else "it has not joined"

    @property
    def has_few_photos(self) -> bool:
        """Whether it has too few photos to send anything, and only gets the models."""
        return self.joined is not None and self.joined.problem == "few_photos"

    @property
    def why_no_scores(self) -> str:
        """Why its newest evaluation has no scores, or an empty text."""
        problem = self.evaluations[max(self.evaluations)].problem if self.evaluations else None
        return PROBLEMS[problem] if problem else ""

    @property
    def scores(self) -> dict[int, Score]:
        """The scores of the run's models on its held-out examples, by round."""
        return {number: data.score for number, data in sorted(self.evaluations.items()) if data.score}

    @property
    def alone(self) -> dict[int, Score]:
        """The scores of the model that it trains alone, by round."""
        return {number: data.alone for number, data in sorted(self.evaluations.items()) if data.alone}

    def best_alone(self, measure: Measure) -> int | None:
        """Return the best round of ``alone``, or the newest if it is unknown whether more of the measure is better."""
        measured = {number: measure.of(score) for number, score in self.alone.items()}
        values = {number: value for number, value in measured.items() if value is not None}
        if not values:
            return None
        if not measure.is_criterion:
            # Such a measure cannot rank models, so take the highest round number.
            return max(values)
        best_of = max if measure.is_more_better else min
        return best_of(values, key=values.__getitem__)


def doubts_of_users(users: Iterable[RealUserView]) -> tuple[str, ...]:
    """Return a sentence for each doubt of each user, such as "lyon: its data have changed during the run"."""
    sentences = []
    for user in users:
        sentences += [f"{user.user}: {DOUBTS[code]}" for code in DOUBTS if code in user.doubts]
        if user.is_withdrawn:
            sentences.append(f"{user.user}: {WITHDRAWN}")
    return tuple(sentences)
