"""Decide when a run goes on without a site.

Nobody else can do a site's work, so its rounds and evaluations do not time out. The gateway excuses a site instead: it
abandons the site's task, or publishes in the site's name that there are no scores. It does so only if the other sites
have reached the quorum, and the site's token is revoked, the site has reported a problem, or it has been away for the
run's ``deadline_s``.

If sites label their own photos, ``owner_attendance.py`` decides whom to excuse.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from fedbus.agents.core.rounds.run_state import quorum_of
from fedbus.agents.core.schemas.events import (
    ModelPublished,
    RoundPlanned,
    RunStarted,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
    UserEvaluated,
    UserJoined,
)
from fedbus.agents.core.schemas.real_users import EXCUSED, LEAVING, PROBLEMS, Problem
from fedbus.bus.schemas.payload import Payload

WhyAbsent = Callable[[str, float], Problem | None]
"""Takes a site and a number of seconds. Returns the problem if the site is revoked or away for that long, else None."""
_AWAITED_PROBLEMS: tuple[Problem, ...] = ("undecided", "held_back")
"""The site's operator has yet to approve the study, or to release data that have changed. That can happen at any
moment, so such a site gets as much time as one that is away."""


@dataclass
class Awaited:
    """The sites that owe an update or an evaluation, and how many of those the quorum still needs.

    Attributes:
        is_urgent: whether a person, such as an owner in a browser, is waiting for the result.
    """

    needed: int
    sites: set[str] = field(default_factory=set)
    is_urgent: bool = False
    _moments: dict[str, float] = field(default_factory=dict)

    def seconds_since(self, moment: str, now: float) -> float:
        """Return the time since the first call that named this moment."""
        return now - self._moments.setdefault(moment, now)

    def arrived(self, site: str) -> None:
        """Count a site's answer, if it was awaited."""
        if site in self.sites:
            self.sites.remove(site)
            self.needed -= 1


class Attendance:
    """Tracks the updates and evaluations that the sites of one open run still owe.

    Attributes:
        problems: for each site that has joined, the code of why it cannot take part at present, or None if it can.
    """

    def __init__(self, started: RunStarted) -> None:
        self._run = started.run
        self._config = started.config
        self.problems: dict[str, Problem | None] = {}
        self._waiting_since: dict[str, float] = {}
        self._planned: RoundPlanned | None = None
        self._updates = Awaited(0)
        self._scores: dict[tuple[int, str], Awaited] = {}
        """The open evaluations by round and digest of the model, oldest first."""
        self._await_scores(0, started.base_model.sha256)

    def _await_scores(self, number: int, model: str) -> None:
        if not self._config.learning.has_scores:
            return
        sites = self._config.sites
        self._scores[number, model] = Awaited(quorum_of(self._config.quorum.fraction, len(sites)), set(sites))

    def fold(self, data: Payload) -> None:
        """Apply the run's next event. Events call a site a ``user``."""
        match data:
            case UserJoined():
                # Once the site can take part, a later problem gets a new waiting time.
                self.problems[data.user] = data.problem
                if data.problem is None:
                    self._waiting_since.pop(data.user, None)
            case RoundPlanned():
                # The round's tasks follow, and name the sites that owe an update.
                self._planned = data
                self._updates = Awaited(data.quorum)
            case TaskAssigned() if data.user in self._config.sites:
                self._updates.sites.add(data.user)
            case UpdateSubmitted() if self._planned and data.round == self._planned.round:
                self._updates.arrived(data.user)
            case UpdateRejected(code="refused") if self._planned and data.round == self._planned.round:
                # The task is abandoned. The site is no longer awaited, but does not count towards the quorum.
                # A round on request can close without it, and has to, because only the next one gives it a new task.
                if self._config.rounds_on_request and data.attempt != EXCUSED:
                    self._updates.arrived(data.user)
                self._updates.sites.discard(data.user)
            case ModelPublished():
                # Every site owes scores of each new model, even if it had no task in that round.
                self._await_scores(data.round, data.model.sha256)
            case UserEvaluated() if awaited := self._scores.get((data.round, data.model)):
                # The site has sent its scores, or was excused from them.
                awaited.arrived(data.user)
                if not awaited.sites:
                    del self._scores[data.round, data.model]

    def excuses(self, why_absent: WhyAbsent, now: float = 0.0) -> Iterator[UpdateRejected | UserEvaluated]:
        """Yield the events that excuse sites now, in the order in which the gateway must publish them.

        A site stays awaited until its excuse comes back through ``fold``, so a further call can yield it again.

        The first call that sees one of ``_AWAITED_PROBLEMS`` starts that site's waiting time. ``now`` is in seconds, on
        any steady clock.
        """
        for site, problem in self.problems.items():
            if problem in _AWAITED_PROBLEMS:
                self._waiting_since.setdefault(site, now)

        for (number, model), awaited in self._scores.items():
            for site, problem in sorted(self._excused_from_scores(number, awaited, why_absent, now).items()):
                yield UserEvaluated(run=self._run, round=number, user=site, model=model, problem=problem)
        planned = self._planned
        if planned is not None:
            for site, problem in sorted(self._excused_from_round(planned, why_absent, now).items()):
                # The code "refused" abandons the task. ``attempt`` normally identifies a client's try at the task, and
                # here marks the event as an excuse.
                yield UpdateRejected(
                    run=self._run,
                    round=planned.round,
                    user=site,
                    attempt=EXCUSED,
                    code="refused",
                    reason=PROBLEMS[problem],
                    client=site,
                    drops_sums=self._config.teaches_sites and self._has_left(site, problem, why_absent),
                )

    def _excused_from_scores(
        self, number: int, awaited: Awaited, why_absent: WhyAbsent, now: float
    ) -> dict[str, Problem]:
        """Return the sites without which the model of round ``number`` is evaluated, each with the reason."""
        return dict(self._excused(awaited, self._config.quorum.deadline_s, why_absent, now))

    def _excused_from_round(self, planned: RoundPlanned, why_absent: WhyAbsent, now: float) -> dict[str, Problem]:
        """Return the sites without which the newest round goes on, each with the reason."""
        return dict(self._excused(self._updates, planned.deadline_s, why_absent, now))

    def _has_left(self, site: str, problem: Problem, why_absent: WhyAbsent) -> bool:
        # A revoked site can have reported another problem before.
        return problem in LEAVING or why_absent(site, self._config.quorum.deadline_s) == "revoked"

    def _excused(
        self, awaited: Awaited, deadline_s: float, why_absent: WhyAbsent, now: float
    ) -> Iterator[tuple[str, Problem]]:
        """Yield the awaited sites without which the run can go on, each with the reason."""
        if awaited.needed > 0:
            # Nobody is excused before the quorum is reached, however long that takes.
            return
        for site in sorted(awaited.sites):
            if self.problems.get(site) == "inexact":
                # Going on without the sites that have few cases would select the rows by their outcome.
                continue
            problem = self._reported_problem(site, deadline_s, now) or why_absent(site, deadline_s)
            if problem:
                yield site, problem

    def _reported_problem(self, site: str, deadline_s: float, now: float) -> Problem | None:
        """Return the problem that a site has reported, unless the site still has time to solve it."""
        problem = self.problems.get(site)
        has_time = problem in _AWAITED_PROBLEMS and now - self._waiting_since[site] < deadline_s
        return None if has_time else problem
