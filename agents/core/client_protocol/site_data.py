"""Track which events and objects contain data of a single site, so that the audit trail can record who reads them."""

from __future__ import annotations

from collections import defaultdict
from typing import NamedTuple

from fedbus.agents.core.schemas.events import RunStarted, UpdateSubmitted, UserEvaluated, UserJoined
from fedbus.bus.schemas.object_references import references
from fedbus.bus.schemas.payload import Payload


class SiteData(NamedTuple):
    """One ``kind`` of a site's data, such as its ``counts``, ``scores`` or ``updates`` in a run."""

    site: str
    run: str | None
    kind: str


class SiteDataIndex:
    """The data of sites in the events that ``fold`` was given."""

    def __init__(self) -> None:
        self.sites_of: dict[str, tuple[str, ...]] = {}
        """The sites of each run that has any."""
        self._objects = defaultdict[str, set[SiteData]](set)

    def fold(self, data: Payload) -> None:
        """Index an event. Passing one twice does no harm, but a run's start has to come before its other events."""
        if isinstance(data, RunStarted) and data.config.sites:
            self.sites_of[data.run] = data.config.sites
        elif isinstance(data, UpdateSubmitted | UserEvaluated) and self.in_event(data):
            kind = "updates" if isinstance(data, UpdateSubmitted) else "scores"
            for reference in references(data):
                # Several small updates can be stored in one object. A reader can then ask for the digest of the update
                # or for that of the whole object.
                for digest in (reference.ref.sha256, reference.ref.object_sha256):
                    self._objects[digest].add(SiteData(data.user, data.run, kind))

    def in_event(self, data: Payload) -> list[SiteData]:
        """Return the data of a site in an event. The event of an update has only counts and a norm."""
        if not isinstance(data, UserJoined | UpdateSubmitted | UserEvaluated):
            return []
        if data.user not in self.sites_of.get(data.run, ()):
            return []
        if not _has_numbers(data):
            return []
        return [SiteData(data.user, data.run, "scores" if isinstance(data, UserEvaluated) else "counts")]

    def in_object(self, sha256: str) -> list[SiteData]:
        """Return the data of sites in the object with this digest."""
        return list(self._objects.get(sha256, ()))


def _has_numbers(data: UserJoined | UpdateSubmitted | UserEvaluated) -> bool:
    """Return False for an event that only says why a site sends nothing."""
    if isinstance(data, UserEvaluated):
        return bool(data.score or data.sums or data.description or data.side_by_side)
    return isinstance(data, UpdateSubmitted) or data.problem is None or data.fit is not None
