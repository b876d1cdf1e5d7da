"""The dispatcher's rules on who may take part in a round, and on which terms, with and without a privacy budget.

The privacy loss grows with each round of a user, so each helper's statement limits the number of these rounds.

The dispatcher passes each helper's statement to a ``Budget`` through ``join``, until none is ``awaited``. For each
round, it then asks for a ``reason_to_end``, lets the budget ``select`` the users, and calls ``terms_for``.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.privacy.accounting import terms_of
from fedbus.agents.core.privacy.masks import largest_sum
from fedbus.agents.core.rounds.user_selection import select_users
from fedbus.agents.core.schemas.events import HelperJoined, ModelPublished, RoundFailed, RoundPlanned, RunStarted
from fedbus.agents.core.schemas.protection import (
    MAX_CLIP_NORM,
    MIN_CLIP_NORM,
    RoundPrivacy,
    RoundProtection,
    SignedStatement,
    TaskProtection,
)
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.data.wording import number_of

UsersOfRound = Callable[[int], Iterable[str]]
"""Returns users for the number of a round."""
_MAX_SUM = 2.0**59
"""Limit of a noisy sum in fixed point. It leaves room in 64 bits, and keeps the noise within the sampler's range."""
_CLIPPING_RATE = 0.2
"""Learning rate of adaptive clipping, as in Andrew et al. 2021."""
_TARGET_UNCLIPPED = 0.5
"""The share of updates that should need no clipping. The adapted norm then approaches their median."""
_NORM_BITS = 10
"""Significant bits of an adapted norm. Rounding to them hides the differences between CPUs in ``exp``."""


def largest_clip_norm(config: RunConfig) -> float:
    """Return the largest norm of updates with which no sum of this protected run can overflow."""
    terms = terms_of(config)
    # The largest sum is proportional to the norm, so it is computed for a norm of 1.
    return min(MAX_CLIP_NORM, _MAX_SUM / largest_sum(config.users, len(terms.helpers), terms.noise, 1.0))


class RoundTerms(NamedTuple):
    """The privacy settings of one round, such as its clip norm. Both fields are None in a plain run.

    ``planned`` goes into the event ``round.planned``, and ``for_clients`` into the settings that clients download.
    """

    planned: RoundProtection | None = None
    for_clients: TaskProtection | None = None


class Budget:
    """The rules of a plain run, in which every user may take part in every round. ``Protection`` creates them.

    Attributes:
        is_unlimited: whether ``select`` may return any user.
        min_users: the smallest quorum.
        awaited: the helpers that have not joined yet. No round is planned without them.
    """

    is_unlimited = True
    min_users = 1
    awaited: tuple[str, ...] = ()

    def __init__(self, started: RunStarted) -> None:
        self._started = started

    def join(self, event: HelperJoined) -> None:
        """Record a helper's statement. A plain run has no helpers, so this does nothing."""

    def reason_to_end(self, number: int, users: Iterable[str], busy: UsersOfRound) -> str:
        """Return why the run ends before round ``number``, or an empty text. ``busy`` users have an open task."""
        return ""

    def select(self, users: Sequence[str], count: int, generator: np.random.Generator, number: int) -> tuple[str, ...]:
        """Return at most ``count`` random users for round ``number``, in their order."""
        return tuple(users) if count >= len(users) else select_users(users, count, generator)

    def terms_for(
        self, number: int, users: Collection[str], tasks: int, before: ModelPublished | None
    ) -> RoundTerms | RoundFailed:
        """Return the terms of round ``number``, or its failure if it has too few users.

        Args:
            users: the users who get a task.
            tasks: the number of tasks that can count, with the open ones of earlier rounds.
            before: the result of the previous round.
        """
        if not users:
            # Replays compare a reason up to its first semicolon.
            reason = (
                "no picked user has a labelled image; the labeller gave no example a class "
                "(check that it knows the run's classes, and start another run)"
            )
            return RoundFailed(run=self._started.run, round=number, reason=reason)
        return RoundTerms()

    def contradicts(self, event: RoundPlanned, spec: TaskSpec) -> bool:
        """Return whether the privacy settings that clients got in ``spec`` differ from those in the run's events."""
        return False


class OneTaskBudget(Budget):
    """Gives each user a single task, because a second one would add its examples to the server's sums again."""

    is_unlimited = False

    def __init__(self, started: RunStarted, assigned: UsersOfRound) -> None:
        super().__init__(started)
        self._assigned = assigned

    def _waiting(self, users: Iterable[str], number: int) -> list[str]:
        done = {user for earlier in range(1, number) for user in self._assigned(earlier)}
        return [user for user in users if user not in done]

    def select(self, users: Sequence[str], count: int, generator: np.random.Generator, number: int) -> tuple[str, ...]:
        """Return at most ``count`` random users who have had no task, in their order."""
        return super().select(self._waiting(users, number), count, generator, number)

    def reason_to_end(self, number: int, users: Iterable[str], busy: UsersOfRound) -> str:
        """Return the reason of ``run.finished`` once all users have had their task, or else an empty text."""
        return "" if self._waiting(users, number) else "all users have sent their class sums"


class PrivacyBudget(Budget):
    """Counts the tasks of each user. A task spends budget even if its update comes too late to count.

    Args:
        assigned: returns the users who got a task in the round with this number.
    """

    is_unlimited = False

    def __init__(self, started: RunStarted, assigned: UsersOfRound) -> None:
        super().__init__(started)
        self._assigned = assigned
        self.terms = terms_of(started.config)
        self.min_users, self.awaited = self.terms.min_users, self.terms.helpers
        self._statements: dict[str, SignedStatement] = {}
        self._tasks = Counter[str]()
        self._next_round = 1
        """The first round whose tasks ``_tasks`` has not counted yet."""

    def join(self, event: HelperJoined) -> None:
        """Keep the helper's first statement."""
        self._statements.setdefault(event.helper, event.signed)
        self.awaited = tuple(name for name in self.awaited if name != event.helper)

    def _tasks_before(self, number: int) -> Counter[str]:
        """Return each user's number of tasks before round ``number``. A call only counts the rounds since the last."""
        if number < self._next_round:
            # The cached counts reach beyond this round, so count again from the start.
            self._tasks = Counter()
            self._next_round = 1
        for earlier in range(self._next_round, number):
            self._tasks.update(self._assigned(earlier))
        self._next_round = number
        return self._tasks

    def _with_budget(self, users: Iterable[str], number: int) -> tuple[str, ...]:
        """Return those of the users who may take part in round ``number``."""
        tasks = self._tasks_before(number)
        return tuple(user for user in users if tasks[user] < self.terms.max_participations)

    def select(self, users: Sequence[str], count: int, generator: np.random.Generator, number: int) -> tuple[str, ...]:
        """Return at most ``count`` users with a budget, in their order. Prefer those with the fewest tasks.

        The ε of a run is that of its most frequent user. Without noise there is no ε, and the selection is that of a
        plain run.
        """
        users = self._with_budget(users, number)
        order = generator.permutation(len(users)).tolist()
        if self.terms.noise:
            tasks = self._tasks_before(number)
            order.sort(key=lambda index: tasks[users[index]])
        return tuple(users[index] for index in sorted(order[:count]))

    def terms_for(
        self, number: int, users: Collection[str], tasks: int, before: ModelPublished | None
    ) -> RoundTerms | RoundFailed:
        """Return the norm to which clients clip and the helpers' statements, unless the helpers need more users."""
        fewest = self.min_users
        if tasks < fewest:
            user_count = number_of(tasks, "users", commas=False)
            reason = f"the round would have {user_count}, and the helpers need {fewest} (--min-users)"
            return RoundFailed(run=self._started.run, round=number, reason=reason, code="too_few")
        most = self._most_tasks(number, users)
        planned = RoundProtection(clip_norm=self._clip_norm(before.privacy if before else None), participations=most)
        return RoundTerms(planned, self._for_clients(planned))

    def contradicts(self, event: RoundPlanned, spec: TaskSpec) -> bool:
        """Return whether the clients of a round got another norm or other statements than its events have."""
        planned = event.protection
        return planned is not None and not self.awaited and spec.protection != self._for_clients(planned)

    def _most_tasks(self, number: int, users: Collection[str]) -> int:
        """Return the largest number of tasks that any user has had, once these users have one in round ``number``."""
        earlier = self._tasks_before(number)
        most_so_far = max(earlier.values(), default=0)
        most_of_round = max((earlier[user] + 1 for user in users), default=0)
        return max(most_so_far, most_of_round)

    def _clip_norm(self, previous: RoundPrivacy | None) -> float:
        """Return the next round's norm. Adaptive clipping lowers it if most updates were below it, else raises it."""
        config = self._started.config
        assert config.protection is not None
        assert config.clip_norm is not None
        if previous is None:
            return config.clip_norm
        # ``unclipped`` is the share of such updates. It is None if the noise was too large to measure it.
        if not config.protection.adaptive_clipping or previous.unclipped is None:
            return previous.clip_norm
        factor = math.exp(-_CLIPPING_RATE * (previous.unclipped - _TARGET_UNCLIPPED))
        mantissa, exponent = math.frexp(previous.clip_norm * factor)
        adapted = math.ldexp(round(mantissa * 2**_NORM_BITS), exponent - _NORM_BITS)
        return max(MIN_CLIP_NORM, min(adapted, largest_clip_norm(config)))

    def _for_clients(self, planned: RoundProtection) -> TaskProtection:
        """Return the protection in a round's task specification. All helpers must have joined."""
        helpers = tuple(self._statements[name] for name in self.terms.helpers)
        return TaskProtection(config=self._started.config_digest, clip_norm=planned.clip_norm, helpers=helpers)

    def reason_to_end(self, number: int, users: Iterable[str], busy: UsersOfRound) -> str:
        """Return the reason of ``run.finished`` if too few users may take part again, or else an empty text."""
        # The update of an open task can still count, even if it has spent its user's budget.
        if len({*self._with_budget(users, number), *busy(number)}) >= self.min_users:
            return ""
        terms = self.terms
        budget = "" if terms.epsilon is None else f" (ε = {terms.epsilon:g}, δ = {terms.delta:g})"
        return f"the privacy budget is spent{budget}: fewer than {terms.min_users} users may take part again"


class AnonymousBudget(PrivacyBudget):
    """The budget of anonymous users, whose rounds the server cannot count.

    Each browser enforces the limit itself. So the server excludes nobody, and computes ε as if some user had taken
    part as often as allowed.
    """

    def _tasks_before(self, number: int) -> Counter[str]:
        return Counter()

    def _most_tasks(self, number: int, users: Collection[str]) -> int:
        return min(number, self.terms.max_participations)
