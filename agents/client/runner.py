"""The main loop of a native client, which works through the tasks that a gateway assigns to it.

Training runs for the client's whole life, and continues while the connection is lost. Each connection has its own
asyncio tasks, which read, write, upload and send signs of life. After reconnecting, the client names its leases, and
keeps those that the gateway confirms.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
import time
from dataclasses import asdict, dataclass

import websockets

from fedbus.agents.client.handshake import CLOSE_S, Socket, UpgradeRefusedError, open_socket, send_hello
from fedbus.agents.client.settings import REFUSED_RUN
from fedbus.agents.client.trainer import TaskGivenUpError, TaskTrainer
from fedbus.agents.client.uploader import Uploader
from fedbus.agents.core.client_protocol.frames import parse_server_messages
from fedbus.agents.core.client_protocol.messages import (
    MAX_CHUNK_BYTES,
    MAX_SLOTS,
    SILENT_HEARTBEATS,
    Assignment,
    ErrorMessage,
    Hello,
    Leave,
    Ping,
    ProgressMessage,
    ProtocolError,
    Ready,
    ServerMessage,
    TaskFailed,
    TaskRevoked,
    UploadAccepted,
    UploadOffset,
    UploadRejected,
    Welcome,
)
from fedbus.agents.core.learning.task import TaskProgress
from fedbus.agents.core.privacy.client_rules import ProtectionRefusedError
from fedbus.agents.core.privacy.client_uploads import TaskUpload
from fedbus.agents.core.privacy.seals import StatementError
from fedbus.agents.core.schemas.events import HARMLESS_REJECTIONS, TaskAssigned
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.connection_failures import TRYING_AGAIN, why_unreachable
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.process.logs import without_login
from fedbus.bus.process.tasks import background, raise_first
from fedbus.bus.process.throttled_log import ThrottledLog
from fedbus.bus.schemas.values import MAX_SHORT_TEXT, Frozen

SLOTS = 2
"""Number of untrained tasks that a client tries to hold, so that it can start the next one immediately."""
AHEAD_S = 0.1
"""Seconds of work that a client tries to hold. If its tasks are very short, it holds more than ``SLOTS`` of them."""
BATCH_S = 0.25
"""Seconds to collect finished updates before uploading them together. Their events then reach the stream together, and
every reader of the stream handles a batch of events faster than single ones."""
FIRST_PAUSE_S = 0.1
"""Seconds to wait before the first attempt to reconnect. The pause doubles with each attempt."""
LAST_PAUSE_S = 5.0
"""Seconds of the longest such pause."""
LATEST_TASK_WEIGHT = 0.25
"""Weight of the latest task in the moving average of the tasks' durations."""
PROGRESS_EVERY_S = 0.2
"""Minimum seconds between two reports of progress, so that fast training does not flood the gateway with them."""
REPEAT_EVERY_S = 2.0
"""Seconds after which the latest report is repeated while the engine works on a task.

Opening a large model or predicting all examples can take minutes, and the gateway must know that it goes on.
"""
LONGEST_STEP_S = 600.0
"""Seconds for which a report is repeated at most, so that an engine that hangs does not keep its task."""
log = logging.getLogger(__name__)


@dataclass
class Work:
    """A task that the client holds.

    Attributes:
        revoked: the client must not work on the task any more, for example because the gateway took it back.
        trained: the training has ended, with or without an update.
        finished: the update, once the training has succeeded.
        prepared: the download of the task's objects has begun.
        uploading: the upload of the update has begun in the present connection.
    """

    assignment: Assignment
    revoked: bool = False
    trained: bool = False
    finished: TaskUpload | None = None
    prepared: bool = False
    uploading: bool = False


class Client:
    """A client that trains tasks while ``run`` is running.

    It holds some tasks in advance, and uploads updates while it trains the next task.

    ``SiteClient`` overrides private methods such as ``_connect``, ``_report``, ``_log_refusal`` and ``_log_rejection``.

    Args:
        gateway: the gateway to join.
        name: unique name of the client.
        trainer: trains the tasks.
        speed: measured speed in GFLOP/s, which the gateway uses to distribute tasks.
        says_goodbye: whether to return the tasks to the gateway when the client stops.
    """

    def __init__(
        self,
        gateway: Address,
        name: str,
        trainer: TaskTrainer,
        *,
        speed: float | None = None,
        says_goodbye: bool = True,
    ) -> None:
        self._refused_runs: set[str] = set()
        self._speed = speed
        self._says_goodbye = says_goodbye
        self._gateway = gateway
        self._url = gateway.socket_url
        self._tls = gateway.tls()
        self._name = name
        self._trainer = trainer
        self._held: dict[str, Work] = {}
        """Tasks by lease."""
        self._to_train: asyncio.Queue[Work] = asyncio.Queue()
        self._to_prepare: asyncio.Queue[Work] = asyncio.Queue()
        self._outbox: asyncio.Queue[Frozen] = asyncio.Queue()
        self._requested = 0
        """Tasks that the client has asked for and not received yet."""
        self._task_s = AHEAD_S
        """Moving average of the seconds that a task takes."""
        self._progress_at = 0.0
        self._latest: tuple[Work, TaskProgress, float] | None = None
        """The task in training, its latest progress and when that was made."""
        self._uploader = Uploader()
        self._chunk_bytes = MAX_CHUNK_BYTES
        self._to_upload = asyncio.Event()
        self._uploading_at: asyncio.TimerHandle | None = None
        self._has_joined = False
        self._reminder = ThrottledLog(log.warning)
        self.accepted = 0
        """Number of updates that the gateway has accepted."""

    async def run(self) -> None:
        """Train tasks until cancelled, and reconnect whenever the connection is lost.

        Raises:
            GatewayRefusedError: the token is invalid or does not allow training, another client has the name, or the
                versions of client and gateway do not match.
        """
        try:
            async with background(self._train()), background(self._prepare()):
                await self._stay_connected()
        finally:
            # A thread that still trains then ends at its next progress report.
            for work in self._held.values():
                work.revoked = True

    async def _stay_connected(self) -> None:
        """Connect again and again, with a pause that grows while the attempts fail."""
        pause = FIRST_PAUSE_S
        while True:
            began = time.monotonic()
            try:
                await self._keep_connection()
            except (OSError, TimeoutError, websockets.WebSocketException) as error:
                self._reminder.waits(
                    f"no gateway at {without_login(self._url)}: {why_unreachable(error)}{TRYING_AGAIN}"
                )
            except (ProtocolError, UpgradeRefusedError) as error:
                # A refused WebSocket upgrade is fatal at first, because the address may be wrong. If the client has
                # joined there before, a proxy is broken, and the client waits for its repair.
                if isinstance(error, UpgradeRefusedError) and not self._has_joined:
                    raise
                url = without_login(self._url)
                self._reminder.waits(f"cannot join the gateway at {url}: {error.message}{TRYING_AGAIN}")
            if time.monotonic() - began > LAST_PAUSE_S:
                # The attempt lasted a while, so its end counts as a new outage.
                pause = FIRST_PAUSE_S
            # A random part, so that many clients do not reconnect at the same moment.
            await asyncio.sleep(pause * random.uniform(0.5, 1.0))
            pause = min(LAST_PAUSE_S, pause * 2)

    async def _keep_connection(self) -> None:
        """Keep one connection in a separate task, so that an error while it closes cannot replace a cancellation."""
        connection = asyncio.create_task(self._connect())
        try:
            await asyncio.wait([connection])
        finally:
            connection.cancel()
            await asyncio.gather(connection, return_exceptions=True)
        connection.result()

    async def _connect(self) -> None:
        async with open_socket(self._url, self._tls) as socket:
            await self._exchange(socket)

    async def _exchange(self, socket: Socket) -> None:
        """Join the gateway, and exchange messages until the connection ends."""
        welcome = await self._join_gateway(socket)
        self._request_tasks()
        with contextlib.suppress(_ClosedByGateway):
            try:
                async with asyncio.TaskGroup() as group:
                    group.create_task(self._read(socket, SILENT_HEARTBEATS * welcome.heartbeat_s))
                    group.create_task(self._write(socket))
                    group.create_task(self._upload_all(socket, group))
                    group.create_task(_ping(self._outbox, welcome.heartbeat_s))
                    group.create_task(self._repeat_reports())
            except BaseExceptionGroup as failures:
                raise_first(failures)
            except asyncio.CancelledError:
                if self._says_goodbye:
                    await _send_leave(socket)
                raise

    async def _join_gateway(self, socket: Socket) -> Welcome:
        """Send ``hello``, and forget what belonged to the previous connection."""
        hello = Hello(
            protocol=PROTOCOL_VERSION,
            token=self._gateway.token,
            client=self._name,
            engine=self._trainer.engine,
            resume=tuple(self._held),
            speed=self._speed,
            several=True,
            objects=True,
            protection=True,
            class_sums=True,
            weights=True,
        )
        welcome = await send_hello(socket, hello)
        self._has_joined = True
        for lease in set(self._held) - set(welcome.resumed):
            self._drop(lease)
        self._requested = 0
        for work in self._held.values():
            work.uploading = False
        self._uploader.forget()
        self._chunk_bytes = min(welcome.chunk_bytes, MAX_CHUNK_BYTES)
        self._outbox = asyncio.Queue()
        self._reminder.over()
        log.info("joined %s with %d tasks", without_login(self._url), len(self._held))
        return welcome

    async def _read(self, socket: Socket, timeout_s: float) -> None:
        """Handle the gateway's frames. Raise TimeoutError if the gateway is silent for ``timeout_s`` seconds."""
        while True:
            try:
                async with asyncio.timeout(timeout_s):
                    frame = await socket.recv()
            except websockets.ConnectionClosedOK:
                raise _ClosedByGateway from None
            if isinstance(frame, bytes):
                # A binary frame is an object that the next tasks need. Caching it saves a download.
                self._trainer.keep(frame)
                continue
            for message in parse_server_messages(frame):
                self._handle(message)

    def _handle(self, message: ServerMessage) -> None:
        match message:
            case Assignment():
                self._requested = max(0, self._requested - 1)
                crash_point("client.assigned")
                work = Work(message)
                self._held[message.lease] = work
                self._to_train.put_nowait(work)
                self._to_prepare.put_nowait(work)
            case UploadOffset() | UploadAccepted() | UploadRejected():
                self._uploader.receive(message)
            case TaskRevoked():
                log.info("task revoked: %s", message.reason)
                self._drop(message.lease)
            case ErrorMessage():
                # A task can end while a message about it is on its way, as when a round goes on without a site.
                level = logging.DEBUG if message.code == "unknown_lease" else logging.WARNING
                log.log(level, "the gateway refused a message: %s (%s)", message.message, message.code)
                self._uploader.receive_error(message)
            case _:
                # Other messages, such as the reply to a ping, only show that the connection is alive.
                pass

    async def _write(self, socket: Socket) -> None:
        while True:
            message = await self._outbox.get()
            await socket.send(message.model_dump_json())

    def _request_tasks(self) -> None:
        """Request more tasks if the client will soon have none to train.

        A task is first requested, then held untrained, and then held until its upload ends. A request keeps two limits:

        - The requested and the untrained tasks are at most ``wanted``: ``AHEAD_S`` seconds of work, or ``SLOTS`` tasks.
        - The requested and all held tasks are at most ``MAX_SLOTS``, the gateway's limit for one client.
        """
        untrained = sum(not work.trained for work in self._held.values())
        tasks_ahead = round(AHEAD_S / self._task_s)
        wanted = min(MAX_SLOTS, max(SLOTS, tasks_ahead))
        free_slots = MAX_SLOTS - len(self._held)
        missing = min(wanted - untrained, free_slots) - self._requested
        # Request several tasks together, and not one after each finished task.
        if missing > 0 and untrained <= wanted // 2:
            self._outbox.put_nowait(Ready(tasks=missing))
            self._requested += missing

    def _drop(self, lease: str) -> None:
        """Forget a task, stop any work on it, and request further tasks if necessary."""
        if (work := self._held.pop(lease, None)) is not None:
            work.revoked = True
        self._request_tasks()

    async def _train(self) -> None:
        """Train one task after the other."""
        while True:
            work = await self._to_train.get()
            if work.revoked:
                continue
            began = time.monotonic()
            try:
                await self._train_one(work)
            except TaskGivenUpError:
                pass
            except FedbusError as error:
                self._return_task(work.assignment, error)
            work.trained = True
            # The lower limit keeps the average above 0. With such short tasks, the client already wants ``MAX_SLOTS``.
            took_s = max(time.monotonic() - began, AHEAD_S / MAX_SLOTS)
            self._task_s += (took_s - self._task_s) * LATEST_TASK_WEIGHT
            self._upload_soon(work)
            self._request_tasks()

    def _return_task(self, assignment: Assignment, error: FedbusError) -> None:
        """Return a task that was not trained. If the client refuses its run, ask for no more tasks of that run."""
        task = assignment.task
        # These errors concern the whole run: it offers too little privacy, or a helper's statement is invalid.
        refuses_run = isinstance(error, ProtectionRefusedError | StatementError)
        if not refuses_run:
            log.warning("cannot train the task of %s: %s", task.user, error.message)
        elif task.run not in self._refused_runs:
            self._refused_runs.add(task.run)
            self._log_refusal(task.run, error.message)
        self._outbox.put_nowait(
            TaskFailed(lease=assignment.lease, reason=error.message[:MAX_SHORT_TEXT], refuses_run=refuses_run)
        )
        self._drop(assignment.lease)

    def _log_refusal(self, run: str, reason: str) -> None:
        log.warning("%s %s: %s", REFUSED_RUN, run, reason)

    def _upload_soon(self, work: Work) -> None:
        """Upload finished updates at once if no task waits for its training, else after at most ``BATCH_S`` seconds."""
        # Large updates travel one by one, so collecting them would only delay the end of the round.
        is_large = work.finished is not None and len(work.finished.data) > self._chunk_bytes
        if is_large or self._to_train.empty():
            self._upload_now()
        elif self._uploading_at is None:
            self._uploading_at = asyncio.get_running_loop().call_later(BATCH_S, self._upload_now)

    def _upload_now(self) -> None:
        if self._uploading_at is not None:
            self._uploading_at.cancel()
            self._uploading_at = None
        self._to_upload.set()

    async def _train_one(self, work: Work) -> None:
        """Train a task, and store its update in ``work.finished``."""
        loop = asyncio.get_running_loop()

        def progress(report: TaskProgress) -> None:
            """Report progress from the trainer's thread. Raising an error here is what stops a revoked task."""
            if work.revoked:
                raise TaskGivenUpError("the task was revoked")
            self._latest = work, report, time.monotonic()
            if time.monotonic() - self._progress_at >= PROGRESS_EVERY_S:
                self._progress_at = time.monotonic()
                loop.call_soon_threadsafe(self._report, work, report)

        # The first report of the training can take minutes. The gateway must know earlier that the task has begun.
        progress(TaskProgress("predict", images_seen=0))
        work.prepared = True
        try:
            work.finished = await self._trainer.run(work.assignment.task, progress)
        finally:
            self._latest = None
        crash_point("client.trained")

    async def _prepare(self) -> None:
        """Download the objects of each task that waits for its turn, as soon as it arrives."""
        while True:
            work = await self._to_prepare.get()
            if not work.revoked and not work.prepared:
                work.prepared = True
                with contextlib.suppress(FedbusError):
                    # An error here occurs again when the task is trained. Only then is it reported.
                    await self._trainer.prepare(work.assignment.task)

    async def _repeat_reports(self) -> None:
        """Repeat the latest progress while one step of the engine takes long, so that the client keeps its task."""
        while True:
            await asyncio.sleep(REPEAT_EVERY_S)
            if self._latest is not None:
                work, latest, since = self._latest
                if REPEAT_EVERY_S <= time.monotonic() - since < LONGEST_STEP_S:
                    self._report(work, latest)

    def _report(self, work: Work, report: TaskProgress) -> None:
        if not work.revoked:
            self._outbox.put_nowait(ProgressMessage(lease=work.assignment.lease, **asdict(report)))

    async def _upload_all(self, socket: Socket, group: asyncio.TaskGroup) -> None:
        """Upload finished updates: small ones in parallel, and large ones one after the other."""
        while True:
            self._to_upload.clear()
            for work in list(self._held.values()):
                if work.finished is None or work.uploading or work.revoked:
                    continue
                work.uploading = True
                upload = self._upload(socket, work, work.finished)
                if len(work.finished.data) <= self._chunk_bytes:
                    group.create_task(upload)
                else:
                    await upload
            await self._to_upload.wait()

    async def _upload(self, socket: Socket, work: Work, finished: TaskUpload) -> None:
        lease = work.assignment.lease
        reply = await self._uploader.upload(
            socket, lease, finished, chunk_bytes=self._chunk_bytes, is_revoked=lambda: work.revoked
        )
        if isinstance(reply, UploadAccepted):
            self.accepted += 1
        elif isinstance(reply, UploadRejected):
            self._log_rejection(work.assignment.task, reply)
        self._drop(lease)

    def _log_rejection(self, task: TaskAssigned, rejection: UploadRejected) -> None:
        if rejection.code in HARMLESS_REJECTIONS:
            log.info("update of %s not needed: %s (%s)", task.user, rejection.reason, rejection.code)
        else:
            log.warning("update of %s rejected: %s (%s)", task.user, rejection.reason, rejection.code)


class _ClosedByGateway(Exception):
    """The gateway closed the connection normally."""


async def _ping(outbox: asyncio.Queue[Frozen], every_s: float) -> None:
    while True:
        await asyncio.sleep(every_s)
        outbox.put_nowait(Ping())


async def _send_leave(socket: Socket) -> None:
    """Tell the gateway that this client stops, so that it gives the tasks to other clients at once."""
    with contextlib.suppress(OSError, TimeoutError, websockets.WebSocketException):
        async with asyncio.timeout(CLOSE_S):
            await socket.send(Leave().model_dump_json())
