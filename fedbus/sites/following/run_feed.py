"""Keep a site's copy of the events of one run, which it reads from the gateway's feed.

After a restore from a backup, the coordinator lacks the run's latest events, and reuses their sequence numbers. So the
site cannot resume at a number. Each connection reads the feed from its start, and looks for the ID of the newest event
that the site has read.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncGenerator
from datetime import UTC, datetime

from fedbus.agents.client.trainer import TaskGivenUpError
from fedbus.agents.core.schemas.events import (
    HARMLESS_REJECTIONS,
    ModelPublished,
    RunFinished,
    RunStarted,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
    UserEvaluated,
    UserJoined,
)
from fedbus.agents.core.views.status import RunSummary
from fedbus.agents.runtime.gateway_connection import FeedEvent, GatewayConnection, patiently
from fedbus.bus.memory.log import EventLog
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import event_subject
from fedbus.bus.schemas.values import Ref

log = logging.getLogger(__name__)


class RunRewoundError(Exception):
    """The coordinator has lost events that the site has read."""


class RunOverError(TaskGivenUpError):
    """The run has ended, so nobody needs the result of some work."""

    def __init__(self) -> None:
        super().__init__("the run is over")


def _empty_log() -> EventLog:
    return EventLog(lambda: datetime.now(UTC))


class RunFeed:
    """The events of a run that a site may see, while ``read`` runs.

    Attributes:
        started: the run's first event. It is None until it is read, and if it is unreadable.
        start_id: the id of that event.
        answer: the event with which the site has last joined, or has said why it does not.
        unscored: the models for which the coordinator has no evaluation of this site, by round.
        has_sent_update: whether the coordinator has had an update of this site.
        summary: how far the run has got.
        caught_up: is set when the events that were stored at the start are read.
        changed: is set after each event. The one task that waits for it clears it.
    """

    def __init__(self, gateway: GatewayConnection, run: str) -> None:
        self._gateway = gateway
        self._run = run
        self._newest_id = ""
        self._rejections: set[tuple[int, str, str]] = set()
        self.events = _empty_log()
        self.started: RunStarted | None = None
        self.start_id = ""
        self.finished: RunFinished | None = None
        self.newest_model: ModelPublished | None = None
        self.answer: UserJoined | None = None
        self.unscored: dict[int, Ref] = {}
        self.has_sent_update = False
        self.summary = RunSummary()
        self.caught_up = asyncio.Event()
        self.changed = asyncio.Event()
        self._arrival = asyncio.Event()

    async def read(self) -> None:
        """Read events until cancelled, and reconnect whenever the gateway is away.

        Raises:
            RunRewoundError: the coordinator lacks events that were read before.
            RequestRefusedError: the gateway has no such run for this site, or refuses the token.
        """
        await patiently(self._read_connection)

    async def check_history(self) -> None:
        """Return if the coordinator still has the events that were read. Otherwise raise as ``read`` does."""

        async def check() -> None:
            async with contextlib.aclosing(self._gateway.events(self._run)) as feed:
                await self._skip_known(feed)

        await patiently(check)

    async def next_event(self) -> None:
        """Wait until another event is read. Unlike ``changed``, this serves several waiting tasks."""
        await self._arrival.wait()

    def check_open(self) -> None:
        """Raise RunOverError if the run has ended."""
        if self.finished is not None:
            raise RunOverError

    def events_so_far(self) -> EventLog:
        """Return a copy of ``events`` that a thread can read while further ones arrive."""
        copy = _empty_log()
        for stored in self.events:
            copy.restore(stored)
        return copy

    def has_task(self, task: TaskAssigned) -> bool:
        """Return whether a task from the WebSocket is among the events that were read.

        Its settings are compared too, because a restored coordinator can assign another task for the same round.
        """
        stored = self.events.find(event_subject(task))
        if stored is None or not isinstance(stored.event.data, TaskAssigned):
            return False
        return stored.event.data.spec == task.spec

    def log_rejection(self, number: int, code: str, reason: str) -> None:
        """Log once that the update of a round does not count, even if both the feed and the WebSocket report it."""
        if (number, code, reason) in self._rejections:
            return
        self._rejections.add((number, code, reason))
        # "refused" means that the task was given up. A harmless rejection is that of a late or repeated update.
        if code == "refused":
            log.warning("%s: round %d went on without this site: %s", self._run, number, reason)
        elif code in HARMLESS_REJECTIONS:
            log.info("%s: the update of round %d was not needed: %s (%s)", self._run, number, reason, code)
        else:
            log.warning("%s: the update of round %d was rejected: %s (%s)", self._run, number, reason, code)

    async def _read_connection(self) -> None:
        async with contextlib.aclosing(self._gateway.events(self._run)) as feed:
            await self._skip_known(feed)
            async for item in feed:
                # None marks the end of the stored events. Live ones follow.
                if item is None:
                    self.caught_up.set()
                else:
                    self._take(item.stored)

    async def _skip_known(self, feed: AsyncGenerator[FeedEvent | None]) -> None:
        """Read a new connection up to the newest event that is known. Raise RunRewoundError if it lacks that one."""
        newest_id = self._newest_id
        if not newest_id:
            return
        async for item in feed:
            if item is None:
                raise RunRewoundError
            if item.stored.event.id == newest_id:
                return

    def _take(self, stored: Stored) -> None:
        """Store a new event, update the attributes, and wake the waiting tasks."""
        self.events.restore(stored)
        self._newest_id = stored.event.id
        self.summary.fold(stored)
        data = stored.event.data
        # The site has to score the base model and each new one. Its feed has no evaluations or rejections of other
        # sites, so ``UserEvaluated`` means that the coordinator has this site's result for that round.
        match data:
            case RunStarted() if self.started is None:
                self.started = data
                self.start_id = stored.event.id
                self.unscored[0] = data.base_model
            case ModelPublished():
                self.unscored[data.round] = data.model
                self.newest_model = data
            case UserJoined():
                self.answer = data
            case UserEvaluated():
                self.unscored.pop(data.round, None)
            case UpdateSubmitted():
                self.has_sent_update = True
            case UpdateRejected():
                self.log_rejection(data.round, data.code, data.reason)
            case RunFinished():
                self.finished = data
        self.changed.set()
        self._arrival.set()
        self._arrival = asyncio.Event()
