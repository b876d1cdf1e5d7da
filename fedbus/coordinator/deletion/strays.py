"""Erase what a withdrawn site may have sent, although no event refers to it.

An *upload* is the chunks of one object in the store. After an interruption, it belongs to no object.

The store does not record which site has sent a stray. So those of all sites are erased, unless they are still in use.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta

from fedbus.agents.core.schemas.events import AGGREGATOR, EVALUATOR
from fedbus.agents.core.schemas.real_users import MAX_SITE_BYTES
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError
from fedbus.bus.interface import JSON_TYPE
from fedbus.bus.objects.eraser import Eraser, Stray
from fedbus.bus.objects.store import ObjectStore
from fedbus.bus.schemas.payload import GATEWAY
from fedbus.bus.schemas.values import Ref

EVENT_DELAY = timedelta(hours=1)
"""Longest time from storing an object to publishing the event that names it. It is the default of ``fedbus gc``."""
_WRITERS = (GATEWAY, AGGREGATOR, EVALUATOR)
"""The roles that store what sites send, or sums of it."""
_KEYS_OF_A_SUMMARY = {"version", "data", "min_count"}


async def is_summary(objects: ObjectStore, ref: Ref) -> bool:
    """Recognise a site's summary by its JSON keys."""
    if ref.media_type != JSON_TYPE or ref.size > MAX_SITE_BYTES:
        return False
    try:
        content = json.loads(await objects.get(ref))
    except ObjectMissingError, ObjectCorruptError, ValueError, RecursionError:
        return False
    return isinstance(content, dict) and content.keys() >= _KEYS_OF_A_SUMMARY


@dataclass
class Strays:
    """Erases the objects without an event.

    Attributes:
        now: the time at the broker.
        summaries_in_use: digests of the newest summaries of the other sites.
        has_open_runs: whether any run is unfinished, so that an event may still name a new object.
        postponed: number of objects that were kept, because they are so new that their event may still come.
    """

    objects: ObjectStore
    now: datetime
    summaries_in_use: Collection[str]
    has_open_runs: bool
    postponed: int = 0

    async def erase(self, strays: Iterable[Stray], eraser: Eraser) -> None:
        """Erase those of these objects that can be from a site, and such uploads that belong to no object."""
        for ref, upload, stored_at in strays:
            if ref.sha256 in self.summaries_in_use:
                continue
            # Summaries never get an event, so there is no need to wait for one.
            if await is_summary(self.objects, ref) or self._is_due(upload, stored_at):
                await eraser.erase_object(ref.sha256)
        for bucket in self.objects.buckets.values():
            for upload, stored_at in await bucket.orphans():
                if self._is_due(upload, stored_at):
                    await bucket.delete_upload(upload, eraser.reason, erase=True)

    def _is_due(self, upload: str, stored_at: datetime) -> bool:
        """Return whether to erase an upload now. Count it as postponed if it may still get its event."""
        # The name of an upload begins with the role that has stored it.
        role, _, _ = upload.rpartition(".")
        if role and role not in _WRITERS:
            return False
        # On a broker without logins, names have no role. The upload can then also be the operator's, for a run that is
        # about to start. An upload after ``now`` can belong to a run that ``has_open_runs`` does not cover.
        may_be_in_use = self.has_open_runs or not role or stored_at > self.now
        if may_be_in_use and self.now - stored_at < EVENT_DELAY:
            self.postponed += 1
            return False
        return True
