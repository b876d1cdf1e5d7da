"""Decide when a run goes on without a site, if the sites label their own photos.

Their owners come on different days, for minutes, so most sites are away most of the time. An excused site loses little:
its earlier sums stay in the model, and it takes part in a later round. So nobody waits long for it.

The sites that a round or an evaluation still awaits are excused together. While one of them is at work, the others keep
their tasks, and an owner who comes meanwhile can join in.

Under masks, the earlier sums cannot stay: the new total would lack them, and the difference of the two totals would
show them. So a masked round waits for each site of the newest model that has not left, and gives others ``deadline_s``.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import override

from fedbus.agents.core.client_protocol.absence import Attendance, Awaited, WhyAbsent
from fedbus.agents.core.client_protocol.site_requests import SiteRequests, needs_one_update
from fedbus.agents.core.schemas.events import RoundPlanned, RoundStarted, RunStarted, UpdateRejected, UpdateSubmitted
from fedbus.agents.core.schemas.real_users import LEAVING, PROBLEMS, Problem
from fedbus.bus.schemas.payload import Payload

CONNECT_S = 2.0
"""Seconds that a round without updates stays open at least. Its tasks, and the socket of a site, may still come."""
RECONNECT_S = 15.0
"""Seconds for which all sites must be away before the coordinator's round ends without updates. After a restart of the
server, they need a moment to come back."""
APPROVAL_S = 30.0
"""Seconds for which the first model waits for connected sites to approve, unless the round is urgent."""
HURRY_S = 10.0
"""Seconds that a working site has left once the round is urgent."""
SHORTEST_WORK_S = 30.0
"""Otherwise it gets ``deadline_s``, and at least this."""


class OwnerAttendance(Attendance):
    """Tracks what the sites owe, who has requested rounds, and whether the open round is urgent."""

    def __init__(self, started: RunStarted) -> None:
        super().__init__(started)
        self.requests = SiteRequests(started)
        self._slow: set[str] = set()
        """The sites that ran out of time in their last round. Two of them must not cut each other short for ever."""

    @override
    def fold(self, data: Payload) -> None:
        super().fold(data)
        self.requests.fold(data)
        match data:
            case UpdateSubmitted() if self._planned and data.round == self._planned.round:
                self._slow.discard(data.user)
                if data.client_kind == "browser":
                    # The owner is looking at her tab.
                    self._updates.is_urgent = True
            case UpdateRejected() if data.reason == PROBLEMS["busy"]:
                self._slow.add(data.user)

    def request(self, site: str, invited: Mapping[str, bool]) -> RoundStarted:
        """Return the event with which a site requests the next round, or raise NoRoundError.

        Args:
            invited: for each site, whether it has a valid token.
        """
        if self.requests.open and site not in self._updates.sites:
            # The site has no task to answer, so it waits for this round's end.
            self._updates.is_urgent = True
        departed = {name for name in self._config.sites if self.problems.get(name) in LEAVING}
        revoked = {name for name, is_valid in invited.items() if not is_valid}
        return self.requests.request(site, departed | revoked)

    @override
    def _excused_from_scores(
        self, number: int, awaited: Awaited, why_absent: WhyAbsent, now: float
    ) -> dict[str, Problem]:
        if self.requests.model is None:
            # Sites score the base model only once they have the first one.
            return {}
        is_late = awaited.seconds_since("opening", now) >= max(self._config.quorum.deadline_s, SHORTEST_WORK_S)
        # A site scores only the newest model, so it may never get to this one.
        is_outdated = 0 < number < self.requests.model.round
        is_overtaken = is_outdated and awaited.seconds_since("overtaking", now) >= HURRY_S
        at_work: Problem | None = "busy" if is_late or is_overtaken else None
        return _all_or_none({site: self._problem_of(site, why_absent, 0.0) or at_work for site in awaited.sites})

    @override
    def _excused_from_round(self, planned: RoundPlanned, why_absent: WhyAbsent, now: float) -> dict[str, Problem]:
        awaited = self._updates
        if self._config.protection:
            return self._excused_under_masks(planned, why_absent, now)
        if self.requests.has_queued:
            awaited.is_urgent = True
        if awaited.needed > 0:
            return self._excused_without_update(planned, why_absent, now)
        may_approve = awaited.seconds_since("quorum", now) < APPROVAL_S
        awaits_approvals = may_approve and self.requests.model is None and not awaited.is_urgent
        is_late = self._is_late(planned, "quorum", now)
        problems: dict[str, Problem | None] = {}
        for site in awaited.sites:
            problem = self._problem_of(site, why_absent, 0.0)
            if awaits_approvals and problem == "undecided" and not why_absent(site, 0.0):
                return {}
            problems[site] = problem or ("busy" if is_late else None)
        return _all_or_none(problems)

    def _excused_without_update(self, planned: RoundPlanned, why_absent: WhyAbsent, now: float) -> dict[str, Problem]:
        """Return the sites to excuse from a round that nobody has answered. It would then end without a model."""
        awaited = self._updates
        request = self.requests.open
        if request is None or not needs_one_update(self._config):
            return {}
        if awaited.seconds_since("opening", now) < CONNECT_S:
            return {}
        if request.sites:
            # No other site can answer this round, so it must not stay open for long.
            is_late = self._is_late(planned, "opening", now, can_hurry=request.by not in self._slow)
            at_work: Problem | None = "busy" if is_late else None
            return _all_or_none({site: self._problem_of(site, why_absent, 0.0) or at_work for site in awaited.sites})
        if self.requests.model is None:
            # The run waits for its first owner, for weeks if need be.
            return {}
        return _all_or_none({site: self._problem_of(site, why_absent, RECONNECT_S) for site in awaited.sites})

    def _excused_under_masks(self, planned: RoundPlanned, why_absent: WhyAbsent, now: float) -> dict[str, Problem]:
        excused = super()._excused_from_round(planned, why_absent, now)
        model = self.requests.model
        in_total = model.head.sites if model and model.head else ()
        for site, problem in excused.items():
            if site in in_total and not self._has_left(site, problem, why_absent):
                return {}
        return _all_or_none({site: excused.get(site) for site in self._updates.sites})

    def _is_late(self, planned: RoundPlanned, moment: str, now: float, *, can_hurry: bool = True) -> bool:
        """Return whether the sites at work have had their time, which began at this ``moment`` of the round."""
        awaited = self._updates
        if awaited.seconds_since(moment, now) >= max(planned.deadline_s, SHORTEST_WORK_S):
            return True
        return can_hurry and awaited.is_urgent and awaited.seconds_since("urgency", now) >= HURRY_S

    def _problem_of(self, site: str, why_absent: WhyAbsent, away_s: float) -> Problem | None:
        """Return why a site cannot answer: what it has reported, or that it is revoked or away for ``away_s``."""
        return self.problems.get(site) or why_absent(site, away_s)


def _all_or_none(problems: Mapping[str, Problem | None]) -> dict[str, Problem]:
    """Return the problems if each site has one."""
    found = {site: problem for site, problem in problems.items() if problem}
    return found if len(found) == len(problems) else {}


def attendance_of(started: RunStarted) -> Attendance:
    """Return the tracker for a run at sites."""
    return OwnerAttendance(started) if started.config.rounds_on_request else Attendance(started)
