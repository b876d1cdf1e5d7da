"""Decide what becomes of each event after sites were withdrawn and runs deleted.

An event has one of three fates. It is *kept* with its objects, it is *erased*, or it is *released*: the event stays,
but no longer keeps the objects that it refers to.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from fedbus.agents.core.schemas.events import (
    MasksSummed,
    ModelEvaluated,
    ModelPublished,
    OpenRunsCheckpoint,
    RoundPlanned,
    RunDeleted,
    RunFinished,
    SiteWithdrawn,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
    UserEvaluated,
    UserJoined,
)
from fedbus.agents.core.schemas.real_users import EXCUSED
from fedbus.bus.objects.eraser import Fate
from fedbus.bus.schemas.payload import Payload

EVENTS_OF_SITES = (UserJoined, UserEvaluated, UpdateSubmitted, UpdateRejected)
_OUTLAST_A_RUN = (RunFinished, RunDeleted, SiteWithdrawn, OpenRunsCheckpoint)
"""Without the end of a deleted run, an agent that lags behind would take it for open. Checkpoints concern all runs."""
_PARTS_OF_A_MODEL = (UpdateSubmitted, TaskAssigned, MasksSummed)
"""Events that name updates, states and masks. A model minus the other sites' updates is the withdrawn site's update."""


def described_site(data: Payload) -> str | None:
    """Return the site whose data an event describes. A refusal or an absence describes none."""
    match data:
        case UserJoined() if data.examples or data.held_out or data.doubts:
            return data.user
        case UserEvaluated() if data.score or data.alone or data.description:
            return data.user
        case UpdateRejected() if data.attempt != EXCUSED and data.code != "refused":
            # The reason can state the update's norm.
            return data.user
        case UpdateSubmitted():
            return data.user
    return None


class Fates:
    """The fates that follow from all ``site.withdrawn`` and ``run.deleted``."""

    def __init__(self, removals: Iterable[Payload]) -> None:
        self._deleted: set[str] = set()
        self._withdrawn = defaultdict[str, set[str]](set)
        self._without_updates: set[str] = set()
        self._without_scores: set[str] = set()
        for data in removals:
            if isinstance(data, SiteWithdrawn):
                self._withdrawn[data.run].add(data.user)
                if data.first_round:
                    self._without_updates.add(data.run)
            else:
                self._deleted.add(data.run)

    def of(self, subject: str, data: Payload | None) -> Fate:
        """Return the fate of the next message of the stream. A malformed one has only its subject."""
        _, run, *tokens = subject.split(".")
        if run in self._deleted:
            return Fate.RELEASED if isinstance(data, _OUTLAST_A_RUN) else Fate.ERASED
        sites = self._withdrawn.get(run)
        if not sites:
            return Fate.KEPT
        if data is None:
            return Fate.KEPT if sites.isdisjoint(tokens) else Fate.ERASED
        if described_site(data) in sites or self._pools_only(sites, data):
            return Fate.ERASED
        if run in self._without_updates and isinstance(data, _PARTS_OF_A_MODEL):
            return Fate.RELEASED
        return Fate.KEPT

    def released_by(self, data: Payload) -> list[str]:
        """Return the server state that a kept event loses. With class sums, it contains the updates themselves."""
        if data.run not in self._without_updates:
            return []
        match data:
            case ModelPublished() if data.head and data.server_state:
                return [data.server_state.sha256]
            case RoundPlanned() if data.sums and data.server_state:
                return [data.server_state.sha256]
        return []

    def _pools_only(self, sites: set[str], data: Payload) -> bool:
        """Return whether an event has a pooled score of no other sites. Each evaluation repeats that of round 0."""
        if not isinstance(data, ModelEvaluated):
            return False
        is_theirs = sites.issuperset(data.users)
        if is_theirs and data.round == 0:
            self._without_scores.add(data.run)
        return is_theirs or data.run in self._without_scores
