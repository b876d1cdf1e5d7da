"""A gateway core with one planned round, which a test drives step by step."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import pytest

from fedbus.agents.core.client_protocol import effects
from fedbus.agents.core.client_protocol.connections import ClientSession
from fedbus.agents.core.client_protocol.gateway_core import GatewayCore
from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.client_protocol.leases import LeaseRecord
from fedbus.agents.core.client_protocol.limits import Limits
from fedbus.agents.core.client_protocol.messages import Assignment, Hello, Ready, UploadBegin, UploadCommit
from fedbus.agents.core.schemas.events import Payload
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.values import Frozen
from tests.support.builders import Stream, assigned, config, planned, run_started

NOW, LATER = 100.0, 110.0
DEADLINE_S = 60.0
SIZE = 16
METRICS = UpdateMetrics(predictions=(0, 0), examples=2, mismatched_images=2, trained_images=14)
LIMITS = Limits(lease_s=30.0, max_spool_bytes=2 * SIZE)


@dataclass(frozen=True)
class Delivery:
    """A task as the broker delivers it."""

    stored: Stored
    attempt: int = 1


class Driver:
    """Calls the core as the gateway's I/O code does, and collects its effects."""

    def __init__(self, *, reads: bool = True, limits: Limits = LIMITS, run_config: RunConfig | None = None) -> None:
        self.stream = Stream()
        self.core = GatewayCore(limits, NOW)
        for data in (run_started(run_config or config()), planned(3, 3, deadline_s=DEADLINE_S)):
            self.publish(data, reads=reads)
        self.tasks = [self.publish(assigned(f"u{number}"), reads=reads) for number in range(3)]
        if reads:
            self.core.pool.caught_up()

    def publish(self, data: Payload, *, reads: bool = True) -> Stored:
        """Add an event to the stream, which the core reads immediately unless told otherwise."""
        stored = self.stream.add(data)
        if reads:
            self.core.event_read(stored)
        return stored

    def effects(self) -> list[effects.Effect]:
        """Return the effects since the last call."""
        found = []
        while (effect := self.core.effects.next()) is not None:
            found.append(effect)
        return found

    def only[T](self, kind: type[T]) -> T:
        """Return the single effect of this kind since the last call."""
        (found,) = [effect for effect in self.effects() if isinstance(effect, kind)]
        return found

    def messages(self) -> list[Frozen]:
        """Return the messages to clients since the last call."""
        return [effect.message for effect in self.effects() if isinstance(effect, effects.SendMessage)]

    def connect(
        self,
        name: str = "one",
        *resume: str,
        speed: float | None = None,
        brought: Sequence[LeaseRecord] = (),
        address: str = "",
        at: float = NOW,
        engine: str = "test",
        protection: bool = False,
        class_sums: bool = False,
        own_examples_in: str | None = None,
        run: str | None = None,
        token: str = "token",
    ) -> ClientSession:
        """Connect a client with a valid token, for all runs or only for ``run``."""
        connection = self.core.presence.connected(address)
        hello = Hello(
            protocol=PROTOCOL_VERSION,
            client=name,
            engine=engine,
            resume=resume,
            speed=speed,
            protection=protection,
            class_sums=class_sums,
            own_examples_in=own_examples_in,
        )
        self.core.frame_received(connection, hello.model_dump_json(), at)
        self.core.presence.admit(connection, hello, Grant(token, "train", run=run), at, brought)
        return connection

    def send(self, connection: ClientSession, message: Frozen | bytes, now: float = NOW) -> None:
        """Send a message from the client to the core."""
        frame = message if isinstance(message, bytes) else message.model_dump_json()
        self.core.frame_received(connection, frame, now)

    def deliver(self, *tasks: int, attempt: int = 1, now: float = NOW) -> None:
        """Let the broker deliver tasks, given by their index."""
        self.core.pool.lease_fetched([Delivery(self.tasks[task], attempt) for task in tasks], now)

    def assign(self, connection: ClientSession, task: int = 0) -> str:
        """Assign a task to the client and return the lease's name."""
        self.send(connection, Ready())
        self.deliver(task)
        assignment = next(message for message in reversed(self.messages()) if isinstance(message, Assignment))
        return assignment.lease

    def begin_upload(self, connection: ClientSession, lease: str, number: int = 1, size: int = SIZE) -> None:
        self.send(connection, UploadBegin(lease=lease, upload=number, size=size, sha256="0" * 64))

    def upload(self, connection: ClientSession, lease: str, at: float = NOW) -> effects.CommitUpdate:
        """Upload a complete update and return the effect that commits it."""
        self.begin_upload(connection, lease)
        self.core.take_result(self.only(effects.OpenUpload), SIZE, at)
        self.send(connection, UploadCommit(lease=lease, upload=1, metrics=METRICS), at)
        return self.only(effects.CommitUpdate)

    def complete(self, connection: ClientSession, task: int, at: float = NOW) -> effects.CommitUpdate:
        """Let the client do a task, whose update is accepted."""
        commit = self.upload(connection, self.assign(connection, task), at)
        self.core.take_result(commit, None, NOW)
        self.effects()
        return commit


@pytest.fixture
def driver() -> Driver:
    return Driver()
