"""Hold the gateway's state of one client's WebSocket connection, including its unfinished uploads."""

from __future__ import annotations

from dataclasses import dataclass, field

from fedbus.agents.core.client_protocol.grants import OPEN, Grant
from fedbus.agents.core.client_protocol.leases import Lease
from fedbus.agents.core.client_protocol.messages import MAX_GIVEN_BYTES, Hello
from fedbus.agents.core.client_protocol.rate_limits import TokenBucket
from fedbus.agents.core.client_protocol.upload_rules import Progression
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.bus.schemas.values import Ref

PUSHED_REMEMBERED = 4096
"""Maximum number of objects per connection that are remembered as pushed, which means sent without a request. If
there are more, the oldest is forgotten and may be pushed again."""


@dataclass(eq=False)
class ClientSession:
    """One WebSocket connection, from its first frame to its end.

    Attributes:
        rate_limit: limits its messages per second.
        address: the peer's IP address. Some limits count by address, because clients choose their own names.
        hello: the client's first message; None until the gateway accepts it.
        grant: the rights and limits of the client's token; None until the gateway accepts the client.
        open: False once the connection has ended or is being closed. Its frames are then ignored.
        busy: the gateway still processes the last frame, so the next one must wait.
        uploads: unfinished uploads, by the client's upload number.
        errors: number of the client's errors so far. Too many close the connection, so errors that also happen to
            correct clients are not counted.
        progress_at: time of the last progress message that was published.
        last_frame_at: time of its last frame.
        pushed: digests of the latest objects that were pushed to the client.
        refused_runs: the runs in which the client does not take part.
        own_round: the latest round in which it got a task for its own examples.
        process: the random ID of the client's process, if it has sent one.
    """

    rate_limit: TokenBucket
    address: str = ""
    hello: Hello | None = None
    grant: Grant | None = None
    open: bool = True
    busy: bool = False
    uploads: dict[int, Upload] = field(default_factory=dict)
    errors: int = 0
    progress_at: float = float("-inf")
    last_frame_at: float = float("-inf")
    pushed: dict[str, None] = field(default_factory=dict)
    refused_runs: set[str] = field(default_factory=set)
    own_round: int = 0
    process: str = ""

    @property
    def client(self) -> str:
        """The client's name; empty until the gateway accepts the client."""
        return self.hello.client if self.hello is not None else ""

    @property
    def token(self) -> str:
        """Name of the token's grant. Until the client is accepted, this is ``open``, as for clients without a token."""
        return self.grant.name if self.grant is not None else OPEN

    @property
    def site(self) -> str | None:
        """The site whose token the client uses. None for other clients."""
        return self.grant.site if self.grant is not None else None

    @property
    def is_visitor(self) -> bool:
        """True if the client is a visitor."""
        return self.hello is not None and self.hello.visitor and self.site is None

    @property
    def own_examples_in(self) -> str | None:
        """The run in which the client's own examples replace those of one user in each round."""
        return self.hello.own_examples_in if self.hello is not None else None

    @property
    def speed(self) -> float | None:
        """Speed that the client reports for its device, in GFLOP/s."""
        return self.hello.speed if self.hello is not None else None

    @property
    def takes_objects(self) -> bool:
        """True if the client accepts objects that it did not request."""
        return self.hello is not None and self.hello.objects

    @property
    def can_mask(self) -> bool:
        """True if the client can mask its updates, as protected runs require."""
        return self.hello is not None and self.hello.protection

    @property
    def can_sum_classes(self) -> bool:
        """True if the client can send class sums."""
        return self.hello is not None and self.hello.class_sums

    def readable(self, task: TaskAssigned) -> TaskAssigned:
        """Return the task as this client can read it. Without weights, it counts each example once, in its label."""
        if not task.weights or (self.hello is not None and self.hello.weights):
            return task
        return task.model_copy(update={"weights": ()})

    def claim_push(self, ref: Ref) -> bool:
        """Return whether to push this object to the client now, and remember it as pushed if so."""
        if not self.takes_objects or ref.size > MAX_GIVEN_BYTES or ref.sha256 in self.pushed:
            return False
        self.pushed[ref.sha256] = None
        if len(self.pushed) > PUSHED_REMEMBERED:
            del self.pushed[next(iter(self.pushed))]
        return True

    @property
    def welcomed(self) -> bool:
        """True once the gateway has accepted the client's ``hello``."""
        return self.hello is not None

    def pause_s(self, size: int, now: float) -> float:
        """Charge a frame of ``size`` bytes to the rate limits, and return the seconds to wait before the next one.

        The connection's limit counts messages, and the token's limit counts bytes.
        """
        wait_s = self.rate_limit.delay(1, now)
        return max(wait_s, self.grant.rate_limit.delay(size, now)) if self.grant else wait_s


@dataclass(eq=False)
class Upload:
    """One update on its way to the gateway.

    If it comes in chunks, its bytes are in a file of the spool. If it came in one frame, they are in ``data``.

    Attributes:
        connection: the connection that sends it.
        lease: the lease of its task.
        number: the client's number for the upload.
        sha256: the digest that the client announced. The object store checks it.
        progress: announced size, and how many bytes have arrived.
        reserved_bytes: bytes of the spool's limited size that are reserved for the upload.
        data: the whole update if it came in one frame.
        void: the lease has ended, or the upload was stopped. Chunks that still arrive for an ended lease are
            acknowledged but not written.
        at_work: an operation on the upload's file is running, so the file must not be closed yet. For an upload in one
            frame, it means that the upload has made its connection ``busy``, because too many updates are in memory.
            The connection then resumes when the gateway has finished storing this update.
    """

    connection: ClientSession
    lease: Lease
    number: int
    sha256: str
    progress: Progression
    reserved_bytes: int = 0
    data: memoryview | None = None
    void: bool = False
    at_work: bool = False
