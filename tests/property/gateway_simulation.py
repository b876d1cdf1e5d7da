"""Simulate the gateway's shell: perform the core's effects in memory, and crash the process at any of them."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field

import numpy as np

from fedbus.agents.core.client_protocol import effects
from fedbus.agents.core.client_protocol.connections import ClientSession
from fedbus.agents.core.client_protocol.gateway_core import GatewayCore
from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.client_protocol.leases import LeaseRecord, LeaseTable, TaskKey, key_of
from fedbus.agents.core.client_protocol.limits import Limits
from fedbus.agents.core.client_protocol.messages import (
    Assignment,
    Hello,
    TaskRevoked,
    UploadAccepted,
    UploadOffset,
    UploadRejected,
    Welcome,
)
from fedbus.agents.core.client_protocol.pool import ACK_WAIT_S
from fedbus.agents.core.learning.encodings import encode_update
from fedbus.agents.core.rounds.update_checks import UpdateRefusedError, check_metrics, check_values
from fedbus.agents.core.schemas.events import Payload, TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.bus.schemas.values import Frozen
from tests.property.gateway_environment import Broker, Delivery, Disk, EventStream
from tests.support.builders import PARAMETERS, assigned, config, planned, ref_of, run_started

LEASE_S = 30.0
CLIENTS, TOKENS, USERS = 3, 2, 3
SHOP = "shop"
"""A second run, whose tasks are behind those of the first."""
LIMITS = Limits(lease_s=LEASE_S, max_rejections=3, ban_s=5.0, max_spool_bytes=48, max_errors=6, max_token_tasks=8)
VALID = UpdateMetrics(predictions=(0, 0), examples=2, mismatched_images=2, trained_images=14)
INVALID = VALID.model_copy(update={"examples": 3})
IMMEDIATE = (
    effects.SendMessage,
    effects.CloseConnection,
    effects.CheckToken,
    effects.DeleteSpooled,
    effects.CloseUpload,
)


@dataclass(eq=False)
class SimulatedClient:
    """One connection as its client sees it, with its tasks by lease and its uploads by number.

    An upload consists of the lease, the content, and the offset that the gateway acknowledged.
    """

    name: str
    grant: Grant
    connection: ClientSession
    tasks: dict[str, TaskAssigned] = field(default_factory=dict)
    uploads: dict[int, tuple[str, bytes, int]] = field(default_factory=dict)


@dataclass(frozen=True)
class CommitResult:
    """The result of a commit that the core has not got yet. Other things can happen before."""

    effect: effects.CommitUpdate
    error: Exception | None


class _Crash(Exception):
    """The gateway's process dies."""


def update_of(name: str, *, valid: bool = True) -> bytes:
    """Return an update whose content depends on the client."""
    value = np.float32(1 + int(name[1:])) if valid else np.float32(np.nan)
    return encode_update(np.full(PARAMETERS, value, np.float32), "float32") if valid else value.tobytes() * PARAMETERS


class Simulation:
    """One gateway process after another in the same environment, and its clients."""

    def create(self, *, has_shop: bool) -> None:
        """Publish a run with two planned rounds, and start a first process that has read nothing.

        With ``has_shop``, the run ``SHOP`` follows, and the last token opens only that one.
        """
        self.now = 100.0
        self.broker, self.disk = Broker(), Disk()
        self.stream = EventStream(self.broker)
        self.grants = [Grant(f"token{number}", "train") for number in range(TOKENS)]
        self.steps_to_crash: int | None = None
        self.reads_at_once = False
        self.upload_number = 0
        self.leases_ever: dict[str, LeaseRecord] = {}
        self.remembered: dict[str, set[str]] = {f"c{number}": set() for number in range(CLIENTS)}
        """The leases that each client believes to have. They survive a crash of the gateway."""
        self.start_process()
        self.publish(run_started(config(rounds=2, users=USERS)))
        for number in (1, 2):
            self.publish(planned(USERS, USERS, round=number))
            for user in range(USERS):
                self.publish(assigned(f"u{user}", round=number))
        if has_shop:
            self.grants[-1].run = SHOP
            for data in (run_started(config(users=2)), planned(2, 2), assigned("u0"), assigned("u1")):
                self.publish(data.model_copy(update={"run": SHOP}))

    def start_process(self) -> None:
        """Start a gateway without state. All connections are lost."""
        self.core = GatewayCore(LIMITS, self.now)
        self.pending: list[effects.Effect | CommitResult] = []
        self.clients: dict[ClientSession, SimulatedClient] = {}
        self.closed: set[ClientSession] = set()
        self.disk.open.clear()
        self.broker.in_transit.clear()
        for grant in self.grants:
            grant.clients = 0
        self.read, self.caught_up_at = 0, len(self.stream.events)
        self.submissions: Counter[str] = Counter()
        self.start_effects()
        while self.reads_at_once and not self.core.is_caught_up:
            self.read_event()

    def publish(self, data: Payload) -> bool:
        return self.stream.publish(data)

    # Effects

    def start_effects(self) -> None:
        """Perform the immediate effects. Others become ``pending``."""
        try:
            while (effect := self.core.effects.next()) is not None:
                self.may_crash()
                if isinstance(effect, IMMEDIATE):
                    self.perform_immediately(effect)
                else:
                    self.pending.append(effect)
        except _Crash:
            self.start_process()

    def may_crash(self) -> None:
        if self.steps_to_crash is not None:
            self.steps_to_crash -= 1
            if self.steps_to_crash < 0:
                self.steps_to_crash = None
                raise _Crash

    def perform_immediately(self, effect: effects.Effect) -> None:
        match effect:
            case effects.SendMessage(connection, message):
                assert connection not in self.closed, "a message follows the end of the connection"
                if connection in self.clients:
                    self.receive(self.clients[connection], message)
            case effects.CloseConnection(connection):
                self.closed.add(connection)
                self.clients.pop(connection, None)
            case effects.CheckToken(connection, hello):
                grant = self.clients[connection].grant
                # No lease of another run is signed for a token for one run.
                signed = (self.leases_ever[name] for name in hello.resume)
                brought = [one.model_copy(update={"token": grant.name}) for one in signed if grant.opens(one.task.run)]
                self.core.presence.admit(connection, hello, grant, self.now, brought)
            case effects.DeleteSpooled(lease):
                self.disk.delete(lease)
            case effects.CloseUpload(upload):
                self.disk.open.discard(upload)

    def receive(self, client: SimulatedClient, message: Frozen) -> None:
        """Update the client's view after a message of the gateway."""
        held = {lease.id: lease.record.task for lease in self.leases}
        match message:
            case Welcome(resumed=resumed):
                client.tasks = {name: held[name] for name in resumed}
                self.remembered[client.name] = set(resumed)
            case Assignment(lease=name, task=task):
                assert self.core.clients.get(client.name) is client.connection, "a task for a client that has left"
                assert client.grant.opens(task.run), "a task of another run than the token's"
                client.tasks[name] = task
                self.leases_ever[name] = next(lease.record for lease in self.leases if lease.id == name)
                self.remembered[client.name].add(name)
            case UploadOffset(upload=number, offset=offset):
                name, data, _ = client.uploads[number]
                client.uploads[number] = (name, data, offset)
            case TaskRevoked(lease=name) | UploadRejected(lease=name):
                client.tasks.pop(name, None)
                self.remembered[client.name].discard(name)
            case UploadAccepted(lease=name):
                self.remembered[client.name].discard(name)
                if name in client.tasks:
                    task = client.tasks.pop(name)
                    (event,) = self.stream.submitted(task)
                    assert (event.client, event.update) == (client.name, ref_of(update_of(client.name)))
                    assert self.submissions[name] == 1

    def perform(self, effect: effects.Effect | CommitResult, *, fails: bool) -> None:
        """Perform one pending effect and report its result. The process may die before, in between and after."""
        core = self.core
        try:
            self.may_crash()
            match effect:
                case effects.FetchTasks(count, _):
                    found = self.broker.fetch(count, self.now, extra=int(fails))
                    self.may_crash()
                    core.pool.lease_fetched(found, self.now)
                case effects.AckTask(Delivery(stored=stored)):
                    assert isinstance(stored.event.data, TaskAssigned)
                    assert self.stream.why_over(stored.event.data), "a task is lost"
                    self.broker.acknowledge(stored)
                case effects.ReturnTask(delivery, delay_s):
                    self.broker.postpone(delivery.stored, self.now + delay_s)
                case effects.ExtendAckWait(deliveries):
                    for delivery in deliveries:
                        self.broker.postpone(delivery.stored, self.now + ACK_WAIT_S)
                case effects.PublishProgress():
                    core.take_result(effect, None, self.now)
                case effects.AwaitSequence():
                    core.take_result(
                        effect, None if core.runs.sequence >= effect.sequence else TimeoutError(), self.now
                    )
                case effects.OpenUpload(upload):
                    offset = OSError() if fails else self.disk.open_file(upload)
                    self.may_crash()
                    core.take_result(effect, offset, self.now)
                case effects.WriteChunk(upload, offset, data):
                    written = OSError() if fails else self.disk.write(upload, offset, data)
                    self.may_crash()
                    core.take_result(effect, written, self.now)
                case effects.CommitUpdate():
                    # Half of the failures come after the event was published, as if the broker's answer was lost.
                    fails_early = fails and effect.upload.number % 2 == 0
                    error = None if fails_early else self.commit(effect)
                    self.pending.append(CommitResult(effect, OSError("failed") if fails else error))
                case CommitResult(commit, error):
                    core.take_result(commit, error, self.now)
                case effects.PublishRejection(event, _, _, written):
                    if written and not fails:
                        self.publish(event)
                    self.may_crash()
                    core.take_result(effect, OSError() if written and fails else None, self.now)
        except _Crash:
            self.start_process()
        self.start_effects()

    def commit(self, effect: effects.CommitUpdate) -> UpdateRefusedError | None:
        """Check, store and publish an update as the gateway's I/O code does."""
        event = self.submission(effect)
        if isinstance(event, UpdateRefusedError):
            return event
        self.may_crash()
        if not self.publish(event):
            return UpdateRefusedError("duplicate", "another update of this user was submitted before")
        self.submissions[effect.upload.lease.id] += 1
        self.may_crash()
        return None

    def submission(self, effect: effects.CommitUpdate) -> UpdateSubmitted | UpdateRefusedError:
        data = self.disk.read(effect.upload)
        try:
            check_metrics(effect.metrics, effect.expected)
            norm = check_values(data, effect.expected)
        except UpdateRefusedError as error:
            return error
        ref = ref_of(data)
        if ref.sha256 != effect.upload.sha256:
            return UpdateRefusedError("digest", "the bytes do not have the announced digest")
        return effect.submission(ref, norm, self.now)

    @property
    def leases(self) -> LeaseTable:
        return self.core.pool.leases

    def connect(self, name: str, grant: Grant, *, resumes: bool) -> None:
        connection = self.core.presence.connected()
        remembered = sorted(self.remembered.setdefault(name, set())) if resumes else []
        self.clients[connection] = SimulatedClient(name, grant, connection)
        # One in three is fast, one is slow, and one does not report its speed.
        speed = (20.0, 3.0, None)[int(name[1:]) % 3]
        hello = Hello(protocol=PROTOCOL_VERSION, client=name, engine="test", resume=tuple(remembered[:8]), speed=speed)
        self.core.frame_received(connection, hello.model_dump_json(), self.now)
        self.start_effects()

    def send(self, client: SimulatedClient, message: Frozen | bytes) -> None:
        frame = message if isinstance(message, bytes) else message.model_dump_json()
        self.core.frame_received(client.connection, frame, self.now)
        self.start_effects()

    # Time and the stream

    def read_event(self) -> None:
        """Let the gateway read the next event, or notice that it has caught up."""
        if self.read == self.caught_up_at and not self.core.is_caught_up:
            self.core.pool.caught_up()
        elif self.read < len(self.stream.events):
            self.read += 1
            self.core.event_read(self.stream.events[self.read - 1])
        self.start_effects()

    def tick(self) -> None:
        """Let the gateway handle the deadlines that have passed, if any has."""
        if self.core.next_tick_at <= self.now:
            self.core.tick(self.now)
            assert self.core.next_tick_at > self.now
            self.start_effects()

    def settle(self, *, fetch: bool = False) -> None:
        """Perform all pending effects and read the whole stream. With ``fetch``, that includes one fetch of tasks."""
        while self.read < len(self.stream.events) or not self.core.is_caught_up:
            self.read_event()
        fetches, steps = int(fetch), 0
        while any(not isinstance(effect, effects.FetchTasks) for effect in self.pending) or (
            fetches > 0 and self.pending
        ):
            steps += 1
            assert steps < 1_000, "the gateway never stops requesting effects"
            effect = self.pending.pop(0)
            if isinstance(effect, effects.FetchTasks):
                fetches -= 1
            self.perform(effect, fails=False)
            while self.read < len(self.stream.events):
                self.read_event()

    def tasks(self) -> dict[TaskKey, TaskAssigned]:
        """Return all tasks by run, round and user."""
        found = [self.task_of(task.stored.event.data) for task in self.broker.tasks.values()]
        return {key_of(task): task for task in found}

    @staticmethod
    def task_of(data: Payload) -> TaskAssigned:
        assert isinstance(data, TaskAssigned)
        return data
