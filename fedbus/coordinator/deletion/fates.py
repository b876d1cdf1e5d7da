"""Decide what becomes of each event after sites were withdrawn and runs deleted."""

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
"""Events that stay when their run is deleted. An agent that lags behind needs the run's end, or it would take the run
for open. The removals themselves decide the fates, and checkpoints concern all runs."""
_PARTS_OF_A_MODEL = (UpdateSubmitted, TaskAssigned, MasksSummed)
"""Events that refer to updates, users' states and sums of masks. They are released for all sites of the run, because a
model minus the other sites' updates would reveal the withdrawn site's update."""


def described_site(data: Payload) -> str | None:
    """Return the site whose data an event describes, by counts, warnings, scores or an update. Otherwise return None.

    An event that only says that a site was absent or has refused a task reveals nothing about its data.
    """
    match data:
        case UserJoined() if data.examples or data.held_out or data.doubts or data.fit:
            return data.user
        case UserEvaluated() if data.score or data.alone or data.description or data.side_by_side:
            return data.user
        case UpdateRejected() if data.attempt != EXCUSED and data.code != "refused":
            # This rejects a real update, and does not just abandon a task. Its reason can state the update's norm.
            return data.user
        case UpdateSubmitted():
            return data.user
    return None


class Fates:
    """The fates that follow from all ``site.withdrawn`` and ``run.deleted``."""

    def __init__(self, removals: Iterable[Payload]) -> None:
        self._deleted: set[str] = set()
        self._withdrawn = defaultdict[str, set[str]](set)
        """The withdrawn sites of each run."""
        self._without_updates: set[str] = set()
        """The runs that lose all their updates, because a withdrawn site had sent one."""
        self._without_scores: set[str] = set()
        """The runs that lose all their pooled scores. ``_pools_only`` finds them as the events pass."""
        for data in removals:
            if isinstance(data, SiteWithdrawn):
                self._withdrawn[data.run].add(data.user)
                # ``first_round`` is that of the site's first update, or 0 if it has sent none.
                if data.first_round:
                    self._without_updates.add(data.run)
            else:
                self._deleted.add(data.run)

    def of(self, subject: str, data: Payload | None) -> Fate:
        """Return the fate of a message. Call this in the order of the stream, because earlier events affect later ones.

        ``data`` is None for a malformed message, which is erased if its subject (``ev.RUN.…``) names a withdrawn site.
        """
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
        """Return the digests of the objects that an event releases although it is kept.

        In a run with class sums, the server state stores the sites' updates themselves. So that state is released. Such
        a run's models have a ``head``, and its planned rounds have ``sums``.
        """
        if data.run not in self._without_updates:
            return []
        match data:
            case ModelPublished() if data.head and data.server_state:
                return [data.server_state.sha256]
            case RoundPlanned() if data.sums and data.server_state:
                return [data.server_state.sha256]
        return []

    def _pools_only(self, sites: set[str], data: Payload) -> bool:
        """Return whether an evaluation contains a score pooled from withdrawn sites only, and so describes them.

        Without ``side_by_side``, every evaluation repeats the score of round 0. If that one is affected, this method
        remembers the run, and returns True for all its later evaluations.
        """
        if not isinstance(data, ModelEvaluated):
            return False
        is_theirs = any(map(sites.issuperset, data.pools))
        if is_theirs and data.round == 0 and not data.side_by_side:
            self._without_scores.add(data.run)
        return is_theirs or data.run in self._without_scores
