"""Act as the helper of one protected run, in response to the run's events.

No round may get two different sums. So each sum is written before it is sent, and the helper gives a run up if the
events show a sum that the journal lacks.

After a lost connection, the helper reads its folder and the run's events again from the start, as after a crash. So
there is only one way to recover, and it never depends on what was in memory.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Callable
from functools import partial
from http import HTTPStatus

from fedbus.agents.core.privacy.masks import RandomBytes
from fedbus.agents.core.rounds.helper_rules import (
    HelperRun,
    NewSum,
    ReadSpec,
    Refusal,
    SendAgain,
    has_helper,
    opened_with,
)
from fedbus.agents.core.schemas.events import (
    HelperJoined,
    MasksSummed,
    ModelPublished,
    RoundClosed,
    RoundFailed,
    RoundPayload,
    RunFinished,
    RunStarted,
    SealsChecked,
)
from fedbus.agents.core.schemas.protection import Statement
from fedbus.agents.helper.folder import HelperFolder, HelperFolderError, StoredRun
from fedbus.agents.helper.gateway import Gateway
from fedbus.agents.runtime.address import GatewayUnreachableError
from fedbus.agents.runtime.gateway_connection import FeedEvent, RequestRefusedError
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.schemas.envelope import Stored
from fedbus.data.wording import number_of

MAX_HELD_BYTES = 1 << 30
"""Most bytes of events about the unfinished rounds of a run. A user's task and update have about 3,000."""
NoiseSource = Callable[[RunStarted, str, int], RandomBytes]
"""Returns the random bytes for the noise of a run, a helper and a round."""
log = logging.getLogger(__name__)


async def follow_run(gateway: Gateway, folder: HelperFolder, run: str, noise_source: NoiseSource) -> None:
    """Help in a run until it has finished, and then delete its key. Return at once if the run is not for this helper.

    Raises:
        GatewayUnreachableError, RequestRefusedError, OSError: a request or the disk failed. Call the function again.
    """
    async with contextlib.aclosing(gateway.events(run)) as feed:
        try:
            item = await anext(feed)
        except RequestRefusedError as error:
            if error.status == HTTPStatus.NOT_FOUND:
                return
            raise
        # Events before the run's start have no effect.
        while True:
            if item is None:
                return
            started = item.stored.event.data
            if isinstance(started, RunStarted):
                break
            item = await anext(feed)
        if not has_helper(started, folder.name):
            return
        followed = _FollowedRun(gateway, folder, started, item.stored.event.id, noise_source)
        is_open = True
        while is_open:
            is_open = await followed.take(await anext(feed))


class _FollowedRun:
    """A run during one connection to its feed."""

    def __init__(
        self, gateway: Gateway, folder: HelperFolder, started: RunStarted, event_id: str, noise_source: NoiseSource
    ) -> None:
        self._gateway = gateway
        self._folder = folder
        self._started = started
        self._noise_source = noise_source
        self._run_folder = folder.folder_of(started, event_id)
        self._stored: StoredRun | None = None
        """The run's key, statement and journal. None until they exist, and after the helper has given up."""
        self._rules: HelperRun | None = None
        self._has_joined = False
        self._is_caught_up = False
        self._problem = ""
        """Why the helper sends nothing more for this run."""
        self._held_bytes = Counter[int]()
        """Bytes of the events of each unfinished round."""

    async def take(self, item: FeedEvent | None) -> bool:
        """Apply the next item of the feed, and send what is due. Return False if the run has finished."""
        data = None if item is None else item.stored.event.data
        if isinstance(data, RunFinished):
            if self._folder.delete(self._run_folder):
                self._log(logging.INFO, f"the run is {data.status}; deleted its key and its journal")
            return False
        was_problem_logged = self._is_caught_up and bool(self._problem)
        if item is None:
            self._is_caught_up = True
        if not self._problem:
            self._problem = await self._apply(item)
        if self._problem:
            # The helper goes on reading, to delete the key at the run's end.
            self._rules = None
            self._stored = None
            # The problem is logged once, and only after catching up. Until then, the run may turn out to have finished,
            # in which case its key was deleted on purpose.
            if self._is_caught_up and not was_problem_logged:
                self._log(logging.ERROR, f"not answering for this run: {self._problem}")
        return True

    async def _apply(self, item: FeedEvent | None) -> str:
        """Apply an item of the feed. Return the problem if the helper must give the run up, or else an empty text."""
        try:
            if self._stored is None:
                self._use(self._folder.load(self._run_folder))
            if item is None:
                await self._join()
                await self._act()
            else:
                self._fold(item.stored, item.size)
                # Work becomes due when a round closes, and when a helper has checked its seals. Earlier events get
                # no reaction while the feed catches up, because the helper's reaction may follow in the feed.
                if self._is_caught_up and isinstance(item.stored.event.data, RoundClosed | SealsChecked):
                    await self._act()
        except GatewayUnreachableError, OSError:
            raise
        except RequestRefusedError as error:
            # With these two codes, the gateway rejects the message itself, so a new connection would not help.
            if error.status not in (HTTPStatus.BAD_REQUEST, HTTPStatus.CONFLICT):
                raise
            return error.message
        except FedbusError as error:
            return f"{error.with_hint} [{error.code}]"
        except Exception as error:
            # The events come from the server's operator, whom a helper does not trust. No combination of them may stop
            # the helper's other runs.
            return f"its events cannot be used ({type(error).__name__})"
        return ""

    def _use(self, stored: StoredRun | None) -> None:
        """Set up the rules with the run's key and earlier sums, if the folder contains them."""
        if stored is not None:
            started = self._started
            records = [line.record for line in stored.summed.values()]
            noise = partial(self._noise_source, started, self._folder.name)
            self._rules = HelperRun(started, stored.statement, opened_with(stored.key, started), noise, records)
            self._stored = stored

    def _fold(self, event: Stored, size: int) -> None:
        """Apply an event.

        Raises:
            HelperFolderError: the event shows that the folder has lost something.
            FedbusError: the unfinished rounds have too many events.
        """
        data = event.event.data
        stored = self._stored
        if isinstance(data, HelperJoined) and data.helper == self._folder.name:
            if stored is None or data.signed != stored.signed:
                raise HelperFolderError(
                    f"a helper {data.helper} has joined with a key that is not in {self._folder.path}",
                    hint="the folder was lost, or another helper has this name",
                )
            self._has_joined = True
        summed = stored.summed if stored else {}
        if isinstance(data, MasksSummed) and data.helper == self._folder.name and data.round not in summed:
            raise HelperFolderError(
                f"round {data.round} has an answer that is not in the journal in {self._run_folder}",
                hint="the folder may be a copy or a backup",
            )
        if self._rules is not None and isinstance(data, RoundPayload):
            self._rules.fold(event)
            self._held_bytes[data.round] += size
            if isinstance(data, ModelPublished | RoundFailed):
                del self._held_bytes[data.round]
            if self._held_bytes.total() > MAX_HELD_BYTES:
                raise FedbusError(f"its unfinished rounds have more than {MAX_HELD_BYTES >> 20} MiB of events")

    async def _join(self) -> None:
        """Create the run's key and send the statement, unless an earlier connection has done so."""
        if self._stored is None:
            self._use(self._folder.create(self._run_folder, self._started))
        assert self._stored is not None
        if not self._has_joined:
            joined = HelperJoined(run=self._started.run, helper=self._folder.name, signed=self._stored.signed)
            await self._gateway.send(joined)
        verb = "continuing" if self._has_joined else "joined"
        self._log(logging.INFO, f"{verb}: {_describe_terms(self._stored.statement)}")

    async def _act(self) -> None:
        """Carry out the rules until they wait for another event. Large rounds take seconds, so they run in a thread."""
        rules = self._rules
        stored = self._stored
        run = self._started.run
        assert rules is not None
        assert stored is not None
        while (action := await asyncio.to_thread(rules.decide)) is not None:
            match action:
                case ReadSpec():
                    # The rules need the settings that the round's clients got. Events only refer to that document.
                    rules.read_spec(action.spec, await self._gateway.spec(action.spec))
                case SealsChecked():
                    await self._gateway.send(action)
                    crash_point("helper.checked")
                    if action.refusal:
                        self._log(logging.WARNING, f"refused: {action.refusal}", action.round)
                    elif action.bad:
                        users = f"{number_of(len(action.bad), 'users')}, such as {action.bad[0]}"
                        self._log(logging.WARNING, f"left out {users}: the seal does not open or count", action.round)
                case NewSum(record):
                    # The sum must be in the journal first, so that a crash cannot lead to a second sum with other
                    # noise.
                    await asyncio.to_thread(stored.write, action)
                    await self._gateway.send_sum(run, record, action.sum)
                    crash_point("helper.sent")
                    self._log(logging.INFO, f"answered for {number_of(len(record.tasks), 'users')}", record.round)
                case SendAgain(record):
                    # The journal has a sum that the events lack. Repeat its bytes instead of drawing new noise.
                    await self._gateway.send_sum(run, record, await asyncio.to_thread(stored.sum_of, record.round))
                    self._log(logging.INFO, "sent the stored answer again", record.round)
                case Refusal():
                    # The helper sends nothing for this round. Only its own log gets the reason.
                    self._log(logging.WARNING, f"refused: {action.reason}", action.round)

    def _log(self, level: int, text: str, number: int | None = None) -> None:
        log.log(level, "%s", text, extra={"run": self._started.run, "round": number})


def _describe_terms(promised: Statement) -> str:
    """Describe a helper's *terms*: the limits that it signs when it joins a run, and enforces in each round."""
    sums = f"sums of at least {promised.min_users} users, each user in at most {promised.max_participations} of them"
    if promised.epsilon is None:
        return f"{sums}, without differential privacy"
    return f"{sums}, noise {promised.noise:g} (ε = {promised.epsilon:g}, δ = {promised.delta:g})"
