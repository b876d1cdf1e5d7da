"""Keep a connection to the broker: wait for it, reconnect, and repeat the requests that an outage interrupts."""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from datetime import datetime
from functools import partial
from typing import Any, Protocol

import nats.errors
import nats.js.errors
from nats.js import JetStreamContext
from nats.js.api import PubAck, RawStreamMsg, StreamInfo

from fedbus.bus.broker.connect import BrokerLocator, Connector, is_same_stream
from fedbus.bus.broker.inboxes import Inboxes
from fedbus.bus.broker.login_checks import is_own_inbox, outdated_error, should_allow
from fedbus.bus.broker.nats_client import Attempt, NatsClient, best_effort, cancellable, current_attempt
from fedbus.bus.broker.nats_errors import OUTAGES, WRONG_LAST_SEQUENCE, error_text, is_outage, refusal_hint
from fedbus.bus.broker.permissions import CREATE_EVENT_STREAM
from fedbus.bus.broker.server_version import UPGRADE_HINT, check_server_version
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.broker.stalled_writes import StalledWrites
from fedbus.bus.broker.store_format import refuse_later_streams
from fedbus.bus.errors import (
    BrokerOutdatedError,
    BrokerReplacedError,
    BrokerUnavailableError,
    FedbusError,
    PermissionDeniedError,
    StreamsNotMovedError,
)
from fedbus.bus.formats import LaterFormatError
from fedbus.bus.schemas.payload import OPERATOR
from fedbus.bus.schemas.private_fields import PrivateFields
from fedbus.bus.schemas.subjects import EVENT_STREAM

MAX_SILENCE_S = 5.0
"""Seconds without a reply after which another broker is tried. This one may be cut off from the cluster."""
IN_TOUCH_S = 3.0
"""Seconds within which a leader must have had a reply from a replica. An election starts after 4 or more."""
FORMER_LEADER_S = 20.0
"""Seconds after which nats-server makes a leader step down at the latest, if it is cut off from the other brokers."""
_POLL_S = 0.25
"""Seconds between two checks whether all replicas follow a stream's leader."""
_FIRST_RETRY_S = 0.05
_LAST_RETRY_S = 1.0
"""Shortest and longest pause before a request is repeated, in seconds. It doubles after each attempt."""
_DENIAL = re.compile(r'permissions violation for (publish|subscription) to "([^"]+)"', re.IGNORECASE)
log = logging.getLogger(__name__)


def if_last_header(sequence: int) -> dict[str, str]:
    """Return the header with which the broker stores a message only if its subject's last one has this sequence.

    With 0, the subject must be unused. The dict is always new, because nats-py modifies it.
    """
    return {"Nats-Expected-Last-Subject-Sequence": str(sequence)}


def _count_out_of_touch(cluster: dict[str, Any]) -> int:
    """Return how many replicas have not replied to the leader of a stream within ``IN_TOUCH_S`` seconds."""
    # ``active`` is the age of a replica's last message in nanoseconds, or 0 if it has sent none.
    return sum(not 0 < replica.get("active", 0) < IN_TOUCH_S * 1e9 for replica in cluster.get("replicas", ()))


class Wakeable(Protocol):
    """An object that waits for messages, and must check the connection when it was lost."""

    def wake(self) -> None:
        """React to a connection that was lost, restored or closed."""


class BrokerConnection:
    """A NATS client with reconnects and repeated requests.

    An outage takes this course. nats-py calls ``_on_lost``, after which requests wait in ``persist``. Once nats-py has
    reconnected, ``_resume`` checks that the broker still has the same event stream, and lets them continue. If the
    stream differs or the connection is closed for good, ``_fail`` makes all requests raise an error.

    Attributes:
        nc: the nats-py client. It is connected once ``connected()`` returns.
        js: its JetStream context.
        inboxes: receives replies that consist of several messages.
        adding_watcher: the lock of ``consumer_slots.add_for_watcher``.
        losses: how often the connection was lost. Requests that were sent before a loss get no reply.
        retries: how often a request was repeated.
        stalled_writes: the writes that fail although the broker is connected.
        user: user name of the login, which is the role; ``None`` without one.
        private_fields: encrypts and decrypts events. ``prepare_streams`` gives it the key, if this login may have it.
        newest: the highest sequence of an event that ``Bus.follow`` has read through this connection.
        unreadable: sequences of events that no broker could return, because the store is damaged.
        erased: sequences of events that were erased on purpose. ``erasure.erased_sequences`` keeps its cache here.
        last_erasure: sequence of the last record of an erasure that this cache includes.
        outage: the last error that was treated as an outage of the broker.
        on_denied: called with a subject, in lower case, that the broker does not allow this login to publish on.
    """

    def __init__(self, load_settings: Callable[[], BusSettings]) -> None:
        self._locator = BrokerLocator(load_settings)
        self.nc = NatsClient()
        self.js: JetStreamContext = self.nc.jetstream()
        self.inboxes = Inboxes(self.nc)
        self.adding_watcher = asyncio.Lock()
        self.losses = 0
        self.retries = 0
        self.stalled_writes = StalledWrites()
        self.user = self._locator.settings.user
        self.private_fields = PrivateFields()
        self.newest = 0
        self.unreadable: set[int] = set()
        self.erased: set[int] = set()
        self.last_erasure = 0
        self.outage: Exception | None = None
        self.on_denied: Callable[[str], object] = lambda _: None
        self._attempts: list[Attempt] = []
        """The requests in flight, so that ``_on_error`` can mark those that the broker has denied."""
        self._silent_since: float | None = None
        """Time of the first failed request since the broker's last reply to any request."""
        self._up = asyncio.Event()
        """Set while requests may proceed, and also after ``_final_error``, so that waiting ones wake and raise it."""
        self._final_error: FedbusError | None = None
        self._stream_created: datetime | None = None
        self._leaders: dict[str, tuple[object, float]] = {}
        """For each stream, its leader and the time at which ``outlast_former_leader`` first saw it."""
        self._resuming: asyncio.Task[None] | None = None
        self._listeners: set[Wakeable] = {self.inboxes}
        self._connector = Connector(self.nc, self._locator.settings)

    @property
    def server_version(self) -> str:
        """Version of the connected nats-server, such as ``2.15.1``."""
        return str(self.nc.greeting.get("version", ""))

    async def open(self, *, name: str, wait_s: float | None, on_waiting: Callable[[str], object] | None) -> None:
        """Connect, and wait for the broker without limit or for ``wait_s`` seconds.

        Raises:
            BrokerUnavailableError: the broker did not answer in time, a file in the settings cannot be used, or the
                broker refuses the login or the TLS configuration.
        """
        await self._connector.connect(
            name=name,
            wait_s=wait_s,
            on_waiting=on_waiting,
            error_cb=self._on_error,
            disconnected_cb=self._on_lost,
            reconnected_cb=self._on_reconnected,
            closed_cb=self._on_closed,
        )
        self._up.set()

    @property
    def settings(self) -> BusSettings:
        """Address and login of the broker."""
        return self._locator.settings

    async def close(self) -> None:
        """Flush and close the connection, without waiting for a broker that cannot be reached."""
        await self._stop_resuming()
        if self.is_up:
            # Do not drain: messages are no longer read, and nats-py 2.17 logs a traceback if a drain is cut short.
            await best_effort(self.nc.flush())
        # Closing can fail if the broker has closed the socket already.
        await best_effort(self.nc.close())

    async def connected(self) -> None:
        """Wait, without limit, until the connection is open.

        Raises:
            BrokerUnavailableError: the connection was closed for good.
            BrokerReplacedError: the broker at this address no longer has the events that were read before.
            BrokerOutdatedError: the broker has the permissions of an earlier version, and does not let this login
                receive replies.
            LaterFormatError: a later version has migrated the broker's store meanwhile.
        """
        await self._up.wait()
        if self._final_error is not None:
            raise self._final_error

    @property
    def is_up(self) -> bool:
        """Whether the broker can be reached now."""
        return self._up.is_set() and self._final_error is None

    async def remember_stream(self) -> None:
        """Remember the identity of the event stream. After a reconnect, the broker must have the same stream."""
        self._stream_created = (await self.stream_info(EVENT_STREAM)).created

    async def persist[T](self, attempt: Callable[[], Awaitable[T]], *, resuming: bool = False) -> T:
        """Repeat ``attempt`` until the broker replies, and return its result.

        The attempt must be safe to repeat, because a reply can be lost after the request took effect.

        Args:
            resuming: do not wait for ``connected()``. ``_resume`` needs this for its own request, because it is the one
                that ends the wait after a reconnect.

        Raises:
            BrokerUnavailableError, BrokerReplacedError: as ``connected``.
            PermissionDeniedError: the broker does not allow this login to make the request.
            BrokerOutdatedError: the request or its reply is denied, because the broker has the permissions of an
                earlier version.
            nats.js.errors.APIError: the broker replied with an error.
        """
        delay = _FIRST_RETRY_S
        warned = False
        failing_since = None
        losses = self.losses
        while True:
            if not resuming:
                await self.connected()
            current = Attempt()
            self._attempts.append(current)
            # Through this context variable, ``NatsClient`` records the subjects on which the attempt publishes.
            outer = current_attempt.set(current)
            try:
                result = await cancellable(attempt())
                self._silent_since = None
                return result
            except (*OUTAGES, nats.js.errors.APIError) as error:
                if not is_outage(error):
                    self._silent_since = None
                    raise
                self.retries += 1
                self.outage = error
                # A denied request gets no reply. The broker reports the denial separately, to ``_on_error``.
                if current.denied is not None:
                    raise self.denial(current.denied) from None
                if delay >= _LAST_RETRY_S and not warned:
                    warned = True
                    log.warning("the broker does not reply (%s); retrying", error_text(error))
            except nats.errors.ConnectionClosedError:
                if self.nc.is_closed:
                    # This raises the specific reason, if one was recorded.
                    await self.connected()
                    raise BrokerUnavailableError("the connection to the broker is closed") from None
            finally:
                current_attempt.reset(outer)
                self._attempts.remove(current)
            # A reconnect restarts the clock, because earlier failures say nothing about the new broker.
            if failing_since is None or losses != self.losses:
                failing_since = time.monotonic()
                losses = self.losses
            await self._switch_if_silent(failing_since)
            await asyncio.sleep(delay)
            delay = min(_LAST_RETRY_S, 2 * delay)

    def denial(self, subject: str) -> PermissionDeniedError | BrokerOutdatedError | StreamsNotMovedError:
        """Return the error for a subject that the broker does not allow this login to publish on."""
        if self.user == OPERATOR and subject.lower() == CREATE_EVENT_STREAM.lower():
            return StreamsNotMovedError(
                f"the streams of the broker at {self.settings.shown_address} have not been moved to their account",
                hint='stop the server, and finish the steps of "Accounts" in docs/operate/maintenance.md',
            )
        if should_allow(self.user, subject):
            # This version grants the permission, so the broker's config must come from an earlier one.
            return outdated_error(self.settings.shown_address)
        hint = "log in to the broker as a role with this permission"
        if self.settings.user:
            hint = f"NATS_USER is {self.settings.user}; {hint}, which fedbus env prints"
        return PermissionDeniedError(f"this login may not publish on {subject}", hint=hint)

    async def _switch_if_silent(self, failing_since: float) -> None:
        """Connect to another broker of the cluster if this one has not replied for ``MAX_SILENCE_S`` seconds.

        A broker that is cut off still replies to some requests. So it also counts as silent if the calling request
        has failed on this connection since ``failing_since``, whatever became of other requests.
        """
        now = time.monotonic()
        if self._silent_since is None:
            self._silent_since = now
        since = min(self._silent_since, failing_since)
        if now - since > MAX_SILENCE_S and len(self.nc.servers) > 1 and self.nc.is_connected:
            log.warning("this broker does not reply; trying another one")
            self._silent_since = None
            await self.nc.force_reconnect()

    async def wait_until_processed(self) -> None:
        """Wait until the broker has processed everything that was sent before.

        After that, messages from any client of this broker reach a new subscription. Replies to this client's own
        requests do not need the wait, because the broker processes the subscription first.
        """
        # nats-py 2.17 sends a PING before the data that is still in its buffer. The first flush makes sure that the
        # buffer is written, and the second one comes after it.
        for _ in range(2):
            await self.persist(self.nc.flush)

    async def last_message(self, stream: str, subject: str) -> RawStreamMsg | None:
        """Return the newest message on ``subject``, or ``None``.

        The request goes to the stream's leader, because another replica may lack the newest message.

        The message may be the broker's reply to a request, because a client can have replies sent to any subject.
        Ignore the content of such a message (see ``direct_get.is_broker_reply``). A conditional write on this subject
        still has to state its sequence.
        """
        return await self._found(lambda: self.js.get_last_msg(stream, subject))

    async def message_at(self, stream: str, sequence: int) -> RawStreamMsg | None:
        """Return the message with this sequence from the stream's leader, or ``None`` if it is lost or deleted."""
        request = partial(self.js.get_msg, stream, sequence)
        if (message := await self._found(request)) is not None:
            return message
        await self.outlast_former_leader(stream)
        return await self._found(request)

    async def next_message(self, stream: str, subject: str, start: int) -> RawStreamMsg | None:
        """Return the first message on ``subject`` from sequence ``start`` on from the stream's leader, or ``None``."""
        return await self._found(lambda: self.js.get_msg(stream, start, subject, next=True))

    async def _found(self, request: Callable[[], Awaitable[RawStreamMsg]]) -> RawStreamMsg | None:
        """Repeat a request until the broker replies, and return ``None`` if it has no such message."""
        try:
            return await self.persist(request)
        except nats.js.errors.NotFoundError:
            return None

    async def delete_consumer(self, stream: str, consumer: str) -> None:
        """Delete a consumer, if it exists."""
        with contextlib.suppress(nats.js.errors.NotFoundError):
            await self.persist(lambda: self.js.delete_consumer(stream, consumer))

    async def outlast_former_leader(self, stream: str) -> None:
        """Wait until only the current leader of a stream can answer. Call this before you take a message for lost.

        A leader that was cut off answers from its old data until it reconnects or steps down. So the wait ends when
        all replicas follow the current leader, or when that has led for ``FORMER_LEADER_S`` seconds.
        """
        while True:
            description = await self.describe_stream(stream, {})
            cluster = description.get("cluster", {})
            if not _count_out_of_touch(cluster):
                return
            leader = cluster["leader"], cluster.get("leader_since")
            now = time.monotonic()
            earlier_leader, first_seen = self._leaders.setdefault(stream, (leader, now))
            if earlier_leader != leader:
                self._leaders[stream] = leader, now
            elif now - first_seen > FORMER_LEADER_S:
                return
            await asyncio.sleep(_POLL_S)

    async def stream_info(self, stream: str, *, resuming: bool = False) -> StreamInfo:
        """Return the configuration and state of a stream. ``persist`` explains ``resuming``."""
        info: StreamInfo = StreamInfo.from_response(await self.describe_stream(stream, {}, resuming=resuming))
        return info

    async def describe_stream(self, stream: str, options: dict[str, Any], *, resuming: bool = False) -> dict[str, Any]:
        """Return the leader's full description of a stream. ``StreamInfo`` of nats-py 2.17 leaves out parts of it.

        A replica that has no leader answers with its own state, which may be old. So does a leader that is cut off from
        the majority. Both replies count as an outage.
        """

        async def ask() -> dict[str, Any]:
            reply = await self.nc.request(f"$JS.API.STREAM.INFO.{stream}", json.dumps(options).encode(), timeout=5)
            response: dict[str, Any] = json.loads(reply.data)
            if "error" in response:
                raise nats.js.errors.APIError.from_error(response["error"])
            cluster = response.get("cluster", {})
            replicas = len(cluster.get("replicas", ()))
            # The list omits the leader. So the leader has lost its majority if more than half of the list is silent.
            if replicas and (not cluster.get("leader") or 2 * _count_out_of_touch(cluster) > replicas):
                raise nats.js.errors.ServiceUnavailableError(description=f"the stream {stream} has no leader")
            return response

        return await self.persist(ask, resuming=resuming)

    async def publish_if_last(
        self,
        subject: str,
        body: bytes,
        replaces: int,
        *,
        headers: dict[str, str] | None = None,
        stream: str | None = None,
    ) -> int | None:
        """Store a message, on condition that ``replaces`` is the sequence of the last one on its subject.

        Args:
            replaces: 0 if the subject must be unused.
            stream: the stream that the broker has to store it in, if that is to be checked.

        Returns:
            The new sequence, or ``None`` if the condition does not hold. Nothing was written then.
        """

        async def attempt(count_as_failing: Callable[[], object]) -> PubAck:
            # A broker with a full disk may never reply, so the write counts as stalled until it is acknowledged.
            count_as_failing()
            conditions = if_last_header(replaces) | (headers or {})
            return await self.js.publish(subject, body, stream=stream, headers=conditions)

        try:
            with self.stalled_writes.writing() as count_as_failing:
                ack = await self.persist(partial(attempt, count_as_failing))
        except nats.js.errors.APIError as error:
            if error.err_code != WRONG_LAST_SEQUENCE:
                raise
            return None
        return ack.seq

    @contextlib.contextmanager
    def notifying(self, listener: Wakeable) -> Any:
        """Call ``wake`` of an object whenever the connection is lost, restored or closed."""
        self._listeners.add(listener)
        try:
            yield
        finally:
            self._listeners.discard(listener)

    def _wake_all(self) -> None:
        for listener in tuple(self._listeners):
            listener.wake()

    async def _on_error(self, error: Exception) -> None:
        """Handle an error that nats-py reports apart from any request: a denial, or a failure to connect."""
        self._connector.record_error(error)
        if denied := _DENIAL.search(str(error)):
            # nats-py 2.17 converts the error to lower case.
            subject = denied[2].lower()
            if denied[1].lower() == "subscription":
                if is_own_inbox(self.user, subject):
                    # Replies could never arrive.
                    self._fail(outdated_error(self.settings.shown_address))
                return
            for attempt in self._attempts:
                attempt.denied = next((name for name in attempt.subjects if name.lower() == subject), attempt.denied)
            self.on_denied(subject)
        log.debug("broker: %s %s", error_text(error), refusal_hint(error))
        if self.losses and not self._up.is_set():
            # A reconnect has failed. Load the settings again, because the broker's address or login may have changed.
            self._locator.update(self.nc, error)

    async def _on_lost(self) -> None:
        self.losses += 1
        await self._stop_resuming()
        if self._final_error is None:
            self._up.clear()
            if not self.nc.is_closed:
                self._locator.update(self.nc)
        self._wake_all()

    async def _on_reconnected(self) -> None:
        # In a task, because nats-py finishes the reconnect only after this callback has returned.
        self._resuming = asyncio.create_task(self._resume())

    async def _resume(self) -> None:
        """Let all requests continue, unless the store lacks the events that were read before, or has a later format."""

        async def get_info() -> StreamInfo:
            info = await self.stream_info(EVENT_STREAM, resuming=True)
            refuse_later_streams(info.config.metadata, self.settings.shown_address)
            return info

        try:
            is_same = self._stream_created is None or await is_same_stream(get_info, self._stream_created, self.newest)
        except LaterFormatError as error:
            self._fail(error)
            return
        if is_same:
            log.warning("reconnected to the broker")
            self.stalled_writes.forget()
            self._locator.reconnected()
            self._up.set()
            self._wake_all()
            return
        self._fail(
            BrokerReplacedError(
                f"the broker at {self._locator.settings.shown_address} does not have the events that were read before",
                hint="restart this process, so that it reads the events of this broker from the beginning",
            )
        )

    async def _stop_resuming(self) -> None:
        if self._resuming is not None:
            self._resuming.cancel()
            await asyncio.gather(self._resuming, return_exceptions=True)

    async def _on_closed(self) -> None:
        self._fail(
            BrokerUnavailableError(
                f"the connection to the broker is closed: {error_text(self.nc.last_error)}",
                hint=refusal_hint(self.nc.last_error) or "restart the agent",
            )
        )

    def _fail(self, error: FedbusError) -> None:
        """Raise this error in all current and future requests."""
        self._final_error = self._final_error or error
        self._up.set()
        self._wake_all()


@contextlib.asynccontextmanager
async def open_connection(
    load_settings: Callable[[], BusSettings],
    *,
    name: str,
    wait_s: float | None,
    on_waiting: Callable[[str], object] | None,
) -> AsyncIterator[BrokerConnection]:
    """Open a connection, and flush and close it at the end of the block.

    Args:
        load_settings: returns the broker's address and login. It is called again when the connection is lost.

    Raises:
        BrokerUnavailableError: as ``BrokerConnection.open``.
        ServerTooOldError: fedbus does not work with the broker's version of nats-server.
    """
    link = BrokerConnection(load_settings)
    await link.open(name=name, wait_s=wait_s, on_waiting=on_waiting)
    try:
        if warning := check_server_version(link.server_version, link.settings.shown_address):
            log.warning("%s; %s", warning, UPGRADE_HINT)
        yield link
    finally:
        await link.close()
